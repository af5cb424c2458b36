//! What the reports on all shards of the world prove about tombstones.

use crate::{backend::holding, rpc::messages::replication::Survey};
use sojourn_core::{
    RegionId, ShardId, SlotTable,
    change_feed::FeedId,
    change_stream::Source,
    control::{ControlState, Phase, Region},
    duties::ShardReport,
    state::Right,
    tombstones::{Collectable, Feed, Progress},
};
use std::collections::{BTreeMap, BTreeSet};

/// The reports of all regions.
pub(crate) type Surveys = BTreeMap<RegionId, Survey>;

/// Why these reports prove nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Unfit {
    #[error("region {} is unreachable, is failing over or back, or has unreconciled writes", .0.0)]
    Unready(RegionId),
    #[error("not all shards of region {} have reported", .0.0)]
    Unheard(RegionId),
    #[error("shard {} of region {} disagrees with the cluster metadata about primaries, or is missing writes", .1.0, .0.0)]
    Unsettled(RegionId, ShardId),
    #[error("region {} still replicates from region {}, which needs a full resync", .0.0, .1.0)]
    Follows(RegionId, RegionId),
    #[error(
        "a primary changed, slots have moved, or a change stream restarted during the round of tombstone collection"
    )]
    Changed,
}

/// The tombstones that every region but those in `without` has as soon as these have received what all their shards had
/// sent after these surveys.
///
/// # Errors
/// A region may have tombstones that no change stream contains: see [`Collectable`].
pub(crate) fn begin(
    world: &ControlState,
    without: &BTreeSet<RegionId>,
    surveys: &Surveys,
) -> Result<Collectable, Unfit> {
    if let Some(home) = world.regions.values().find(|home| !is_ready(home, without)) {
        return Err(Unfit::Unready(home.id));
    }
    for region in world.regions.values().filter(|region| !without.contains(&region.id)) {
        let survey = surveys.get(&region.id).ok_or(Unfit::Unheard(region.id))?;
        if holding(&survey.slots) != survey.shards.keys().copied().collect()
            || !ShardReport::are_complete(&survey.shards)
        {
            return Err(Unfit::Unheard(region.id));
        }
        for (shard, standing) in &survey.shards {
            let is_right = |home: &Region| has_right(region.id, home, standing.rights.get(&home.id));
            let lags_behind = standing.lags_behind.keys().any(|other| !without.contains(other));
            let is_barred = |source: &Source| !world.regions.get(&source.region).is_some_and(Region::is_waited_for);
            if let Some(source) = standing.logged_up_to.keys().find(|source| is_barred(source)) {
                return Err(Unfit::Follows(region.id, source.region));
            }
            let is_confined = standing.residency == world.residency.version;
            if standing.is_parted || lags_behind || !is_confined || !world.regions.values().all(is_right) {
                return Err(Unfit::Unsettled(region.id, *shard));
            }
        }
    }
    let stamps = surveys.values().flat_map(|survey| survey.shards.values()).map(|standing| standing.stamp);
    let through = stamps.min().unwrap_or(0).saturating_sub(1);
    Ok(Collectable { epoch: world.last_epoch, through })
}

/// Whether it is settled who acts for a home region, and what was written for it.
fn is_ready(home: &Region, without: &BTreeSet<RegionId>) -> bool {
    let is_back = without.contains(&home.id) || (!home.away && !home.diverged);
    // Regions that are left out bring nothing back, whatever they still have to settle.
    let mut strays = home.lost_successors.iter().filter(|(stray, _)| !without.contains(stray));
    home.handover().is_none() && is_back && strays.all(|(_, settled)| settled.is_some())
}

/// Whether a shard of region `of` acts for a home region if the world says so, and otherwise has everything that was
/// written for it before others began to act.
fn has_right(of: RegionId, home: &Region, right: Option<&Right>) -> bool {
    let unknown = Right::default();
    let right = right.unwrap_or(&unknown);
    if home.holders().contains(&of) {
        return right.acts && right.epoch == home.epoch;
    }
    // What a region lacks of its own sessions it copies when it returns, and notes that only when it takes over again.
    let has_all = right.missing_since.is_none() || home.id == of;
    // Before it has promised, it does not know yet that it lacks something.
    let has_promised = home.phase == Phase::Serving || right.epoch >= home.epoch;
    !right.acts && has_all && has_promised
}

/// The feed that each shard's index belongs to, and the index of the last entry that changed the shard's slots. If
/// either is different in later surveys, the positions cannot be compared.
pub(crate) fn feeds(surveys: &Surveys) -> BTreeMap<Feed, (FeedId, u64)> {
    let shards = surveys.iter().flat_map(|(region, survey)| survey.shards.iter().map(|shard| (*region, shard)));
    shards.map(|(region, (shard, standing))| ((region, *shard), (standing.feed, standing.slots_changed_at))).collect()
}

/// How far each region has received the changes of every other one.
pub(crate) fn progress(surveys: &Surveys) -> Progress {
    let mut progress = Progress::default();
    for (reader, survey) in surveys {
        let heads = survey.shards.iter().map(|(shard, standing)| ((*reader, *shard), standing.index));
        progress.heads.extend(heads);
        let cursors = progress.cursors.entry(*reader).or_default();
        for (source, told) in surveys.iter().filter(|(source, _)| *source != reader) {
            for (shard, from) in overlaps(&survey.slots, &told.slots) {
                let taken = taken(survey, shard, (*source, from), told);
                let least: &mut u64 = cursors.entry((*source, from)).or_insert(taken);
                *least = taken.min(*least);
            }
        }
    }
    progress
}

/// The index up to which a shard has received the changes of another region's shard; 0 if that is unknown.
fn taken(survey: &Survey, shard: ShardId, (region, from): Feed, told: &Survey) -> u64 {
    let taken =
        survey.shards.get(&shard).and_then(|standing| standing.logged_up_to.get(&Source { region, shard: from }));
    let feed = told.shards.get(&from).map(|standing| standing.feed);
    taken.filter(|cursor| Some(cursor.feed) == feed).map_or(0, |cursor| cursor.index)
}

/// The pairs of shards of two regions that share slots.
fn overlaps(ours: &SlotTable, theirs: &SlotTable) -> BTreeSet<(ShardId, ShardId)> {
    let theirs = theirs.ranges();
    let shared = ours.ranges().into_iter().flat_map(|(first, last, shard)| {
        let overlapping = theirs.iter().filter(move |(from, until, _)| first.max(*from) <= last.min(*until));
        overlapping.map(move |(_, _, other)| (shard, *other))
    });
    shared.collect()
}
