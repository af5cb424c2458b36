//! `COMMAND`: describes the command table, for clients that route by it and for the help of `redis-cli`.

use super::{Help, all, find_subcommand, help};
use crate::{
    call::{self, Call},
    command_plan::{Plan, Planned},
    command_table::{NO_KEYS, SERVER, Spec, flag::*},
    error::Error,
    reply::Reply,
};
use sojourn_core::glob;

pub const COMMANDS: &[Spec] = &[SERVER
    .command("command", -1, command_all)
    .flags(LOADING | STALE)
    .docs("2.8.13", "", "Describes all commands.")
    .subcommands(SUBCOMMANDS)];

const SUBCOMMANDS: &[Spec] = &[
    SERVER.command("command|count", 2, count).flags(LOADING | STALE).docs("2.8.13", "", "Counts the commands."),
    SERVER.command("command|docs", -2, docs).flags(LOADING | STALE).docs(
        "7.0.0",
        "[command-name [command-name ...]]",
        "Returns the documentation of commands.",
    ),
    SERVER.command("command|info", -2, info).flags(LOADING | STALE).docs(
        "2.8.13",
        "[command-name [command-name ...]]",
        "Describes commands.",
    ),
    SERVER.command("command|list", -2, list).flags(LOADING | STALE).docs(
        "7.0.0",
        "[FILTERBY MODULE module-name|ACLCAT category|PATTERN pattern]",
        "Returns the names of commands.",
    ),
    SERVER.command("command|getkeys", -3, get_keys).flags(LOADING | STALE).docs(
        "2.8.13",
        "command [arg [arg ...]]",
        "Returns the keys of a command.",
    ),
    SERVER.help("command|help", "5.0.0", |call| help(call, COMMAND_HELP)),
];

fn command_all(call: &mut Call<'_>) -> Planned {
    call.reply.array(all().count());
    all().for_each(|spec| tell_info(call.reply, spec));
    Ok(Plan::Done)
}

fn count(call: &mut Call<'_>) -> Planned {
    call.reply.count(all().count() as u64);
    Ok(Plan::Done)
}

/// Finds a command or subcommand (`config|get`) by its full name.
fn named(name: &[u8]) -> Option<&'static Spec> {
    let mut words = name.splitn(2, |byte| *byte == b'|');
    let spec = super::find(words.next()?)?;
    match words.next() {
        Some(word) => find_subcommand(spec, word),
        None => Some(spec),
    }
}

fn info(call: &mut Call<'_>) -> Planned {
    let names = call.args.from(2);
    if names.is_empty() {
        return command_all(call);
    }
    call.reply.array(names.len());
    for name in names.iter() {
        match named(name) {
            Some(spec) => tell_info(call.reply, spec),
            None => call.reply.null(),
        }
    }
    Ok(Plan::Done)
}

/// Writes the entry of one command, with the ten elements of Redis 7.
fn tell_info(reply: &mut Reply, spec: &Spec) {
    reply.array(10);
    reply.bulk(spec.name.as_bytes());
    reply.integer(spec.arity.into());
    tell_words(reply, NAMES.iter().filter(|(flag, _)| spec.has(*flag)).map(|(_, name)| *name));
    for place in [spec.keys.first, spec.keys.last, spec.keys.step] {
        reply.integer(place.into());
    }
    tell_words(reply, categories(spec));
    // Command tips: there are none.
    reply.array(0);
    tell_key_places(reply, spec);
    reply.array(spec.subcommands.len());
    spec.subcommands.iter().for_each(|subcommand| tell_info(reply, subcommand));
}

fn tell_words<'a>(reply: &mut Reply, words: impl IntoIterator<Item = &'a str>) {
    let words: Vec<&str> = words.into_iter().collect();
    reply.set(words.len());
    words.iter().for_each(|word| reply.simple(word));
}

/// The ACL categories of a command.
pub(super) fn categories(spec: &Spec) -> impl Iterator<Item = &'static str> {
    let categories = [
        (spec.has(WRITE), "@write"),
        (spec.has(READONLY), "@read"),
        (!spec.group.category.is_empty(), spec.group.category),
        (spec.has(PUBSUB), "@pubsub"),
        (spec.has(ADMIN), "@admin"),
        (spec.has(ADMIN), "@dangerous"),
        (spec.has(FAST), "@fast"),
        (!spec.has(FAST), "@slow"),
    ];
    categories.into_iter().filter(|(belongs, _)| *belongs).map(|(_, name)| name)
}

/// The commands of an ACL category, which is named without its `@`.
pub(super) fn of_category(name: &[u8]) -> impl Iterator<Item = &'static Spec> {
    all().filter(move |spec| categories(spec).any(|category| category.as_bytes()[1..].eq_ignore_ascii_case(name)))
}

/// Writes the positions of the keys, as a key specification of Redis 7.
fn tell_key_places(reply: &mut Reply, spec: &Spec) {
    if spec.keys == NO_KEYS {
        return reply.array(0);
    }
    reply.array(1);
    reply.map(3);
    reply.bulk(b"flags");
    tell_words(reply, if spec.has(WRITE) { ["RW", "update"] } else { ["RO", "access"] });
    reply.bulk(b"begin_search");
    tell_place(reply, b"index", &[("index", spec.keys.first)]);
    reply.bulk(b"find_keys");
    // Relative to the first key; a negative number counts from the end.
    let last = if spec.keys.last < 0 { spec.keys.last } else { spec.keys.last - spec.keys.first };
    tell_place(reply, b"range", &[("lastkey", last), ("keystep", spec.keys.step), ("limit", 0)]);
}

