//! Regions that are lost or may not write, and whether another one could be lost.

use super::{areas, kinds, remedy, thresholds::Thresholds, witness};
use sojourn_admin::{
    Seen, SeenNode, SeenRegion,
    api::{RegionStatus, Regions},
};
use sojourn_cluster::control::lost_data_advice;
use sojourn_core::{
    RegionId,
    control::FailoverMode,
    forecast::{Event, predict},
    lease::LEASE_MS_MIN,
};
use sojourn_gateway::{
    health::{Finding, Severity},
    notation::about,
};

pub fn judge(seen: &Seen, thresholds: &Thresholds) -> Option<Vec<Finding>> {
    let (asked, world) = seen.world()?;
    let refused = seen.regions.iter().filter_map(|region| {
        let problem = region.world.as_ref()?.problem.as_ref()?;
        let problem = format!("Region {} cannot join the cluster: {problem}", region.name());
        Some(kinds::NOT_IN_WORLD.critical(region.name(), problem, remedy::sojourn("region status", region)))
    });
    let view = View { seen, asked, world };
    let mut findings: Vec<Finding> = refused.collect();
    findings.extend(view.agreement());
    findings.extend(witness::finding(asked, world));
    findings.extend(view.lost_partner(thresholds.silence));
    // Without a control group, what is known of the regions is old, and nobody could act on it.
    let known = world.regions.iter().filter(|_| world.version == 0 || world.control.is_some());
    findings.extend(known.clone().filter_map(|region| view.of_region(region, thresholds.silence)));
    findings
        .extend(known.filter_map(|region| areas::finding((seen, asked, world), region, |name| view.bring_back(name))));
    findings.extend(seen.regions.iter().filter_map(|region| view.unleased(region)));
    Some(findings)
}

/// The world as the region tells it that knows most.
struct View<'a> {
    seen: &'a Seen,
    asked: &'a SeenRegion,
    world: &'a Regions,
}

