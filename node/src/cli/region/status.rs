//! The output of `sojourn region status`.

use super::{Client, drain, operations};
use crate::cli::doctor::problems;
use crate::cli::output::{or_dash, phase_label, table};
use serde::Serialize;
use sojourn_admin::api::{Acts, AddRegion, Cut, Orphans, RegionStatus, Regions, Stage, Stray, Voter, WitnessStatus};
use sojourn_gateway::{
    health::Finding,
    notation::{about, show_duration},
};
use std::collections::BTreeMap;

/// The kinds of findings that the table does not show: a region serves despite them.
const NETWORK_FINDINGS: [&str; 6] = ["lag", "link_stalled", "link_relayed", "link_mtu", "link_lossy", "dns"];

/// The regions, and the network problems of the one that is queried.
#[derive(Serialize)]
#[serde(transparent)]
pub struct Overview {
    regions: Regions,
    #[serde(skip)]
    findings: Vec<Finding>,
}

pub async fn fetch(client: &Client) -> anyhow::Result<Overview> {
    let (regions, own) = tokio::join!(client.call(operations::get_regions()), client.call(operations::get_status()));
    let findings = own.into_iter().flat_map(|own| own.findings).map(|alert| alert.finding);
    let findings = findings.filter(|finding| NETWORK_FINDINGS.contains(&finding.kind.as_str())).collect();
    Ok(Overview { regions: regions?, findings })
}

pub fn with_problems(overview: &Overview) -> String {
    let gap = if overview.findings.is_empty() { "" } else { "\n" };
    format!("{}{gap}{}", regions(&overview.regions), problems(overview.findings.iter()))
}

/// A table with one line per region, followed by details about some of them.
pub fn regions(status: &Regions) -> String {
    let mut columns = vec!["REGION", "PHASE", ">EPOCH", "PRIMARY", "LEASES", "LAST SEEN", "VOTER", "NOTES"];
    let mut rows: Vec<Vec<String>> = status.regions.iter().map(|region| row(status, region)).collect();
    if status.regions.iter().any(|region| region.residency.area.is_some()) {
        // Before the notes, so that the other columns keep their places.
        let at = columns.len() - 1;
        columns.insert(at, "AREA");
        rows.iter_mut()
            .zip(&status.regions)
            .for_each(|(row, region)| row.insert(at, or_dash(region.residency.area.as_ref())));
    }
    let contradictions = status.contradictions.iter().map(|it| format!("{}: {it}\n", status.here));
    let details: String = status
        .regions
        .iter()
        .map(|region| details(region) + &residency(status, region))
        .chain(contradictions)
        .chain(status.admitted.iter().map(admission))
        .chain(status.witness.iter().map(|it| witness(status, it)))
        .collect();
    let details = details + &conflicts(status.conflicts);
    let details = if details.is_empty() { details } else { format!("\n{details}") };
    format!("{}\n{}{details}", headline(status), table(&columns, rows))
}

fn admission(AddRegion { region, number, nodes, .. }: &AddRegion) -> String {
    let nodes = nodes.join(", ");
    format!(
        "{region}: added as region {number} at {nodes}, but has not connected. To undo: `sojourn region forget {region}`\n"
    )
}

fn witness(status: &Regions, witness: &WitnessStatus) -> String {
    let state = if crate::health::witness::votes(status, witness) { "voting" } else { "not voting" };
    let behind = |name| format!("{name}: would not take over automatically until it is serving and has caught up\n");
    format!("{}: witness, {state}\n{}", witness.region, witness.behind.iter().map(behind).collect::<String>())
}

fn conflicts(count: Option<u64>) -> String {
    match count {
        None | Some(0) => String::new(),
        Some(1) => "The conflict log has 1 entry: see `sojourn region conflicts`\n".to_owned(),
        Some(count) => format!("The conflict log has {count} entries: see `sojourn region conflicts`\n"),
    }
}

