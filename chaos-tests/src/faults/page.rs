//! One page: its commands, and what the replies say about each write. Only a transaction that `WATCH` has aborted is repeated.

use super::{
    apps::{App, Atomically, Request, lock_key},
    balancer::{Balancer, Connection, ErrorReply},
    history::{Action, Cells, Change, Outcome, Page, Read, Recorder, Update, Write},
};
use anyhow::{Context, bail, ensure};
use sojourn_test_kit::client::{outcome::Wording, resp::Reply};

/// What a session holds besides its cart. It does not compress.
const PADDING_BYTES: usize = 500;

const LOCK: &str = "lock";

/// Longer than a page can take.
const LOCK_TTL_S: &[u8] = b"60";

const SAVE_IF_LOCKED: &[u8] =
    b"if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('set', KEYS[2], ARGV[2], 'EX', 3600) end";
const UNLOCK: &[u8] = b"if redis.call('get',KEYS[1]) == ARGV[1] then return redis.call('del',KEYS[1]) end return 0";

/// A key that moves to another region aborts `WATCH`, so even a user alone needs more than one attempt.
const WATCH_ATTEMPTS: usize = 3;

pub struct Visit<'a> {
    pub balancer: &'a Balancer,
    pub recorder: &'a Recorder,
    pub wording: Wording,
    pub app: App,
    /// The session's.
    pub key: &'a str,
    pub page: &'a mut Page,
}

struct Lock {
    key: String,
    token: String,
    check: Atomically,
}

