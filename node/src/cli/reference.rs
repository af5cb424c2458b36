//! The CLI reference, `docs/reference/cli.md`, is generated from the commands themselves.
//!
//! It is built from their definitions rather than from rendered help, so it is the same in every terminal and
//! environment.

use super::{command, profile::HEADING};
use clap::{Arg, Command, builder::PossibleValue};
use std::{env, fs, path::Path};

/// How to write the page.
const REGENERATE: &str = "RECORD=1 cargo test --workspace --lib cli::reference";

/// The whole page.
fn page() -> String {
    let mut root = command().disable_help_subcommand(true);
    root.build();
    let asks_nodes = root.find_subcommand("cluster").expect("a command that connects to nodes");
    let connection: Vec<&Arg> = asks_nodes.get_arguments().filter(|argument| is_for_connection(argument)).collect();
    let mut blocks = vec![
        "# CLI reference".to_owned(),
        format!("This page is generated from the `--help` texts. To update it, run `{REGENERATE}`."),
    ];
    blocks.extend(section(&root, "sojourn", &[]));
    blocks.push(format!("## {HEADING}"));
    blocks.push("Commands that connect to a node accept these options, before or after the command name.".to_owned());
    blocks.push(table(&connection));
    for below in subcommands(&root) {
        blocks.extend(sections(below, &root, "sojourn", 2));
    }
    blocks.join("\n\n") + "\n"
}

/// The headings and sections of a command and of all commands below it.
fn sections(command: &Command, parent: &Command, parent_path: &str, level: usize) -> Vec<String> {
    let path = format!("{parent_path} {}", command.get_name());
    let inherited: Vec<&Arg> = parent.get_arguments().filter(|argument| argument.is_global_set()).collect();
    let mut blocks = vec![format!("{} {path}", "#".repeat(level))];
    blocks.extend(section(command, &path, &inherited));
    for below in subcommands(command) {
        blocks.extend(sections(below, command, &path, level + 1));
    }
    blocks
}

/// The paragraphs and tables of one command. Options that it inherits are listed where they are declared.
fn section(command: &Command, path: &str, inherited: &[&Arg]) -> Vec<String> {
    let about = command.get_long_about().or(command.get_about()).expect("every command has a description");
    let mut blocks = vec![sentences(&[escaped(&about.to_string())])];
    blocks.push(fenced(&command.clone().render_usage().to_string()));
    blocks.extend(command.get_visible_aliases().map(|alias| format!("Alias: `{alias}`.")));

    let is_inherited = |argument: &Arg| inherited.iter().any(|other| other.get_id() == argument.get_id());
    let is_listed = |argument: &Arg| !argument.is_hide_set() && argument.get_id().as_str() != "help";
    let own = command.get_arguments().filter(|argument| is_listed(argument) && !is_inherited(argument));
    let (connection, own): (Vec<&Arg>, Vec<&Arg>) = own.partition(|argument| is_for_connection(argument));
    blocks.extend(tables(&own));
    if !connection.is_empty() {
        blocks.push(format!("Accepts the [{}](#{}).", HEADING.to_lowercase(), anchor(HEADING)));
    }

    let rows: Vec<String> = subcommands(command).map(|below| command_row(below, path)).collect();
    if !rows.is_empty() {
        blocks.push(format!("| command | description |\n| --- | --- |\n{}", rows.join("\n")));
    }
    blocks.extend(command.get_after_long_help().or(command.get_after_help()).map(|text| fenced(&text.to_string())));
    blocks
}

fn subcommands(command: &Command) -> impl Iterator<Item = &Command> {
    command.get_subcommands().filter(|below| !below.is_hide_set())
}

fn is_for_connection(argument: &Arg) -> bool {
    argument.get_help_heading() == Some(HEADING)
}

fn command_row(command: &Command, parent_path: &str) -> String {
    let name = command.get_name();
    let about = command.get_about().map(ToString::to_string).unwrap_or_default();
    format!("| [`{name}`](#{}-{name}) | {} |", anchor(parent_path), cell(&escaped(&about)))
}

