//! Which failures a cluster would survive at present. These are statements, not findings: they never change an exit code.

use super::{namespaces, remedy, witness, zones};
use serde::Serialize;
use sojourn_admin::{
    Seen, SeenRegion,
    api::{LogoutRisk, Member, Regions},
};
use sojourn_core::{control::AUTOMATIC_REGIONS_MIN, lease::LEASE_MS_DEFAULT};
use sojourn_gateway::notation::show_duration;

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
    let local = seen.regions.iter().flat_map(|region| {
        [
            statement("node", Some(region.name()), node_loss(region)),
            statement("zone", Some(region.name()), zone_loss(region)),
        ]
    });
    let world = seen.world();
    Survival {
        survives: local.chain(world.map(|(_, world)| statement("region", None, region_loss(world)))).collect(),
        notes: world.map(|(asked, world)| notes(asked, world)).unwrap_or_default(),
    }
}

fn is_down(member: &Member) -> bool {
    member.state == "down"
}

fn by_itself() -> (Verdict, String) {
    (Verdict::Yes, "yes, by itself".to_owned())
}

fn node_loss(SeenRegion { status, .. }: &SeenRegion) -> (Verdict, String) {
    let is_needed =
        |node: &&Member| !status.stopped_without(|member| is_down(member) || member.id == node.id).is_empty();
    let needed = status.members.iter().filter(|member| !is_down(member)).filter(is_needed);
    match Vec::from_iter(needed.map(|member| member.node.as_str())).as_slice() {
        _ if !status.stopped_without(is_down).is_empty() => (Verdict::No, "no, a quorum is already lost".to_owned()),
        [] => by_itself(),
        needed => (Verdict::No, format!("no, a quorum depends on {}", needed.join(", "))),
    }
}

fn zone_loss(SeenRegion { status, .. }: &SeenRegion) -> (Verdict, String) {
    if let Some(losses) = zones::losses(status, is_down) {
        return (Verdict::No, format!("no, {losses}"));
    }
    if status.members.iter().any(|member| member.zone.is_none() && !member.votes_in.is_empty()) {
        return (Verdict::Unknown, "unknown until all nodes have `node.zone` and any upgrade is finalized".to_owned());
    }
    by_itself()
}

fn region_loss(world: &Regions) -> (Verdict, String) {
    let members = || world.regions.iter().filter(|region| region.phase != "forgotten");
    let (all, present) = (world.sites(), members().filter(|region| !region.away).count());
    if present < 2 {
        return (Verdict::No, "no, there is no other region to take over".to_owned());
    }
    let has_witness = world.witness.as_ref().is_some_and(|it| witness::votes(world, it));
    let reason = if all < AUTOMATIC_REGIONS_MIN {
        "automatic failover needs three regions or a witness"
    } else if world.failover != "automatic" {
        "failover is manual"
    } else if 2 * (present - 1 + usize::from(has_witness)) <= all || world.control.is_none() {
        "the remaining regions would have no majority"
    } else if members().any(|region| !region.away && !region.leased) {
        "not all regions hold a lease yet"
    } else if world.witness.as_ref().is_some_and(|it| !it.behind.is_empty()) {
        "a region has not caught up yet"
    } else if world.staying.is_empty() {
        return by_itself();
    } else {
        return (Verdict::Yes, "yes, by itself; pinned sessions need another region in their area".to_owned());
    };
    (Verdict::WithOperator, format!("only with an operator, because {reason}"))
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
