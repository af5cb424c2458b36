//! Decides when a command may start although earlier ones of its connection have not ended. `docs/reference/redis.md` states the result.

use sojourn_core::{Command, Key, Op};
use std::collections::BTreeMap;

/// What a command may do, as far as commands on other keys are concerned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Class {
    /// Nothing.
    Read,
    /// It writes.
    Write,
    /// A script that neither deletes nor publishes, such as a rate limiter.
    Script,
    /// It deletes sessions.
    Delete,
    /// It deletes what may be a lock.
    Unlock,
    /// Any other script, or a write that may release a lock.
    Release,
}

impl Class {
    /// The earlier commands that have to take effect first. Those of one class overlap, or a busy connection would fall behind for good.
    fn follows(self) -> &'static [Self] {
        match self {
            Self::Read | Self::Write => &[],
            Self::Script => &[Self::Write],
            Self::Delete => &[Self::Write, Self::Script, Self::Release],
            Self::Unlock => &[Self::Write, Self::Script, Self::Release, Self::Delete],
            Self::Release => &[Self::Write, Self::Script, Self::Release, Self::Delete, Self::Unlock],
        }
    }
}

/// Commands that share keys may start together if they are of one chain: the region then keeps their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Chain {
    Reads,
    Writes,
    /// Saves for the user with this hash. They are repeated if the user's revocation epoch has changed.
    Saves(u64),
    /// Atomic commands on the keys with this hash. Any of those keys can get them redirected.
    Atomic(u64),
    /// The same for programs.
    Programs(u64),
}

/// Hashes of keys. A collision only makes a command wait.
#[derive(Clone, Debug)]
pub enum Keys {
    One(u64),
    Several(Box<[u64]>),
    /// Also keys that the command does not name.
    All,
}

impl Keys {
    pub fn of<'a>(keys: impl IntoIterator<Item = &'a Key>) -> Self {
        let mut hashes = keys.into_iter().map(Key::position);
        match (hashes.next(), hashes.next()) {
            (Some(only), None) => Self::One(only),
            (first, second) => Self::Several(first.into_iter().chain(second).chain(hashes).collect()),
        }
    }

    pub fn of_writes(commands: &[Command]) -> Self {
        match commands {
            _ if commands.iter().any(|command| command.op.concerns_no_session()) => Self::All,
            [command] if !command.op.may_span_keys() => Self::One(command.key.position()),
            _ => Self::of(commands.iter().flat_map(Command::keys)),
        }
    }

    /// One hash of them all, whatever their order.
    pub fn sum(&self) -> u64 {
        self.hashes().iter().fold(0, |sum, hash| sum.wrapping_add(*hash))
    }

    fn hashes(&self) -> &[u64] {
        match self {
            Self::One(hash) => std::slice::from_ref(hash),
            Self::Several(hashes) => hashes,
            Self::All => &[],
        }
    }
}

/// All that decides when a command starts.
#[derive(Clone, Debug)]
pub struct Footprint {
    pub class: Class,
    pub keys: Keys,
    pub chain: Option<Chain>,
    /// Writes with the same lane that start together take effect in their order, whatever their classes.
    pub lane: Option<u64>,
}

/// The user of a save.
pub fn user_of(command: &Command) -> Option<&[u8]> {
    let Op::Set { owner: Some(owner), .. } = &command.op else { return None };
    Some(&*owner.user).filter(|user| !user.is_empty())
}

/// The unfinished commands before the one that is looked at.
#[derive(Default)]
pub struct Earlier {
    /// By key: the chain that a command may join, if all that use the key start now.
    keys: BTreeMap<u64, Option<Chain>>,
    /// The same for those that use all keys.
    all: Option<Option<Chain>>,
    /// The same by class, for lanes.
    classes: [Option<Option<u64>>; 6],
}

impl Earlier {
    pub fn allow(&self, next: &Footprint) -> bool {
        let joins = |chain: &Option<Chain>| chain.is_some() && *chain == next.chain;
        let is_in_lane = |lane: Option<u64>| lane.is_some() && lane == next.lane;
        let has_keys = match &next.keys {
            Keys::All => self.keys.values().all(joins),
            keys => keys.hashes().iter().all(|key| self.keys.get(key).is_none_or(joins)),
        };
        has_keys
            && self.all.iter().all(joins)
            && next.class.follows().iter().all(|class| self.classes[*class as usize].is_none_or(is_in_lane))
    }

    /// Adds an unfinished command, which `starts` now or does not.
    pub fn add(&mut self, command: &Footprint, starts: bool) {
        let (chain, lane) = (command.chain.filter(|_| starts), command.lane.filter(|_| starts));
        self.keys.extend(command.keys.hashes().iter().map(|key| (*key, chain)));
        if matches!(command.keys, Keys::All) {
            self.all = Some(chain);
        }
        let lanes = &mut self.classes[command.class as usize];
        *lanes = Some(lane.filter(|_| lanes.is_none_or(|earlier| earlier == lane)));
    }
}

#[cfg(test)]
mod tests {
    use super::{Class::*, *};

    /// In which round each command starts, if all of one round end together. Each letter is a key, and `*` all.
    fn rounds(commands: &[(Class, &str)]) -> Vec<usize> {
        let footprint = |&(class, names): &(Class, &str)| {
            let keys = if names == "*" { Keys::All } else { Keys::Several(names.bytes().map(u64::from).collect()) };
            let chain = match class {
                Read => Some(Chain::Reads),
                Script | Release => None,
                _ if names.len() > 1 => Some(Chain::Atomic(keys.sum())),
                _ => Some(Chain::Writes),
            };
            Footprint { class, chain, lane: chain.map(|_| keys.sum()), keys }
        };
        let mut started = vec![None; commands.len()];
        for round in 0..commands.len() {
            let mut earlier = Earlier::default();
            for (command, start) in
                commands.iter().map(footprint).zip(&mut started).filter(|(_, start)| start.is_none())
            {
                *start = earlier.allow(&command).then_some(round);
                earlier.add(&command, start.is_some());
            }
        }
        started.into_iter().flatten().collect()
    }

    #[test]
    fn commands_on_one_key_keep_their_order_in_few_rounds() {
        assert_eq!(rounds(&[(Write, "a"), (Read, "a"), (Write, "b"), (Read, "b"), (Read, "c")]), [0, 1, 0, 1, 0]);
        assert_eq!(rounds(&[(Write, "a"), (Write, "a"), (Delete, "a"), (Read, "a"), (Write, "a")]), [0, 0, 0, 1, 2]);
        assert_eq!(rounds(&[(Write, "ab"), (Write, "ba"), (Write, "a"), (Write, "c")]), [0, 0, 1, 0]);
        assert_eq!(rounds(&[(Write, "a"), (Read, "*"), (Write, "b")]), [0, 1, 2]);
    }

    #[test]
    fn what_may_release_something_follows_earlier_writes() {
        for class in [Delete, Unlock, Script, Release] {
            assert_eq!(rounds(&[(Write, "a"), (Read, "b"), (class, "l"), (Write, "c")]), [0, 0, 1, 0], "{class:?}");
        }
        assert_eq!(
            rounds(&[(Script, "a"), (Delete, "b"), (Unlock, "l"), (Release, "m"), (Release, "n")]),
            [0, 1, 2, 3, 4]
        );
    }

    #[test]
    fn logouts_and_rate_limiters_overlap() {
        assert_eq!(
            rounds(&[(Delete, "a"), (Delete, "b"), (Script, "c"), (Script, "d"), (Delete, "e")]),
            [0, 0, 0, 0, 1]
        );
    }
}