fn headline(status: &Regions) -> String {
    let Regions { here, version, failover, lease_ms, control, problem, .. } = status;
    if let Some(problem) = problem {
        return format!("Region {here} cannot join the cluster: {problem}\n");
    }
    let decides = match failover.as_str() {
        "automatic" => format!("automatic failover, lease {}", show_duration(*lease_ms)),
        _ => "manual failover".to_owned(),
    };
    match (version, control) {
        (0, _) if status.regions.is_empty() => {
            "The cluster has not bootstrapped: not all regions in `world.regions` have connected yet\n".to_owned()
        }
        (0, _) => "Single-region cluster\n".to_owned(),
        (_, Some(control)) => {
            let name =
                |voter: &Voter| voter.name.clone().unwrap_or_else(|| voter_name(status, &voter.region, voter.node));
            let voters: Vec<String> = control.voters.iter().map(name).collect();
            let (leader, term) = (name(&control.leader), control.term);
            format!("Control group: leader {leader}, term {term}, voters {}; {decides}\n", voters.join(", "))
        }
        (_, None) => format!(
            "Control group: no leader reachable, so metadata cannot change; showing the last state known to {here}; \
             {decides}\n"
        ),
    }
}

/// The name of a node that votes for a region; its number where only that is known.
fn voter_name(status: &Regions, region: &str, node: u64) -> String {
    let known = status.regions.iter().find(|known| known.region == region && known.voter == Some(node));
    known.and_then(|known| known.voter_name.clone()).unwrap_or_else(|| format!("{region}/{node}"))
}

fn row(status: &Regions, region: &RegionStatus) -> Vec<String> {
    let marks = [
        (region.region == status.here, "queried"),
        (region.away, "absent"),
        (region.diverged, "diverged"),
        (region.draining, "draining"),
    ];
    let notes: Vec<&str> = marks.iter().filter(|(holds, _)| *holds).map(|(_, note)| *note).collect();
    let leases = match (status.failover.as_str(), region.leased) {
        (_, true) => "yes",
        ("automatic", false) => "not yet",
        (_, false) => "no",
    };
    vec![
        region.region.clone(),
        phase_label(region.state()),
        region.epoch.to_string(),
        written_by(&region.acting),
        leases.to_owned(),
        or_dash(region.silent_ms.map(heard)),
        or_dash(region.voter.map(|node| voter_name(status, &region.region, node))),
        notes.join(", "),
    ]
}

fn heard(silent_ms: u64) -> String {
    if silent_ms < 1_000 { "now".to_owned() } else { format!("{} ago", about(silent_ms)) }
}

fn written_by(acting: &[Acts]) -> String {
    match acting {
        [] => "none".to_owned(),
        [one] => one.region.clone(),
        ranges => {
            let range = |acts: &Acts| format!("{} {}-{}", acts.region, acts.first, acts.last);
            ranges.iter().map(range).collect::<Vec<_>>().join(", ")
        }
    }
}

fn details(region: &RegionStatus) -> String {
    let name = &region.region;
    let mut lines = Vec::new();
    if let Some(cause) = &region.cause {
        let why = match cause.as_str() {
            "lost" => "lease expired",
            "operator" => "manual failover",
            "operator_force" => "forced failover",
            _ => "failback",
        };
        let answered = if region.answered.is_empty() { "none".to_owned() } else { region.answered.join(", ") };
        lines.push(format!("{name}: changing primary ({why}); regions that have reported: {answered}"));
    }
    if !region.unheard.is_empty() {
        lines.push(format!("{name}: regions that did not report during the failover: {}", region.unheard.join(", ")));
    }
    lines.extend(missing(&region.cut).into_iter().map(|what| format!("{name}: {what}")));
    lines.extend(
        region.failback_after_ms.map(|ms| format!("{name}: fails back automatically once healthy for {}", about(ms))),
    );
    lines.extend(way_back(region).map(|how| format!("{name}: {how}")));
    if let Some(orphans) = &region.orphans {
        lines.push(format!("{name}: unreplicated writes: {}", became(orphans)));
    }
    for Stray { region: stray, orphans } in &region.strays {
        lines.push(match orphans {
            Some(orphans) => {
                format!("{name}: unreplicated writes from {stray}, its former acting primary: {}", became(orphans))
            }
            None => format!(
                "{name}: unreplicated writes from {stray}, its former acting primary, will be reconciled when {stray} \
                 is back"
            ),
        });
    }
    let drained: String = region.drain.iter().map(|draining| drain::left(name, draining)).collect();
    lines.iter().map(|line| format!("{line}\n")).chain([drained]).collect()
}

