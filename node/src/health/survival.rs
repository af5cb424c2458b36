//! Which failures a cluster would survive at present. These are statements, not findings: they never change an exit code.

use super::{namespaces, remedy, zones};
use serde::Serialize;
use sojourn_admin::{
    Seen, SeenRegion,
    api::{LogoutRisk, Member, Regions},
};
use sojourn_core::{
    NodeId, RegionId,
    control::AUTOMATIC_REGIONS_MIN,
    forecast::{Cluster, Event, Forecast, Outage, predict},
    lease::LEASE_MS_DEFAULT,
};
use sojourn_gateway::notation::show_duration;
use std::collections::BTreeSet;

/// The data format since which nodes record their zones.
const ZONES_SINCE: u8 = 14;

/// What a cluster survives, and the settings that bear on it.
#[derive(Debug, Serialize)]
pub struct Survival {
    /// A node and a zone of each region, then a region.
    pub survives: Vec<Statement>,
    /// Settings that an upgraded cluster has kept, or that an operator chose.
    pub notes: Vec<Note>,
}

/// The outcome of one kind of failure.
#[derive(Debug, Serialize)]
pub struct Statement {
    /// `node`, `zone` or `region`.
    pub loss: &'static str,
    /// The region of the node or zone.
    pub region: Option<String>,
    /// Whether sessions stay available.
    pub verdict: Verdict,
    /// The verdict with its reason.
    pub text: String,
}

/// Whether sessions stay available.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Verdict {
    /// Without intervention.
    Yes,
    /// After a manual failover.
    WithOperator,
    /// Some do not.
    No,
    /// Zones are missing.
    Unknown,
}

/// A setting that differs from a new cluster's.
#[derive(Debug, Serialize)]
pub struct Note {
    /// The difference.
    pub text: String,
    /// The command that sets the default.
    pub command: String,
}

/// Judges by the actual voters, and counts nodes that are down as lost already.
pub fn assess(seen: &Seen) -> Survival {
    let statement = |loss, region: Option<&str>, (verdict, text)| Statement {
        loss,
        region: region.map(str::to_owned),
        verdict,
        text,
    };
    let world = seen.world();
    let mut cluster = world.map(|(_, world)| world.to_cluster()).unwrap_or_default();
    // A region that has not joined has no id yet, and no part in the others' fate.
    let ids = (1..).zip(&seen.regions).map(|(position, region)| {
        world.and_then(|(_, world)| world.id_of(region.name())).unwrap_or(RegionId(u16::MAX - position))
    });
    let regions = Vec::from_iter(seen.regions.iter().zip(ids));
    regions.iter().for_each(|(region, id)| region.status.add_to(&mut cluster, *id));
    let now = predict(&cluster, &Event::Nothing);
    let local = regions.iter().flat_map(|(region, id)| {
        let place = Place { cluster: &cluster, now: &now, region, id: *id };
        [
            statement("node", Some(region.name()), place.node_loss()),
            statement("zone", Some(region.name()), place.zone_loss()),
        ]
    });
    let of_regions = world.map(|(_, world)| statement("region", None, region_loss(&cluster, world)));
    Survival {
        survives: local.chain(of_regions).collect(),
        notes: world.map(|(asked, world)| notes(asked, world)).unwrap_or_default(),
    }
}

fn is_down(member: &Member) -> bool {
    member.state == "down"
}

fn by_itself() -> (Verdict, String) {
    (Verdict::Yes, "yes, by itself".to_owned())
}

/// One region of a cluster.
struct Place<'a> {
    cluster: &'a Cluster,
    /// The forecast if nothing more happens.
    now: &'a Forecast,
    region: &'a SeenRegion,
    id: RegionId,
}

