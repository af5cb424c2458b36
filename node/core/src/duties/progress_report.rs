//! The report of how much a region holds of what every shard of the world has logged.

use super::ShardReport;
use crate::{
    RegionId, ShardId, Stamp,
    change_stream::{Progress, Source},
    control::{FeedPosition, Report},
};
use std::collections::BTreeMap;

/// The report of a region with these shards in a handover of `home`. If several of them follow the same source, the one that is
/// furthest behind counts.
pub fn report(here: RegionId, home: RegionId, shards: &BTreeMap<ShardId, ShardReport>) -> Report {
    let own = shards.iter().map(|(shard, ShardReport { stamp, index, copied, .. })| {
        let copied = copied.get(&home).copied();
        ((here, *shard), FeedPosition { stamp: *stamp, index: *index, head: *index, age_ms: Some(0), copied })
    });
    let mut report: Report = own.collect();
    for (Source { region, shard }, reach) in shards.values().flat_map(reaches) {
        let least = report.entry((region, shard)).or_insert(reach);
        let FeedPosition { stamp, index, head, age_ms, copied } = *least;
        *least = FeedPosition {
            stamp: stamp.min(reach.stamp),
            index: index.min(reach.index),
            head: head.max(reach.head),
            age_ms: age_ms.zip(reach.age_ms).map(|(one, other)| one.max(other)),
            copied,
        };
    }
    // Some slots of that region may have moved to shards that are not followed here yet.
    for (region, held) in shards.values().flat_map(|shard| &shard.lags_behind) {
        let theirs = report.iter_mut().filter(|((of, _), _)| of == region);
        theirs.for_each(|(_, reach)| *reach = lagging(*reach, *held));
    }
    report
}

/// How far a shard holds the changes of each shard of another region that shares slots with it.
pub(super) fn reaches(standing: &ShardReport) -> impl Iterator<Item = (Source, FeedPosition)> {
    let shared = standing.followed.iter().filter(|(_, progress)| progress.shares_slots());
    shared.map(|(source, progress)| {
        let reach = reach(progress, standing.ages_ms.get(source).copied());
        let held = standing.lags_behind.get(&source.region);
        (*source, held.map_or(reach, |held| lagging(reach, *held)))
    })
}

/// The position of a shard some of whose slots lack changes after the stamp `held`: no index is valid for them.
fn lagging(reach: FeedPosition, held: Stamp) -> FeedPosition {
    FeedPosition { stamp: reach.stamp.min(held), index: 0, age_ms: None, ..reach }
}

fn reach(progress: &Progress, age_ms: Option<u64>) -> FeedPosition {
    let index = progress.cursor.map_or(0, |cursor| cursor.index);
    FeedPosition { stamp: progress.complete_until, index, head: index, age_ms, copied: None }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        Slot, SlotSet,
        change_feed::{FeedCursor, FeedId},
    };

    #[test]
    fn what_several_shards_follow_is_held_as_far_as_by_the_last_of_them() {
        let [na, eu] = [RegionId(0), RegionId(1)];
        let followed = |held, index| {
            let cursor = Some(FeedCursor { feed: FeedId(7), index });
            let slots = SlotSet::of_slots([Slot::default()]);
            let progress = Progress { cursor, slots, complete_until: held, as_of: 99, ..Progress::default() };
            BTreeMap::from([(Source { region: na, shard: ShardId(0) }, progress)])
        };
        let ages_ms = |age_ms| BTreeMap::from([(Source { region: na, shard: ShardId(0) }, age_ms)]);
        let standing = |stamp, index, followed, age_ms| ShardReport {
            ages_ms: ages_ms(age_ms),
            ..ShardReport { stamp, index, followed, ..ShardReport::default() }
        };
        let shards = BTreeMap::from([
            (ShardId(0), standing(50, 5, followed(40, 4), 700)),
            (ShardId(1), standing(60, 6, followed(30, 9), 800)),
        ]);
        let reach = |stamp, index| FeedPosition { stamp, index, head: index, age_ms: Some(0), copied: None };
        let last = FeedPosition { head: 9, age_ms: Some(800), ..reach(30, 4) };
        let expected = [((na, 0), last), ((eu, 0), reach(50, 5)), ((eu, 1), reach(60, 6))];
        let expected = expected.map(|((region, shard), reach)| ((region, ShardId(shard)), reach));
        assert_eq!(report(eu, na, &shards), Report::from(expected));

        let mut parted = shards.clone();
        let last = parted.get_mut(&ShardId(1)).expect("a shard");
        last.lags_behind.insert(na, 20);
        let lacking = |stamp| FeedPosition { index: 0, age_ms: None, ..reach(stamp, 9) };
        assert_eq!(report(eu, na, &parted)[&(na, ShardId(0))], lacking(20), "slots came that lack what na told");
        let held = reaches(&parted[&ShardId(1)]).next();
        assert_eq!(held.map(|(_, reach)| reach), Some(lacking(20)));
        let last = parted.get_mut(&ShardId(1)).expect("a shard");
        last.lags_behind.clear();
        last.followed.values_mut().for_each(|progress| progress.slots = SlotSet::default());
        let other = FeedPosition { age_ms: Some(700), ..reach(40, 4) };
        assert_eq!(report(eu, na, &parted)[&(na, ShardId(0))], other, "they share no slots any more");
        parted.values_mut().for_each(|shard| shard.ages_ms.clear());
        assert_eq!(report(eu, na, &parted)[&(na, ShardId(0))].age_ms, None, "a new leader has heard nobody yet");
    }
}
