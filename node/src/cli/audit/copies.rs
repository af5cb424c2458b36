//! Checks copies of audit logs, without any node.

use anyhow::{Context, bail};
use sojourn_admin::api::audit::{Line, VerifiedAudit};
use sojourn_gateway::audit::{Checker, Flaw};
use std::{
    collections::BTreeMap,
    fs::File,
    io::{BufRead, BufReader},
    path::{Path, PathBuf},
};

/// Checks files of one or several nodes, whose lines may be mixed as in an export. Returns a report for each node.
///
/// # Errors
/// The first line that is not in order, or a file that cannot be read.
pub fn verify(mut files: Vec<PathBuf>) -> anyhow::Result<Vec<VerifiedAudit>> {
    if files.len() > 1 {
        // They may be named in any order.
        files.sort_by_cached_key(|file| first_line(file).map_or(0, |line| line.seq));
    }
    let mut nodes: BTreeMap<String, Checker> = BTreeMap::new();
    for path in files {
        for (at, line) in lines(&path)?.enumerate() {
            let line = line.with_context(|| format!("cannot read {}", path.display()))?;
            let taken = match serde_json::from_slice::<Line>(&line) {
                Ok(Line { node, .. }) => nodes.entry(node).or_default().take(&line),
                Err(_) if line.ends_with(b"\n") => Err(Flaw::Unreadable),
                Err(_) => Err(Flaw::CutOff),
            };
            if let Err(flaw) = taken {
                bail!("{}:{}: {flaw}", path.display(), at + 1);
            }
        }
    }
    Ok(nodes.into_iter().map(|(node, checker)| VerifiedAudit { node, report: checker.report() }).collect())
}

fn first_line(path: &Path) -> Option<Line> {
    serde_json::from_slice(&lines(path).ok()?.next()?.ok()?).ok()
}

/// The lines of a file with their line feeds.
fn lines(path: &Path) -> anyhow::Result<impl Iterator<Item = std::io::Result<Vec<u8>>>> {
    let mut file = BufReader::new(File::open(path).with_context(|| format!("cannot read {}", path.display()))?);
    Ok(std::iter::from_fn(move || {
        let mut line = Vec::new();
        match file.read_until(b'\n', &mut line) {
            Ok(0) => None,
            read => Some(read.map(|_bytes| line)),
        }
    }))
}