impl Place<'_> {
    /// Whether the loss of these nodes stops a Raft group, or any sessions that are served now.
    fn depends_on(&self, is_lost: impl Fn(&Member) -> bool) -> bool {
        let lost = self.region.status.members.iter().filter(|member| is_lost(member));
        let after = predict(self.cluster, &Event::NodesLost(lost.map(|it| (self.id, NodeId(it.id))).collect()));
        let is_served = |home| self.now.homes.get(&home).is_some_and(|home| home.primary.is_ok());
        after.stopped_groups != self.now.stopped_groups || after.outages().any(|(home, _)| is_served(home))
    }

    fn has_no_lease(&self) -> Option<(Verdict, String)> {
        let has_none = self.now.homes.get(&self.id)?.primary == Err(Outage::NoLease);
        has_none.then(|| (Verdict::No, "no, the control group's quorum is already lost".to_owned()))
    }

    fn node_loss(&self) -> (Verdict, String) {
        let status = &self.region.status;
        if !status.stopped_without(is_down).is_empty() {
            return (Verdict::No, "no, a quorum is already lost".to_owned());
        }
        let needed = status.members.iter().filter(|node| self.depends_on(|member| member.id == node.id));
        match Vec::from_iter(needed.map(|member| member.node.as_str())).as_slice() {
            [] => self.has_no_lease().unwrap_or_else(by_itself),
            needed => (Verdict::No, format!("no, a quorum depends on {}", needed.join(", "))),
        }
    }

    fn zone_loss(&self) -> (Verdict, String) {
        let status = &self.region.status;
        if let Some(losses) = zones::losses(status, is_down) {
            return (Verdict::No, format!("no, {losses}"));
        }
        let mut needed = status.zones();
        needed.retain(|zone| self.depends_on(|member| member.zone.as_deref() == Some(*zone)));
        if !needed.is_empty() {
            let needed = Vec::from_iter(needed).join(", ");
            return (Verdict::No, format!("no, the control group's quorum depends on zone {needed}"));
        }
        if status.members.iter().any(|member| member.zone.is_none() && !member.votes_in.is_empty()) {
            let is_pending =
                self.region.upgrade.iter().flat_map(|upgrade| &upgrade.regions).any(|formats| {
                    formats.region == self.region.name() && formats.written_format < u64::from(ZONES_SINCE)
                });
            let until = if is_pending { "the upgrade is finalized" } else { "all nodes have `node.zone`" };
            return (Verdict::Unknown, format!("unknown until {until}"));
        }
        self.has_no_lease().unwrap_or_else(by_itself)
    }
}

fn region_loss(cluster: &Cluster, world: &Regions) -> (Verdict, String) {
    let present = Vec::from_iter(cluster.metadata.members().filter(|region| !region.away));
    if present.len() < 2 {
        return (Verdict::No, "no, there is no other region to take over".to_owned());
    }
    let losses = present.iter().map(|region| predict(cluster, &Event::SiteLost(region.id)));
    let outages = BTreeSet::from_iter(losses.flat_map(|it| Vec::from_iter(it.outages().map(|(_, why)| why))));
    // Stopped shards are stated with their region.
    match outages.iter().find(|why| **why != Outage::ShardsStopped) {
        None if world.staying.is_empty() => by_itself(),
        None => (Verdict::Yes, "yes, by itself; pinned sessions need another region in their area".to_owned()),
        Some(reason) => {
            let others = if outages.contains(&Outage::NoLease) { "; until then, the others stop too" } else { "" };
            (Verdict::WithOperator, format!("only with an operator, because {reason}{others}"))
        }
    }
}

fn notes(asked: &SeenRegion, world: &Regions) -> Vec<Note> {
    let regions = world.regions.iter().filter(|region| region.phase != "forgotten").count();
    let mut notes = Vec::new();
    let mut note = |text: &str, arguments: &str| {
        notes.push(Note { text: text.to_owned(), command: remedy::sojourn(arguments, asked) })
    };
    if world.sites() >= AUTOMATIC_REGIONS_MIN {
        if world.failover != "automatic" {
            let sites = if world.witness.is_some() { "a witness".to_owned() } else { format!("{regions} regions") };
            note(
                &format!(
                    "Failover is manual, so the loss of a region can undo logouts. With {sites} it can be automatic."
                ),
                "region policy --failover automatic",
            );
        }
        if world.lease_ms > LEASE_MS_DEFAULT {
            let (lease, default) = (show_duration(world.lease_ms), show_duration(LEASE_MS_DEFAULT));
            note(
                &format!("A failover waits for the lease of {lease}. New clusters use {default}."),
                &format!("region policy --lease {default}"),
            );
        }
        if !world.automatic_failback {
            note("Failback is manual. New clusters fail back automatically.", "region policy --failback automatic");
        }
    }
    for namespace in asked.namespaces.iter().flatten().filter(|_| regions > 1) {
        if let Some(LogoutRisk { text, arguments }) =
            LogoutRisk::of(&namespace.namespace, &namespaces::policy(namespace))
        {
            note(&text, &arguments);
        }
    }
    notes
}

