//! Surveys of regions with different numbers of shards.

use super::plan::{Surveys, Unfit, begin, feeds, progress};
use crate::{pipeline::shard_report::ShardReport, rpc::messages::replication::Survey};
use sojourn_core::{
    RegionId, ShardId, SlotTable,
    change_feed::{FeedCursor, FeedId},
    change_stream::Source,
    control::{Cause, ControlCommand, ControlOutcome, ControlState, Report, Step, Successors, sample_world},
    state::Right,
    tombstones::{Collectable, TombstoneCollection},
};
use std::collections::{BTreeMap, BTreeSet};

const NA: RegionId = RegionId(0);
const EU: RegionId = RegionId(1);
const FEED: FeedId = FeedId(7);
const NOBODY: BTreeSet<RegionId> = BTreeSet::new();

/// Two regions that act for themselves, with two and three shards. All shards have received everything up to index
/// 10.
fn world() -> (ControlState, Surveys) {
    let world = sample_world(ControlState::default(), &["na", "eu"], None);
    let survey = |(region, count, other, others): (RegionId, u32, RegionId, u32)| {
        let rights = BTreeMap::from([(region, Right::acting(world.regions[&region].epoch))]);
        let slots = SlotTable::even(count);
        let cursor = FeedCursor { feed: FEED, index: 10 };
        let taken = (0..others).map(|shard| (Source { region: other, shard: ShardId(shard) }, cursor));
        let standing = |shard: u32| ShardReport {
            stamp: 1_000 + u64::from(shard),
            index: 10,
            feed: FEED,
            rights: rights.clone(),
            logged_up_to: taken.clone().collect(),
            ..ShardReport::default()
        };
        let shards = (0..count).map(|shard| (ShardId(shard), standing(shard))).collect();
        (region, Survey { slots, shards })
    };
    let surveys = [(NA, 2, EU, 3), (EU, 3, NA, 2)].map(survey).into();
    (world, surveys)
}

fn standing(surveys: &mut Surveys, region: RegionId, shard: u32) -> &mut ShardReport {
    let survey = surveys.get_mut(&region).expect("a region");
    survey.shards.get_mut(&ShardId(shard)).expect("a shard")
}

#[test]
fn what_is_known_was_made_before_the_first_stamp_that_any_shard_is_past() {
    let (world, mut surveys) = world();
    assert_eq!(begin(&world, &NOBODY, &surveys), Ok(Collectable { epoch: world.last_epoch, through: 999 }));
    standing(&mut surveys, EU, 2).stamp = 500;
    assert_eq!(begin(&world, &NOBODY, &surveys).map(|known| known.through), Ok(499));
}

#[test]
fn nothing_is_found_out_while_a_region_does_not_act_for_itself_or_lacks_something() {
    let (mut world, surveys) = world();
    let mut silent = surveys.clone();
    silent.remove(&EU);
    assert_eq!(begin(&world, &NOBODY, &silent), Err(Unfit::Unheard(EU)));
    let mut partly = surveys.clone();
    partly.get_mut(&NA).expect("a region").shards.remove(&ShardId(1));
    assert_eq!(begin(&world, &NOBODY, &partly), Err(Unfit::Unheard(NA)));
    let changed = |change: &dyn Fn(&mut BTreeMap<RegionId, Right>)| {
        let mut surveys = surveys.clone();
        change(&mut standing(&mut surveys, EU, 1).rights);
        begin(&world, &NOBODY, &surveys)
    };
    let unsettled = Err(Unfit::Unsettled(EU, ShardId(1)));
    assert_eq!(changed(&|rights| rights.clear()), unsettled, "it does not act");
    assert_eq!(changed(&|rights| *rights = [(EU, Right::acting(1))].into()), unsettled, "under an epoch of the past");
    assert_eq!(changed(&|rights| drop(rights.insert(NA, Right::acting(9)))), unsettled, "for another one, too");
    let lacking = Right { epoch: 9, missing_since: Some(5), ..Right::default() };
    assert_eq!(changed(&|rights| drop(rights.insert(NA, lacking.clone()))), unsettled, "something may be missing");
    let on_their_way: [&dyn Fn(&mut ShardReport); 2] =
        [&|standing| standing.is_parted = true, &|standing| standing.lags_behind = [(NA, 5)].into()];
    for change in on_their_way {
        let mut surveys = surveys.clone();
        change(standing(&mut surveys, EU, 1));
        assert_eq!(begin(&world, &NOBODY, &surveys), unsettled, "another shard may know better");
    }
    let mut strayed = world.clone();
    strayed.regions.get_mut(&EU).expect("a region").lost_successors.insert(NA, None);
    assert_eq!(
        begin(&strayed, &NOBODY, &surveys),
        Err(Unfit::Unready(EU)),
        "what one wrote for another is not settled"
    );
    let promised = Right { epoch: 9, ..Right::default() };
    assert!(changed(&|rights| drop(rights.insert(NA, promised.clone()))).is_ok());
    let cause = Cause::Operator { force: false };
    let fenced = world.apply(ControlCommand::Fence { region: EU, cause, at: 5 });
    assert!(!matches!(fenced, ControlOutcome::Refused(_)), "{fenced:?}");
    assert_eq!(begin(&world, &NOBODY, &surveys), Err(Unfit::Unready(EU)));
}