/// What it means for a region that sessions stay in their area.
fn residency(status: &Regions, RegionStatus { region: name, residency, .. }: &RegionStatus) -> String {
    let staying = status.staying.join(", ");
    let loss = if residency.heirless {
        Some(
            "its sessions have no primary until a region in its area is back; no other region may take over".to_owned(),
        )
    } else if residency.closed {
        Some(format!("its sessions of {staying} are pinned to its area and unavailable until it is primary again"))
    } else {
        residency
            .only_holder
            .then(|| format!("only region in its area: if it fails, its sessions of {staying} have no failover target"))
    };
    let change = match residency.stage {
        Stage::Sorting => {
            Some("data residency change in progress: copying the sessions that it may store and dropping the rest")
        }
        Stage::Erasing => Some("data residency change in progress: erasing dropped sessions from its data files"),
        Stage::Done => None,
    };
    loss.as_deref().into_iter().chain(change).map(|line| format!("{name}: {line}\n")).collect()
}

/// Says how a region comes back, if not with its own data.
fn way_back(region: &RegionStatus) -> Option<String> {
    const COPY: &str = "so it needs a full resync, and its unreplicated writes go to the conflict log";
    match (region.way_back.as_str(), region.tombstones) {
        ("copy", Some(count)) => {
            Some(format!("the other regions accumulated {count} tombstones for it, more than the limit, {COPY}"))
        }
        ("copying", _) => Some("full resync in progress; failback is possible when it completes".to_owned()),
        (way_back, _) if way_back == "copy" || region.outlasted => {
            Some(format!("it was absent for longer than tombstones are retained, {COPY}"))
        }
        _ => None,
    }
}

fn became(orphans: &Orphans) -> String {
    let Orphans { already_applied, merged, fast_forwarded, journaled } = orphans;
    format!(
        "{already_applied} already replicated, {merged} merged, {fast_forwarded} applied, {journaled} in the conflict \
         log"
    )
}

/// Describes which writes of each shard may be missing. Shards with the same text share a line.
fn missing(cuts: &[Cut]) -> Vec<String> {
    let mut alike: BTreeMap<(&str, &str, String), Vec<String>> = BTreeMap::new();
    for Cut { region, shard, at, entries, ms, silent_ms, since_ms: _ } in cuts {
        let entries = if *entries == 0 { String::new() } else { format!(" (log entries: at least {entries})") };
        let (before, after) = match *ms {
            0 => ("no writes to ", format!("are missing; {at} has them all")),
            EVER_MS.. => ("no write to ", "had been replicated; data is missing only if there were writes".to_owned()),
            ms if *silent_ms > 0 => (
                "writes to ",
                format!(
                    "from {} before the last contact onwards may be missing{entries}; {at} is the most up to date",
                    about(ms.saturating_sub(*silent_ms).max(1).next_multiple_of(1_000))
                ),
            ),
            ms => (
                "writes to ",
                format!(
                    "in the last {} before the failover may be missing{entries}; {at} is the most up to date",
                    about(ms.next_multiple_of(1_000))
                ),
            ),
        };
        alike.entry((region, before, after)).or_default().push(shard.to_string());
    }
    let line = |((region, before, after), shards): ((&str, &str, String), Vec<String>)| {
        let noun = if shards.len() == 1 { "shard" } else { "shards" };
        format!("{before}{noun} {} of {region} {after}", shards.join(", "))
    };
    alike.into_iter().map(line).collect()
}

/// Longer than any shard has existed: other regions have never received anything from the shard.
const EVER_MS: u64 = 20 * 365 * 24 * 60 * 60 * 1_000;

