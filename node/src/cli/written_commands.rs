//! Commands that are written down, in the manual, in help texts and in what the doctor says, are ones that the program takes.

use super::{command, in_order};
use clap::{Args, Command, Error, error::ErrorKind};
use std::{
    ffi::OsString,
    fs,
    iter::once,
    path::{Path, PathBuf},
};

/// Panics if the program does not take what a line calls it with.
pub fn assert_taken(line: &str) {
    let calls = calls(line);
    assert!(!calls.is_empty(), "it does not call sojourn: {line}");
    for words in calls {
        parse(&words).unwrap_or_else(|error| panic!("{line}\n{error}"));
    }
}

/// The arguments of one command, read from words that begin with its name.
pub fn arguments<A: Args>(words: impl IntoIterator<Item = impl Into<OsString> + Clone>) -> Result<A, Error> {
    A::from_arg_matches(&A::augment_args(Command::new("sojourn")).try_get_matches_from(words)?)
}

fn parse(words: &[&str]) -> Result<(), Error> {
    let words = once(&"sojourn").chain(&words[1..]).map(OsString::from);
    command().try_get_matches_from(in_order(words.collect())).map(drop)
}

/// What a line of a shell calls the program with, its own name first.
fn calls(line: &str) -> Vec<Vec<&str>> {
    let line = if line.trim_start().starts_with('#') { "" } else { line };
    let line = line.split(" #").next().unwrap_or_default();
    line.split("&&").flat_map(|part| part.split(['|', ';', '(', ')'])).filter_map(call).collect()
}

fn call(part: &str) -> Option<Vec<&str>> {
    let words = part.split_whitespace().take_while(|word| !word.starts_with(['<', '>']));
    let words: Vec<&str> = words.map(|word| word.trim_matches(['\'', '"'])).collect();
    let is_program = |at: &usize| {
        let is_named = words[*at] == "sojourn" || words[*at].ends_with("/sojourn");
        let acts = || words.get(at + 1).is_some_and(|next| command().find_subcommand(next).is_some());
        // After other words it may be a service, a user or a directory as well, and before `=` a variable.
        is_named && (*at == 0 && words.get(1) != Some(&"=") || acts())
    };
    let at = (0..words.len()).find(is_program)?;
    Some(words[at..].to_vec())
}

/// Whether somebody who typed this would only have to go on typing, as where a text names a command or a flag.
fn is_unfinished(words: &[&str], error: &Error) -> bool {
    match error.kind() {
        ErrorKind::DisplayHelp
        | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand
        | ErrorKind::MissingRequiredArgument
        | ErrorKind::MissingSubcommand => true,
        ErrorKind::InvalidValue => words.last().is_some_and(|last| last.starts_with("--")),
        _ => false,
    }
}

/// All pages in Markdown below a directory, but those of others and the generated reference, whose usage lines have
/// placeholders.
fn pages(directory: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(directory).expect("a directory") {
        let path = entry.expect("an entry").path();
        let name = path.file_name().and_then(|name| name.to_str()).expect("text");
        if path.is_dir() && !name.starts_with('.') && !["target", "node_modules"].contains(&name) {
            found.extend(pages(&path));
        } else if name.ends_with(".md") && !path.ends_with("docs/reference/cli.md") {
            found.push(path);
        }
    }
    found
}

#[test]
fn the_manual_names_commands_that_there_are() {
    let mut count = 0;
    for page in pages(&Path::new(env!("CARGO_MANIFEST_DIR")).join("..")) {
        let text = fs::read_to_string(&page).expect("a page");
        let text = text
            .replace("\\\n", " ")
            .replace("cargo run --release --", "cargo run --")
            .replace("cargo run --", "sojourn");
        let mut is_fenced = false;
        for line in text.lines() {
            is_fenced ^= line.trim_start().starts_with("```");
            let is_block = is_fenced || line.starts_with("    ");
            let code: Vec<&str> = if is_block { vec![line] } else { line.split('`').skip(1).step_by(2).collect() };
            for words in code.into_iter().flat_map(calls) {
                count += 1;
                let error = parse(&words).err().filter(|error| is_block || !is_unfinished(&words, error));
                assert!(error.is_none(), "{}: {}\n{}", page.display(), words.join(" "), error.expect("an error"));
            }
        }
    }
    assert!(count > 150, "{count} commands");
}

#[test]
fn help_texts_show_commands_that_there_are() {
    fn examples(command: &Command) -> Vec<String> {
        let own = command.get_after_help().into_iter().chain(command.get_after_long_help()).map(ToString::to_string);
        own.chain(command.get_subcommands().flat_map(examples)).collect()
    }
    let texts = examples(&command());
    let lines: Vec<&str> = texts.iter().flat_map(|text| text.lines()).filter(|line| !calls(line).is_empty()).collect();
    assert!(lines.contains(&"  sojourn doctor"), "{lines:?}");
    lines.into_iter().for_each(assert_taken);
}
