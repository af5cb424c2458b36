//! The lines of several nodes, read page by page and put in the order of their times.

use crate::cli::client::Client;
use anyhow::{Context, ensure};
use sojourn_admin::{
    api::audit::{AuditPage, AuditQuery, Line},
    operations,
};
use std::collections::VecDeque;

/// A line of a node's log.
#[derive(Clone, Debug)]
pub struct Found {
    /// As the node has written it.
    pub text: String,
    /// What it says.
    pub line: Line,
}

/// The log of one node.
pub struct Source {
    client: Client,
    query: AuditQuery,
    /// Numbers mean something to the node that gave them only.
    node: Option<String>,
    found: VecDeque<Found>,
    is_at_end: bool,
}

impl Source {
    /// Lines that `query` selects.
    pub fn new(client: Client, query: AuditQuery) -> Self {
        Self { client, query, node: None, found: VecDeque::new(), is_at_end: false }
    }

    /// The next page.
    ///
    /// # Errors
    /// The node does not answer any more, or in another way.
    pub async fn page(&mut self) -> anyhow::Result<Vec<Found>> {
        let AuditPage { node, lines, last, more } = self.client.call(operations::list_audit_log(&self.query)).await?;
        let known = self.node.get_or_insert_with(|| node.clone());
        ensure!(*known == node, "{known} is no longer reachable: select another node with --node");
        self.query.after = Some(last);
        self.is_at_end = !more;
        let found = lines.into_iter().map(|text| {
            let line = serde_json::from_str(text.get()).context(
                "cannot parse the audit log, probably because the node runs another version: use the matching \
                 `sojourn` binary",
            )?;
            Ok(Found { text: text.get().to_owned(), line })
        });
        found.collect()
    }

    /// Lets [`merge`] ask for lines that were written since.
    pub fn look_again(&mut self) {
        self.is_at_end = false;
    }
}

/// The oldest line that was not taken; `None` once the nodes have no more. Lines of one node keep their order.
///
/// # Errors
/// As [`Source::page`].
pub async fn merge(sources: &mut [Source]) -> anyhow::Result<Option<Found>> {
    for source in sources.iter_mut() {
        while source.found.is_empty() && !source.is_at_end {
            source.found = source.page().await?.into();
        }
    }
    let next = sources.iter_mut().filter_map(|source| Some((source.found.front()?.line.at, source)));
    Ok(next.min_by_key(|(at, _)| *at).and_then(|(_, source)| source.found.pop_front()))
}
