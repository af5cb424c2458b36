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

pub fn finding(asked: &SeenRegion, world: &Regions) -> Option<Finding> {
    let witness = world.witness.as_ref()?;
    let name = &witness.region;
    if world.control.is_none() {
        return last_region(asked, world, name);
    }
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

/// The region that has taken over depends on the witness for its majority.
fn last_region(asked: &SeenRegion, world: &Regions, witness: &str) -> Option<Finding> {
    let (here, phase) = (asked.name(), if world.sites() == 2 { "forgotten" } else { "open" });
    let lost = &world.regions.iter().find(|region| region.phase == phase && region.region != here)?.region;
    let problem = format!(
        "{lost} is away, so {here} needs the witness {witness} and all of its own voters for a majority. Bring a site back, or \
         confirm that {lost} is down and force {here} to go on alone."
    );
    let force = remedy::sojourn(&format!("region failover {} --force", remedy::word(lost)), asked);
    Some(kinds::REGION_UNHEARD.warning(witness, problem, force))
}