fn tell_place(reply: &mut Reply, kind: &[u8], numbers: &[(&str, i32)]) {
    reply.map(2);
    reply.named("type").bulk(kind);
    reply.named("spec").map(numbers.len());
    for (name, number) in numbers {
        reply.named(name).integer((*number).into());
    }
}

fn docs(call: &mut Call<'_>) -> Planned {
    let names = call.args.from(2);
    let specs: Vec<&Spec> = match names.is_empty() {
        true => all().collect(),
        false => names.iter().filter_map(named).collect(),
    };
    call.reply.map(specs.len());
    specs.into_iter().for_each(|spec| tell_docs(call.reply, spec));
    Ok(Plan::Done)
}

fn tell_docs(reply: &mut Reply, spec: &Spec) {
    let arguments = arguments(spec.syntax);
    reply.bulk(spec.name.as_bytes());
    reply.map(3 + usize::from(!arguments.is_empty()) + usize::from(!spec.subcommands.is_empty()));
    for (name, text) in [("summary", spec.summary), ("since", spec.since), ("group", spec.group.name)] {
        reply.named(name).bulk(text.as_bytes());
    }
    if !arguments.is_empty() {
        reply.named("arguments").array(arguments.len());
        arguments.into_iter().for_each(|argument| tell_argument(reply, argument));
    }
    if !spec.subcommands.is_empty() {
        reply.named("subcommands").map(spec.subcommands.len());
        spec.subcommands.iter().for_each(|subcommand| tell_docs(reply, subcommand));
    }
}

/// Writes one argument of a command's syntax. Arguments in brackets are optional.
fn tell_argument(reply: &mut Reply, argument: &str) {
    let inner = argument.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
    reply.map(2 + usize::from(inner.is_some()));
    reply.named("name").bulk(inner.unwrap_or(argument).as_bytes());
    reply.named("type").bulk(b"string");
    if inner.is_some() {
        reply.bulk(b"flags");
        tell_words(reply, ["optional"]);
    }
}

/// Splits a command's syntax into its arguments: words, and brackets with everything in them.
fn arguments(syntax: &str) -> Vec<&str> {
    let mut parts = Vec::new();
    let (mut depth, mut begin) = (0_usize, 0);
    for (at, letter) in syntax.char_indices() {
        match letter {
            '[' => depth += 1,
            ']' => depth = depth.saturating_sub(1),
            ' ' if depth == 0 => {
                parts.push(&syntax[begin..at]);
                begin = at + 1;
            }
            _ => {}
        }
    }
    parts.push(&syntax[begin..]);
    parts.retain(|part| !part.is_empty());
    parts
}

fn list(call: &mut Call<'_>) -> Planned {
    let filter = call.args.at(3).to_ascii_lowercase();
    let wanted = call.args.at(4);
    let chosen: Vec<&Spec> = match (call.args.len(), call.args.is(2, "filterby"), filter.as_slice()) {
        (2, ..) => all().collect(),
        (5, true, b"module") => Vec::new(),
        (5, true, b"aclcat") => of_category(wanted).collect(),
        (5, true, b"pattern") => all().filter(|spec| glob::matches(wanted, spec.name.as_bytes())).collect(),
        _ => return Err(crate::error::SYNTAX),
    };
    call.reply.bulks(chosen.iter().map(|spec| spec.name));
    Ok(Plan::Done)
}

fn get_keys(call: &mut Call<'_>) -> Planned {
    let request = call.args.from(2);
    if super::find(request.at(0)).is_none() {
        return Err(Error::new("ERR Invalid command specified"));
    }
    let Ok(spec) = call::find(request) else {
        return Err(Error::new("ERR Invalid number of arguments specified for command"));
    };
    let keys = spec.keys_of(request);
    if keys.is_empty() {
        return Err(Error::new("ERR The command has no key arguments"));
    }
    call.reply.bulks(keys.iter());
    Ok(Plan::Done)
}

const COMMAND_HELP: Help = &[
    ("(no subcommand)", "Return details about all commands."),
    ("COUNT", "Return the total number of commands in this server."),
    ("DOCS [<command-name> ...]", "Return documentation details about commands."),
    ("GETKEYS <full-command>", "Return the keys from a full command."),
    ("INFO [<command-name> ...]", "Return details about multiple commands."),
    (
        "LIST [FILTERBY (MODULE <module-name>|ACLCAT <cat>|PATTERN <pattern>)]",
        "Return a list of all commands in this server.",
    ),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn syntax_falls_into_parts() {
        assert_eq!(arguments("key [key ...]"), ["key", "[key ...]"]);
        assert_eq!(arguments("cursor [MATCH pattern] [a [b]]"), ["cursor", "[MATCH pattern]", "[a [b]]"]);
        assert_eq!(arguments(""), [""; 0]);
    }

    #[test]
    fn subcommands_are_found_by_their_full_name() {
        assert_eq!(named(b"CONFIG|get").map(|spec| spec.name), Some("config|get"));
        assert_eq!(named(b"get").map(|spec| spec.name), Some("get"));
        assert!(named(b"config|nosuch").is_none() && named(b"nosuch").is_none() && named(b"").is_none());
    }
}
