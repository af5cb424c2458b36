//! A revocation of which any region knows reaches all others once they are heard: then no session lives that it ends.

use super::{Evidence, Findings};
use sojourn_core::{Life, NamespaceId, Owner, Record, State};
use std::collections::{BTreeMap, BTreeSet};

/// A user of a namespace.
pub type User = (NamespaceId, Box<[u8]>);

/// Looks at all sessions that live in the end.
pub fn check(evidence: &Evidence<'_>, findings: &mut Findings) {
    if !evidence.regions.plan.expects("revocations-reach-present-regions") {
        return;
    }
    let states = || evidence.reference.shards.iter();
    let users: BTreeSet<User> = states().flat_map(|(_, state)| users(state)).collect();
    let mut highest = BTreeMap::new();
    states().for_each(|(_, state)| learn(state, &users, &mut highest));
    for ((region, shard), state) in states() {
        if let Some(what) = missed(state, &highest) {
            findings.report(format!("region {region}, {shard:?}: {what}"));
        }
    }
    findings.coverage.add("users with sessions in the end", users.len() as u64);
}

/// The users of all living sessions.
pub fn users(state: &State) -> BTreeSet<User> {
    state.records(None).filter_map(|(key, record)| Some((key.namespace(), owner(&record)?.user.clone()))).collect()
}

/// Adds the revocation epochs of which a shard knows.
pub fn learn(state: &State, users: &BTreeSet<User>, highest: &mut BTreeMap<User, u64>) {
    for user in users {
        let known = highest.entry(user.clone()).or_default();
        *known = state.revocation_epoch(user.0, &user.1).max(*known);
    }
}

/// A session that lives although its user was revoked since, of which its shard does not know.
pub fn missed(state: &State, highest: &BTreeMap<User, u64>) -> Option<String> {
    state.records(None).find_map(|(key, record)| {
        let owner = owner(&record)?;
        let user = (key.namespace(), owner.user.clone());
        let epoch = highest.get(&user).copied().unwrap_or(0);
        let is_missed =
            owner.revocation_epoch < epoch && state.revocation_epoch(user.0, &user.1) <= owner.revocation_epoch;
        is_missed.then(|| format!("{key:?} lives with {owner:?}, whom epoch {epoch} has revoked"))
    })
}

fn owner(record: &Record) -> Option<&Owner> {
    record.owner.as_deref().filter(|owner| record.life == Life::Live && !owner.user.is_empty())
}
