//! The oracle for data that only one user writes: a read shows the last acknowledged write, or a later one whose outcome is unknown.
//! It never shows a refused write, or a part of one.

use crate::availability::{
    Run,
    connection::{Connection, Failure, Reply},
    contract::DESTROYED,
    finding::Symptom,
    request::{Home, Operation},
    scenario::Node,
};
use futures::future::join_all;
use std::sync::Arc;

/// The codes of errors that a fault can cause. A user who races with nobody must get no other.
const OUTAGE_CODES: [&str; 4] = ["CLUSTERDOWN", "NOREPLICAS", "TRYAGAIN", "LOADING"];

/// One user's data, as one read shows it.
pub struct Account {
    run: Arc<Run>,
    /// Two connections of an application's pool. Writes alternate between them, and each waits for the reply to the one before.
    /// A read uses that of the next write: a save that follows its read and another connection's delete may be refused as late.
    pool: [Connection; 2],
    home: Home,
    read: String,
    expected: Reply,
    /// The result of a write with an unknown outcome. It may be applied at any time, so the user only reads from then on.
    in_doubt: Option<Reply>,
    /// The node that got the last write.
    writer: Option<Node>,
}

impl Account {
    /// For keys that no other region uses. `read` replies `initial` while they are missing.
    pub fn at_home(run: &Arc<Run>, region: usize, read: String, initial: &[&str]) -> Self {
        // In the region with the fault, a fault of one node hits this one.
        let pool = [(); 2].map(|()| Connection::to(run, Node { region, ..run.scenario.victim }));
        let (home, expected) = (Home::In(region), reply(initial));
        Self { run: run.clone(), pool, home, read, expected, in_doubt: None, writer: None }
    }

    /// For a user's own part of a key that other regions write too.
    pub fn in_shared_key(self) -> Self {
        Self { home: Home::Anywhere, ..self }
    }

    /// A value of the expected reply, or `None` if it is nil.
    pub fn number(&self, position: usize) -> Option<i64> {
        self.expected.get(position)?.parse().ok()
    }

    /// Sends commands, separated by semicolons, in one write. The result is that of the last one.
    pub async fn send(&self, operation: Operation, commands: &str) -> Result<Reply, Failure> {
        let operation = if self.home == Home::Anywhere { Operation::Lock } else { operation };
        let attempts = commands.split(';').map(|command| self.pool[0].attempt(operation, self.home, command));
        let result = join_all(attempts).await.pop().unwrap_or(Err(Failure::InDoubt));
        if let Err(Failure::Refused(error)) = &result
            && !OUTAGE_CODES.iter().any(|code| error.starts_with(code))
            && !(operation == Operation::RefillElsewhere && error.contains(DESTROYED))
        {
            self.run.report(Symptom::NeedlessRefusal, format!("{commands}: {error}"));
        }
        result
    }

    /// Sends a write after which the read has to reply `after`.
    pub async fn write(&mut self, operation: Operation, commands: &str, after: &[&str]) {
        self.write_unless(operation, commands, after, |_| false).await;
    }

    /// The same for a plain `SET` after a delete.
    pub async fn refill(&mut self, command: &str, after: &[&str]) {
        let is_same_node = self.writer.is_none() || self.writer == self.pool[0].node();
        self.write(if is_same_node { Operation::Create } else { Operation::RefillElsewhere }, command, after).await;
    }

    /// The same for a conditional write, whose reply `is_void` if the condition does not hold.
    pub async fn write_unless(
        &mut self,
        operation: Operation,
        commands: &str,
        after: &[&str],
        is_void: fn(&Reply) -> bool,
    ) {
        if self.in_doubt.is_some() {
            return;
        }
        self.writer = self.pool[0].node();
        let result = self.send(operation, commands).await;
        self.pool.swap(0, 1);
        let outcome = match result {
            Ok(reply) if is_void(&reply) => "refused",
            Ok(_) => {
                self.expected = reply(after);
                "acknowledged"
            }
            Err(Failure::Refused(_) | Failure::NotSent) => "refused",
            Err(Failure::InDoubt) => {
                self.in_doubt = Some(reply(after));
                "in doubt"
            }
        };
        self.run.ledger.count(format!("writes of applications: {outcome}"));
    }

    /// Reads the data and judges it. Returns whether the read has succeeded.
    pub async fn check(&mut self) -> bool {
        let operation = match &self.expected[..] {
            [_, _, ..] => Operation::Snapshot,
            // A key that was deleted may have lost its tombstone.
            [value] if value.is_empty() => Operation::Lookup,
            _ => Operation::Read,
        };
        let Ok(found) = self.send(operation, &self.read).await else { return false };
        if found != self.expected && Some(&found) != self.in_doubt.as_ref() {
            if self.is_durable() {
                let Self { read, expected, in_doubt, .. } = &*self;
                let details = format!("{read} gave {found:?}, not {expected:?} (in doubt: {in_doubt:?})");
                self.run.report(Symptom::WrongData, details);
            }
            self.expected = found;
        }
        true
    }

    /// Whether the guarantees rule out that an acknowledged write is missing now.
    fn is_durable(&self) -> bool {
        let scenario = &self.run.scenario;
        let is_safe_at_home = |home| home != scenario.victim.region || scenario.fault.is_partition();
        !scenario.may_have_lost_writes(self.run.now()) || matches!(self.home, Home::In(home) if is_safe_at_home(home))
    }
}

fn reply(values: &[&str]) -> Reply {
    values.iter().map(|value| (*value).to_owned()).collect()
}
