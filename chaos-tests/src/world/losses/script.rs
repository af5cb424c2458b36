//! One loss from beginning to end.

use super::{
    Kind,
    judge::{self, After, Missing, Reported},
    load::Load,
    operator::Operator,
};
use crate::{
    load::runtime,
    world::{Plan, asker::get_all},
};
use anyhow::Context;
use sojourn_admin::api::{Conflict, Orphans};
use sojourn_core::SlotTable;
use sojourn_test_kit::{
    cluster::{Cluster, Region, Spec},
    history::{History, now_ms},
    wait_until,
    workload::version_of,
};
use std::{
    collections::BTreeMap,
    thread::sleep,
    time::{Duration, Instant},
};

/// Sessions that are looked for at the same time.
const AT_ONCE: usize = 32;

/// How long the entries of the journal may take to come to another region.
const NOTED_MAX: Duration = Duration::from_secs(120);

/// How long a region writes on of which nobody hears any more, before it is lost.
const UNHEARD: Duration = Duration::from_secs(1);

/// What one loss did.
#[derive(Clone, Debug)]
pub(super) struct Loss {
    /// Writes that were acknowledged.
    pub acknowledged: u64,
    /// Sessions whose end was.
    pub destroyed: u64,
    /// How long it took until others acted.
    pub acting_s: f64,
    /// How long it took from the restart until all that only the region had was settled.
    pub settled_s: f64,
    /// What was missing while they acted.
    pub missing: Missing,
    /// What was wrong once the region was back, and once it had taken over again.
    pub after: After,
    /// What became of what only it had.
    pub orphans: Orphans,
    /// Why that cannot be, if it cannot.
    pub wrong_counts: Option<String>,
}

pub(super) fn lose(plan: &Plan, world: &mut Cluster, kind: Kind, round: usize) -> anyhow::Result<Loss> {
    let lost = round % world.regions().len();
    let others: Vec<usize> = (0..world.regions().len()).filter(|other| *other != lost).collect();
    // Whoever hears last decides: one that stays.
    let operator = Operator::at(&world.regions()[(lost + 1) % world.regions().len()], &world.regions()[lost]);
    operator.until_serving()?;

    let load = Load::begin(world, lost, format!("loss{round}"))?;
    sleep(plan.warm_up);
    load.wait_written()?;
    load.lose();
    if round.is_multiple_of(2) {
        others.iter().try_for_each(|other| world.cut(lost, *other, false))?;
        sleep(UNHEARD);
        if kind == Kind::Cut {
            load.wait_unheard()?;
        }
    }
    let region = &mut world.regions_mut()[lost];
    (0..region.nodes().len()).try_for_each(|position| region.kill(position))?;
    // What was held on its way is gone with its sender: a network gives up, where ours would bring it once it is healed.
    others.iter().try_for_each(|other| world.break_connections(lost, *other))?;
    world.heal();
    let (killed, killed_ms) = (Instant::now(), now_ms());
    if plan.losses_by_hand {
        operator.give_up()?;
    }
    let open = operator.until_acted_for()?;
    let acting_s = killed.elapsed().as_secs_f64();
    load.wait_written()?;
    let told = load.end()?;
    let reported = Reported::of(&open, lost, SlotTable::even(Spec::default().shards), killed_ms);
    let mut missing = Missing::default();
    for found in look(world, &told, |region| region != lost)? {
        let here = judge::missing(&told, &found, &reported);
        if here.count + here.revived >= missing.count + missing.revived {
            missing = here;
        }
    }

    let restarted = Instant::now();
    let region = &mut world.regions_mut()[lost];
    (0..region.nodes().len()).try_for_each(|position| region.start_node(position))?;
    region.wait_ready()?;
    let returned_as = operator.until_settled()?;
    let settled_s = restarted.elapsed().as_secs_f64();
    let orphans = returned_as.orphans.context("a region that has returned says what became of its writes")?;
    let conflicts = conflicts(&operator, round, orphans.journaled);
    let journal = judge::journaled(&conflicts, kind);
    let mut after = After::default();
    for found in look(world, &told, |_| true)? {
        after += judge::after(&told, &found, &journal);
    }
    let wrong_counts = judge::wrong_counts(&told, &missing, &reported, &orphans, &conflicts);

    let load = Load::begin(world, lost, format!("back{round}"))?;
    operator.fail_back()?;
    load.wait_written()?;
    let told_since = load.end()?;
    for (told, journal) in [(&told, &journal), (&told_since, &BTreeMap::new())] {
        for found in look(world, told, |_| true)? {
            after += judge::after(told, &found, journal);
        }
    }
    let all = || told.iter().chain(&told_since);
    let acknowledged = all().flat_map(History::writes).filter(|write| write.acknowledged_ms().is_some()).count() as u64;
    let destroyed = all().filter(|told| told.is_logged_out()).count() as u64;
    Ok(Loss { acknowledged, destroyed, acting_s, settled_s, missing, after, orphans, wrong_counts })
}

/// Entries of the journal about sessions of this loss, once there are as many as were counted.
fn conflicts(operator: &Operator, round: usize, counted: u64) -> Vec<Conflict> {
    let (mut entries, ids) = (Vec::new(), format!("loss{round}:"));
    // If they do not come, the counts are found wrong.
    let _in_time = wait_until("the journal", NOTED_MAX, || {
        let all = operator.conflicts().unwrap_or_default();
        entries = all.into_iter().filter(|one| one.home == operator.name && one.session.starts_with(&ids)).collect();
        entries.len() as u64 == counted
    });
    entries
}

/// What each of some regions finds of all sessions: their versions.
fn look(world: &Cluster, told: &[History], asked: impl Fn(usize) -> bool) -> anyhow::Result<Vec<Vec<Option<u64>>>> {
    let runtime = runtime()?;
    let ids: Vec<String> = told.iter().map(|told| told.id.clone()).collect();
    let numbers = |region: &Region| -> anyhow::Result<Vec<Option<u64>>> {
        let found = runtime.block_on(get_all(region.first().resp, &ids, AT_ONCE))?;
        found.into_iter().map(|value| value.map(|value| version_of(&value).context(value)).transpose()).collect()
    };
    let regions = world.regions().iter().enumerate().filter(|(position, _)| asked(*position));
    regions.map(|(_, region)| numbers(region)).collect()
}
