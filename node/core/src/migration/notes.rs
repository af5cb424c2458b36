//! The notes about sessions that one of the two stores may lack.
//!
//! A note is a record in a reserved namespace, with the slot and the home region of the session that it is about. So it is written
//! in one log entry with that session, and is replicated, failed over and moved between shards with it. There is one for each
//! session and home region, which bounds them. Each write gives its note another value, so that a note is removed only if nobody
//! has written the session since.

use super::NOTES;
use crate::{Command, Condition, Expiry, Key, NamespaceId, Op, Outcome, RegionId, minted_ids::id_after};
use sha2::{Digest, Sha256};
use std::collections::BTreeSet;

/// How much of a hash an id in [`NOTES`] has.
const HASH_BYTES: usize = 15;

const TOKEN_BYTES: usize = 8;
const NAMESPACE_BYTES: usize = 4;

/// The key of the note about a session with this `home`. Before format 12 it did not depend on that: `None`.
pub fn note_key(session: &Key, home: Option<RegionId>) -> Option<Key> {
    let hash = Sha256::new().chain_update(session.namespace().0.to_be_bytes()).chain_update(session.id()).finalize();
    let hash = home.map_or(hash, |home| Sha256::new().chain_update(hash).chain_update(home.0.to_be_bytes()).finalize());
    Key::new(NOTES, &id_after(&hash[..HASH_BYTES], session.slot())).ok()
}

/// A note about a session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Note {
    /// The key of the note.
    pub at: Key,
    /// Its value.
    pub value: Box<[u8]>,
    /// The session that it is about.
    pub about: Key,
}

impl Note {
    /// The note that a write with this `token` leaves.
    pub fn about(session: &Key, home: Option<RegionId>, token: u64) -> Option<Self> {
        let namespace = session.namespace().0.to_be_bytes();
        let value = [&token.to_be_bytes()[..], &namespace, session.id()].concat().into();
        Some(Self { at: note_key(session, home)?, value, about: session.clone() })
    }

    /// The note under `at` with this value; `None` if it is none.
    pub fn read(at: Key, value: &[u8]) -> Option<Self> {
        let (namespace, id) = value.get(TOKEN_BYTES..)?.split_first_chunk::<NAMESPACE_BYTES>()?;
        let about = Key::new(NamespaceId(u32::from_be_bytes(*namespace)), id).ok()?;
        Some(Self { at, value: value.into(), about })
    }

    /// The command that removes it, unless the session was written again.
    pub fn removal(&self) -> Command {
        Command::internal(self.at.clone(), Op::CompareDelete { value: self.value.clone() })
    }
}

/// The sessions that a command names, each once, its own first. A transaction's own key may only say which slot it is for.
pub fn named_sessions(command: &Command) -> Vec<Key> {
    let is_named = |key: &Key| {
        let Op::Exec { watched, steps } = &command.op else { return true };
        watched.iter().any(|(watched, _)| watched == key)
            || steps.iter().any(|(named, _)| named == key)
            || steps.is_empty()
    };
    let (mut keys, mut seen) = (Vec::new(), BTreeSet::new());
    command.push_keys(&mut keys);
    keys.into_iter().filter(|key| is_named(key) && seen.insert(*key)).cloned().collect()
}

/// Whether an operation has been given its notes already.
pub fn has_notes(op: &Op) -> bool {
    matches!(op, Op::Exec { steps, .. } if matches!(steps.last(), Some((_, Op::Note { .. }))))
}

/// What it takes to understand the outcome of a command to which notes were added.
pub struct NotedCommand {
    sessions: Vec<Key>,
    token: u64,
    steps: usize,
    is_transaction: bool,
}

impl NotedCommand {
    /// For a command that is sent without notes. An earlier attempt in another phase may have had some, and its answer is remembered.
    pub fn of(command: &Command) -> Self {
        let steps = if let Op::Exec { steps, .. } = &command.op { Some(steps.len()) } else { None };
        Self { sessions: named_sessions(command), token: 0, steps: steps.unwrap_or(1), is_transaction: steps.is_some() }
    }

    /// One transaction of the steps `before`, the command, and a note about each of its sessions. `has_op` says whether the data
    /// format has [`Op::Note`].
    pub fn new(before: Vec<(Key, Op)>, command: Command, token: u64, has_op: bool) -> (Self, Command) {
        let noted = Self { token, ..Self::of(&command) };
        let (watched, own) = match command.op {
            Op::Exec { watched, steps } => (watched, steps),
            op => (Vec::new(), vec![(command.key.clone(), op)]),
        };
        let note = |session: &Key| {
            if has_op {
                return Some((session.clone(), Op::Note { token }));
            }
            let Note { at, value, .. } = Note::about(session, None, token)?;
            let (expiry, condition) = (Expiry::Never, Condition::Always);
            Some((at, Op::Set { value, expiry, condition, get: false, owner: None }))
        };
        let steps = before.into_iter().chain(own).chain(noted.sessions.iter().filter_map(note)).collect();
        (noted, Command { op: Op::Exec { watched, steps }, ..command })
    }

