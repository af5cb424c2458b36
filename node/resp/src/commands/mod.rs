//! The handlers of all commands, one file per family, and the table of all commands.

mod acl;
mod blocking;
mod clients;
mod cluster;
mod connection;
mod copy_away;
mod cross_shard;
mod databases;
mod describe;
mod dump;
mod expire;
mod hashes;
mod info;
mod keys;
mod list_ranges;
mod lists;
mod login;
#[cfg(test)]
mod manual;
mod msetnx;
mod multi_pop;
mod numbers;
mod pubsub;
mod random;
mod reading;
mod recorded;
mod replication;
mod revoke;
mod scan;
mod script;
mod server;
mod sets;
mod several_sets;
mod sorted;
mod sorted_ranges;
mod strings;
mod tracking;
mod transactions;
mod user_sessions;
mod usual_scripts;
mod watching;

pub use acl::no_permission;
pub use cluster::place;
pub use databases::check_queued_select;
pub use info::REDIS_VERSION;
pub use recorded::carry_out;

use super::{
    call::Call,
    command_plan::{Plan, Planned},
    command_table::{SERVER, Spec},
    error,
};
use std::{collections::HashMap, sync::LazyLock};

static FAMILIES: [&[Spec]; 28] = [
    connection::COMMANDS,
    strings::COMMANDS,
    keys::COMMANDS,
    expire::COMMANDS,
    scan::COMMANDS,
    hashes::COMMANDS,
    sets::COMMANDS,
    several_sets::COMMANDS,
    sorted::COMMANDS,
    sorted_ranges::COMMANDS,
    random::COMMANDS,
    lists::COMMANDS,
    list_ranges::COMMANDS,
    multi_pop::COMMANDS,
    blocking::COMMANDS,
    transactions::COMMANDS,
    pubsub::COMMANDS,
    script::COMMANDS,
    cluster::COMMANDS,
    dump::COMMANDS,
    server::COMMANDS,
    acl::COMMANDS,
    revoke::COMMANDS,
    user_sessions::COMMANDS,
    describe::COMMANDS,
    info::COMMANDS,
    watching::COMMANDS,
    replication::COMMANDS,
];

/// The length of the longest command name.
const NAME_BYTES_MAX: usize = 24;

struct Table {
    /// The commands in order of their index, each followed by its subcommands.
    all: Vec<Spec>,
    by_name: HashMap<&'static [u8], usize>,
}

static TABLE: LazyLock<Table> = LazyLock::new(|| {
    let mut all: Vec<Spec> = Vec::new();
    let mut by_name = HashMap::new();
    for spec in FAMILIES.iter().copied().flatten() {
        by_name.insert(spec.name.as_bytes(), all.len());
        all.push(*spec);
        all.extend(spec.subcommands);
    }
    all.iter_mut().enumerate().for_each(|(index, spec)| spec.index = index);
    Table { all, by_name }
});

/// Finds a command by its name, ignoring case.
pub fn find(name: &[u8]) -> Option<&'static Spec> {
    let mut buffer = [0; NAME_BYTES_MAX];
    let lower = buffer.get_mut(..name.len())?;
    lower.copy_from_slice(name);
    lower.make_ascii_lowercase();
    TABLE.by_name.get(&*lower).map(|index| &TABLE.all[*index])
}

/// Finds a subcommand by its name, ignoring case.
pub fn find_subcommand(spec: &'static Spec, name: &[u8]) -> Option<&'static Spec> {
    let at = spec.subcommands.iter().position(|subcommand| {
        let (_, word) = subcommand.name.split_once('|').unwrap_or_default();
        word.as_bytes().eq_ignore_ascii_case(name)
    })?;
    Some(&TABLE.all[spec.index + 1 + at])
}

/// All commands, without subcommands.
pub fn all() -> impl Iterator<Item = &'static Spec> {
    TABLE.all.iter().filter(|spec| !spec.name.contains('|'))
}

/// The names of all commands and subcommands, in order of their index.
pub fn names() -> impl Iterator<Item = &'static str> {
    TABLE.all.iter().map(|spec| spec.name)
}

/// The name of the command or subcommand with this index.
pub fn name(index: usize) -> Option<&'static str> {
    TABLE.all.get(index).map(|spec| spec.name)
}

/// A placeholder for commands that do not exist.
pub fn unknown() -> &'static Spec {
    static UNKNOWN: Spec = SERVER.command("unknown", -1, |call| Err(error::unknown_command(call.args)));
    &UNKNOWN
}

/// Whether a command runs at once even after `MULTI`, instead of being queued.
pub fn runs_in_multi(spec: &Spec) -> bool {
    matches!(spec.name, "exec" | "discard" | "multi" | "watch" | "quit" | "reset")
}

/// Whether the command changes no session, but what others in its namespace hear or run.
pub fn affects_others(spec: &Spec) -> bool {
    matches!(spec.name, "publish" | "script|flush" | "script|kill")
}

/// Whether a RESP2 connection may send the command while it has subscriptions.
pub fn runs_subscribed(spec: &Spec) -> bool {
    matches!(spec.name, "subscribe" | "unsubscribe" | "psubscribe" | "punsubscribe" | "ping" | "quit" | "reset")
}

/// Whether the command replies with messages, which `CLIENT REPLY` does not silence.
pub fn replies_in_messages(spec: &Spec) -> bool {
    matches!(spec.name, "subscribe" | "unsubscribe" | "psubscribe" | "punsubscribe")
}

/// The handler of commands that list what Sojourn never has.
fn none(call: &mut Call<'_>) -> Planned {
    call.reply.array(0);
    Ok(Plan::Done)
}

/// The subcommands of a command, each with its syntax and what it does.
type Help = &'static [(&'static str, &'static str)];

/// Replies to `X HELP`.
fn help(call: &mut Call<'_>, subcommands: Help) -> Planned {
    let command = call.spec.name.split('|').next().unwrap_or_default().to_ascii_uppercase();
    call.reply.array(2 * subcommands.len() + 3);
    call.reply.simple(&format!("{command} <subcommand> [<arg> [value] [opt] ...]. Subcommands are:"));
    for (syntax, text) in subcommands.iter().chain(&[("HELP", "Print this help.")]) {
        call.reply.simple(syntax);
        call.reply.simple(&format!("    {text}"));
    }
    Ok(Plan::Done)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_is_found_and_described() {
        for spec in all() {
            let (index, found) = (spec.index, find(spec.name.to_ascii_uppercase().as_bytes()).unwrap());
            assert_eq!((found.name, found.index), (spec.name, index));
            assert_eq!(name(index), Some(spec.name));
            assert!(!spec.summary.is_empty() && !spec.group.name.is_empty(), "{} lacks its docs", spec.name);
            assert!(spec.arity != 0, "{} lacks its arity", spec.name);
            for (at, subcommand) in spec.subcommands.iter().enumerate() {
                assert!(subcommand.name.starts_with(&format!("{}|", spec.name)), "{}", subcommand.name);
                assert_eq!(name(index + 1 + at), Some(subcommand.name));
                let (_, word) = subcommand.name.split_once('|').unwrap();
                assert_eq!(find_subcommand(spec, word.as_bytes()).map(|found| found.index), Some(index + 1 + at));
                assert!(!subcommand.summary.is_empty(), "{} lacks its docs", subcommand.name);
            }
        }
        assert_eq!(TABLE.by_name.len(), all().count(), "a name is used twice");
        assert!(find(b"xadd").is_none());
        assert!(find(&[b'x'; NAME_BYTES_MAX + 1]).is_none());
    }
}