#[cfg(test)]
mod tests {
    use super::*;
    use sojourn_cluster::control::{Figures, View};
    use sojourn_consensus::peers::RemoteRoster;
    use sojourn_core::{
        NamespaceId, NodeId, RegionId, ShardId,
        control::{Cause, ControlCommand, ControlState, FailoverMode, Gap, sample_world},
    };
    use std::sync::Arc;

    const DAY_MS: u64 = 24 * 60 * 60 * 1_000;

    fn view(fenced: bool) -> View {
        let mut state = ControlState::default();
        state.apply(ControlCommand::SetFailover { mode: FailoverMode::Automatic, lease_ms: 10_000 });
        let mut state = sample_world(state, &["na", "eu", "apac"], Some(NodeId(1)));
        if fenced {
            let cause = Cause::Operator { force: true };
            state.apply(ControlCommand::Fence { region: RegionId(0), cause, at: 5 });
        }
        View { here: RegionId(1), state: Some(Arc::new(state)), figures: None, complaint: None }
    }

    #[test]
    fn the_group_and_when_regions_were_heard_are_shown_as_its_leader_sees_them() {
        let number = |region| RemoteRoster::number(RegionId(region), NodeId(1));
        let figures = Figures {
            leader: number(2),
            term: 4,
            voters: [0, 1, 2].map(number).into(),
            silent_ms: BTreeMap::from([(RegionId(0), 60_000), (RegionId(2), 0)]),
            ..Figures::default()
        };
        let text = regions(&Regions::new("eu", RegionId(1), Some(&View { figures: Some(figures), ..view(false) })));
        let expected = "\
Control group: leader apac/1, term 4, voters na/1, eu/1, apac/1; automatic failover, lease 10s

REGION  PHASE        EPOCH  PRIMARY  LEASES   LAST SEEN  VOTER   NOTES
na      unreachable      2  na       not yet  1m ago     na/1
eu      serving          3  eu       not yet  -          eu/1    queried
apac    serving          4  apac     not yet  now        apac/1
";
        assert_eq!(text, expected);
    }

    #[test]
    fn each_region_has_a_line_and_what_is_decided_is_said_below() {
        let known = Regions::new("eu", RegionId(1), Some(&view(true)));
        let text = regions(&Regions { conflicts: Some(2), ..known });
        let expected = "\
Control group: no leader reachable, so metadata cannot change; showing the last state known to eu; automatic failover, lease 10s

REGION  PHASE    EPOCH  PRIMARY  LEASES   LAST SEEN  VOTER   NOTES
na      fenced       5  none     not yet  -          na/1    absent
eu      serving      3  eu       not yet  -          eu/1    queried
apac    unknown      4  apac     not yet  -          apac/1

na: changing primary (forced failover); regions that have reported: none
The conflict log has 2 entries: see `sojourn region conflicts`
";
        assert_eq!(text, expected);
    }

    #[test]
    fn a_region_that_is_drained_says_how_many_homes_are_left() {
        let mut state = (*view(false).state.expect("a world")).clone();
        state.apply(ControlCommand::Drain { region: RegionId(0), draining: true });
        let view = View { state: Some(Arc::new(state)), ..view(false) };
        let with = |sessions: &[(u32, u64)]| {
            let sessions = sessions.iter().map(|(namespace, count)| (NamespaceId(*namespace), *count)).collect();
            let homes = BTreeMap::from([(RegionId(0), sessions), (RegionId(1), BTreeMap::from([(NamespaceId(0), 7)]))]);
            Regions::new("eu", RegionId(1), Some(&view)).with_homes(Some(&view), Some(&homes))
        };
        let text = regions(&with(&[(0, 40), (9, 2)]));
        assert!(text.ends_with("\n\nna: 42 sessions left: 42 move to eu\n") && text.contains("draining"), "{text}");
        assert!(regions(&with(&[])).ends_with("na: no sessions left to move\n"));
        let homes: Vec<Option<u64>> = with(&[(0, 1)]).regions.iter().map(|region| region.homes).collect();
        assert_eq!(homes, [Some(1), Some(7), Some(0)]);
    }

