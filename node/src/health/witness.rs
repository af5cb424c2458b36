//! Whether two regions and their witness would fail over by themselves.

use super::{kinds, remedy};
use sojourn_admin::{
    SeenRegion,
    api::{Regions, WitnessStatus},
};
use sojourn_gateway::health::Finding;

/// Whether the leader of the control group counts on the witness, and reaches it.
pub fn votes(world: &Regions, witness: &WitnessStatus) -> bool {
    let mut voters = world.control.iter().flat_map(|control| &control.voters);
    voters.any(|voter| voter.region == witness.region && !voter.silent)
}

/// The other region, if it may not take over from `lost` without an operator.
pub fn unfit_successor<'a>(world: &'a Regions, lost: &str) -> Option<&'a String> {
    world.witness.as_ref()?.behind.iter().find(|region| *region != lost)
}

pub fn finding(asked: &SeenRegion, world: &Regions) -> Option<Finding> {
    let witness = world.witness.as_ref().filter(|_| world.control.is_some())?;
    let name = &witness.region;
    if !votes(world, witness) {
        let problem = format!(
            "The witness {name} is not voting: if a region fails now, the other one stops too. Start it, or retire it if it is lost."
        );
        let retire = remedy::sojourn(&format!("region retire {}", remedy::word(name)), asked);
        return Some(kinds::REGION_UNHEARD.warning(name, problem, retire));
    }
    // A failover has findings of its own.
    let is_serving = |name: &&String| world.regions.iter().any(|it| it.region == **name && it.phase == "serving");
    let behind = witness.behind.iter().find(is_serving)?;
    let problem = format!("{behind} may lack logouts, so it would not take over automatically until it has caught up.");
    Some(kinds::UNGUARDED.warning(behind, problem, remedy::sojourn("region status --watch", asked)))
}