impl Visit<'_> {
    /// Fills in the page. The first error ends it.
    pub async fn run(&mut self) -> anyhow::Result<()> {
        let mut connection = self.balancer.connect(self.page.via.region).await?;
        self.page.via = connection.host;
        match (self.page.action.item(), self.app) {
            (Some(item), App::Locked(check, slot)) => {
                let lock = Lock { key: lock_key(self.key, slot), token: item.to_string(), check };
                let saved = self.save_under_lock(&mut connection, &lock, item).await;
                if saved.is_err() {
                    // The lock may be left behind, and then expires.
                    let write = Write { outcome: Outcome::Unknown, ended: self.recorder.now() };
                    self.page.updates.push(Update { changes: vec![Change::Delete(LOCK)], write });
                }
                saved?;
            }
            (Some(item), _) => self.save(&mut connection, item).await?,
            (None, _) => self.look(&mut connection).await?,
        }
        self.balancer.release(connection);
        Ok(())
    }

    async fn look(&mut self, connection: &mut Connection) -> anyhow::Result<()> {
        self.read_session(connection).await?;
        match self.page.action {
            Action::Logout => self.write_session(connection, &[b"DEL", self.key.as_bytes()]).await.map(drop),
            Action::Audit => self.read_others(connection).await.map(drop),
            Action::Login | Action::Save(_) | Action::Replay => Ok(()),
        }
    }

    async fn save(&mut self, connection: &mut Connection, item: usize) -> anyhow::Result<()> {
        self.read_session(connection).await?;
        let Some(value) = self.next_value(item)? else { return Ok(()) };
        if self.app == App::Cart || self.page.action == Action::Login {
            let reply = self.write_session(connection, &[b"SET", self.key.as_bytes(), &value, b"EX", b"3600"]).await?;
            ensure!(reply == Reply::Okay, "SET returned {reply:?}");
        }
        let seen = self.read_others(connection).await?;
        for request in self.app.writes(self.key, item, &seen) {
            if request.is_on_other_connection {
                let mut other = match self.balancer.connect_to(connection.host).await {
                    Ok(other) => other,
                    // The node is stopping, so a load balancer sends new connections to another one.
                    Err(_) => self.balancer.connect(connection.host.region).await?,
                };
                self.send(&mut other, request).await?;
                self.balancer.release(other);
            } else {
                self.send(connection, request).await?;
            }
        }
        Ok(())
    }

    async fn save_under_lock(&mut self, connection: &mut Connection, lock: &Lock, item: usize) -> anyhow::Result<()> {
        let (key, token) = (lock.key.as_bytes(), lock.token.as_bytes());
        let taken = || vec![Change::Set(LOCK, item as i64)];
        self.page.read = Read::Skipped;
        if self.update(connection, &[b"SET", key, token, b"NX", b"EX", LOCK_TTL_S], taken()).await? == Reply::Nil {
            // A user's pages never overlap, so the holder has ended. The judge decides whether it may have left its lock.
            let holder = number(&connection.call(&[b"GET", key]).await?)?;
            self.page.seen = Some(Cells::from_iter(holder.map(|holder| (LOCK, holder))));
            self.update(connection, &[b"SET", key, token, b"EX", LOCK_TTL_S], taken()).await?;
        } else {
            self.page.seen = Some(Cells::new());
        }
        self.read_session(connection).await?;
        if let Some(value) = self.next_value(item)? {
            let reply = match self.save_if_locked(connection, lock, &value).await {
                // Slots are moving between shards. Check and save in two steps, as phpredis does.
                Err(error) if error.to_string().contains("CROSSSLOT") => {
                    connection.call(&[b"UNWATCH"]).await?;
                    ensure!(holds(connection, lock).await?, "the lock was lost");
                    self.write_session(connection, &[b"SET", self.key.as_bytes(), &value, b"EX", b"3600"]).await?
                }
                reply => reply?,
            };
            ensure!(reply != Reply::Nil, "the lock was lost, or WATCH aborted each attempt");
        }
        // A script ties the lock to the save when a region reconciles its writes, so a plain `DEL` is the harder case.
        let unlock: &[&[u8]] =
            if item.is_multiple_of(4) { &[b"EVAL", UNLOCK, b"1", key, token] } else { &[b"DEL", key] };
        self.update(connection, unlock, vec![Change::Delete(LOCK)]).await.map(drop)
    }

    async fn save_if_locked(
        &mut self,
        connection: &mut Connection,
        lock: &Lock,
        value: &[u8],
    ) -> anyhow::Result<Reply> {
        let (key, session) = (lock.key.as_bytes(), self.key.as_bytes());
        if lock.check == Atomically::Script {
            let script = [b"EVAL", SAVE_IF_LOCKED, b"2", key, session, lock.token.as_bytes(), value];
            return self.write_session(connection, &script).await;
        }
        for _ in 0..WATCH_ATTEMPTS {
            connection.call(&[b"WATCH", key]).await?;
            ensure!(holds(connection, lock).await?, "the lock was lost");
            connection.call(&[b"MULTI"]).await?;
            connection.call(&[b"SET", session, value, b"EX", b"3600"]).await?;
            let reply = self.write_session(connection, &[b"EXEC"]).await?;
            if reply != Reply::Nil {
                return Ok(reply);
            }
        }
        Ok(Reply::Nil)
    }

    async fn read_session(&mut self, connection: &mut Connection) -> anyhow::Result<()> {
        self.page.read = Read::Failed;
        self.page.read = match connection.call(&[b"GET", self.key.as_bytes()]).await? {
            Reply::Nil => Read::Missing,
            Reply::BulkString(value) => Read::Cart(decode(&value).context("the session is corrupt")?),
            reply => bail!("GET returned {reply:?}"),
        };
        Ok(())
    }

    /// The session with this item added, unless the user is logged out.
    fn next_value(&self, item: usize) -> serde_json::Result<Option<Vec<u8>>> {
        match (self.page.action, &self.page.read) {
            (Action::Login, _) => encode(&[item]).map(Some),
            (_, Read::Cart(cart)) => encode(&[&cart[..], &[item]].concat()).map(Some),
            _ => Ok(None),
        }
    }

    async fn read_others(&mut self, connection: &mut Connection) -> anyhow::Result<Cells> {
        let mut seen = Cells::new();
        let Some((names, command)) = self.app.read(self.key) else { return Ok(seen) };
        let replies = match connection.call(&bytes(&command)).await? {
            Reply::Array(replies) => replies,
            reply => vec![reply],
        };
        for (name, reply) in names.iter().zip(&replies) {
            seen.extend(number(reply)?.map(|value| (*name, value)));
        }
        self.page.seen = Some(seen.clone());
        Ok(seen)
    }

    async fn send(&mut self, connection: &mut Connection, request: Request) -> anyhow::Result<()> {
        let last = if let [command] = &request.commands[..] {
            bytes(command)
        } else {
            connection.call(&[b"MULTI"]).await?;
            for command in &request.commands {
                connection.call(&bytes(command)).await?;
            }
            vec![&b"EXEC"[..]]
        };
        if request.changes.is_empty() {
            return connection.call(&last).await.map(drop);
        }
        let reply = self.update(connection, &last, request.changes).await?;
        ensure!(reply != Reply::Nil, "{:?} was dropped", request.commands);
        Ok(())
    }

    async fn write_session(&mut self, connection: &mut Connection, command: &[&[u8]]) -> anyhow::Result<Reply> {
        let reply = connection.call(command).await;
        self.page.write = Some(self.classify(&reply));
        reply
    }

    async fn update(
        &mut self,
        connection: &mut Connection,
        command: &[&[u8]],
        changes: Vec<Change>,
    ) -> anyhow::Result<Reply> {
        let reply = connection.call(command).await;
        self.page.updates.push(Update { changes, write: self.classify(&reply) });
        reply
    }

    fn classify(&self, reply: &anyhow::Result<Reply>) -> Write {
        let outcome = match reply.as_ref().map_err(|error| error.downcast_ref()) {
            // Its condition was not met.
            Ok(Reply::Nil) => Outcome::NotApplied,
            Ok(_) => Outcome::Acknowledged,
            Err(Some(ErrorReply(error))) if !self.wording.may_be_applied(error) => Outcome::NotApplied,
            Err(_) => Outcome::Unknown,
        };
        Write { outcome, ended: self.recorder.now() }
    }
}

async fn holds(connection: &mut Connection, lock: &Lock) -> anyhow::Result<bool> {
    Ok(connection.call(&[b"GET", lock.key.as_bytes()]).await? == Reply::BulkString(lock.token.clone().into()))
}

/// A key's value, or 1 for a member of a set.
fn number(reply: &Reply) -> anyhow::Result<Option<i64>> {
    match reply {
        Reply::Nil | Reply::Int(0) => Ok(None),
        Reply::Int(1) => Ok(Some(1)),
        Reply::BulkString(digits) => Ok(Some(str::from_utf8(digits)?.parse()?)),
        reply => bail!("a read returned {reply:?}"),
    }
}

fn bytes(words: &[String]) -> Vec<&[u8]> {
    words.iter().map(String::as_bytes).collect()
}

fn encode(cart: &[usize]) -> serde_json::Result<Vec<u8>> {
    let mut value = vec![0_u8; PADDING_BYTES];
    rand::fill(&mut value[..]);
    serde_json::to_writer(&mut value, cart)?;
    Ok(value)
}

fn decode(value: &[u8]) -> Option<Vec<usize>> {
    serde_json::from_slice(value.get(PADDING_BYTES..)?).ok()
}
