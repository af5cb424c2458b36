//! The note that a client gets with a session, and sends back when it saves it.

use super::{
    marks::{HALF_BYTES, Known, MARK_BYTES, Marker},
    object::Object,
};
use crate::{call::Call, server::Server, session::SelectedNamespace};
use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use sojourn_core::{Fields, Key, Kind, Token, View};
use std::{collections::VecDeque, sync::Arc};

/// The name of the field with the note. `sojourn-client` calls its own so, too.
pub const NOTE: &str = "sojourn.read";

/// The most fields of a session with a note; it grows by 16 bytes with each.
const FIELDS_MAX: usize = 256;

/// What a client was told of a session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Note {
    /// The session among those that have had its id, and its version.
    pub token: Token,
    /// A number of this answer alone; [`ANYBODY`] if several requests may share it.
    pub reader: u64,
    /// Its fields.
    pub known: Known,
}

/// See [`Note::reader`].
pub const ANYBODY: u64 = 0;

impl Note {
    fn text(&self, marker: &Marker) -> String {
        let mut bytes = self.reader.to_be_bytes().to_vec();
        bytes.extend_from_slice(&marker.of_session());
        bytes.extend_from_slice(self.known.0.as_flattened());
        format!("{}:{}", self.token, URL_SAFE_NO_PAD.encode(bytes))
    }

    /// Reads a note; `None` if it is none of this session, as in a copy of it under another id.
    fn read(text: &str, marker: &Marker) -> Option<Self> {
        let (token, rest) = text.split_once(':')?;
        let bytes = URL_SAFE_NO_PAD.decode(rest).ok()?;
        let (reader, rest) = bytes.split_first_chunk::<8>()?;
        let (session, marks) = rest.split_first_chunk::<HALF_BYTES>()?;
        let (marks, []) = marks.as_chunks::<MARK_BYTES>() else { return None };
        let (reader, known) = (u64::from_be_bytes(*reader), Known(marks.to_vec()));
        let note = Self { token: token.parse().ok()?, reader, known };
        (*session == marker.of_session()).then_some(note)
    }

    /// Takes the note out of what a client saves, and returns the rest as well. `None` if there is none of this session.
    pub fn take(value: &[u8], marker: &Marker) -> Option<(Self, String)> {
        let mut object = Object::parse(value)?;
        let at = object.0.iter().position(|field| field.name == NOTE)?;
        let text = object.0.remove(at).value_text;
        let note = Self::read(text.strip_prefix('"')?.strip_suffix('"')?, marker)?;
        Some((note, object.text()))
    }
}

/// A value without its note, whatever that says; `None` if it has none.
pub fn without_note(value: &[u8]) -> Option<Vec<u8>> {
    let mut object = Object::parse(value)?;
    let at = object.0.iter().position(|field| field.name == NOTE)?;
    object.0.remove(at);
    Some(object.text().into_bytes())
}

/// Adds notes to the sessions that a command reads; does nothing where saves are not merged.
pub struct Notes(Option<Box<NoteWriter>>);

struct NoteWriter {
    server: Arc<Server>,
    namespace: Arc<SelectedNamespace>,
    keys: VecDeque<Key>,
    /// Whether the client keeps answers, and may give one of them to several requests.
    is_kept: bool,
}

impl Notes {
    /// For a command that reads the sessions under `keys`, in this order.
    pub fn new(call: &Call<'_>, keys: &[Key]) -> Self {
        let Some(namespace) = call.session.namespace.as_ref().filter(|_| call.session.merges_saves()) else {
            return Self(None);
        };
        Self(Some(Box::new(NoteWriter {
            server: Arc::clone(call.server),
            namespace: Arc::clone(namespace),
            keys: keys.to_vec().into(),
            is_kept: call.session.tracking.is_some(),
        })))
    }

    /// The next session, as the client gets it.
    pub fn add(&mut self, view: Option<Box<View>>) -> Option<Box<View>> {
        let Some(writer) = &mut self.0 else { return view };
        let key = writer.keys.pop_front();
        let mut view = view?;
        if let Some(value) = key.and_then(|key| writer.with_note(&key, &view)) {
            view.fields = Fields::value(value.into_bytes().into());
        }
        Some(view)
    }
}

impl NoteWriter {
    /// The value of a session with a note; `None` if it is no JSON object, or has too many fields.
    fn with_note(&self, key: &Key, view: &View) -> Option<String> {
        let value = view.fields.get(b"").filter(|_| view.kind == Kind::String)?;
        let object = Object::parse(value).filter(|object| object.0.len() <= FIELDS_MAX)?;
        let marker = Marker::new(&self.namespace.region.mint_key, key);
        let reader = if self.is_kept { ANYBODY } else { self.server.backend.random_u64() };
        let note = Note { token: Token::of(view), reader, known: Known::of(&marker, &object) };
        Some(noted(&object, &note.text(&marker)))
    }
}

fn noted(object: &Object<'_>, note: &str) -> String {
    let (text, comma) = (object.text(), if object.0.is_empty() { "" } else { "," });
    format!("{}{comma}\"{NOTE}\":\"{note}\"}}", text.strip_suffix('}').unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use sojourn_core::{NamespaceId, minted_ids::MintKey};

    fn marker(id: &str) -> Marker {
        Marker::new(&MintKey::default(), &Key::new(NamespaceId(1), id.as_bytes()).unwrap())
    }

    #[test]
    fn a_note_comes_back_and_counts_for_its_session_only() {
        for (value, fields) in [(r#"{"a":1.0,"b":[2]}"#, 2), ("{}", 0)] {
            let object = Object::parse(value.as_bytes()).unwrap();
            let note = Note { token: Token::default(), reader: 5, known: Known::of(&marker("s"), &object) };
            let told = noted(&object, &note.text(&marker("s")));
            assert_eq!(Object::parse(told.as_bytes()).unwrap().0.len(), fields + 1);
            assert_eq!(Note::take(told.as_bytes(), &marker("s")), Some((note, value.to_owned())));
            assert_eq!(Note::take(told.as_bytes(), &marker("copy")), None);
            assert_eq!(Note::take(value.as_bytes(), &marker("s")), None);
            assert_eq!(without_note(told.as_bytes()).as_deref(), Some(value.as_bytes()));
            assert_eq!(without_note(value.as_bytes()), None);
        }
    }

    proptest! {
        #[test]
        fn whatever_clients_make_of_a_note_is_read_or_refused(cut in 0..50_usize, with in "[0-9a-zA-Z:._=-]{0,3}") {
            let known = Known::of(&marker("s"), &Object::parse(br#"{"a":1}"#).unwrap());
            let mut text = Note { token: Token::default(), reader: 5, known }.text(&marker("s"));
            let cut = cut.min(text.len());
            text.replace_range(cut..(cut + with.len()).min(text.len()), &with);
            if let Some(note) = Note::read(&text, &marker("s")) {
                prop_assert_eq!(Note::read(&note.text(&marker("s")), &marker("s")), Some(note));
            }
        }
    }
}
