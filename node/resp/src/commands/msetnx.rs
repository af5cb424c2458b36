//! `MSETNX`: sets several keys, or none if one of them exists.
//!
//! Where one shard has all keys, a single log entry does it. Otherwise the shards create theirs one after the other,
//! always in the same order, so that of several clients who want the same keys one gets them. If a key turns out to be
//! taken, those that were created before are destroyed again, unless somebody has changed them since. Others may see
//! them in the meantime.

use super::strings;
use crate::{
    call::Call,
    command_plan::{Finish, Plan, Planned, Results, replying, unexpected},
    drafting::Steps,
    error::{CROSS_SLOT, Error},
    namespace_policy,
    reply::Reply,
    writer::Writer,
};
use sojourn_core::{Key, Op, Outcome, Projection, ShardId, Version};
use std::collections::{BTreeMap, BTreeSet};

/// Plans the command.
///
/// # Errors
/// Those of `MSET`, and `CROSSSLOT` where what was created could not be taken back.
pub fn msetnx(call: &mut Call<'_>) -> Planned {
    let topology = call.server.topology();
    let mut shards: BTreeMap<ShardId, Steps> = BTreeMap::new();
    for (key, op) in strings::pairs(call)? {
        shards.entry(topology.shard_of(&key)).or_default().push((key, op));
    }
    if shards.len() > 1 {
        // What is taken back could not be created again.
        let ids = shards.values().flatten().map(|(key, _)| key.id());
        if call.namespace()?.policy.rules_for(ids).refuse_after_destroy {
            return Err(CROSS_SLOT);
        }
        return Ok(Plan::task(set_apart(Writer::new(call)?, shards.into_values().collect())));
    }
    let steps = shards.into_values().next().unwrap_or_default();
    call.write(Op::Exec { watched: absent(&steps), steps }, tell)
}

/// The condition that none of the keys exists.
fn absent(steps: &[(Key, Op)]) -> Vec<(Key, Option<Version>)> {
    steps.iter().map(|(key, _)| (key.clone(), None)).collect()
}

fn tell(reply: &mut Reply, results: &mut Results<'_, Outcome>) -> Result<(), Error> {
    match results.outcome()? {
        Outcome::Nothing => reply.flag(false),
        Outcome::Many(outcomes) => {
            check(&outcomes)?;
            reply.flag(true);
        }
        _ => return unexpected(),
    }
    Ok(())
}

fn check(outcomes: &[Outcome]) -> Result<(), Error> {
    let refusal = outcomes.iter().find_map(|outcome| match outcome {
        Outcome::Refused(refusal) => Some(refusal.clone().into()),
        Outcome::Nothing => Some(strings::DROPPED),
        _ => None,
    });
    refusal.map_or(Ok(()), Err)
}

async fn set_apart(writer: Writer, shards: Vec<Steps>) -> Result<Finish, Error> {
    let keys: BTreeSet<Key> = shards.iter().flatten().map(|(key, _)| key.clone()).collect();
    let count = keys.len();
    let are_free = namespace_policy::missing(&writer.server, keys).await?.len() == count;
    let are_set = are_free && create_all(&writer, shards).await?;
    replying(move |reply| reply.flag(are_set))
}

/// Returns false if somebody was faster. Then nothing is left of what this has created.
async fn create_all(writer: &Writer, shards: Vec<Steps>) -> Result<bool, Error> {
    let mut created = Vec::new();
    for steps in shards {
        let set = create(writer, steps, &mut created).await;
        if set != Ok(true) {
            take_back(writer, created).await.map_err(Error::of_part)?;
            return set;
        }
    }
    Ok(true)
}

/// Creates the keys of one shard, if none of them exists, and notes their versions.
async fn create(writer: &Writer, mut steps: Steps, created: &mut Vec<(Key, Version)>) -> Result<bool, Error> {
    let keys: Vec<Key> = steps.iter().map(|(key, _)| key.clone()).collect();
    let Some(first) = keys.first() else { return Ok(true) };
    let watched = absent(&steps);
    steps.extend(keys.iter().map(|key| (key.clone(), Op::Read { projection: Projection::Summary })));
    let Some(outcomes) = writer.exec(first, watched, steps).await? else { return Ok(false) };
    for (key, outcome) in keys.iter().zip(&outcomes[outcomes.len().saturating_sub(keys.len())..]) {
        if let Outcome::Record(Some(view)) = outcome {
            created.push((key.clone(), view.version));
        }
    }
    check(&outcomes).map(|()| true)
}

async fn take_back(writer: &Writer, created: Vec<(Key, Version)>) -> Result<(), Error> {
    for (key, version) in created {
        writer.write_over(&key, version, Op::Destroy).await?;
    }
    Ok(())
}
