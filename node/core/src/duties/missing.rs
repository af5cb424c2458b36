//! Finds out what a region lacks that is to act for a home region, and which regions have it.
//!
//! A region reports how far it has followed another one with all of its shards. Some of them may be further than that, and
//! what they have beyond may have been answered to clients, or counted as stored by a write that waited for other regions.
//! So it is not enough to ask the region that is furthest with all shards. And a region that has made a copy or caught up may have
//! records beyond any position that it reports.

use super::{ShardReport, progress_report::reaches};
use crate::{
    RegionId, Stamp,
    control::{FeedPosition, Handover},
    residency::Residency,
};
use std::collections::BTreeMap;

/// The regions from which one of this region's shards has to copy what it lacks, each with the stamp to begin at.
pub fn missing(
    here: RegionId,
    standing: &ShardReport,
    (home, handover, residency): (RegionId, &Handover, &Residency),
) -> BTreeMap<RegionId, Stamp> {
    let mut missing = copied_beyond(here, standing, (home, handover));
    // A region that is further may lack the sessions that stay in another area.
    let areas = handover.reports.keys().filter(|_| !residency.staying.is_empty());
    let in_areas = areas.flat_map(|one| handover.furthest(|other| residency.is_same_area(*one, other)));
    for ((region, shard), (at, furthest)) in handover.furthest(|_| true).into_iter().chain(in_areas) {
        if region == here {
            continue;
        }
        let theirs = || reaches(standing).filter(|(source, _)| source.region == region);
        let own = theirs().find(|(source, _)| source.shard == shard).map(|(_, reach)| reach);
        // A shard that follows other shards of that region, but not this one, shares no slots with it, unless slots
        // have just moved.
        let behind = standing.lags_behind.get(&region).copied();
        if own.is_none() && behind.is_none() && theirs().next().is_some() {
            continue;
        }
        let unknown = FeedPosition { stamp: behind.unwrap_or(0), ..FeedPosition::default() };
        let own = own.unwrap_or(unknown);
        let is_behind = (own.stamp, own.index) < (furthest.stamp, furthest.index);
        // Some shards of these regions have more than the furthest region has with all of its shards.
        let reports =
            handover.reports.iter().filter_map(|(other, report)| Some((*other, report.get(&(region, shard))?)));
        let partly = reports.filter(|(_, reach)| reach.head > furthest.index.max(own.index)).map(|(other, _)| other);
        for from in partly.chain(is_behind.then_some(at)).filter(|from| *from != here) {
            let since: &mut Stamp = missing.entry(from).or_insert(own.stamp);
            *since = own.stamp.min(*since);
        }
    }
    missing
}

/// The regions to which a copy or a catch-up may have brought writes that this shard lacks. That matters only if a region that
/// may have written them has not reported: the last primary, or an earlier one from which that one has caught up.
fn copied_beyond(
    here: RegionId,
    standing: &ShardReport,
    (home, handover): (RegionId, &Handover),
) -> BTreeMap<RegionId, Stamp> {
    let sources = handover.reports.values().flat_map(|report| report.keys().map(|(region, _)| region));
    let is_lost = handover.holders.iter().chain(sources).any(|writer| !handover.reports.contains_key(writer));
    let since = standing.rights.get(&home).and_then(|right| right.missing_since).filter(|_| is_lost);
    let others = handover.reports.iter().filter(|(other, _)| **other != here);
    let copied = others.map(|(other, report)| (*other, report.values().filter_map(|position| position.copied).max()));
    copied.filter_map(|(other, copied)| Some((other, since.filter(|_| copied >= since)?))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        ShardId, Slot, SlotSet,
        change_feed::{FeedCursor, FeedId},
        change_stream::{Progress, Source},
        control::{Cause, Report},
    };
    use std::collections::BTreeSet;

    const NA: RegionId = RegionId(0);
    const EU: RegionId = RegionId(1);
    const APAC: RegionId = RegionId(2);

    /// What a shard of NA lacks of APAC, which was lost, if EU has reported this position.
    fn lacks(index: u64, told: FeedPosition) -> BTreeMap<RegionId, Stamp> {
        let lost = (APAC, ShardId(0));
        let progress = Progress {
            cursor: Some(FeedCursor { feed: FeedId(7), index }),
            slots: SlotSet::of_slots([Slot::default()]),
            complete_until: 10 * index,
            ..Progress::default()
        };
        let followed = [(Source { region: APAC, shard: ShardId(0) }, progress)].into();
        let standing = ShardReport { followed, ..ShardReport::default() };
        let own = FeedPosition { stamp: 10 * index, index, head: index, ..FeedPosition::default() };
        let reports = [(NA, Report::from([(lost, own)])), (EU, Report::from([(lost, told)]))].into();
        let handover = Handover {
            cause: Cause::Lost,
            since: 0,
            holders: BTreeSet::from([APAC]),
            released: BTreeSet::new(),
            given_up: BTreeSet::new(),
            reports,
        };
        missing(NA, &standing, (APAC, &handover, &Residency::default()))
    }

    #[test]
    fn the_last_primary_is_asked_for_what_it_fetched_from_an_absent_earlier_one() {
        let stream = ((APAC, ShardId(0)), FeedPosition { stamp: 100, index: 10, head: 10, ..FeedPosition::default() });
        let fetched = ((EU, ShardId(0)), FeedPosition { copied: Some(150), ..FeedPosition::default() });
        let handover = Handover {
            cause: Cause::Lost,
            since: 0,
            holders: BTreeSet::from([EU]),
            released: BTreeSet::new(),
            given_up: BTreeSet::new(),
            reports: [(NA, Report::from([stream])), (EU, Report::from([stream, fetched]))].into(),
        };
        let right = crate::state::Right { missing_since: Some(100), ..Default::default() };
        let standing = ShardReport { rights: [(APAC, right)].into(), ..ShardReport::default() };
        assert_eq!(copied_beyond(NA, &standing, (APAC, &handover)), [(EU, 100)].into());
    }

    #[test]
    fn who_has_more_with_some_shards_is_asked_although_others_of_its_shards_are_behind() {
        let at = |index, head| FeedPosition { stamp: 10 * index, index, head, ..FeedPosition::default() };
        assert_eq!(lacks(17, at(16, 28)), [(EU, 170)].into());
        assert_eq!(lacks(17, at(28, 28)), [(EU, 170)].into());
        assert_eq!(lacks(17, FeedPosition { index: 0, ..at(16, 28) }), [(EU, 170)].into(), "slots have moved there");
        assert_eq!(lacks(17, at(16, 17)), BTreeMap::new());
        assert_eq!(lacks(28, at(16, 28)), BTreeMap::new());
    }
}
