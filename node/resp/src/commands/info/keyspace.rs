//! The last section of `INFO`: how many keys the databases have, and how many of them expire.

use crate::call::Call;
use sojourn_cluster::backend::{Read, Topology, Unavailable};
use sojourn_core::{
    Answer, NamespaceId, Query, Stamp,
    query::{Expiring, Filter},
};
use std::fmt::Write;

/// The databases that this connection may select, and the reads that count their sessions.
pub fn reads(call: &Call<'_>, topology: &Topology) -> (Vec<u32>, Vec<Read>) {
    let namespaces = call.session.region().namespaces.values();
    let own = call.session.namespace.as_ref().map(|selected| selected.id);
    let shown = namespaces.filter(|namespace| Some(namespace.id) == own || call.session.may_enter(namespace));
    let mut shown: Vec<(u32, NamespaceId)> = shown
        .filter(|namespace| Some(namespace.id) == own || namespace.policy.database.is_some())
        .map(|namespace| (namespace.policy.database.unwrap_or(0), namespace.id))
        .collect();
    shown.sort_unstable();
    let shards = topology.holding();
    let count = |namespace: NamespaceId| Query::Count { namespace, filter: Filter::default() };
    let reads = shown
        .iter()
        .flat_map(|(_, namespace)| shards.iter().map(|shard| Read { shard: Some(*shard), query: count(*namespace) }));
    (shown.iter().map(|(database, _)| *database).collect(), reads.collect())
}

/// Writes one line for each database that has sessions. Shards that do not answer are left out of the sum, since the
/// other numbers are still useful while something is wrong.
pub fn tell(text: &mut String, databases: &[u32], answers: &[Result<Answer, Unavailable>], now: Stamp) {
    let shards = answers.len() / databases.len().max(1);
    for (database, answers) in databases.iter().zip(answers.chunks(shards.max(1))) {
        let (mut keys, mut expires, mut left_ms) = (0_u64, 0_u64, 0_u128);
        for answer in answers {
            let Ok(Answer::Total { sessions, expiring, .. }) = answer else { continue };
            // Nodes of earlier builds do not tell them apart. Every session ends at some time.
            let Expiring { sessions: timed, mean_deadline } =
                expiring.unwrap_or(Expiring { sessions: *sessions, mean_deadline: now });
            keys += sessions;
            expires += timed;
            left_ms += u128::from(mean_deadline.saturating_sub(now)) * u128::from(timed);
        }
        if keys > 0 {
            let ttl = left_ms / u128::from(expires.max(1));
            // Writing to a string cannot fail.
            let _ = write!(text, "db{database}:keys={keys},expires={expires},avg_ttl={ttl}\r\n");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shards_are_summed_and_their_means_weighed() {
        let total = |sessions, expiring| Ok(Answer::Total { sessions, bytes: 0, expiring });
        let expiring = |sessions, mean_deadline| Some(Expiring { sessions, mean_deadline });
        let answers = [
            total(4, expiring(3, 11_000)),
            total(1, expiring(1, 15_000)),
            total(0, expiring(0, 0)),
            Err(Unavailable::Loading),
            total(2, None),
            total(0, None),
        ];
        let mut text = String::new();
        tell(&mut text, &[0, 7], &answers, 1_000);
        assert_eq!(text, "db0:keys=5,expires=4,avg_ttl=11000\r\ndb7:keys=2,expires=2,avg_ttl=0\r\n");
    }
}