    #[test]
    fn the_open_phase_is_shown_as_failed_over() {
        let mut status = Regions::new("eu", RegionId(1), Some(&view(false)));
        (status.regions[0].phase, status.regions[0].condition) = ("open".to_owned(), None);
        let text = regions(&status);
        assert!(text.contains("\nna      failed over  "), "{text}");
    }

    #[test]
    fn areas_are_shown_with_who_has_nobody() {
        let text = regions(&Regions::new("eu", RegionId(1), Some(&crate::cli::residency::tests::staying())));
        assert!(text.contains("VOTER  AREA      NOTES") && text.contains("europe    queried"), "{text}");
        assert!(text.contains("\nna: only region in its area") && !text.contains("eu: only region"), "{text}");
    }

    #[test]
    fn shards_of_which_the_same_is_missing_share_a_line() {
        let cut = |region: &str, shard, ms| Cut {
            region: region.to_owned(),
            shard,
            at: "eu".to_owned(),
            entries: 0,
            ms,
            silent_ms: 0,
            since_ms: 0,
        };
        let mut status = Regions::new("eu", RegionId(1), Some(&view(false)));
        let cuts = [("na", 0, 2_000), ("na", 1, EVER_MS), ("na", 2, u64::MAX), ("na", 3, 1_400), ("apac", 1, EVER_MS)]
            .map(|(region, shard, ms)| cut(region, shard, ms));
        status.regions[0].cut = cuts.into();
        let text = regions(&status);
        let missing = "data is missing only if there were writes";
        let expected = format!(
            "na: no write to shard 1 of apac had been replicated; {missing}\n\
             na: no write to shards 1, 2 of na had been replicated; {missing}\n\
             na: writes to shards 0, 3 of na in the last 2s before the failover may be missing; eu is the most up to \
             date\n"
        );
        assert!(text.ends_with(&expected), "{text}");
    }

    #[test]
    fn a_region_that_was_away_for_too_long_returns_by_copy() {
        let mut state = (*view(true).state.expect("a world")).clone();
        let home = state.regions.get_mut(&RegionId(0)).expect("a region");
        let gap = Gap { at: RegionId(1), index: 1, stamp: 1, entries: 0, ms: 1, fenced: DAY_MS };
        (home.diverged, home.cut) = (true, BTreeMap::from([((RegionId(0), ShardId(0)), gap)]));
        let view = View { state: Some(Arc::new(state)), ..view(true) };
        let text = |now| regions(&Regions::new("eu", RegionId(1), Some(&view)).at(Some(&view), now));
        assert!(!text(400 * DAY_MS).contains("needs a full resync"), "the others remember it all");
        assert!(text(401 * DAY_MS).contains("na: it was absent for longer than tombstones are retained"));
    }

    #[test]
    fn a_namespace_that_is_not_as_in_the_world_is_said_below() {
        let status = Regions::new("eu", RegionId(1), Some(&view(false)));
        let text = regions(&Regions { contradictions: vec!["the namespace shop is odd".to_owned()], ..status });
        assert!(text.ends_with("\n\neu: the namespace shop is odd\n"), "{text}");
    }

    #[test]
    fn a_region_that_is_alone_or_not_taken_in_says_so() {
        let text = regions(&Regions::new("na", RegionId(0), None));
        assert!(text.starts_with("Single-region cluster\n") && text.contains("na      serving      1  na"), "{text}");
        let unmet = View { here: RegionId(0), state: None, figures: None, complaint: None };
        assert!(
            regions(&Regions::new("na", RegionId(0), Some(&unmet))).starts_with("The cluster has not bootstrapped")
        );
        let refused = View { complaint: Some("because".to_owned()), ..view(false) };
        let text = regions(&Regions::new("eu", RegionId(1), Some(&refused)));
        assert!(text.starts_with("Region eu cannot join the cluster: because\n"), "{text}");
    }
}
