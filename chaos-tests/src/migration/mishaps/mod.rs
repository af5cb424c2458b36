//! The ordinary circumstances in which a move goes wrong, each with real servers and the command line. Nobody is logged out,
//! revived or robbed, or the command refuses and says why.

mod postgres;
mod redis;

use super::{OldStore, SESSION, StoreKind, missing, operator};
use crate::scenario::{Figure, Scenario, Step};
use anyhow::{Context, bail, ensure};
use sojourn_test_kit::{
    PATIENCE,
    client::resp::{Client, Reply, said},
    cluster::{Region, sojourn_binary},
    wait_until,
};
use std::{process::Command, time::Instant};

/// How many sessions a store has in which a few are hard to find.
pub const CROWD: usize = 200_000;

type Mishap = fn(&mut Stage<'_>) -> anyhow::Result<()>;

const MISHAPS: [(&str, StoreKind, Mishap); 11] = [
    ("a start that would log users out", StoreKind::Redis, redis::wrong_starts),
    ("a Redis that forgets in phase 4", StoreKind::Redis, redis::forgets),
    ("a Redis that is lost in phase 3", StoreKind::Redis, redis::is_lost),
    ("a Redis that is full", StoreKind::Redis, redis::is_full),
    ("Spring Session", StoreKind::Redis, redis::spring),
    ("what is never stored", StoreKind::Redis, redis::redacts),
    ("a table that forgets, and refuses a session", StoreKind::Postgres, postgres::forgets_and_refuses),
    ("other time zones", StoreKind::Postgres, postgres::time_zones),
    ("tables of other frameworks", StoreKind::Postgres, postgres::other_frameworks),
    ("PgBouncer", StoreKind::Postgres, postgres::pooled),
    ("an instance that was forgotten", StoreKind::Redis, redis::forgotten_instance),
];

/// Has those whose names contain a text as its steps.
///
/// # Errors
/// None does.
pub fn scenario(named: &str, crowd: usize) -> anyhow::Result<Scenario> {
    let step = |(name, kind, mishap): (&str, StoreKind, Mishap)| {
        Step::measure(name, move |outer| {
            let (began, region) = (Instant::now(), &*outer.region());
            let mut stage = Stage { region, store: OldStore::start(kind)?, app: region.first().connect()?, crowd };
            mishap(&mut stage).and_then(|()| stage.clear())?;
            Ok(vec![Figure::new("passed in", began.elapsed().as_secs_f64(), "s")])
        })
    };
    let steps = Vec::from_iter(MISHAPS.into_iter().filter(|(name, ..)| name.contains(named)).map(step));
    ensure!(!steps.is_empty(), "there are these mishaps: {:?}", MISHAPS.map(|(name, ..)| name));
    Ok(Scenario { name: "mishaps".to_owned(), steps, ..Scenario::default() })
}

/// A region, an old store, and an application that uses Sojourn.
struct Stage<'a> {
    region: &'a Region,
    store: OldStore,
    app: Client,
    crowd: usize,
}

impl Stage<'_> {
    /// Runs `sojourn` with these words; whether it succeeds, and all that it says.
    fn run(&self, words: &str) -> anyhow::Result<(bool, String)> {
        let node = self.region.nodes()[1].http.to_string();
        let output = Command::new(sojourn_binary()?).args(words.split(' ')).args(["--node", &node]).output()?;
        Ok((output.status.success(), String::from_utf8_lossy(&[output.stderr, output.stdout].concat()).into_owned()))
    }

    /// Runs a command that has to succeed, and to say this.
    fn says(&self, words: &str, text: &str) -> anyhow::Result<()> {
        let (is_done, said) = self.run(words)?;
        ensure!(is_done && said.contains(text), "`{words}` should succeed and say {text:?}:\n{said}");
        Ok(())
    }

    /// Runs a command that has to refuse, for this reason.
    fn refuses(&self, words: &str, reason: &str) -> anyhow::Result<()> {
        let (is_done, said) = self.run(words)?;
        ensure!(!is_done && said.contains(reason), "`{words}` should refuse and say {reason:?}:\n{said}");
        Ok(())
    }

    /// Waits until the status of the migration is as wanted.
    fn status_until(&self, wanted: impl Fn(&str) -> bool) -> anyhow::Result<()> {
        let status = || self.run("migrate status default").map(|(_, said)| said).unwrap_or_default();
        wait_until("another status", PATIENCE, || wanted(&status())).with_context(status)
    }

    /// The command that begins to move from the old store.
    fn start(&self) -> String {
        format!("migrate start default --url {}", self.store.url())
    }

    fn go(&self, from: u8, to: u8) -> anyhow::Result<()> {
        operator::go(self.region, from, to)
    }

    /// Sends a command of the application.
    fn ask(&mut self, words: &str) -> anyhow::Result<Reply> {
        match self.app.until_answered(&words.split(' ').map(str::as_bytes).collect::<Vec<_>>())? {
            Reply::ServerError(error) => bail!("{words:.80}: {}", said(&error)),
            reply => Ok(reply),
        }
    }

    fn log_in(&mut self, group: &str, users: usize) -> anyhow::Result<()> {
        (0..users).try_for_each(|user| self.ask(&format!("SET sess:{group}-{user} {SESSION} EX 7200")).map(drop))
    }

    /// Checks how many of a group's users are logged in.
    fn are_logged_in(&mut self, group: &str, users: usize, wanted: usize) -> anyhow::Result<()> {
        let found = users - missing(&mut self.app, group, users)?;
        ensure!(found == wanted, "{found} of {users} users of the group {group:?} are logged in, not {wanted}");
        Ok(())
    }

    /// Ends a migration that is in phase 1 or 5, and leaves the namespace empty.
    fn clear(&mut self) -> anyhow::Result<()> {
        self.run("migrate finish default")?;
        wait_until("an empty namespace", PATIENCE, || self.ask("FLUSHALL").is_ok())
    }
}