#[cfg(test)]
mod tests {
    use super::{Verdict::*, *};
    use crate::health::{findings, healthy};
    use sojourn_admin::api::{Voter, WitnessStatus};

    /// For a node and a zone of `na`, and for a region.
    fn verdicts(seen: &Seen) -> [Verdict; 3] {
        [0, 1, 6].map(|index| assess(seen).survives[index].verdict)
    }

    #[test]
    fn too_few_zones_are_stated_and_missing_ones_are_a_warning() {
        let mut seen = healthy::world();
        for (zones, verdict, warnings) in [("", Unknown, 0), ("a", Unknown, 1), ("aab", No, 0), ("abc", Yes, 0)] {
            for (member, zone) in seen.regions[0].status.members.iter_mut().zip(zones.chars()) {
                member.zone = Some(zone.into());
            }
            assert_eq!((verdicts(&seen), findings(&seen).len()), ([Yes, verdict, Yes], warnings), "{zones}");
        }
        healthy::stop(&mut seen, "na-1");
        assert_eq!(verdicts(&seen), [No, No, Yes]);
    }

    #[test]
    fn beside_a_witness_the_last_region_depends_on_each_of_its_voters() {
        let mut seen = healthy::world();
        seen.regions.truncate(1);
        let world = seen.regions[0].world.as_mut().expect("known");
        world.regions.truncate(2);
        world.witness = Some(WitnessStatus { region: "tie".to_owned(), behind: vec!["eu".to_owned()] });
        let eu = &mut world.regions[1];
        (eu.phase, eu.away, eu.silent_ms, eu.acting[0].region) = ("open".into(), true, Some(60_000), "na".into());
        let voters = [("na", 1), ("na", 2), ("na", 3), ("eu", 1), ("eu", 2), ("eu", 3), ("tie", 1)];
        let voter =
            |(region, node): (&str, u64)| Voter { region: region.into(), node, name: None, silent: region == "eu" };
        world.control.as_mut().expect("known").voters = voters.map(voter).into();
        assert_eq!(assess(&seen).survives[0].text, "no, a quorum depends on na-0, na-1, na-2");
    }

    #[test]
    fn each_namespace_whose_logouts_can_be_undone_is_noted_with_its_command() {
        for (consistency, logout_ack, ack, flags) in [
            ("strong", "geo", "local", None),
            ("local", "geo", "local", None),
            ("bounded", "geo", "geo", None),
            ("bounded", "geo", "local", Some("--consistency strong")),
            ("local", "local", "local", Some("--logout-ack geo")),
            ("bounded", "local", "local", Some("--consistency strong --logout-ack geo")),
        ] {
            let mut seen = healthy::world();
            let settings = [("consistency", consistency), ("logout_ack", logout_ack), ("ack", ack)];
            for shop in seen.regions.iter_mut().flat_map(|region| region.namespaces.iter_mut().flatten()) {
                shop.settings.extend(settings.map(|(name, value)| (name.to_owned(), value.to_owned())));
            }
            let noted = assess(&seen).notes.into_iter().find(|note| note.text.starts_with("Namespace shop"));
            let wanted = flags.map(|flags| format!("sojourn namespace set shop {flags} --node 10.0.0.1:7402"));
            assert_eq!(noted.map(|note| note.command), wanted, "{settings:?}");
        }
    }

    #[test]
    fn manual_failover_and_older_defaults_are_notes() {
        let mut seen = healthy::world();
        for region in &mut seen.regions {
            region.world.as_mut().expect("known").failover = "operator".to_owned();
        }
        assert_eq!((verdicts(&seen)[2], findings(&seen).len()), (WithOperator, 0));
        let flags = ["--failover automatic", "--lease 3s", "--failback automatic"];
        let notes = assess(&seen).notes;
        assert!(flags.iter().all(|flag| notes.iter().any(|note| note.command.contains(flag))), "{notes:?}");
    }
}
