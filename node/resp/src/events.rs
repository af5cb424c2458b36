//! Keyspace events: their names, and which classes of them `notify-keyspace-events` selects.
//!
//! Source: "Redis keyspace notifications"; the letters are those of `notify.c`.

use sojourn_core::{Event, Kind};

/// A set of event classes, written as the letters of `notify-keyspace-events`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Classes(u32);

/// The letters in the order in which Redis prints them. Each has the bit of its position.
const LETTERS: &str = "g$lshzxetdnKEm";

/// What `A` stands for: the first ten.
const ALL: u32 = (1 << 10) - 1;

/// The bit of a letter; 0 if it is unknown.
fn bit(letter: char) -> u32 {
    LETTERS.find(letter).map_or(0, |at| 1 << at)
}

impl Default for Classes {
    /// All classes. Thus an application that configures events at one node and subscribes at another still receives
    /// them.
    fn default() -> Self {
        Self(ALL | bit('K') | bit('E'))
    }
}

impl Classes {
    /// Parses the letters; `None` if one is unknown.
    pub fn parse(letters: &[u8]) -> Option<Self> {
        let mut classes = letters.iter().map(|&letter| if letter == b'A' { ALL } else { bit(letter.into()) });
        classes.try_fold(0, |all, class| (class != 0).then_some(all | class)).map(Self)
    }

    /// The letters, as `CONFIG GET` prints them.
    pub fn letters(self) -> String {
        let (all, rest) = if self.0 & ALL == ALL { ("A", Self(self.0 & !ALL)) } else { ("", self) };
        all.chars().chain(LETTERS.chars().filter(|letter| rest.has(*letter))).collect()
    }

    /// Whether events of this class are published on `__keyspace@n__:` channels.
    pub fn tells_keyspace(self, class: char) -> bool {
        self.has(class) && self.has('K')
    }

    /// Whether events of this class are published on `__keyevent@n__:` channels.
    pub fn tells_keyevent(self, class: char) -> bool {
        self.has(class) && self.has('E')
    }

    fn has(self, letter: char) -> bool {
        self.0 & bit(letter) != 0
    }
}

/// The events that Redis has for a change, in its order, each with its class. `kind` is the kind of the session, `created`
/// says whether it is new.
pub fn names_and_classes(event: Event, kind: Kind, created: bool) -> impl Iterator<Item = (&'static str, char)> {
    const EXPIRE: (&str, char) = ("expire", 'g');
    const DEL: (&str, char) = ("del", 'g');
    let (first, second) = match event {
        Event::Set => (("set", '$'), None),
        Event::SetExpiring => (("set", '$'), Some(EXPIRE)),
        Event::Expire | Event::Touched => (EXPIRE, None),
        Event::Persist => (("persist", 'g'), None),
        Event::Del => (DEL, None),
        Event::Emptied(name) => ((name, class_of(kind)), Some(DEL)),
        Event::Expired => (("expired", 'x'), None),
        Event::RenameFrom => (("rename_from", 'g'), None),
        Event::RenameTo => (("rename_to", 'g'), None),
        Event::Changed(name @ ("restore" | "copy_to")) => ((name, 'g'), None),
        Event::Changed(name) => ((name, class_of(kind)), None),
    };
    created.then_some(("new", 'n')).into_iter().chain([first]).chain(second)
}

fn class_of(kind: Kind) -> char {
    match kind {
        Kind::String => '$',
        Kind::Hash => 'h',
        Kind::Set => 's',
        Kind::SortedSet => 'z',
        Kind::List => 'l',
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn letters_are_printed_as_redis_does() {
        for (given, printed) in [("KEA", "AKE"), ("Egx", "gxE"), ("", ""), ("Kg$lshzxetd", "AK"), ("mK", "Km")] {
            assert_eq!(Classes::parse(given.as_bytes()).unwrap().letters(), printed);
        }
        assert_eq!(Classes::parse(b"KQ"), None);
    }

    #[test]
    fn only_named_classes_are_told() {
        let classes = Classes::parse(b"Ex").unwrap();
        assert!(classes.tells_keyevent('x'));
        assert!(!classes.tells_keyspace('x'));
        assert!(!classes.tells_keyevent('g'));
    }
}
