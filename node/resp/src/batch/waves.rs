//! The reads and writes of a batch, in the order that their sessions need.
//!
//! What a wave has written is there when the next one begins. Thus a hundred pairs like `SET a`, `GET a` take two calls
//! to the region, and not two for each pair. Within a wave the region carries out the writes of a session in their order.

use crate::server::Server;
use sojourn_cluster::backend::{Read, Unavailable};
use sojourn_core::{Answer, Command, Key, Op, Outcome, Refusal};
use std::{collections::BTreeSet, vec};

/// What goes to the region at the same time. No write may change what a read of the same wave should see.
#[derive(Default)]
struct Wave {
    writes: Vec<Command>,
    reads: Vec<Read>,
    /// The sessions that the writes are about. Unknown for the first wave, where no write has to wait for another one.
    written: BTreeSet<Key>,
    /// Whether a write may change other sessions too. Unknown likewise.
    is_wide: bool,
}

/// See the module's documentation.
#[derive(Default)]
pub struct Waves(Vec<Wave>);

/// What the region has said about a wave, in the order in which its commands were added.
pub struct Told {
    pub outcomes: vec::IntoIter<Result<Outcome, Unavailable>>,
    pub answers: vec::IntoIter<Result<Answer, Unavailable>>,
}

impl Wave {
    /// Whether one of its writes may be about the same session as `command`. There may be very many.
    fn clashes(&self, command: &Command) -> bool {
        self.is_wide || self.written.contains(&command.key) || !self.written.is_empty() && is_wide(&command.op)
    }
}

impl Waves {
    /// Adds the writes of one command. Returns their wave: the first that sees all that was asked before about their sessions.
    pub fn write(&mut self, commands: Vec<Command>) -> usize {
        let begin = commands.iter().map(|command| self.begin_of_write(command)).max().unwrap_or_default();
        let wave = self.wave(begin);
        if begin > 0 {
            wave.written.extend(commands.iter().map(|command| command.key.clone()));
            wave.is_wide |= commands.iter().any(|command| is_wide(&command.op));
        }
        wave.writes.extend(commands);
        begin
    }

    /// Adds the reads of one command, and returns their wave.
    pub fn read(&mut self, reads: Vec<Read>) -> usize {
        let begin = reads.iter().map(|read| self.begin_of_read(read)).max().unwrap_or_default();
        self.wave(begin).reads.extend(reads);
        begin
    }

    fn wave(&mut self, number: usize) -> &mut Wave {
        if self.0.len() <= number {
            self.0.resize_with(number + 1, Wave::default);
        }
        &mut self.0[number]
    }

    fn begin_of_write(&self, command: &Command) -> usize {
        let after = |(number, wave): (usize, &Wave)| {
            if wave.reads.iter().any(|read| touches(command, read)) {
                return Some(number + 1);
            }
            (number > 0 && wave.clashes(command)).then_some(number)
        };
        self.0.iter().enumerate().rev().find_map(after).unwrap_or_default()
    }

    fn begin_of_read(&self, read: &Read) -> usize {
        let is_changed = |wave: &Wave| wave.writes.iter().any(|command| touches(command, read));
        self.0.iter().rposition(is_changed).map_or(0, |number| number + 1)
    }

    /// How many sessions are read.
    pub fn read_count(&self) -> usize {
        self.0.iter().map(|wave| wave.reads.len()).sum()
    }

    /// The sessions that are read, in the order of the answers.
    pub fn read_keys(&self) -> Vec<Option<Key>> {
        self.0.iter().flat_map(|wave| &wave.reads).map(|read| read.query.key().cloned()).collect()
    }

    /// The keys of all reads and writes; `None` if one of them concerns keys that it does not name.
    pub fn keys(&self) -> Option<Vec<Key>> {
        let mut keys = Vec::new();
        for wave in &self.0 {
            for command in &wave.writes {
                (!command.op.concerns_no_session()).then(|| command.push_keys(&mut keys))?;
            }
            for read in &wave.reads {
                keys.push(read.query.key()?);
            }
        }
        Some(keys.into_iter().cloned().collect())
    }

    /// Whether any read or write concerns the session under `key`.
    pub fn uses(&self, key: &Key) -> bool {
        let names = |command: &Command| {
            let mut keys = Vec::new();
            command.push_keys(&mut keys);
            keys.contains(&key)
        };
        let reads = |read: &Read| read.query.key().is_none_or(|other| other == key);
        self.0.iter().any(|wave| wave.writes.iter().any(names) || wave.reads.iter().any(reads))
    }

