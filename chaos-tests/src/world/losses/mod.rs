//! What the loss of a region does to acknowledged writes. Each region in turn is killed under writes through it and through the others,
//! is failed over, returns, reconciles its writes and is failed back.
//!
//! With `ack = geo`, no acknowledged write may ever be missing. With `ack = local`, only those within the data-loss window that `sojourn
//! region status` reports, and after the return each must be current or in the conflict log. A logout holds with both.

mod judge;
mod load;

use super::Plan;
use crate::{
    figures::tell,
    scenario::{Fault, Figure, Figures, Scenario, Step, recover, restart, wait_for_region},
    sites::configure,
};
use anyhow::Context;
use judge::{After, Missing, Reported};
use load::Load;
use sojourn_admin::api::{Conflict, Conflicts, FailOver, ListConflicts};
use sojourn_core::SlotTable;
use sojourn_test_kit::{
    PATIENCE,
    client::admin,
    cluster::{Cluster, Region, Spec},
    history::{History, now_ms},
    in_parallel, wait_until,
    workload::version_of,
};
use std::{collections::BTreeMap, net::SocketAddr, thread::sleep, time::Duration};

/// Connections over which the sessions are read in each region.
const READERS: usize = 32;

/// How long a partitioned region goes on before it is killed.
const PARTITIONED: Duration = Duration::from_secs(1);

/// The namespace's `ack`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ack {
    Geo,
    Local,
}

pub(super) fn scenario(plan: &Plan, ack: Ack) -> Scenario {
    let setup = Step::new("settings", move |stage| {
        // Each loss examines its region between the return and the failback.
        let policy = serde_json::json!({ "failback": "operator" });
        admin::insist(stage.cluster.first().http, "/v1/regions/policy", &policy)?;
        // Reads at home never show a stale replica.
        configure(&stage.cluster, &[("ack", &format!("{ack:?}").to_lowercase()), ("reads", "home")])
    });
    let losing = plan.clone();
    Scenario {
        // All shards have sessions, so that each has a window of its own.
        cluster: plan.cluster().set("region.spread", Spec::default().shards),
        setup: vec![setup],
        steps: vec![Step::measure("", move |stage| lose_all(&losing, &mut stage.cluster, ack))],
        ..Scenario::default()
    }
}

/// What became of the writes around one loss.
struct Loss {
    acknowledged: u64,
    missing: Missing,
    after: After,
    has_wrong_counts: bool,
}

/// Callers find the figures in the JSON by their names, which are released.
fn lose_all(plan: &Plan, cluster: &mut Cluster, ack: Ack) -> Figures {
    let losses = (0..plan.region_losses).map(|round| lose(plan, cluster, ack, round));
    let losses = losses.collect::<anyhow::Result<Vec<_>>>()?;
    let sum = |part: fn(&Loss) -> u64| losses.iter().map(part).sum::<u64>();
    let (acknowledged, missing) = (sum(|loss| loss.acknowledged), sum(|loss| loss.missing.count));
    let (vanished, revived) = (sum(|loss| loss.after.missing), sum(|loss| loss.missing.revived + loss.after.revived));
    let revived = Figure::never("destroyed sessions that came back through loss and return", revived);
    if ack == Ack::Geo {
        let what = format!("acknowledged writes lost with a region, of {acknowledged} that waited for another one");
        return Ok(vec![Figure::never(what, missing + vanished), revived]);
    }
    let reported_s = losses.iter().map(|loss| loss.missing.reported_ms).max().map(|ms| ms as f64 / 1e3);
    let (uncovered, wrong) = (sum(|loss| loss.missing.uncovered), sum(|loss| loss.has_wrong_counts.into()));
    Ok(vec![
        Figure::count("missing after the failover", missing).note(format!("of {acknowledged} acknowledged writes")),
        Figure::new("the longest time that is reported as cut", reported_s, "s"),
        Figure::never("acknowledged writes missing that the reported cut does not cover", uncovered),
        Figure::never("losses after whose return the counts do not add up", wrong),
        Figure::never("acknowledged values neither current nor in the journal after the return", vanished),
        revived,
    ])
}

