//! Finds lines in the files of the audit log.

use super::chain::files;
use serde::Deserialize;
use sojourn_storage::env::Disk;
use std::{borrow::Cow, io, path::Path};

/// Lines per page: the default and the maximum. `sojourn audit show` lists up to 1000 actions, of which each may have two lines.
const LIMIT: usize = 100;
const LIMIT_MAX: usize = 2_000;

/// Which lines somebody wants to see: the query of `GET /v1/audit`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Wanted {
    /// Where to go on: `last` of the page before. Without it, the newest lines are listed.
    pub after: Option<u64>,
    /// The maximum number of lines; a page has 2000 at most.
    pub limit: Option<usize>,
    /// Only of this name.
    pub who: Option<String>,
    /// Only actions that begin so, such as `session.`.
    pub action: Option<String>,
    /// Only from this time on, in ms since the Unix epoch.
    pub since: Option<u64>,
}

/// Some lines, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Page {
    /// The lines as they are in the files, without line feeds.
    pub lines: Vec<String>,
    /// The last line that was looked at: what follows comes after it.
    pub last: u64,
    /// Whether more follows already.
    pub more: bool,
}

/// The part of a line that decides whether it is wanted.
#[derive(Deserialize)]
struct Head<'a> {
    seq: u64,
    at: u64,
    #[serde(borrow)]
    who: Cow<'a, str>,
    #[serde(borrow)]
    action: Cow<'a, str>,
}

impl Wanted {
    fn limit(&self) -> usize {
        self.limit.unwrap_or(LIMIT).clamp(1, LIMIT_MAX)
    }

    fn takes(&self, line: &Head<'_>) -> bool {
        self.who.as_ref().is_none_or(|who| *who == line.who)
            && self.action.as_ref().is_none_or(|action| line.action.starts_with(action.as_str()))
            && line.at >= self.since.unwrap_or(0)
    }
}

/// Finds lines up to number `end`; those behind it may be taken back.
///
/// # Errors
/// The error of the file system.
pub fn page(disk: &dyn Disk, directory: &Path, wanted: &Wanted, end: u64) -> io::Result<Page> {
    match wanted.after {
        Some(after) => following(disk, directory, wanted, after, end),
        None => newest(disk, directory, wanted, end),
    }
}

fn following(disk: &dyn Disk, directory: &Path, wanted: &Wanted, after: u64, end: u64) -> io::Result<Page> {
    let mut page = Page { last: after, ..Page::default() };
    if after >= end {
        return Ok(page);
    }
    let files = files(disk, directory)?;
    let begin = files.iter().rposition(|(first, _)| *first <= after + 1).unwrap_or(0);
    for (_, path) in &files[begin..] {
        let bytes = read(disk, path)?;
        for (line, text) in lines(&bytes, end).filter(|(line, _)| line.seq > after) {
            if page.lines.len() >= wanted.limit() {
                page.more = true;
                return Ok(page);
            }
            page.last = line.seq;
            page.lines.extend(wanted.takes(&line).then(|| text.to_owned()));
        }
    }
    Ok(page)
}

fn newest(disk: &dyn Disk, directory: &Path, wanted: &Wanted, end: u64) -> io::Result<Page> {
    let mut page = Page::default();
    for (_, path) in files(disk, directory)?.iter().rev() {
        let (bytes, mut found, mut latest) = (read(disk, path)?, Vec::new(), None);
        for (line, text) in lines(&bytes, end) {
            page.last = page.last.max(line.seq);
            latest = latest.max(Some(line.at));
            found.extend(wanted.takes(&line).then(|| text.to_owned()));
        }
        found.append(&mut page.lines);
        page.lines = found;
        if page.lines.len() >= wanted.limit() || latest.is_some_and(|latest| latest < wanted.since.unwrap_or(0)) {
            break;
        }
    }
    page.lines.drain(..page.lines.len().saturating_sub(wanted.limit()));
    Ok(page)
}

/// The content of a file; nothing if the log has removed it meanwhile.
fn read(disk: &dyn Disk, path: &Path) -> io::Result<Vec<u8>> {
    match disk.read(path, u64::MAX) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        read => read,
    }
}

/// The readable lines up to number `end`.
fn lines(bytes: &[u8], end: u64) -> impl Iterator<Item = (Head<'_>, &str)> {
    let texts = bytes.split(|byte| *byte == b'\n').filter_map(|line| str::from_utf8(line).ok());
    let lines = texts.filter_map(|text| Some((serde_json::from_str::<Head<'_>>(text).ok()?, text)));
    lines.filter(move |(line, _)| line.seq <= end)
}
