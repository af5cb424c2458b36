//! The structure of the command table, which dispatch, arity checks, routing and the `COMMAND` commands all use.

use super::{args::Args, call::Call, command_plan::Planned, error::wrong_arity};

/// Turns a command into a plan.
pub type Handler = fn(&mut Call<'_>) -> Planned;

/// A command, or a subcommand such as `client|list`.
#[derive(Clone, Copy)]
pub struct Spec {
    /// Its place among all commands and subcommands. The table that [`super::commands::find`] looks into sets it.
    pub index: usize,
    /// The name in lower case. A subcommand's name begins with that of its command and a `|`.
    pub name: &'static str,
    /// The number of arguments including the name; a negative number is a minimum.
    pub arity: i32,
    /// The properties in [`flag`].
    pub flags: u32,
    /// The positions of the keys.
    pub keys: Keys,
    /// The group of commands it belongs to.
    pub group: &'static Group,
    /// The first version of Redis that has it.
    pub since: &'static str,
    /// A one-sentence description.
    pub summary: &'static str,
    /// The syntax of its arguments, for people.
    pub syntax: &'static str,
    /// Plans the command. If it has subcommands, this handles requests without one.
    pub handler: Handler,
    /// Its subcommands.
    pub subcommands: &'static [Spec],
}

/// Properties of commands.
pub mod flag {
    /// May change sessions.
    pub const WRITE: u32 = 1;
    /// Only reads sessions.
    pub const READONLY: u32 = 1 << 1;
    /// May create a session or make it larger.
    pub const DENYOOM: u32 = 1 << 2;
    /// For operators.
    pub const ADMIN: u32 = 1 << 3;
    /// Publish and subscribe.
    pub const PUBSUB: u32 = 1 << 4;
    /// Not for scripts.
    pub const NOSCRIPT: u32 = 1 << 5;
    /// Answered while the node starts.
    pub const LOADING: u32 = 1 << 6;
    /// Answered whatever the state of replication.
    pub const STALE: u32 = 1 << 7;
    /// Takes constant or logarithmic time.
    pub const FAST: u32 = 1 << 8;
    /// Answered to those who have not authenticated.
    pub const NO_AUTH: u32 = 1 << 9;
    /// Where the keys are depends on the arguments.
    pub const MOVABLEKEYS: u32 = 1 << 10;
    /// Not between `MULTI` and `EXEC`.
    pub const NO_MULTI: u32 = 1 << 11;
    /// Not a flag of Redis: the command changes the connection's state, so all earlier commands must have been
    /// answered.
    pub const BARRIER: u32 = 1 << 12;
    /// Not a flag of Redis: the command accepts [`super::ARGUMENTS_MANY_MAX`] arguments.
    pub const MANY: u32 = 1 << 13;
    /// Not a flag of Redis: the first argument is the number of keys, which of other commands with [`MOVABLEKEYS`] is the second.
    pub const NUMBER_FIRST: u32 = 1 << 14;

    /// What is about the connection itself, and so is answered at once at any time.
    pub const ALWAYS: u32 = NOSCRIPT | LOADING | STALE | FAST;
    /// What operators ask of the node at any time.
    pub const OPERATORS: u32 = ADMIN | NOSCRIPT | LOADING | STALE;

    /// The flags that Redis has too, with their names in `COMMAND INFO`.
    pub const NAMES: [(u32, &str); 12] = [
        (WRITE, "write"),
        (READONLY, "readonly"),
        (DENYOOM, "denyoom"),
        (ADMIN, "admin"),
        (PUBSUB, "pubsub"),
        (NOSCRIPT, "noscript"),
        (LOADING, "loading"),
        (STALE, "stale"),
        (FAST, "fast"),
        (NO_AUTH, "no_auth"),
        (MOVABLEKEYS, "movablekeys"),
        (NO_MULTI, "no_multi"),
    ];
}

/// The most arguments of an ordinary command, including its name.
pub const ARGUMENTS_MAX: usize = 1_024 + 1;

/// The most arguments of a command on many keys, fields, members or elements: its name, and 65 536 of them with or without values.
pub const ARGUMENTS_MANY_MAX: usize = super::codec::ARGS_MAX;

/// The positions of a command's keys: every `step`th argument from `first` to `last`. A negative `last` counts from
/// the end. If `first` is 0, there are no keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Keys {
    /// The position of the first key.
    pub first: i32,
    /// The position of the last key.
    pub last: i32,
    /// The distance between keys.
    pub step: i32,
}

/// No keys.
pub const NO_KEYS: Keys = Keys { first: 0, last: 0, step: 0 };
/// The first argument.
pub const ONE_KEY: Keys = Keys { first: 1, last: 1, step: 1 };
/// The first two arguments.
pub const TWO_KEYS: Keys = Keys { first: 1, last: 2, step: 1 };
/// All arguments.
pub const ALL_KEYS: Keys = Keys { first: 1, last: -1, step: 1 };
/// Keys and values alternate.
pub const KEY_VALUES: Keys = Keys { first: 1, last: -1, step: 2 };
/// The second argument.
pub const SECOND_KEY: Keys = Keys { first: 2, last: 2, step: 1 };

impl Spec {
    /// Whether the command has all of these flags.
    pub const fn has(&self, flags: u32) -> bool {
        self.flags & flags == flags
    }

