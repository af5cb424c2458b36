//! The manual lists what the command table has: `docs/reference/redis.md` has a row for each group of commands.

use super::all;
use crate::command_table::Spec;
use std::{collections::BTreeMap, env, fs, path::Path};

/// What the rows follow.
const HEAD: &str = "| group | commands |\n| --- | --- |\n";

/// The rows of the table, by group. A command that is there only to be refused is not offered.
fn rows() -> Vec<String> {
    let mut groups: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for spec in all() {
        let alone = (spec.subcommands.is_empty() || spec.fits(1)).then_some(spec);
        let offered = alone.into_iter().chain(spec.subcommands).filter(|spec| is_offered(spec));
        let names = offered.map(|spec| format!("`{}`", spec.name.to_uppercase().replace('|', " ")));
        groups.entry(spec.group.name).or_default().extend(names);
    }
    groups.retain(|_, names| !names.is_empty());
    groups.iter().map(|(group, names)| format!("| {} | {} |", group.replace('-', " "), names.join(" "))).collect()
}

fn is_offered(spec: &Spec) -> bool {
    !spec.summary.starts_with("Is refused") && !spec.name.ends_with("|help")
}

#[test]
fn the_manual_has_all_commands() {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference/redis.md");
    let page = fs::read_to_string(&file).expect("the page");
    let (before, rest) = page.split_once(HEAD).expect("a table of commands");
    let (told, after) = rest.split_once("\n\n").expect("text after the table");
    let wanted = rows();
    if env::var_os("RECORD").is_some() {
        let page = [before, HEAD, &wanted.join("\n"), "\n\n", after].concat();
        return fs::write(&file, page).expect("written");
    }
    let told: Vec<&str> = told.lines().collect();
    let changed: Vec<&str> = wanted.iter().map(String::as_str).filter(|row| !told.contains(row)).collect();
    assert!(
        told == wanted,
        "the table of commands in docs/reference/redis.md needs other rows:\n{}\n\nto write it: RECORD=1 cargo test --workspace \
         --lib manual",
        changed.join("\n")
    );
}

#[test]
fn the_manual_states_the_limits_of_the_code() {
    use crate::{codec, command_table, drafting, session};
    let page = fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference/redis.md"))
        .expect("the page");
    let limits = [
        ("arguments per command", command_table::ARGUMENTS_MANY_MAX - 1),
        ("one argument", codec::BULK_BYTES_MAX >> 10),
        ("request, reply", codec::REQUEST_BYTES_MAX >> 20),
        ("commands per `MULTI`", session::QUEUED_COMMANDS_MAX),
        ("reads per script", (drafting::READ_BYTES_MAX >> 20) as usize),
        ("subscriptions per connection", session::SUBSCRIPTIONS_MAX),
    ];
    for (item, limit) in limits {
        let row = page.lines().find(|row| row.starts_with(&format!("| {item}"))).expect("a row");
        let stated = row.split('|').nth(2).expect("a limit").replace(' ', "");
        assert_eq!(stated.split(|it: char| !it.is_ascii_digit()).next(), Some(&*limit.to_string()), "{item}");
    }
}
