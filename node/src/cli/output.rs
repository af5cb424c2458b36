//! The output of commands: tables for people, JSON and YAML for programs.

mod yaml;

use clap::ValueEnum;
use comfy_table::{CellAlignment, Table, presets};
use serde::{Deserialize, Serialize};
use sojourn_gateway::notation::printable;
use std::io::{ErrorKind, Write};

/// Ends a line that is written over: the cursor returns to its start, and the rest is cleared.
pub const OVERWRITE: &str = "\r\x1b[K";

/// The output format.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
pub enum Format {
    /// Human-readable.
    #[default]
    Table,
    /// JSON with stable field names.
    Json,
    /// YAML with the same fields.
    Yaml,
}

impl Format {
    /// The text that shows an answer; `page` writes it for people.
    ///
    /// # Errors
    /// The answer cannot be represented in JSON, which is a bug.
    pub fn text<T: Serialize>(self, answer: &T, page: impl FnOnce(&T) -> String) -> anyhow::Result<String> {
        match self {
            Self::Table => Ok(page(answer)),
            Self::Json => json(answer),
            Self::Yaml => yaml(answer),
        }
    }

    /// Prints an answer.
    ///
    /// # Errors
    /// Standard output cannot be written.
    pub fn print<T: Serialize>(self, answer: &T, page: impl FnOnce(&T) -> String) -> anyhow::Result<()> {
        print(&self.text(answer, page)?)
    }
}

/// Prints to standard output. If the reader has closed it (`| head`), ends the process successfully.
///
/// # Errors
/// Standard output cannot be written.
pub fn print(text: &str) -> anyhow::Result<()> {
    let mut out = std::io::stdout().lock();
    match out.write_all(text.as_bytes()).and_then(|()| out.flush()) {
        Err(error) if error.kind() == ErrorKind::BrokenPipe => std::process::exit(0),
        written => Ok(written?),
    }
}

/// Says something to people on standard error, since standard output is for data. If that is closed, it is no reason to stop.
pub fn say(text: &str) {
    let _unseen = std::io::stderr().write_all(text.as_bytes());
}

/// The rows and columns of the terminal; `None` if standard output is none.
pub fn terminal_size() -> Option<(usize, usize)> {
    let size = rustix::termios::tcgetwinsize(std::io::stdout()).ok()?;
    Some((usize::from(size.ws_row), usize::from(size.ws_col))).filter(|(rows, columns)| *rows > 0 && *columns > 0)
}

/// A table without borders, with two spaces between the columns. A `>` before a heading aligns its column to the right, as in
/// `format!`: that is for numbers.
pub fn table(headings: &[&str], rows: impl IntoIterator<Item = Vec<String>>) -> String {
    let mut table = Table::new();
    table.load_style(presets::NOTHING).set_header(headings.iter().map(|heading| heading.trim_start_matches('>')));
    table.add_rows(rows.into_iter().map(|row| Vec::from_iter(row.iter().map(|cell| printable(cell)))));
    for (column, heading) in table.column_iter_mut().zip(headings) {
        column.set_padding((0, 2));
        column.set_cell_alignment(if heading.starts_with('>') { CellAlignment::Right } else { CellAlignment::Left });
    }
    table.lines().map(|line| format!("{}\n", line.trim_end())).collect()
}

/// A cell of a table, with a dash for what there is not.
pub fn or_dash(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}

/// A cell with several words, or a dash.
pub fn joined(words: &[String], separator: &str) -> String {
    or_dash((!words.is_empty()).then(|| words.join(separator)))
}

/// `1 node`, `2 nodes`.
pub fn counted(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

/// A region's phase as tables show it. JSON has the names that the API uses.
pub fn phase_label(phase: &str) -> String {
    if phase == "open" { "failed over".to_owned() } else { phase.replace('_', " ") }
}

/// A bar that is as full as the work is done.
pub fn bar(done: u64, of: u64) -> String {
    const WIDTH: u64 = 30;
    let full = (done.min(of) * WIDTH).checked_div(of).unwrap_or(0);
    format!("[{}{}]", "#".repeat(full as usize), "-".repeat((WIDTH - full) as usize))
}

/// What went wrong, without advice.
pub fn first_line(error: &anyhow::Error) -> String {
    format!("{error:#}").lines().next().unwrap_or_default().to_owned()
}

/// A line for each thing that could not be looked at.
pub fn not_looked_at(unseen: &[String]) -> String {
    unseen.iter().map(|what| format!("Not checked: {what}\n")).collect()
}

/// Formats a value as a document of YAML.
///
/// # Errors
/// The value cannot be represented in JSON, which is a bug.
pub fn yaml(value: &impl Serialize) -> anyhow::Result<String> {
    yaml::document(&serde_json::to_value(value)?)
}

/// Formats a value as indented JSON.
///
/// # Errors
/// The value cannot be represented in JSON, which is a bug.
pub fn json(value: &impl Serialize) -> anyhow::Result<String> {
    Ok(serde_json::to_string_pretty(value)?.lines().map(|line| printable(line) + "\n").collect())
}
