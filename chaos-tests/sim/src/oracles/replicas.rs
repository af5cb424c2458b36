//! After the heal all replicas are equal, and equal to what their log says they should be.

use super::{Evidence, Findings};
use crate::{asking, world::World};
use sojourn_core::{Answer, Key, NamespaceId, Query, Record, ShardId, Stamp, State, query::Filter, state::Meta};

/// Everything of a state that can be compared.
#[derive(PartialEq)]
struct Picture {
    meta: Meta,
    records: Vec<(Key, Record)>,
    due: Vec<(Key, Stamp)>,
    users: Vec<Answer>,
}

impl Picture {
    /// That of a state.
    fn of(state: &State) -> Self {
        let records = state.records(None).map(|(key, record)| (key.clone(), record.head())).collect();
        let due = state.due(Stamp::MAX, usize::MAX).into_iter();
        let users = ["user 0", "user 1", "user 2", "traveller"].into_iter().map(|user| {
            let user = Some(user.as_bytes().into());
            let filter = Filter { user, ..Filter::default() };
            state.query(0, &|_, _| None, &Query::Count { namespace: NamespaceId(0), filter }).0
        });
        Self {
            meta: state.meta(),
            records,
            due: due.map(|(key, record)| (key, record.deadline())).collect(),
            users: users.collect(),
        }
    }

    /// What differs from `right`, in words.
    fn difference(&self, right: &Self) -> Option<String> {
        let record = self.records.iter().zip(&right.records).find(|(ours, theirs)| ours != theirs);
        if self.records.len() != right.records.len() || record.is_some() {
            let (ours, theirs) = (self.records.len(), right.records.len());
            return Some(format!("records differ: {ours} where {theirs} are right; {record:?}"));
        }
        if self.meta.sequences != right.meta.sequences {
            return Some("sequences differ".to_owned());
        }
        if self.meta.answers != right.meta.answers {
            return Some("remembered answers differ".to_owned());
        }
        if self.meta != right.meta {
            let (ours, theirs) = (self.meta.last_stamp, right.meta.last_stamp);
            return Some(format!("stamps or revocations differ: {ours} where {theirs} is right"));
        }
        (self != right).then(|| "the index differs".to_owned())
    }
}

/// Compares all replicas of all shards.
pub fn check(evidence: &Evidence<'_>, findings: &mut Findings) {
    for (shard, reference) in &evidence.shards {
        compare(evidence.world, *shard, evidence.holders(*shard), &reference.state, findings);
        if let Some(what) = Picture::of(&restored(&reference.state)).difference(&Picture::of(&reference.state)) {
            findings.report(format!("{shard:?}: the index is not what its records say: {what}"));
        }
    }
    for ((number, key), answer) in &evidence.seen.views {
        let query = asking::get(key);
        let state = evidence.shards.get(&evidence.shard_of(key)).map(|shard| &shard.state);
        let right = state.map(|state| state.query(0, &|_, _| None, &query).0);
        if right.as_ref() != Some(answer) {
            findings.report(format!("node {number} answers {answer:?} for {key:?} where {right:?} is right"));
        }
    }
}

/// A copy of a state, made from what is stored of it.
pub fn restored(state: &State) -> State {
    State::restore(state.meta(), state.records(None).map(|(key, record)| (key.clone(), Record::clone(&record))))
}

/// Compares the replicas of a shard on some machines with what is right.
pub fn compare(world: &World, shard: ShardId, holders: &[usize], right: &State, findings: &mut Findings) {
    let (name, right) = (&world.seat.name, Picture::of(right));
    for &number in holders {
        let Some(sessions) = world.running(number).and_then(|running| running.node.host.sessions(shard)) else {
            findings.report(format!("node {number} of {name} does not serve {shard:?} after the heal"));
            continue;
        };
        if let Some(what) = sessions.audit(Picture::of).difference(&right) {
            findings.report(format!("node {number} of {name}, {shard:?}: {what}"));
        }
        findings.coverage.count("replicas compared");
    }
}