impl View<'_> {
    fn look(&self) -> String {
        remedy::sojourn("region status --watch", self.asked)
    }

    /// Brings a region back: starts it, or mends its connection if it runs.
    fn bring_back(&self, name: &str) -> String {
        match self.seen.region(name) {
            Some(_) => remedy::connect_regions(self.seen, self.asked),
            None => remedy::start_region(name, self.seen, self.asked),
        }
    }

    /// Whether the regions can agree on anything.
    fn agreement(&self) -> Option<Finding> {
        let Self { seen, asked, world } = self;
        if world.version == 0 && world.regions.is_empty() {
            let problem = "The cluster has not bootstrapped, because not all regions have connected yet: failover is \
                           unavailable."
                .to_owned();
            return Some(kinds::UNGUARDED.warning("control group", problem, self.look()));
        }
        if world.version == 0 || world.control.is_some() {
            return None;
        }
        let members = world.regions.iter().filter(|region| region.phase != "forgotten");
        let lost = members.map(|region| &region.region).find(|name| seen.region(name).is_none());
        let remedy =
            lost.map_or_else(|| remedy::connect_regions(seen, asked), |name| remedy::start_region(name, seen, asked));
        let (severity, effect) = match is_automatic(world) {
            true if world.keep_serving => (Severity::Critical, "no region can be failed over"),
            true => (Severity::Critical, "regions stop serving when their leases expire"),
            false => (Severity::Warning, "namespaces and regions cannot be changed"),
        };
        let problem = format!("{} cannot reach a control group leader: {effect}.", asked.name());
        Some(kinds::NO_CONTROL_LEADER.found(severity, "control group", problem, remedy))
    }

    /// One of two regions takes the control group's quorum with it, so only the other one can report it.
    fn lost_partner(&self, silence_ms: u64) -> Option<Finding> {
        let mut members = self.world.regions.iter().filter(|region| region.phase != "forgotten");
        if self.world.control.is_some() || members.clone().count() != 2 {
            return None;
        }
        self.silence(members.find(|region| region.phase == "serving" && region.silent_ms.is_some())?, silence_ms)
    }

    /// A region that shall write, with a leader whose lease has ended.
    fn unleased(&self, region: &SeenRegion) -> Option<Finding> {
        let leads = |node: &str| region.shards().any(|shard| shard.leader.as_deref() == Some(node));
        let has_none =
            |node: &&SeenNode| node.figures.named("sojourn_lease_remaining_seconds").any(|lease| lease.value == 0.0);
        let SeenNode { node, figures, .. } = self.seen.nodes.iter().filter(has_none).find(|node| leads(&node.node))?;
        if figures.named("sojourn_serving_in_isolation").any(|figure| figure.value > 0.0) {
            let problem = format!(
                "{node} is serving without a lease: logouts and revocations do not cross the partition until it heals."
            );
            return Some(kinds::SERVING_ISOLATED.critical(
                region.name(),
                problem,
                remedy::connect_regions(self.seen, region),
            ));
        }
        let problem = format!(
            "{node} has no valid lease: the shards that it leads are unavailable until other regions respond. If that will take \
             long, run `{}`.",
            remedy::sojourn("region keep-serving", region)
        );
        Some(kinds::NO_LEASE.critical(region.name(), problem, remedy::connect_regions(self.seen, region)))
    }

    fn of_region(&self, region: &RegionStatus, silence_ms: u64) -> Option<Finding> {
        let (name, world) = (&region.region, self.world);
        // While it is not failed over, the real region may be running beside a second one of its name.
        if region.without_data && region.away {
            let forget = format!("region forget {}", remedy::word(name));
            let forget = match self.asked.name() == name {
                true => format!("sojourn {forget} --node NODE_OF_ANOTHER_REGION"),
                false => remedy::sojourn(&forget, self.asked),
            };
            return Some(kinds::REGION_AWAY.critical(name, format!("{}.", lost_data_advice(name)), forget));
        }
        let settles = || {
            let problem = format!(
                "{name} is back and is reconciling its unreplicated writes; its sessions are still failed over."
            );
            Some(kinds::REGION_SETTLES.warning(name, problem, self.look()))
        };
        // Without leases, nothing fences a region that returns and fails again.
        let is_down_again = region.phase == "returning" && region.silent_ms.is_some_and(|silent| silent > silence_ms);
        match if is_down_again { "open" } else { region.phase.as_str() } {
            "serving" => self.silence(region, silence_ms).or_else(|| {
                let has_none = world.version > 0 && is_automatic(world) && !region.leased;
                let problem = format!("{name} does not hold a lease yet, so it would not fail over automatically.");
                has_none.then(|| kinds::UNGUARDED.warning(name, problem, self.look()))
            }),
            // That is said with its area.
            "gathering" if region.residency.heirless => None,
            "fenced" | "gathering" | "catching_up" => {
                let problem =
                    format!("The sessions of {name} have no primary until the failover or failback completes.");
                Some(kinds::REGION_CHANGES.critical(name, problem, self.look()))
            }
            "open" if self.is_back(region, silence_ms) && !world.has_lost_most_voters(name) => settles(),
            "open" => {
                let mut writers: Vec<&str> = region.acting.iter().map(|acts| acts.region.as_str()).collect();
                writers.dedup();
                let risk = if may_lose_another(world) {
                    ""
                } else {
                    " Until it is back, the cluster cannot tolerate another region failure."
                };
                let (state, remedy) = match self.seen.region(name) {
                    _ if self.is_back(region, silence_ms) => {
                        ("has lost most of its nodes", remedy::start_region(name, self.seen, self.asked))
                    }
                    Some(_) => ("is running, but unreachable from the other regions", self.bring_back(name)),
                    None => ("is down or unreachable", self.bring_back(name)),
                };
                let problem =
                    format!("{name} {state}; its sessions have failed over to {}.{risk}", writers.join(" and "));
                Some(kinds::REGION_AWAY.critical(name, problem, remedy))
            }
            "returning" if region.diverged || region.way_back == "copying" => settles(),
            "returning" if region.draining && region.failback_after_ms.is_none() => {
                let problem = format!(
                    "{name} is drained and failed over, as after an interrupted `region retire`. To keep it instead, run \
                     `region failback` and `region drain --undo`."
                );
                let resume = remedy::sojourn(&format!("region retire {}", remedy::word(name)), self.asked);
                Some(kinds::REGION_BACK.warning(name, problem, resume))
            }
            "returning" => {
                let mut problem = format!("{name} is back and ready for failback; its sessions are still failed over.");
                if let Some(ms) = region.failback_after_ms {
                    problem += &format!(" It fails back automatically once it has been healthy for {}.", about(ms));
                }
                let failback = remedy::sojourn(&format!("region failback {}", remedy::word(name)), self.asked);
                Some(kinds::REGION_BACK.warning(name, problem, failback))
            }
            _ => None,
        }
    }

    /// Whether a region is heard again that others still take for lost.
    fn is_back(&self, region: &RegionStatus, silence_ms: u64) -> bool {
        // A region is fenced after a lease of silence, so a longer one may date from before the failover.
        let is_heard = region.silent_ms.is_some_and(|silent| silent <= silence_ms.min(LEASE_MS_MIN));
        is_heard && (self.seen.is_from_within || self.seen.region(&region.region).is_some())
    }

    /// A region that the control group does not hear. With leases others take over by themselves, else a person decides.
    fn silence(&self, region: &RegionStatus, silence_ms: u64) -> Option<Finding> {
        // The control group's leader hears every region several times a second.
        let (name, silent) = (&region.region, region.silent_ms.filter(|silent| *silent > silence_ms)?);
        let since = about(silent);
        let Some(here) = self.seen.region(name) else {
            let (cluster, id) = (self.world.to_cluster(), RegionId(region.id));
            if predict(&cluster, &Event::SiteLost(id)).homes.get(&id).is_some_and(|home| home.primary.is_ok()) {
                let problem = format!(
                    "The control group has had no contact with {name} for {since}: another region failure could cause \
                     quorum loss."
                );
                return Some(kinds::REGION_UNHEARD.warning(name, problem, self.bring_back(name)));
            }
            let forced =
                predict(&cluster, &Event::ForcedFailover { region: id, from: self.world.id_of(self.asked.name())? });
            let risk =
                if forced.homes.values().any(|home| home.may_undo_logouts) { " That can undo logouts." } else { "" };
            let problem = format!(
                "{name} has been unreachable for {since} and will not fail over automatically. Confirm that it is \
                 down before you force a failover.{risk}"
            );
            let failover = format!("region failover {} --force", remedy::word(name));
            return Some(kinds::REGION_SILENT.critical(name, problem, remedy::sojourn(&failover, self.asked)));
        };
        let voter = here.status.members.iter().find(|member| Some(member.id) == region.voter);
        if let Some(voter) = voter.filter(|voter| voter.state == "down") {
            let problem = format!(
                "{}, the control group voter for {name}, has been unreachable for {since}: a region failure could \
                 cause quorum loss.",
                voter.node
            );
            return Some(kinds::REGION_UNHEARD.warning(name, problem, remedy::start(voter, self.seen)));
        }
        let problem = format!(
            "{name} is running, but has been unreachable from the other regions for {since}: the network is \
             partitioned."
        );
        // Without leases it goes on serving its users.
        let severity = if is_automatic(self.world) { Severity::Critical } else { Severity::Warning };
        Some(kinds::REGION_UNHEARD.found(severity, name, problem, remedy::connect_regions(self.seen, self.asked)))
    }
}

