//! The scripts that clients have sent to this node, and what runs them.

use super::{
    interpreters::Interpreters,
    known::{self, Script},
    slots::Slots,
};
use crate::{batch::Class, error::Error};
use parking_lot::Mutex;
use sojourn_core::NamespaceId;
use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicU8, Ordering::Relaxed},
    },
};

/// The most bytes of scripts to remember. When there are more, all are forgotten, and clients send them again.
const TEXT_BYTES_MAX: usize = 32 << 20;

/// A script's text, and what is known of it.
pub struct Source {
    /// Its SHA-1 in hexadecimal.
    pub sha: String,
    /// The text as Lua reads it.
    pub lua: Box<[u8]>,
    /// What it means, if it is a usual one.
    pub known: Option<Script>,
    /// Whether it may write; its first line may say that it does not.
    pub writes: bool,
    /// What it may do, going by the commands that it names.
    pub class: Class,
    /// See [`Source::note_keys`].
    keys: AtomicU8,
}

const NEVER_RUN: u8 = 0;
const STAYS: u8 = 1;
const STRAYS: u8 = 2;

impl Source {
    /// # Errors
    /// The first line names options that Redis does not know.
    pub fn new(text: &[u8]) -> Result<Self, Error> {
        let (lua, writes) = match text.starts_with(b"#!") {
            true => without_options(text)?,
            false => (text, true),
        };
        let (sha, known) = (known::sha(text), known::of_text(text));
        Ok(Self {
            sha,
            lua: lua.into(),
            known,
            writes,
            class: super::effects::class_of(lua),
            keys: AtomicU8::new(NEVER_RUN),
        })
    }

    /// Notes whether the script has used sessions that the client had not named.
    pub fn note_keys(&self, strays: bool) {
        self.keys.fetch_max(if strays { STRAYS } else { STAYS }, Relaxed);
    }

    /// Whether it has ever done so.
    pub fn has_strayed(&self) -> bool {
        self.keys.load(Relaxed) == STRAYS
    }

    /// Whether the script has run, and always kept to the sessions that the client had named. Such scripts may run beside
    /// commands on other sessions.
    pub fn stays_with_its_keys(&self) -> bool {
        self.keys.load(Relaxed) == STAYS
    }
}

/// Splits off the options of a first line such as `#!lua flags=no-writes`. Its line break stays, so that errors name the
/// right line. Returns whether the script may write.
fn without_options(text: &[u8]) -> Result<(&[u8], bool), Error> {
    const FLAGS: [&str; 5] = ["no-writes", "allow-oom", "allow-stale", "no-cluster", "allow-cross-slot-keys"];
    let Some(end) = text.iter().position(|byte| *byte == b'\n') else {
        return Err(Error::new("ERR Invalid script shebang"));
    };
    let (line, lua) = text.split_at(end);
    let (line, mut writes) = (String::from_utf8_lossy(line), true);
    let mut words = line.split_whitespace();
    match words.next() {
        Some("#!lua") => {}
        engine => {
            let engine = engine.unwrap_or_default();
            return Err(format!("ERR Unexpected engine in script shebang: {engine}").into());
        }
    }
    for word in words {
        let Some(flags) = word.strip_prefix("flags=") else {
            return Err(format!("ERR Unknown lua shebang option: {word}").into());
        };
        for flag in flags.split(',').filter(|flag| !flag.is_empty()) {
            if !FLAGS.contains(&flag) {
                return Err(format!("ERR Unexpected flag in script shebang: {flag}").into());
            }
            writes &= flag != "no-writes";
        }
    }
    Ok((lua, writes))
}

/// See the module's documentation.
#[derive(Default)]
pub struct Loaded {
    texts: Mutex<Texts>,
    /// The interpreters.
    pub interpreters: Interpreters,
    pub(super) slots: Arc<Slots>,
}

#[derive(Default)]
struct Texts {
    /// By namespace and SHA-1.
    sources: BTreeMap<(NamespaceId, String), Arc<Source>>,
    bytes: usize,
}

impl Loaded {
    /// Remembers a script.
    ///
    /// # Errors
    /// The script has a fault, or is too long.
    pub fn add(&self, namespace: NamespaceId, text: &[u8]) -> Result<Arc<Source>, Error> {
        let sha = known::sha(text);
        if let Some(source) = self.texts.lock().sources.get(&(namespace, sha.clone())) {
            return Ok(Arc::clone(source));
        }
        let source = Arc::new(Source::new(text)?);
        let mut texts = self.texts.lock();
        if texts.bytes + text.len() > TEXT_BYTES_MAX {
            *texts = Texts::default();
        }
        texts.bytes += text.len();
        texts.sources.insert((namespace, sha), Arc::clone(&source));
        Ok(source)
    }

    /// A script that was remembered, or a usual one.
    pub fn get(&self, namespace: NamespaceId, sha: &[u8]) -> Option<Arc<Source>> {
        let sha = String::from_utf8_lossy(sha).to_ascii_lowercase();
        let usual = known::text(&sha);
        let found = self.texts.lock().sources.get(&(namespace, sha)).cloned();
        found.or_else(|| self.add(namespace, usual?.as_bytes()).ok())
    }

    /// Forgets the scripts of a namespace.
    pub fn flush(&self, namespace: NamespaceId) {
        let Texts { sources, bytes } = &mut *self.texts.lock();
        sources.retain(|(of, _), _| *of != namespace);
        *bytes = sources.values().map(|source| source.lua.len()).sum();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_first_line_with_options_is_no_lua() {
        let source = Source::new(b"#!lua flags=no-writes,allow-stale\nreturn 1").unwrap();
        assert_eq!((&*source.lua, source.writes), (b"\nreturn 1".as_slice(), false));
        assert!(Source::new(b"#!lua\nreturn 1").unwrap().writes);
        for wrong in ["#!lua", "#!js\n", "#!lua name=x\n", "#!lua flags=none\n"] {
            assert!(Source::new(wrong.as_bytes()).is_err(), "{wrong}");
        }
    }

    #[test]
    fn scripts_are_known_to_their_namespace_and_usual_ones_to_all() {
        let (loaded, one, other) = (Loaded::default(), NamespaceId(1), NamespaceId(2));
        let sha = loaded.add(one, b"return 1").unwrap().sha.to_ascii_uppercase();
        assert!(loaded.get(one, sha.as_bytes()).is_some());
        assert!(loaded.get(other, sha.as_bytes()).is_none());
        assert!(loaded.get(other, b"b70c2384248f88e6b75b9f89241a180f856ad852").is_some());
        loaded.flush(one);
        assert!(loaded.get(one, sha.as_bytes()).is_none());
    }

    #[test]
    fn a_script_that_once_strayed_is_not_trusted_again() {
        let source = Source::new(b"return 1").unwrap();
        assert!(!source.stays_with_its_keys());
        source.note_keys(false);
        assert!(source.stays_with_its_keys());
        source.note_keys(true);
        source.note_keys(false);
        assert!(!source.stays_with_its_keys());
    }
}