    /// The outcome of the original command, and the notes that were written.
    pub fn split(self, outcome: Outcome) -> (Outcome, Vec<Note>) {
        let mut outcomes = match outcome {
            Outcome::Many(outcomes) if outcomes.len() >= self.steps + self.sessions.len() => outcomes,
            without_notes => return (without_notes, Vec::new()),
        };
        // Counted from the end: the answer may be the remembered one of an earlier attempt, with other steps in front.
        let noted = outcomes.split_off(outcomes.len() - self.sessions.len());
        let mut own = outcomes.split_off(outcomes.len() - self.steps);
        let notes = self.sessions.iter().zip(noted).filter_map(|(session, outcome)| {
            let home = if let Outcome::Count(home) = outcome { u16::try_from(home).ok().map(RegionId) } else { None };
            Note::about(session, home, self.token)
        });
        let outcome = if self.is_transaction { Outcome::Many(own) } else { own.pop().unwrap_or(Outcome::Nothing) };
        (outcome, notes.collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Life, Refusal, Request, Rules, State};

    const NA: RegionId = RegionId(0);
    const EU: RegionId = RegionId(1);

    fn session() -> Key {
        Key::new(NamespaceId(3), b"sess:abc").expect("a key")
    }

    /// Increments the session for the migration of `NA`.
    fn write(state: &mut State, token: u64, has_op: bool) -> (Outcome, Vec<Note>) {
        let mut command = Command::internal(session(), Op::Increment { by: 1 });
        command.rules = Rules { migration_home: has_op.then_some(NA), ..command.rules };
        let before = vec![(session(), Op::Touch)];
        let (noted, command) = NotedCommand::new(before, command, token, has_op);
        assert_eq!(has_notes(&command.op), has_op);
        noted.split(state.apply(token, command, &mut Vec::new()))
    }

    #[test]
    fn a_note_is_removed_only_if_its_session_was_not_written_since() {
        for has_op in [true, false] {
            let mut state = State::new(NA, 1);
            let (first, second) = (write(&mut state, 1, has_op), write(&mut state, 2, has_op));
            assert_eq!((first.0, second.0), (Outcome::Count(1), Outcome::Count(2)));
            for (note, life_after) in [(&first.1[0], true), (&second.1[0], false)] {
                assert_eq!(
                    (note.at.slot(), Note::read(note.at.clone(), &note.value)),
                    (session().slot(), Some(note.clone()))
                );
                state.apply(3, note.removal(), &mut Vec::new());
                assert_eq!(state.record(&note.at).expect("written").life == Life::Live, life_after);
            }
        }
    }

    #[test]
    fn a_retry_in_another_phase_gets_the_outcome_of_its_own_steps() {
        let increment = || Op::Increment { by: 1 };
        let transaction = Op::Exec { watched: Vec::new(), steps: vec![(session(), increment()); 2] };
        let both = Outcome::Many(vec![Outcome::Count(1), Outcome::Count(2)]);
        for (op, expected) in [(increment(), Outcome::Count(1)), (transaction, both)] {
            let request = Request { origin: 7, sequence: 1, settled: 1 };
            let plain = Command { request, ..Command::internal(session(), op) };
            for attempts in [[true, false], [false, true]] {
                let mut state = State::new(NA, 1);
                for has_notes in attempts {
                    let with_notes = has_notes.then(|| NotedCommand::new(Vec::new(), plain.clone(), 1, true));
                    let (noted, command) = with_notes.unwrap_or_else(|| (NotedCommand::of(&plain), plain.clone()));
                    assert_eq!(noted.split(state.apply(1, command, &mut Vec::new())).0, expected);
                }
            }
        }
    }

    #[test]
    fn a_successor_writes_sessions_and_notes_for_the_migrating_region_until_it_is_fenced() {
        let mut state = State::new(EU, 1);
        assert_eq!(write(&mut state, 1, true).0, Outcome::Refused(Refusal::Fenced { home: NA, epoch: 0 }));
        state.apply(2, Command::internal(session(), Op::Assume { home: NA, epoch: 5 }), &mut Vec::new());
        let (_, notes) = write(&mut state, 3, true);
        let written = [&session(), &notes[0].at].map(|key| state.record(key).map(|it| (it.home, it.version.epoch)));
        assert_eq!(written, [Some((NA, 5)); 2]);
        let promise = Op::Promise { home: NA, epoch: 6, holders: [EU].into() };
        state.apply(4, Command::internal(session(), promise), &mut Vec::new());
        assert_eq!(write(&mut state, 5, true).0, Outcome::Refused(Refusal::Elsewhere { home: NA }));
    }
}