    /// Whether a request of `count` words matches the arity.
    pub fn fits(&self, count: usize) -> bool {
        let count = i32::try_from(count).unwrap_or(i32::MAX);
        if self.arity < 0 { count >= -self.arity } else { count == self.arity }
    }

    /// The most words that a request may have.
    pub fn arguments_max(&self) -> usize {
        if self.has(flag::MANY) { ARGUMENTS_MANY_MAX } else { ARGUMENTS_MAX }
    }

    /// The keys of a request.
    pub fn keys_of<'a>(&self, args: Args<'a>) -> Vec<&'a [u8]> {
        if self.has(flag::MOVABLEKEYS) {
            return numbered_keys(args, if self.has(flag::NUMBER_FIRST) { 1 } else { 2 });
        }
        let Keys { first, last, step } = self.keys;
        let (Ok(first), Ok(step)) = (usize::try_from(first), usize::try_from(step)) else { return Vec::new() };
        let last = match usize::try_from(last) {
            Ok(last) => last,
            Err(_) => args.len().saturating_sub(last.unsigned_abs() as usize),
        };
        if first == 0 || step == 0 {
            return Vec::new();
        }
        (first..=last).step_by(step).filter_map(|at| args.get(at)).collect()
    }
}

/// The keys of `EVAL` and the like, after argument `at`, which is their number.
fn numbered_keys(args: Args<'_>, at: usize) -> Vec<&[u8]> {
    let count = args.get(at).and_then(super::codec::integer).and_then(|count| usize::try_from(count).ok()).unwrap_or(0);
    args.from(at + 1).iter().take(count).collect()
}

/// A group of commands.
pub struct Group {
    /// Its name in `COMMAND DOCS`.
    pub name: &'static str,
    /// The ACL category of its commands; empty if it has none of its own.
    pub category: &'static str,
    /// The positions of the keys in those of its commands that name no others.
    keys: Keys,
}

/// Commands on strings.
pub const STRINGS: &Group = &Group { name: "string", category: "@string", keys: ONE_KEY };
/// Commands on hashes.
pub const HASHES: &Group = &Group { name: "hash", category: "@hash", keys: ONE_KEY };
/// Commands on sets.
pub const SETS: &Group = &Group { name: "set", category: "@set", keys: ONE_KEY };
/// Commands on sorted sets.
pub const SORTED_SETS: &Group = &Group { name: "sorted-set", category: "@sortedset", keys: ONE_KEY };
/// Commands on lists.
pub const LISTS: &Group = &Group { name: "list", category: "@list", keys: ONE_KEY };
/// Commands on keys of any kind.
pub const GENERIC: &Group = &Group { name: "generic", category: "@keyspace", keys: ONE_KEY };
/// Commands about connections.
pub const CONNECTION: &Group = &Group { name: "connection", category: "@connection", keys: NO_KEYS };
/// Commands about the node.
pub const SERVER: &Group = &Group { name: "server", category: "", keys: NO_KEYS };
/// Commands of Redis Cluster.
pub const CLUSTER: &Group = &Group { name: "cluster", category: "", keys: NO_KEYS };
/// Publish and subscribe.
pub const CHANNELS: &Group = &Group { name: "pubsub", category: "", keys: NO_KEYS };
/// Scripts and functions.
pub const SCRIPTING: &Group = &Group { name: "scripting", category: "@scripting", keys: NO_KEYS };
/// `MULTI` and what goes with it.
pub const TRANSACTIONS: &Group = &Group { name: "transactions", category: "@transaction", keys: NO_KEYS };

impl Group {
    /// Creates an entry of the table. The methods of [`Spec`] set its optional properties.
    pub const fn command(&'static self, name: &'static str, arity: i32, handler: Handler) -> Spec {
        Spec {
            index: usize::MAX,
            name,
            arity,
            flags: 0,
            keys: self.keys,
            group: self,
            since: "1.0.0",
            summary: "",
            syntax: "",
            handler,
            subcommands: &[],
        }
    }

    /// The entry of a command that does nothing without one of its subcommands.
    pub const fn parent(&'static self, name: &'static str, since: &'static str, summary: &'static str) -> Spec {
        self.command(name, -2, |call| Err(wrong_arity(call.spec.name))).keys(NO_KEYS).docs(since, "subcommand", summary)
    }

    /// The entry of the subcommand `HELP`.
    pub const fn help(&'static self, name: &'static str, since: &'static str, handler: Handler) -> Spec {
        let help = self.command(name, 2, handler).flags(flag::LOADING | flag::STALE);
        help.keys(NO_KEYS).docs(since, "", "Tells the subcommands.")
    }
}

impl Spec {
    /// Sets the flags.
    pub const fn flags(mut self, flags: u32) -> Self {
        self.flags = flags;
        self
    }

    /// Sets the positions of the keys, if they are not those of its group.
    pub const fn keys(mut self, keys: Keys) -> Self {
        self.keys = keys;
        self
    }

    /// Sets the texts for `COMMAND DOCS`.
    pub const fn docs(mut self, since: &'static str, syntax: &'static str, summary: &'static str) -> Self {
        self.since = since;
        self.syntax = syntax;
        self.summary = summary;
        self
    }

    /// With these subcommands.
    pub const fn subcommands(mut self, subcommands: &'static [Spec]) -> Self {
        self.subcommands = subcommands;
        self
    }
}
