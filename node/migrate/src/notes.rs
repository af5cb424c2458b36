//! The notes about sessions that one of the two stores may lack.
//!
//! A note is a session itself, in a reserved namespace and in the slot of the session that it is about. So it is written in one
//! log entry with that session, moves with it, and survives the loss of a node or a region. There is one for each session,
//! however often that is written, which bounds them. Each write gives its note another value, so that a note is removed only
//! if nobody has written the session since.

use sojourn_core::{Command, Condition, Expiry, Key, NamespaceId, Op, migration::note_key};

/// A note that was read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Note {
    /// The key of the note.
    pub at: Key,
    /// Its value.
    pub value: Box<[u8]>,
    /// The session that it is about.
    pub about: Key,
}

const TOKEN_BYTES: usize = 8;
const NAMESPACE_BYTES: usize = 4;

impl Note {
    /// A note about a session; `token` is drawn at random for each write.
    pub fn about(session: &Key, token: u64) -> Option<Self> {
        let namespace = session.namespace().0.to_be_bytes();
        let value = [&token.to_be_bytes()[..], &namespace, session.id()].concat().into();
        Some(Self { at: note_key(session)?, value, about: session.clone() })
    }

    /// The note under `at` with this value; `None` if it is none.
    pub fn read(at: Key, value: &[u8]) -> Option<Self> {
        let (namespace, id) = value.get(TOKEN_BYTES..)?.split_first_chunk::<NAMESPACE_BYTES>()?;
        let about = Key::new(NamespaceId(u32::from_be_bytes(*namespace)), id).ok()?;
        Some(Self { at, value: value.into(), about })
    }

    /// The step that writes it in one log entry with the session.
    pub fn step(&self) -> (Key, Op) {
        let (value, expiry, condition) = (self.value.clone(), Expiry::Never, Condition::Always);
        (self.at.clone(), Op::Set { value, expiry, condition, get: false, owner: None })
    }

    /// The command that removes it, unless the session was written again.
    pub fn removal(&self) -> Command {
        Command::internal(self.at.clone(), Op::CompareDelete { value: self.value.clone() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sojourn_core::migration::NOTES;

    #[test]
    fn a_note_is_beside_its_session_and_reads_back() {
        let session = Key::new(NamespaceId(3), b"sess:abc").expect("a key");
        let note = Note::about(&session, 7).expect("a note");
        assert_eq!((note.at.slot(), note.at.namespace()), (session.slot(), NOTES));
        assert_eq!(Note::read(note.at.clone(), &note.value), Some(note.clone()));
        let later = Note::about(&session, 8).expect("a note");
        assert!(later.at == note.at && later.value != note.value, "one note a session, another value a write");
        assert_eq!(Note::read(note.at, b"short"), None);
    }
}