fn lose(plan: &Plan, cluster: &mut Cluster, ack: Ack, round: usize) -> anyhow::Result<Loss> {
    tell(&format!("  loss {}", round + 1));
    let (lost, name) = (round % 3, format!("loss{round}"));
    let others = [(lost + 1) % 3, (lost + 2) % 3];
    let (http, region) = (cluster.regions()[others[0]].first().http, cluster.regions()[lost].name().to_owned());
    let load = Load::begin(cluster, lost, name.clone())?;
    sleep(plan.warm_up);
    load.wait_written()?;
    load.lose();
    if round.is_multiple_of(2) {
        others.iter().try_for_each(|other| cluster.cut(lost, *other, false))?;
        sleep(PARTITIONED);
        if ack == Ack::Local {
            load.wait_unheard()?;
        }
    }
    Fault::Kill.inject(cluster, lost)?;
    // The proxies would deliver what they hold once they are healed. A network drops it.
    others.iter().try_for_each(|other| cluster.break_connections(lost, *other))?;
    cluster.heal();
    let killed_ms = now_ms();
    let failed_over = wait_for_region(cluster, lost, "the failover", |status| {
        if plan.forces_failovers && status.phase == "serving" {
            // A refused request is repeated with the next look.
            let _refused = admin::post(http, "/v1/regions/failover", &FailOver { region: region.clone(), force: true });
        }
        status.phase == "open"
    })?;
    load.wait_written()?;
    let histories = load.end()?;
    let reported = Reported::of(&failed_over, lost, SlotTable::even(Spec::default().shards), killed_ms);
    let views = read(others.map(|other| &cluster.regions()[other]), &histories)?;
    let missing = views.iter().map(|found| judge::missing(&histories, found, &reported));
    let missing: Missing = missing.max_by_key(|missing| missing.count + missing.revived).unwrap_or_default();

    restart(cluster)?;
    let returned =
        wait_for_region(cluster, lost, "the reconciliation", |status| status.phase == "returning" && !status.diverged)?;
    let counts = returned.orphans.context("a region that has returned reports no reconciliation")?;
    let mut conflicts = Vec::new();
    // They take a while to reach another region. If they never do, the counts are found wrong.
    let _in_time = wait_until("the conflict log", PATIENCE, || {
        conflicts = conflict_log(http).unwrap_or_default();
        conflicts.retain(|conflict| conflict.home == region && conflict.session.starts_with(&format!("{name}:")));
        conflicts.len() as u64 == counts.journaled
    });
    let wrong_counts = judge::wrong_counts(&histories, &missing, &reported, &counts, &conflicts);
    // With `ack = geo`, the conflict log excuses nothing.
    let logged = judge::journaled(if ack == Ack::Geo { &[] } else { &conflicts });
    let mut after = After::default();
    let mut audit = |cluster: &Cluster, histories: &[History], logged: &BTreeMap<String, u64>| {
        read(cluster.regions(), histories)?.iter().for_each(|found| after += judge::after(histories, found, logged));
        anyhow::Ok(())
    };
    audit(cluster, &histories, &logged)?;

    let load = Load::begin(cluster, lost, format!("back{round}"))?;
    recover(cluster)?;
    load.wait_written()?;
    audit(cluster, &load.end()?, &BTreeMap::new())?;
    audit(cluster, &histories, &logged)?;

    missing.example.iter().chain(&wrong_counts).for_each(|example| tell(&format!("  {example}")));
    let writes = histories.iter().flat_map(History::writes).filter(|write| write.acknowledged_ms().is_some());
    Ok(Loss { acknowledged: writes.count() as u64, missing, after, has_wrong_counts: wrong_counts.is_some() })
}

/// The version of each session, in each of these regions.
fn read<'a>(
    regions: impl IntoIterator<Item = &'a Region>,
    histories: &[History],
) -> anyhow::Result<Vec<Vec<Option<u64>>>> {
    let versions = |region: &Region, histories: &[History]| -> anyhow::Result<Vec<_>> {
        let mut client = region.first().connect()?;
        let version = |value: String| version_of(&value).context(value);
        histories.iter().map(|history| client.get(&history.id)?.map(version).transpose()).collect()
    };
    let parts = histories.chunks(histories.len().div_ceil(READERS));
    regions.into_iter().map(|region| Ok(in_parallel(parts.clone(), |part| versions(region, part))?.concat())).collect()
}

/// All of it, with values.
fn conflict_log(http: SocketAddr) -> anyhow::Result<Vec<Conflict>> {
    let (mut all, mut list) = (Vec::new(), ListConflicts::default());
    (list.limit, list.show_ids, list.values) = (Some(1_000), true, true);
    loop {
        let page: Conflicts = serde_json::from_str(&admin::post(http, "/v1/regions/conflicts", &list)?)?;
        all.extend(page.conflicts);
        list.from = page.next;
        if list.from.is_none() {
            return Ok(all);
        }
    }
}