#[test]
fn a_region_for_which_others_act_can_be_left_out_once_nobody_follows_it() {
    let (mut world, mut surveys) = world();
    let step = |world: &mut ControlState, step| {
        let epoch = world.regions[&EU].epoch;
        let outcome = world.apply(ControlCommand::Handover { home: EU, epoch, step });
        assert_eq!(outcome, ControlOutcome::Done);
    };
    let cause = Cause::Operator { force: true };
    world.apply(ControlCommand::Fence { region: EU, cause, at: 5 });
    let without = BTreeSet::from([EU]);
    surveys.remove(&EU);
    assert_eq!(begin(&world, &without, &surveys), Err(Unfit::Unready(EU)), "nobody acts yet");
    step(&mut world, Step::Waited { quiet_ms: u64::MAX });
    step(&mut world, Step::Report { region: NA, report: Report::new() });
    step(&mut world, Step::Name { successors: Successors::one(NA) });
    step(&mut world, Step::Ready { region: NA, reporters: [].into() });
    assert_eq!(begin(&world, &NOBODY, &surveys), Err(Unfit::Unready(EU)), "it is waited for");
    assert_eq!(begin(&world, &without, &surveys), Err(Unfit::Unsettled(NA, ShardId(0))), "the shards do not act yet");
    for shard in 0..2 {
        let acting = Right::acting(world.regions[&EU].epoch);
        standing(&mut surveys, NA, shard).rights.insert(EU, acting);
    }
    assert!(begin(&world, &without, &surveys).is_ok(), "the others may have everything");
    world.apply(ControlCommand::Outrun { region: EU, tombstones: 9, at: 6 });
    assert_eq!(begin(&world, &without, &surveys), Err(Unfit::Follows(NA, EU)));
    for shard in 0..2 {
        standing(&mut surveys, NA, shard).logged_up_to.clear();
    }
    assert!(begin(&world, &without, &surveys).is_ok());
}

#[test]
fn a_sweep_waits_for_every_shard_that_shares_slots_with_another() {
    let regions = BTreeSet::from([NA, EU]);
    let sweep = |surveys: &Surveys| {
        let progress = progress(surveys);
        TombstoneCollection::begin(progress.heads.clone()).advance(&regions, &progress).advance(&regions, &progress)
    };
    let (_, surveys) = world();
    assert_eq!(sweep(&surveys), TombstoneCollection::Done);
    for (region, shard, other, from) in [(NA, 0, EU, 1), (NA, 1, EU, 1), (EU, 0, NA, 0), (EU, 1, NA, 1)] {
        let (mut late, mut away, mut anew) = (surveys.clone(), surveys.clone(), surveys.clone());
        let source = Source { region: other, shard: ShardId(from) };
        let cursor = |feed, index| FeedCursor { feed, index };
        standing(&mut late, region, shard).logged_up_to.insert(source, cursor(FEED, 9));
        standing(&mut away, region, shard).logged_up_to.remove(&source);
        standing(&mut anew, region, shard).logged_up_to.insert(source, cursor(FeedId(8), 10));
        for surveys in [late, away, anew] {
            assert!(
                matches!(sweep(&surveys), TombstoneCollection::Spreading { .. }),
                "{region:?} {shard} of {other:?} {from}"
            );
        }
    }
    // Shards that share no slots do not follow each other.
    let mut surveys = surveys;
    standing(&mut surveys, NA, 0).logged_up_to.remove(&Source { region: EU, shard: ShardId(2) });
    assert_eq!(sweep(&surveys), TombstoneCollection::Done);
    let of = feeds(&surveys);
    standing(&mut surveys, EU, 2).feed = FeedId(9);
    assert_ne!(feeds(&surveys), of, "its indexes say nothing about the ones before");
    let of = feeds(&surveys);
    standing(&mut surveys, NA, 1).slots_changed_at = 7;
    assert_ne!(feeds(&surveys), of, "slots have moved");
}
