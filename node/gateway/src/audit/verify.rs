//! Checks that no line of an audit log was changed, removed or put in.
//!
//! Whoever can write the files could also write a whole log anew. That shows only in the hash of the last line, which people can
//! note elsewhere, and in copies of the log.

use super::{
    chain::{REMOVE, THROUGH, files},
    line::{Line, Link},
};
use serde::{Deserialize, Serialize};
use sojourn_storage::env::Disk;
use std::{io, path::Path};

/// What is wrong with a line.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Flaw {
    /// It does not end with a line feed.
    #[error("the line is truncated")]
    CutOff,
    /// It is something else.
    #[error("the line is not a valid audit record")]
    Unreadable,
    /// Its number does not follow.
    #[error("line {found} follows line {last}: lines were removed or inserted")]
    Order {
        /// The number of the line before.
        last: u64,
        /// Its own number.
        found: u64,
    },
    /// The line before it has another hash than it says.
    #[error("line {0} was modified after it was written")]
    Changed(u64),
}

/// Takes the lines of a node one after the other.
#[derive(Clone, Debug, Default)]
pub struct Checker {
    first: Option<(u64, String)>,
    end: Option<Link>,
    /// The log has removed all lines up to this one.
    removed: u64,
    lines: u64,
}

impl Checker {
    /// Checks the next line, which has its line feed.
    ///
    /// # Errors
    /// What is wrong with it.
    pub fn take(&mut self, text: &[u8]) -> Result<(), Flaw> {
        let whole = text.strip_suffix(b"\n").ok_or(Flaw::CutOff)?;
        let line: Line = serde_json::from_slice(whole).map_err(|_| Flaw::Unreadable)?;
        if let Some(Link { number: last, hash }) = &self.end {
            if line.seq != last + 1 {
                return Err(Flaw::Order { last: *last, found: line.seq });
            }
            if line.before != *hash {
                return Err(Flaw::Changed(*last));
            }
        }
        if line.action == REMOVE {
            let through = line.target.get(THROUGH).and_then(|through| through.parse().ok());
            self.removed = self.removed.max(through.unwrap_or(0));
        }
        self.first.get_or_insert((line.seq, line.time));
        self.end = Some(Link::of(line.seq, text));
        self.lines += 1;
        Ok(())
    }

    /// What was found so far.
    pub fn report(self) -> Report {
        let (first, since) = self.first.unwrap_or_default();
        let Link { number: last, hash } = self.end.unwrap_or_else(Link::start);
        Report { lines: self.lines, first, since, last, hash, is_begin_known: first <= self.removed + 1, flaw: None }
    }
}

/// The result of a check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Report {
    /// Number of valid lines.
    pub lines: u64,
    /// `seq` of the first line; 0 if there is none.
    pub first: u64,
    /// When that line was written; empty if there is none.
    pub since: String,
    /// `seq` of the last valid line.
    pub last: u64,
    /// SHA-256 of that line. Store it elsewhere to detect a rewritten log later.
    pub hash: String,
    /// Whether the first line is the first ever, or follows lines that the log itself removed.
    pub is_begin_known: bool,
    /// The first invalid line and what is wrong with it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(with = "String"))]
    pub flaw: Option<String>,
}

/// Checks the files of a node that runs. `end` tells its last line.
///
/// # Errors
/// The error of the file system.
pub fn verify(disk: &dyn Disk, directory: &Path, end: impl Fn() -> Option<Link>) -> io::Result<Report> {
    'again: loop {
        let files = files(disk, directory)?;
        // Later than the list, so that a line about removed files is among those that are read.
        let end = end().unwrap_or_else(Link::start);
        let mut checker = Checker::default();
        for (_, path) in files {
            let bytes = match disk.read(&path, u64::MAX) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue 'again,
                read => read?,
            };
            for (at, line) in bytes.split_inclusive(|byte| *byte == b'\n').enumerate() {
                // What follows is being written.
                if checker.end.as_ref().is_some_and(|last| last.number >= end.number) {
                    break;
                }
                if let Err(flaw) = checker.take(line) {
                    let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
                    return Ok(Report { flaw: Some(format!("{name}:{}: {flaw}", at + 1)), ..checker.report() });
                }
            }
        }
        let report = checker.report();
        let flaw = if report.last != end.number {
            Some(format!("the lines after {} are missing: the node has written up to line {}", report.last, end.number))
        } else if report.hash != end.hash {
            Some(Flaw::Changed(report.last).to_string())
        } else if !report.is_begin_known {
            Some(format!("the lines before {} are missing, and were not deleted by log retention", report.first))
        } else {
            None
        };
        return Ok(Report { flaw, ..report });
    }
}
