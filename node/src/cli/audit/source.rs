//! The lines of several nodes, read page by page and put in the order of their times.

use crate::cli::client::{Client, encoded};
use anyhow::{Context, ensure};
use sojourn_admin::api::audit::{AuditPage, Line, Wanted};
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
    query: Wanted,
    /// Numbers mean something to the node that gave them only.
    node: Option<String>,
    found: VecDeque<Found>,
    is_at_end: bool,
}

impl Source {
    /// Lines that `query` selects.
    pub fn new(client: Client, query: Wanted) -> Self {
        Self { client, query, node: None, found: VecDeque::new(), is_at_end: false }
    }

    /// The next page.
    ///
    /// # Errors
    /// The node does not answer any more, or in another way.
    pub async fn page(&mut self) -> anyhow::Result<Vec<Found>> {
        let AuditPage { node, lines, last, more } = self.client.get(&path(&self.query)).await?;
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

fn path(query: &Wanted) -> String {
    let Wanted { after, limit, who, action, since } = query;
    let number = |number: &u64| number.to_string();
    let given = [
        ("after", after.as_ref().map(number)),
        ("limit", limit.map(|limit| limit.to_string())),
        ("who", who.as_deref().map(encoded)),
        ("action", action.as_deref().map(encoded)),
        ("since", since.as_ref().map(number)),
    ];
    let given = given.into_iter().filter_map(|(name, value)| Some(format!("{name}={}", value?)));
    format!("/v1/audit?{}", given.collect::<Vec<_>>().join("&"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_may_have_any_letters() {
        let query = Wanted { after: Some(7), who: Some("amy & bob/ü".to_owned()), ..Wanted::default() };
        assert_eq!(path(&query), "/v1/audit?after=7&who=amy%20%26%20bob%2F%C3%BC");
    }
}