    /// Has the region carry out everything, and forgets it.
    pub async fn carry_out(&mut self, server: &Server) -> Vec<Told> {
        let mut told = Vec::with_capacity(self.0.len());
        for Wave { writes, reads, .. } in std::mem::take(&mut self.0) {
            let (outcomes, answers) = match (writes.is_empty(), reads.is_empty()) {
                (true, true) => (Vec::new(), Vec::new()),
                (true, false) => (Vec::new(), server.backend.read(reads).await),
                (false, true) => (write(server, writes).await, Vec::new()),
                (false, false) => tokio::join!(write(server, writes), server.backend.read(reads)),
            };
            told.push(Told { outcomes: outcomes.into_iter(), answers: answers.into_iter() });
        }
        told
    }
}

/// Writes to the region. If a write is refused because its user's sessions were revoked after this node had read the
/// user's revocation epoch, it is repeated under the epoch in the refusal.
async fn write(server: &Server, commands: Vec<Command>) -> Vec<Result<Outcome, Unavailable>> {
    let owned = commands.iter().enumerate().filter(|(_, command)| has_user(command));
    let owned: Vec<(usize, Command)> = owned.map(|(at, command)| (at, command.clone())).collect();
    let mut outcomes = server.backend.write(commands).await;
    let mut again = Vec::new();
    for (at, mut command) in owned {
        let Some(Ok(Outcome::Refused(Refusal::Revoked { epoch }))) = outcomes.get(at) else { continue };
        let Op::Set { owner: Some(owner), .. } = &mut command.op else { continue };
        owner.revocation_epoch = *epoch;
        server.epochs.set(command.key.namespace().0, &owner.user, *epoch);
        again.push((at, command));
    }
    if again.is_empty() {
        return outcomes;
    }
    let (places, commands): (Vec<usize>, Vec<Command>) = again.into_iter().unzip();
    for (at, outcome) in places.into_iter().zip(server.backend.write(commands).await) {
        outcomes[at] = outcome;
    }
    outcomes
}

fn has_user(command: &Command) -> bool {
    matches!(&command.op, Op::Set { owner: Some(owner), .. } if !owner.user.is_empty())
}

/// Whether an operation may change sessions other than the one that its command is about.
fn is_wide(op: &Op) -> bool {
    matches!(
        op,
        Op::Rename { .. }
            | Op::Login { .. }
            | Op::Copy { .. }
            | Op::ListMove { .. }
            | Op::Exec { .. }
            | Op::Clear { .. }
            | Op::Revoke { .. }
            | Op::LearnRevocations { .. }
    )
}

/// Whether a write may change the result of a read.
fn touches(command: &Command, read: &Read) -> bool {
    is_wide(&command.op) || read.query.key().is_none_or(|key| *key == command.key)
}

#[cfg(test)]
mod tests {
    use super::*;
    use sojourn_core::{NamespaceId, Projection, Query};

    fn key(id: &str) -> Key {
        Key::new(NamespaceId(1), id.as_bytes()).expect("an id")
    }

    fn write(id: &str, op: Op) -> Vec<Command> {
        vec![Command::internal(key(id), op)]
    }

    fn read(id: &str) -> Vec<Read> {
        vec![Read { shard: None, query: Query::Get { key: key(id), projection: Projection::Whole } }]
    }

    #[test]
    fn each_command_goes_with_the_first_wave_that_sees_what_was_asked_before() {
        let mut waves = Waves::default();
        for id in ["a", "b", "c"] {
            assert_eq!((waves.write(write(id, Op::Touch)), waves.read(read(id))), (0, 1));
        }
        assert_eq!(waves.write(write("a", Op::Touch)), 2, "the read before it sees nothing of it");
        assert_eq!(waves.write(write("a", Op::Destroy)), 2, "writes of a session stay in their order");
        assert_eq!(waves.write(write("b", Op::Destroy)), 2);
        assert_eq!((waves.read(read("a")), waves.read(read("c")), waves.read(read("d"))), (3, 1, 0));
        assert_eq!(waves.write([write("c", Op::Touch), write("a", Op::Touch)].concat()), 4, "of several the last");
        let rename = Op::Rename { to: key("d"), replace: true };
        assert_eq!(waves.write(write("e", rename)), 4);
        assert_eq!(waves.write(write("d", Op::Touch)), 4, "it may be the renamed one");
        assert_eq!((waves.read(read("z")), waves.read_count()), (5, 7));
        assert!(waves.uses(&key("d")) && !waves.uses(&key("y")));
    }
}