/// A table of the arguments without a help heading, then one for each heading.
fn tables(arguments: &[&Arg]) -> Vec<String> {
    let mut headings: Vec<Option<&str>> = arguments.iter().map(|argument| argument.get_help_heading()).collect();
    headings.sort_unstable();
    headings.dedup();
    let mut blocks = Vec::new();
    for heading in headings {
        let mut group = arguments.to_vec();
        group.retain(|argument| argument.get_help_heading() == heading);
        blocks.extend(heading.map(|heading| format!("{heading}:")));
        blocks.push(table(&group));
    }
    blocks
}

fn table(arguments: &[&Arg]) -> String {
    let rows: Vec<String> = arguments.iter().copied().map(argument_row).collect();
    format!("| argument | description |\n| --- | --- |\n{}", rows.join("\n"))
}

fn argument_row(argument: &Arg) -> String {
    let short = argument.get_short().map(|short| format!("-{short}, ")).unwrap_or_default();
    let help = argument.get_long_help().or(argument.get_help()).expect("every argument has a description");
    let mut parts = vec![escaped(&help.to_string())];
    let values = argument.get_possible_values();
    let values: Vec<String> = values.iter().filter(|value| !value.is_hide_set()).map(possible_value).collect();
    if !values.is_empty() {
        parts.push(format!("Values: {}", values.join(", ")));
    }
    // A switch has the default `false`, which says nothing.
    if argument.get_action().takes_values() {
        let defaults = argument.get_default_values().iter();
        parts.extend(defaults.map(|default| format!("Default: `{}`", default.to_string_lossy())));
    }
    parts.extend(argument.get_env().map(|variable| format!("Environment: `{}`", variable.to_string_lossy())));
    let aliases = argument.get_visible_aliases().unwrap_or_default();
    parts.extend(aliases.iter().map(|alias| format!("Alias: `--{alias}`")));
    if argument.is_global_set() && !is_for_connection(argument) {
        parts.push("Also applies to the subcommands".to_owned());
    }
    format!("| {} | {} |", cell(&format!("`{short}{argument}`")), cell(&sentences(&parts)))
}

fn possible_value(value: &PossibleValue) -> String {
    let help = value.get_help().map(|help| format!(" ({})", escaped(&help.to_string()))).unwrap_or_default();
    format!("`{}`{help}", value.get_name())
}

/// Joins texts so that each ends with one full stop.
fn sentences(parts: &[String]) -> String {
    let parts: Vec<&str> = parts.iter().map(|part| part.trim_end_matches('.')).collect();
    parts.join(". ") + "."
}

/// Escapes what Markdown would take for markup, except in code spans.
fn escaped(text: &str) -> String {
    let mut parts: Vec<String> = text.split('`').map(str::to_owned).collect();
    for prose in parts.iter_mut().step_by(2) {
        *prose = prose.replace('\\', "\\\\").replace('*', "\\*").replace('<', "\\<");
    }
    parts.join("`")
}

fn cell(text: &str) -> String {
    text.replace('|', "\\|").replace('\n', " ")
}

fn fenced(text: &str) -> String {
    format!("```text\n{}\n```", text.trim_end())
}

fn anchor(heading: &str) -> String {
    heading.to_lowercase().replace(' ', "-")
}

#[test]
fn the_manual_has_all_commands() {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/reference/cli.md");
    let wanted = page();
    if env::var_os("RECORD").is_some() {
        return fs::write(&file, wanted).expect("written");
    }
    let found = fs::read_to_string(&file).unwrap_or_default();
    let missing: Vec<&str> = wanted.lines().filter(|line| !found.contains(*line)).take(20).collect();
    assert!(
        found == wanted,
        "docs/reference/cli.md is out of date:\n{}\n\nto write it: {REGENERATE}",
        missing.join("\n")
    );
}
