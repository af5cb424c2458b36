//! Samples a namespace's keys, and suggests settings for them. The values stay on the node.

use super::{Answer, HttpError, Node, scan::Scan};
use crate::api::{KeyGroup, NamespaceCheck};
use axum::{Json, extract::Path, http::StatusCode};
use futures::future::try_join_all;
use sojourn_cluster::{
    api::user_lookup::local_fields,
    backend::formats::setup::{self, Group, Sample},
};
use sojourn_core::{
    Kind, NamespaceId,
    policy::{AfterDestroy, Namespace},
    query::{Filter, Line},
};
use sojourn_gateway::notation;
use std::{cmp::Reverse, collections::BTreeMap};

/// How many keys are listed per page, and in all.
const PAGE: u64 = 1_000;
const LISTED_MAX: usize = 100_000;

/// How many values are read in all, and of keys with one pattern and length, so that a large cache leaves room for the sessions.
const READ_MAX: usize = 5_000;
const READ_ALIKE_MAX: usize = 500;
const READ_BYTES_MAX: u64 = 32 << 20;

const GROUPS_MAX: usize = 30;

pub async fn check(node: Node, Path(name): Path<String>) -> Answer<NamespaceCheck> {
    let namespace = node.namespace(&name)?;
    let (samples, complete) = sample(&node, namespace.id).await?;
    let checked = tokio::task::spawn_blocking(move || report(namespace, &samples, complete)).await;
    checked.map(Json).map_err(|error| HttpError::new(StatusCode::INTERNAL_SERVER_ERROR, &error.to_string(), ""))
}

/// Also returns whether these are all keys.
async fn sample(node: &Node, namespace: NamespaceId) -> Result<(Vec<Sample>, bool), HttpError> {
    let scan = Scan::new(node, namespace, Filter::default());
    let (mut next, mut samples, mut budget) = (scan.first(), Vec::new(), Budget::default());
    while let Some(place) = next.filter(|_| samples.len() < LISTED_MAX) {
        let (lines, after) = scan.page(place, PAGE).await?;
        let lines = Vec::from_iter(lines.into_iter().map(|line| (budget.admits(&line), line)));
        let reads = lines.into_iter().map(|(is_read, Line { id, view })| async move {
            let fields = if is_read { local_fields(&*node.backend, namespace, &id).await? } else { None };
            Ok::<_, HttpError>(Sample { id, kind: view.kind, fields })
        });
        samples.extend(try_join_all(reads).await?);
        next = after;
    }
    Ok((samples, next.is_none()))
}

/// What has been read so far.
#[derive(Default)]
struct Budget {
    values: usize,
    bytes: u64,
    alike: BTreeMap<(String, usize), usize>,
}

impl Budget {
    fn admits(&mut self, Line { id, view }: &Line) -> bool {
        let has_room = self.values < READ_MAX && self.bytes + view.bytes <= READ_BYTES_MAX;
        if !has_room || !matches!(view.kind, Kind::String | Kind::Hash) {
            return false;
        }
        let alike = self.alike.entry((setup::key_pattern(id), id.len())).or_default();
        *alike += 1;
        if *alike <= READ_ALIKE_MAX {
            (self.values, self.bytes) = (self.values + 1, self.bytes + view.bytes);
        }
        *alike <= READ_ALIKE_MAX
    }
}

fn report(Namespace { name, policy, .. }: Namespace, samples: &[Sample], complete: bool) -> NamespaceCheck {
    let suggestion = setup::suggest(&policy, samples);
    let groups = setup::groups(suggestion.as_ref(), samples);
    let advice = setup::advice(suggestion.as_ref(), samples, &groups);
    let mut groups = Vec::from_iter(groups.into_iter().map(shown));
    groups.sort_by_key(|group| Reverse((group.sessions, group.keys)));
    groups.truncate(GROUPS_MAX);

    // `refuse` is stricter, and somebody has chosen it.
    let after_destroy = if policy.after_destroy == AfterDestroy::Refuse { "refuse" } else { "anonymous" };
    let suggested = BTreeMap::from_iter(suggestion.iter().flat_map(|suggestion| {
        [
            ("session_keys", suggestion.session_keys.to_string()),
            ("fields", "auto".to_owned()),
            ("user_path", suggestion.user_path.clone()),
            ("after_destroy", after_destroy.to_owned()),
        ]
        .map(|(name, value)| (name.to_owned(), value))
    }));
    let mut changed = policy.clone();
    let is_valid = suggested.iter().all(|(name, value)| notation::change(&mut changed, name, value).is_ok());
    NamespaceCheck {
        namespace: name,
        complete,
        groups,
        framework: suggestion.and_then(|suggestion| suggestion.framework).map(|framework| framework.name.to_owned()),
        applied: is_valid && !suggested.is_empty() && changed == policy,
        suggested,
        advice: advice.into_iter().map(str::to_owned).collect(),
    }
}

fn shown((pattern, group): (String, Group)) -> KeyGroup {
    let Group { are_sessions, keys, read, formats, with_user, unreadable } = group;
    let formats = formats.into_iter().map(str::to_owned).collect();
    KeyGroup { pattern, sessions: are_sessions, keys, read, formats, with_user, unreadable }
}
