//! Somebody who decides over regions: has those that have settled what they wrote take over again and, where nobody else decides,
//! has others act for one, whether it is down or not.

use super::Regions;
use crate::{
    plan::Losses,
    world::{Running, Standing},
};
use rand::{RngExt, rngs::StdRng, seq::IndexedRandom};
use sojourn_cluster::{backend::Backend, control::NotAgreed};
use sojourn_core::{
    RegionId,
    control::{Cause, ControlCommand, ControlOutcome, ControlState, Phase, Region},
};
use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};
use tokio::sync::watch;

/// How often the person looks at most, in ms.
const LOOK_MS_MAX: u64 = 400;

/// Decides until told to end; gives up no region any more once harm is `over`.
pub async fn run(regions: Arc<Regions>, mut rng: StdRng, over: Duration, end: watch::Receiver<bool>) {
    while !*end.borrow() {
        tokio::time::sleep(Duration::from_millis(rng.random_range(20..LOOK_MS_MAX))).await;
        let waits = regions.person_waits.load(Ordering::Relaxed);
        let Some((running, known)) = look(&regions, &mut rng).filter(|_| !waits) else { continue };
        if let Some(region) = known.regions.values().find(|region| is_settled(region))
            && rng.random()
        {
            // Amid faults, a failback must be safe however far the region lags.
            let (region, force) = (region.id, regions.history.ledger.now() < over);
            regions.history.ledger.note(format_args!("a person asks for the failback of {region:?}, force {force}"));
            count(&regions, "failback", running.fail_back(region, force).await);
        } else if regions.plan.losses() == Losses::Person && regions.plan.scene().is_none() && rng.random_ratio(1, 4) {
            let region = RegionId(rng.random_range(0..regions.plan.regions));
            let serves = known.regions.get(&region).is_some_and(|region| region.phase == Phase::Serving);
            let cause = Cause::Operator { force: rng.random_ratio(3, 4) };
            let others_serve = known.regions.values().all(|other| other.id == region || other.phase == Phase::Serving);
            if serves && others_serve && regions.history.ledger.now() < over {
                let command = ControlCommand::Fence { region, cause, at: running.node.store.now_ms() };
                regions.history.ledger.note(format_args!("a person wishes {command:?}"));
                count(&regions, "failover", running.propose(command).await);
            }
        }
    }
}

/// Sets the policy under which regions serve in isolation.
pub async fn keep_serving(regions: &Regions) {
    regions.history.ledger.count("runs that keep serving in isolation");
    loop {
        let running = regions.all[0].all_running().next();
        if let Some(running) = running
            && running.propose(ControlCommand::SetIsolation { keeps_serving: true }).await.is_some_and(|it| it.is_ok())
        {
            return;
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// The latest version of the world's state that any node knows.
pub fn version(regions: &Regions) -> Option<u64> {
    regions.all.iter().flat_map(|world| world.all_running()).filter_map(|running| Some(running.agreed()?.version)).max()
}

/// What a node knows of a region that does not act for itself, or lacks.
pub fn discontent(regions: &Regions) -> Option<String> {
    find_wrong(regions, |known| {
        known.regions.values().find(|region| !is_at_rest(region)).map(|away| format!("{away:?}"))
    })
}

/// Whether a region acts for itself, and nothing is open of what was written for it.
fn is_at_rest(region: &Region) -> bool {
    let is_settled = region.lost_successors.values().all(Option::is_some);
    let has_primary = region.phase == Phase::Serving || region.is_forgotten() && region.handover().is_none();
    has_primary && region.unheard.is_empty() && is_settled
}

/// What a node lacks of a world of all regions that writes as it was founded to; nothing if every node knows that it does.
pub fn unmet(regions: &Regions) -> Option<String> {
    let leased = regions.plan.losses() == Losses::Automatic;
    find_wrong(regions, |known| {
        let (count, unready) = (known.regions.len(), known.regions.keys().find(|id| leased && !known.is_leased(**id)));
        let lacks = count < regions.all.len() || unready.is_some();
        lacks.then(|| format!("{count} regions, of which {unready:?} does not write under leases"))
    })
}

/// The first node that knows of no world, or of one with which something is `wrong`, in words.
fn find_wrong(regions: &Regions, wrong: impl Fn(&ControlState) -> Option<String>) -> Option<String> {
    let nodes = regions.all.iter().flat_map(|world| (0..world.machines.len()).map(move |machine| (world, machine)));
    nodes.filter(|(world, machine)| world.standing(*machine) != Standing::Held).find_map(|(world, machine)| {
        let known = world.running(machine).and_then(|running| running.agreed());
        let what = known.map_or_else(|| Some("of no world".to_owned()), |known| wrong(&known))?;
        Some(format!("node {machine} of {} knows {what}", world.seat.name))
    })
}

/// A node, and what it knows of the world.
fn look(regions: &Regions, rng: &mut StdRng) -> Option<(Running, Arc<ControlState>)> {
    let running = regions.all.choose(rng)?.any(rng)?;
    let known = running.agreed()?;
    Some((running, known))
}

fn is_settled(region: &Region) -> bool {
    matches!(region.phase, Phase::Returning(_)) && !region.diverged
}

fn count(regions: &Regions, what: &str, answer: Option<Result<ControlOutcome, NotAgreed>>) {
    regions.history.ledger.count(match answer {
        Some(Ok(_)) => format!("person: {what}s agreed on"),
        Some(Err(NotAgreed::Refused(_) | NotAgreed::Lagging)) => format!("person: {what}s refused"),
        Some(Err(_)) | None => format!("person: {what}s that nobody answered"),
    });
}