fn is_automatic(world: &Regions) -> bool {
    world.failover == "automatic"
}

/// Whether all sessions would still be served, or only wait for an operator, if any other region were lost too.
fn may_lose_another(world: &Regions) -> bool {
    let mut cluster = world.to_cluster().with_failover(FailoverMode::Automatic);
    let (away, present): (Vec<_>, Vec<_>) = cluster.metadata.members().partition(|region| region.away);
    let [away, present] = [away, present].map(|regions| Vec::from_iter(regions.iter().map(|region| region.id)));
    cluster.down_sites.extend(away);
    present.into_iter().all(|region| predict(&cluster, &Event::SiteLost(region)).outages().next().is_none())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::healthy;

    /// What is found if `change` was made to the world as all regions know it.
    fn found(change: impl Fn(&mut Regions)) -> Vec<Finding> {
        let mut seen = healthy::world();
        // `apac` does not answer.
        seen.regions.truncate(2);
        seen.regions.iter_mut().filter_map(|region| region.world.as_mut()).for_each(change);
        judge(&seen, &Thresholds::usual()).expect("known")
    }

    #[test]
    fn a_lost_region_is_said_until_it_writes_again() {
        let phase = |phase: &'static str, diverged: bool| {
            found(move |world| {
                let apac = &mut world.regions[2];
                (apac.phase, apac.diverged, apac.away) = (phase.to_owned(), diverged, phase == "open");
                apac.acting[0].region = "eu".to_owned();
            })
        };
        assert!(phase("gathering", false)[0].problem.starts_with("The sessions of apac have no primary"));
        let open = &phase("open", true)[0];
        assert_eq!(open.severity, Severity::Critical);
        assert_eq!(
            open.problem,
            "apac is down or unreachable; its sessions have failed over to eu. Until it is back, the cluster cannot \
             tolerate another region failure."
        );
        assert!(phase("returning", true)[0].remedy.starts_with("sojourn region status --watch"));
        assert_eq!(phase("returning", false)[0].remedy, "sojourn region failback apac --node 10.0.0.1:7402");
        assert!(phase("forgotten", false).is_empty());
    }

    #[test]
    fn a_region_that_has_lost_its_data_is_not_back() {
        let found = found(|world| {
            let apac = &mut world.regions[2];
            (apac.phase, apac.away, apac.without_data) = ("open".to_owned(), true, true);
        });
        assert!(found[0].problem.starts_with("apac has started without its data"), "{found:?}");
        assert_eq!(found[0].remedy, "sojourn region forget apac --node 10.0.0.1:7402");
    }

    #[test]
    fn an_interrupted_retirement_is_resumed_and_not_failed_back() {
        let found = found(|world| (world.regions[2].phase, world.regions[2].draining) = ("returning".to_owned(), true));
        assert_eq!(found[0].remedy, "sojourn region retire apac --node 10.0.0.1:7402");
    }

    #[test]
    fn no_failback_is_advised_to_a_region_that_has_failed_again() {
        let found = found(|world| {
            (world.regions[2].phase, world.regions[2].silent_ms) = ("returning".to_owned(), Some(42_000))
        });
        assert!(
            found[0].problem.starts_with("apac is down or unreachable") && !found[0].remedy.contains("failback"),
            "{found:?}"
        );
    }

    #[test]
    fn a_silent_region_is_taken_over_by_itself_or_by_a_person() {
        let silent = |failover: &'static str| {
            found(move |world| {
                failover.clone_into(&mut world.failover);
                world.regions[2].silent_ms = Some(42_000);
            })
        };
        let automatic = &silent("automatic")[0];
        assert_eq!(automatic.severity, Severity::Warning);
        assert!(automatic.problem.contains("no contact with apac for 42s"), "{automatic:?}");
        let operator = &silent("operator")[0];
        assert_eq!(operator.severity, Severity::Critical);
        assert!(operator.remedy.starts_with("sojourn region failover apac --force "), "{operator:?}");
        let unleased = found(|world| {
            let apac = &mut world.regions[2];
            (apac.silent_ms, apac.leased) = (Some(42_000), false);
        });
        assert_eq!(unleased[0], *operator, "as after a failover without a majority");
        assert!(operator.problem.ends_with("That can undo logouts."), "{operator:?}");
    }

    #[test]
    fn a_region_that_is_cut_off_is_told_from_one_whose_voter_is_down() {
        let mut seen = healthy::world();
        healthy::run_by_dev(&mut seen);
        seen.regions[0].world.as_mut().expect("known").regions[1].silent_ms = Some(6_000);
        let judged = |seen: &Seen| judge(seen, &Thresholds::usual()).expect("known").remove(0);
        let cut = judged(&seen);
        assert!(
            cut.problem.starts_with("eu is running, but has been unreachable from the other regions for 6s"),
            "{cut:?}"
        );
        assert_eq!(cut.remedy, "sojourn dev wan heal");
        healthy::stop(&mut seen, "eu-0");
        assert_eq!(judged(&seen).remedy, "ssh 10.1.0.1 sudo systemctl start sojourn");
    }

    #[test]
    fn a_lost_region_that_runs_is_connected_and_not_started() {
        let mut seen = healthy::world();
        healthy::run_by_dev(&mut seen);
        let apac = &mut seen.regions[0].world.as_mut().expect("known").regions[2];
        (apac.phase, apac.away, apac.silent_ms) = ("open".to_owned(), true, Some(27_000));
        apac.acting[0].region = "eu".to_owned();
        let judged = |seen: &Seen| judge(seen, &Thresholds::usual()).expect("known").remove(0);
        let cut = judged(&seen);
        assert!(
            cut.problem.starts_with(
                "apac is running, but unreachable from the other regions; its sessions have failed over to eu"
            ),
            "{cut:?}"
        );
        assert_eq!((cut.severity, cut.remedy.as_str()), (Severity::Critical, "sojourn dev wan heal"));
        seen.regions[0].world.as_mut().expect("known").regions[2].silent_ms = Some(3_200);
        assert!(!judged(&seen).problem.starts_with("apac is back"), "it was last heard before its failover");
        seen.regions[0].world.as_mut().expect("known").regions[2].silent_ms = Some(20);
        assert!(judged(&seen).problem.starts_with("apac is back and is reconciling"));
    }

    #[test]
    fn without_a_control_group_leases_end() {
        let found = found(|world| {
            world.control = None;
            world.regions[2].phase = "returning".to_owned();
        });
        assert_eq!((found[0].severity, found.len()), (Severity::Critical, 1));
        assert!(found[0].problem.contains("when their leases expire"), "{found:?}");
    }
}
