//! Lines of the audit log as people and spreadsheets read them.

use super::source::Found;
use crate::cli::output::table;
use sojourn_admin::api::audit::{Line, Outcome, VerifiedAudit};
use sojourn_gateway::{
    audit::Report,
    notation::{escape, printable},
};
use std::collections::BTreeSet;

const HEADINGS: [&str; 7] = ["TIME", "NODE", "WHO", "FROM", "ACTION", "OUTCOME", "TARGET"];

/// The first line of a table for spreadsheets.
pub const CSV_HEADING: &str = "time,seq,node,who,role,from,action,target,outcome,reason,count\n";

/// A table that grows.
#[derive(Debug, Default)]
pub struct Table {
    /// The width of each column so far, so that later lines are in line with earlier ones.
    widths: [usize; HEADINGS.len()],
}

impl Table {
    /// More lines as text; the first time with headings. That something began is left out if its end is there, too.
    pub fn add(&mut self, found: &[Found]) -> String {
        self.add_last(found, usize::MAX)
    }

    /// The same with so many lines at most: the last ones.
    pub fn add_last(&mut self, found: &[Found], count_max: usize) -> String {
        let is_first = self.widths == [0; HEADINGS.len()];
        let ended: BTreeSet<(&str, u64)> =
            found.iter().filter_map(|Found { line, .. }| Some((line.node.as_str(), line.begun?))).collect();
        let shown = found.iter().map(|found| &found.line);
        let shown = shown.filter(|line| line.outcome != Outcome::Begun || !ended.contains(&(&line.node, line.seq)));
        let mut rows: Vec<[String; HEADINGS.len()]> = shown.map(cells).collect();
        rows.drain(..rows.len().saturating_sub(count_max));
        for (at, width) in self.widths.iter_mut().enumerate() {
            let widest = rows.iter().map(|row| row[at].chars().count()).max().unwrap_or(0);
            *width = widest.max(*width).max(HEADINGS[at].len());
        }
        let wide = |row: [String; HEADINGS.len()]| {
            row.iter().zip(self.widths).map(|(cell, width)| format!("{cell:<width$}")).collect()
        };
        let text = table(&HEADINGS, rows.into_iter().map(wide));
        if is_first { text } else { text.split_once('\n').map_or("", |(_headings, lines)| lines).to_owned() }
    }
}

fn cells(line: &Line) -> [String; HEADINGS.len()] {
    let seconds = line.time.split('.').next().unwrap_or_default();
    let who = if line.role.is_empty() { line.who.clone() } else { format!("{} ({})", line.who, line.role) };
    let count = if line.count == 1 { String::new() } else { format!(" {} times", line.count) };
    let reason = if line.reason.is_empty() { String::new() } else { format!(" ({})", line.reason) };
    let from = if line.from.is_empty() { "-" } else { &line.from };
    let cells = [
        format!("{seconds}Z"),
        line.node.clone(),
        who,
        from.to_owned(),
        line.action.clone(),
        format!("{}{count}", outcome(line.outcome)),
        format!("{}{reason}", target(line)).trim_start().to_owned(),
    ];
    // Callers choose names: they must not reach the terminal as they are.
    cells.map(|cell| escape(cell.as_bytes()))
}

fn target(line: &Line) -> String {
    line.target.iter().map(|(kind, name)| format!("{kind}={name}")).collect::<Vec<_>>().join(" ")
}

fn outcome(outcome: Outcome) -> &'static str {
    match outcome {
        Outcome::Begun => "begun",
        Outcome::Done => "done",
        Outcome::Refused => "refused",
        Outcome::Failed => "failed",
    }
}

/// A line for spreadsheets.
pub fn csv(line: &Line) -> String {
    let (seq, count, target) = (line.seq.to_string(), line.count.to_string(), target(line));
    let cells = [
        &line.time,
        &seq,
        &line.node,
        &line.who,
        &line.role,
        &line.from,
        &line.action,
        &target,
        outcome(line.outcome),
        &line.reason,
        &count,
    ];
    format!("{}\n", cells.map(cell).join(","))
}

