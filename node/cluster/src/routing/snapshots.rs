//! Makes the reads of one command, such as `MGET`, show all writes of a transaction or none.
//!
//! Each key is read by itself. The answers fit together if all are still current at one moment, which leases tell for other regions'
//! keys. Without leases, their primary reads them again in one log entry.

use super::{LeaderView, forwarding::forward};
use sojourn_consensus::shard::WriteError;
use sojourn_core::{
    Answer, Command, Op, Outcome, Query, Token,
    policy::Consistency,
    request_routing::{OrderedBy, ShardView},
};
use std::collections::{BTreeMap, BTreeSet};

/// The positions of the answers about keys of other regions, or of none, that no lease vouches for.
pub(crate) fn unleased(
    view: &LeaderView<'_>,
    queries: &[Query],
    answers: &[Answer],
) -> Result<BTreeSet<usize>, WriteError> {
    view.router.with_leases(view.held, |table, state, now_ms| {
        let is_unleased = |position: &usize| {
            let (Query::Get { key, .. }, Answer::Record(shown)) = (&queries[*position], &answers[*position]) else {
                return false;
            };
            let is_leased = match shown {
                Some(shown) => table.may_read(
                    key,
                    Token { incarnation: shown.incarnation, version: shown.version, ended: false },
                    now_ms,
                ),
                None => table.may_miss(key, now_ms),
            };
            let is_own = state.record(key).is_some_and(|record| state.orders(key, &record));
            !is_leased && !is_own && view.consistency(key) == Consistency::Strong
        };
        (0..answers.len()).filter(is_unleased).collect()
    })
}

/// Replaces the answers about the keys of each other primary, if it has several and one is unleased.
pub(crate) async fn read_at_primaries(
    view: &LeaderView<'_>,
    queries: &[Query],
    answers: &mut [Answer],
) -> Result<(), WriteError> {
    let (unleased, mut by_primary) = (unleased(view, queries, answers)?, BTreeMap::<_, (Vec<usize>, Vec<_>)>::new());
    for (position, pair) in queries.iter().zip(&*answers).enumerate().filter(|_| !unleased.is_empty()) {
        let (Query::Get { key, projection }, Answer::Record(_)) = pair else { continue };
        let primary = if let OrderedBy::Away(region) = view.place(key) { Some(region) } else { view.found_lately(key) };
        if let Some(primary) = primary.filter(|primary| !view.refuses(key, *primary) && !view.may_be_replaced(key)) {
            let (positions, steps) = by_primary.entry(primary).or_default();
            positions.push(position);
            steps.push((key.clone(), Op::Read { projection: projection.clone() }));
        }
    }
    by_primary.retain(|_, (positions, _)| {
        positions.len() > 1 && positions.iter().any(|position| unleased.contains(position))
    });
    for (primary, (positions, steps)) in by_primary {
        let read = Command::internal(steps[0].0.clone(), Op::Exec { watched: Vec::new(), steps });
        // It is refused if the keys are in several shards or regions, where no transaction spans them.
        let Some(Outcome::Many(outcomes)) = forward(view, primary, &[read]).await?.pop() else { continue };
        view.router.still_answers(view.held, &[]).await?;
        for (position, outcome) in positions.into_iter().zip(outcomes) {
            if let Outcome::Record(shown) = outcome {
                answers[position] = Answer::Record(shown);
            }
        }
    }
    Ok(())
}
