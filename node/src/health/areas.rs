//! Sessions that stay in their area: who could take them over, who cannot, and changes that are not finished.

use super::{kinds, remedy};
use sojourn_admin::{
    Seen, SeenRegion,
    api::{RegionStatus, Regions, Stage},
};
use sojourn_gateway::health::Finding;

/// What is unwell about a region. `bring_back` is the command for one that is lost.
pub fn finding(
    (seen, asked, world): (&Seen, &SeenRegion, &Regions),
    region: &RegionStatus,
    bring_back: impl Fn(&str) -> String,
) -> Option<Finding> {
    let (name, residency, staying) = (&region.region, &region.residency, world.staying.join(", "));
    if residency.heirless {
        let area = residency.area.as_ref().map_or_else(|| "its area".to_owned(), |area| format!("area {area}"));
        let problem = format!(
            "The sessions of {name} have no primary: only a region in {area} may take over, and none is available."
        );
        return Some(kinds::AREA_LOST.critical(name, problem, bring_back(name)));
    }
    let about = format!("sessions of {name}");
    if residency.closed {
        let problem = format!(
            "Sessions of {staying} with home region {name} are unavailable until it is primary again: data residency \
             pins them to its area."
        );
        let remedy = if region.away { bring_back(name) } else { remedy::sojourn("region status --watch", asked) };
        return Some(kinds::AREA_CLOSED.critical(&about, problem, remedy));
    }
    if residency.stage != Stage::Done {
        let rest = match residency.stage {
            Stage::Erasing => "its data files may still contain sessions of other areas",
            Stage::Sorting | Stage::Done => "it may be missing sessions, or still hold some of other areas",
        };
        let problem = format!(
            "{name} has not completed the data residency change: {rest}. The change needs every node of every region."
        );
        let members = seen.region(name).into_iter().flat_map(|known| &known.status.members);
        let down = members.filter(|member| member.state == "down").map(|member| remedy::start(member, seen)).next();
        let remedy = down.unwrap_or_else(|| remedy::sojourn("region status --watch", asked));
        return Some(kinds::AREA_CHANGE.warning(&about, problem, remedy));
    }
    // It may be meant and last for years, so nodes raise no alert for it.
    (residency.only_holder && !seen.is_from_within).then(|| {
        let problem = format!(
            "{name} is the only region in its area: if it fails, its sessions of {staying} have no failover target."
        );
        kinds::AREA_ALONE.warning(&about, problem, remedy::sojourn("region areas", asked))
    })
}

#[cfg(test)]
mod tests {
    use crate::health::{findings, healthy};
    use sojourn_admin::{
        Seen,
        api::{RegionStatus, Stage},
    };

    fn world(change: impl Fn(&mut RegionStatus)) -> Seen {
        let mut seen = healthy::world();
        for world in seen.regions.iter_mut().filter_map(|region| region.world.as_mut()) {
            world.staying = vec!["shop".to_owned()];
            change(&mut world.regions[2]);
        }
        seen
    }

    fn kinds(seen: &Seen) -> Vec<String> {
        findings(seen).into_iter().map(|finding| finding.kind).collect()
    }

    #[test]
    fn only_the_doctor_says_that_a_region_is_alone() {
        let seen = world(|apac| apac.residency.only_holder = true);
        assert_eq!(kinds(&seen), ["area_alone"]);
        assert!(kinds(&Seen { is_from_within: true, ..seen }).is_empty());
    }

    #[test]
    fn sessions_that_nobody_may_serve_are_said_with_the_reason() {
        let heirless = world(|apac| (apac.phase, apac.residency.heirless) = ("gathering".to_owned(), true));
        assert_eq!(kinds(&heirless), ["area_lost"]);
        let closed =
            world(|apac| (apac.phase, apac.silent_ms, apac.residency.closed) = ("open".to_owned(), None, true));
        assert_eq!(kinds(&closed), ["region_away", "area_closed"]);
    }

    #[test]
    fn a_change_names_the_node_that_it_waits_for() {
        let mut seen = world(|apac| apac.residency.stage = Stage::Erasing);
        healthy::stop(&mut seen, "apac-1");
        let found = findings(&seen).into_iter().find(|finding| finding.kind == "area_change").expect("found");
        assert_eq!(found.remedy, "ssh 10.2.0.2 sudo systemctl start sojourn");
    }
}