/// A quoted cell. What spreadsheets would take for a formula begins with an apostrophe.
fn cell(text: &str) -> String {
    let is_formula = text.starts_with(['=', '+', '-', '@', '\t', '\r', '\n']);
    format!("\"{}{}\"", if is_formula { "'" } else { "" }, printable(text).replace('"', "\"\""))
}

/// The result of a check that found nothing wrong.
pub fn checked(VerifiedAudit { node, report }: &VerifiedAudit) -> String {
    let Report { lines, first, since, last, hash, is_begin_known, flaw: _ } = report;
    if *lines == 0 {
        return format!("{node}: the audit log is empty.\n");
    }
    let begin = if *is_begin_known { "" } else { " Earlier entries are not available." };
    format!(
        "{node}: the hash chain of entries {first} to {last} is intact. The first entry is from {since}.{begin}\n  \
         The SHA-256 of entry {last} is {hash}\n"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(seq: u64, outcome: Outcome, begun: Option<u64>) -> Found {
        let line = Line {
            time: "2026-12-31T23:59:59.123Z".to_owned(),
            at: 1_798_761_599_123,
            seq,
            node: "na-0".to_owned(),
            who: "amy".to_owned(),
            role: "admin".to_owned(),
            from: "10.0.0.7".to_owned(),
            action: "session.revoke".to_owned(),
            target: [("namespace", "shop"), ("user", "#00ff")].map(|(kind, name)| (kind.into(), name.into())).into(),
            outcome,
            reason: String::new(),
            count: 1,
            begun,
            before: String::new(),
        };
        Found { text: String::new(), line }
    }

    #[test]
    fn a_table_has_a_line_for_each_action_and_stays_in_line() {
        let mut table = Table::default();
        let lines = [found(1, Outcome::Begun, None), found(2, Outcome::Done, Some(1)), found(3, Outcome::Begun, None)];
        assert_eq!(
            table.add(&lines),
            "TIME                  NODE  WHO          FROM      ACTION          OUTCOME  TARGET\n\
             2026-12-31T23:59:59Z  na-0  amy (admin)  10.0.0.7  session.revoke  done     namespace=shop user=#00ff\n\
             2026-12-31T23:59:59Z  na-0  amy (admin)  10.0.0.7  session.revoke  begun    namespace=shop user=#00ff\n"
        );
        assert_eq!(Table::default().add_last(&lines, 2), Table::default().add(&lines), "two lines are left to show");
        assert_eq!(Table::default().add_last(&lines, 1).lines().count(), 2);
        let mut login = found(4, Outcome::Refused, None);
        (login.line.who, login.line.role) = ("\x1b[2J".to_owned(), String::new());
        (login.line.action, login.line.count) = ("login".to_owned(), 12);
        (login.line.target, login.line.reason) = ([].into(), "wrong password".to_owned());
        assert_eq!(
            table.add(&[login]),
            "2026-12-31T23:59:59Z  na-0  \\x1b[2J      10.0.0.7  login           refused 12 times  (wrong password)\n"
        );
    }

    #[test]
    fn spreadsheets_find_no_formulas() {
        let mut line = found(5, Outcome::Failed, None).line;
        (line.who, line.reason) = ("=cmd|'/C calc'!A0".to_owned(), "he said \"no\", twice".to_owned());
        assert_eq!(
            csv(&line),
            "\"2026-12-31T23:59:59.123Z\",\"5\",\"na-0\",\"'=cmd|'/C calc'!A0\",\"admin\",\"10.0.0.7\",\"session.revoke\",\
             \"namespace=shop user=#00ff\",\"failed\",\"he said \"\"no\"\", twice\",\"1\"\n"
        );
    }

    #[test]
    fn csv_has_no_control_characters() {
        assert_eq!(cell("a\x1b[2J\n\u{202e}"), r#""a\u001b[2J\u000a\u202e""#);
    }
}
