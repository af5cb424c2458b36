//! Users who save, read and end their sessions through any node, and know what each read may return.

use rand::{Rng, SeedableRng, rngs::StdRng};
use redis::{Client, Connection, RedisResult, cmd};
use std::time::Duration;

const KEYS: usize = 300;
const TIMEOUT: Duration = Duration::from_secs(20);

/// One client with its own keys.
pub struct User {
    name: u64,
    rng: StdRng,
    addresses: Vec<String>,
    connection: Option<Connection>,
    /// For each key: its last acknowledged value, and those of writes that got no answer.
    possible: Vec<(Option<String>, Vec<Option<String>>)>,
    pub acknowledged: u64,
}

impl User {
    pub fn new(name: u64, addresses: Vec<String>) -> Self {
        let (rng, possible) = (StdRng::seed_from_u64(name), vec![(None, Vec::new()); KEYS]);
        Self { name, rng, addresses, connection: None, possible, acknowledged: 0 }
    }

    fn ask<T: redis::FromRedisValue>(&mut self, command: &redis::Cmd) -> RedisResult<T> {
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => {
                let address = &self.addresses[self.rng.random_range(0..self.addresses.len())];
                Client::open(format!("redis://{address}"))?.get_connection_with_timeout(TIMEOUT)?
            }
        };
        connection.set_read_timeout(Some(TIMEOUT))?;
        let answer = command.query(&mut connection)?;
        self.connection = self.rng.random_ratio(49, 50).then_some(connection);
        Ok(answer)
    }

    fn key(&self, number: usize) -> String {
        format!("sess:{}:{number}", self.name)
    }

    /// One request. The engine stores values of 1 KiB and more in files of their own.
    pub fn step(&mut self) {
        let number = self.rng.random_range(0..KEYS);
        let value = match self.rng.random_range(0..10) {
            0..4 => return drop(self.check(number)),
            4 => None,
            5..8 => Some(format!("{:x}", self.rng.random::<u128>())),
            _ => Some((0..50).map(|_| format!("{:x}", self.rng.random::<u128>())).collect()),
        };
        let written = match &value {
            Some(value) => self.ask::<()>(cmd("SET").arg(self.key(number)).arg(value)),
            None => self.ask::<()>(cmd("DEL").arg(self.key(number))),
        };
        match written {
            Ok(()) => {
                self.possible[number] = (value, Vec::new());
                self.acknowledged += 1;
            }
            Err(_) => self.possible[number].1.push(value),
        }
    }

    fn check(&mut self, number: usize) -> RedisResult<()> {
        let read: Option<String> = self.ask(cmd("GET").arg(self.key(number)))?;
        let (last, unanswered) = &self.possible[number];
        assert!(read == *last || unanswered.contains(&read), "{}: {read:?} instead of {last:?}", self.key(number));
        Ok(())
    }

    /// Reads every key until it is answered.
    pub fn check_all(&mut self) {
        (0..KEYS).for_each(|number| {
            sojourn_test_kit::until_seen("a read", || self.check(number).map_err(|it| it.to_string()))
        });
    }
}
