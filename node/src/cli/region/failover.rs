//! `sojourn region failover`, `failback` and `forget`: who writes a region's sessions.

use crate::cli::{
    client::Client,
    consent::{ConsentArgs, PlanArgs, or_why_not},
    follow::{FollowArgs, Progress},
    output,
};
use clap::Args;
use sojourn_admin::api::{
    Done, FailBack, FailOver, FailOverPlan, FailOverWhatIf, ForgetRegion, HandedOver, RegionStatus, Regions,
};
use sojourn_gateway::notation::about;

/// The arguments of `failover`.
#[derive(Debug, Args)]
pub struct FailOverArgs {
    /// Region name
    name: String,
    /// Do not wait for the region, which is down or partitioned; also proceed without a quorum of regions
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    plan: PlanArgs,
    #[command(flatten)]
    consent: ConsentArgs,
    #[command(flatten)]
    follow: FollowArgs,
}

/// The arguments of `failback`.
#[derive(Debug, Args)]
pub struct FailBackArgs {
    /// Region name
    name: String,
    #[command(flatten)]
    consent: ConsentArgs,
    #[command(flatten)]
    follow: FollowArgs,
}

/// Which region to forget.
#[derive(Debug, Args)]
pub struct ForgetArgs {
    /// Region name
    name: String,
    #[command(flatten)]
    consent: ConsentArgs,
}

/// Fails the region over. Says first what this means, also if it needs the control group to be founded anew.
///
/// # Errors
/// What went wrong, and what to do about it.
pub async fn fail_over(client: &Client, args: FailOverArgs) -> anyhow::Result<()> {
    let FailOverArgs { name, force, plan, consent, follow } = args;
    let what_if = FailOverWhatIf { region: name.clone() };
    let planned: anyhow::Result<FailOverPlan> = client.post("/v1/regions/failover/plan", &what_if).await;
    if plan.dry_run {
        return plan.print(&planned?, |planned| foreseen(&name, force, planned));
    }
    let mut text = or_why_not(planned.map(|planned| foreseen(&name, force, &planned)))?;
    if force && let Some(warning) = warning(&client.get("/v1/regions").await?) {
        text.push_str(&warning);
    }
    consent.ask(&text)?;
    let Done { .. } = client.post("/v1/regions/failover", &FailOver { region: name.clone(), force }).await?;
    output::print(&format!("{name} is failed over; `sojourn region status --watch` shows who takes over\n"))?;
    follow.run(client, async |client: &Client| Ok(handover(&client.get("/v1/regions").await?, &name))).await
}

/// Gives a region its own sessions back.
///
/// # Errors
/// What went wrong, and what to do about it.
pub async fn fail_back(client: &Client, args: FailBackArgs) -> anyhow::Result<()> {
    let FailBackArgs { name, consent, follow } = args;
    consent.ask(&format!(
        "{name} will write its own sessions again. While they change hands, for a second or a few, writes to them wait.\n"
    ))?;
    let Done { .. } = client.post("/v1/regions/failback", &FailBack { region: name.clone() }).await?;
    output::print(&format!("{name} takes over again; `sojourn region status --watch` shows how far it is\n"))?;
    follow.run(client, async |client: &Client| Ok(handover(&client.get("/v1/regions").await?, &name))).await
}

/// Takes a region out of the world that is gone for good.
///
/// # Errors
/// The region is not gone, or somebody who was asked says no.
pub async fn forget(client: &Client, ForgetArgs { name, consent }: ForgetArgs) -> anyhow::Result<()> {
    let mut foreseen = format!("{name} can never come back with its data, and what only it had written is lost.\n");
    foreseen += &or_why_not(client.get("/v1/regions").await.map(|status| lost_with(&status, &name)))?;
    consent.ask_for_name(&name, &foreseen)?;
    let Done { .. } = client.post("/v1/regions/forget", &ForgetRegion { region: name.clone() }).await?;
    output::print(&format!(
        "{name} is forgotten. Remove it from `world.regions` of every node when you next change the configuration.\n"
    ))
}

/// What is lost with a region because it stays in its area.
fn lost_with(status: &Regions, name: &str) -> String {
    let is_alone =
        |region: &RegionStatus| region.region == name && (region.residency.only_holder || region.residency.closed);
    if !status.regions.iter().any(is_alone) {
        return String::new();
    }
    let staying = status.staying.join(", ");
    format!(
        "No other region has its sessions of {staying}, which stay in its area: all are lost, and their users logged out.\n"
    )
}

/// What a failover does, in sentences.
fn foreseen(name: &str, force: bool, plan: &FailOverPlan) -> String {
    let FailOverPlan { homes, lease_ms, silent_ms } = plan;
    if homes.is_empty() {
        return format!("{name} writes no sessions at present.\n");
    }
    let line = |HandedOver { region, to, sessions, closed, waits_for_area }: &HandedOver| {
        let sessions = sessions.map_or_else(String::new, |count| format!(" ({count})"));
        match (to, waits_for_area) {
            (Some(to), _) if closed.is_empty() => format!("{to} will write the sessions of {region}{sessions}.\n"),
            (Some(to), _) => format!(
                "{to} will write the sessions of {region}, except those of {}: they stay in its area, and nobody serves them \
                 until it is back.\n",
                closed.join(", ")
            ),
            (None, Some(area)) => format!(
                "Only a region of the area {area} may take the sessions of {region}{sessions}, and none can: nobody will write \
                 them until one is back.\n"
            ),
            (None, None) => format!(
                "No region can take the sessions of {region}{sessions}: nobody will write them until one can.\n"
            ),
        }
    };
    let mut text: String = homes.iter().map(line).collect();
    match (force, lease_ms) {
        (true, _) => text.push_str(&format!(
            "{name} is not waited for. If it is up, what it writes until it hears of this is settled when it returns.\n"
        )),
        (false, Some(ms)) => {
            text.push_str(&format!("Until its lease is over, for {} at most, nobody writes them.\n", about(*ms)));
        }
        (false, None) => text.push_str(&format!("{name} has to answer and give up the right to write them.\n")),
    }
    if let Some(ms) = silent_ms.filter(|ms| *ms > 1_000) {
        text.push_str(&format!("{name} was last heard {} ago.\n", about(ms)));
    }
    text + &format!("What {name} wrote in its last moments may be missing until it is back.\n")
}

/// What it means that regions go on although too few of them answer to agree on anything.
fn warning(status: &Regions) -> Option<String> {
    let is_parted = status.control.is_none() && status.regions.len() > 1;
    is_parted.then(|| {
        format!(
            "No majority of the regions answers. So the regions that {here} can reach go on without the others, as a new control \
             group.\nA region that returns joins them. What it agreed on without them since does not count, and what it wrote is \
             settled: `sojourn region conflicts` shows what had to give way.\n",
            here = status.here
        )
    })
}

/// The steps of a handover, by the phases that are through with them.
const STEPS: [(&str, &str); 3] = [
    ("fenced", "leases of those who wrote are running out"),
    ("gathering", "regions say how much they have"),
    ("catching_up", "the next writer fetches what others have beyond it"),
];

/// How far the right to write the sessions of a region is on its way.
fn handover(status: &Regions, name: &str) -> Progress {
    let Some(region) = status.regions.iter().find(|region| region.region == name) else {
        return Progress::Over(format!("no region {name} is known here any more"));
    };
    let RegionStatus { phase, acting, residency, .. } = region;
    if residency.heirless {
        return Progress::Over(format!("nobody writes the sessions of {name} until a region of its area is back"));
    }
    if let Some(at) = STEPS.iter().position(|(step, _)| step == phase) {
        let what = format!("the sessions of {name} change hands: {}", STEPS[at].1);
        return Progress::Going { done: at as u64, of: STEPS.len() as u64, what };
    }
    let writers: Vec<&str> = acting.iter().map(|acts| acts.region.as_str()).collect();
    let except = if residency.closed { ", except those that stay in its area" } else { "" };
    Progress::Over(format!("{} writes the sessions of {name}{except}", writers.join(" and ")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use sojourn_cluster::world::control::{Figures, View};
    use sojourn_core::{
        NodeId, RegionId,
        control::{Cause, ControlCommand, ControlState, sample_world},
    };
    use std::sync::Arc;

    fn view() -> View {
        let state = sample_world(ControlState::default(), &["na", "eu"], None);
        View { here: RegionId(1), state: Some(Arc::new(state)), figures: None, complaint: None }
    }

    #[test]
    fn only_who_goes_on_without_a_majority_is_warned() {
        let (view, here) = (view(), RegionId(1));
        let warning_of = |view: &View| warning(&Regions::new("eu", here, Some(view)));
        let text = warning_of(&view).expect("na may be writing");
        assert!(text.contains("the regions that eu can reach go on without the others"), "{text}");
        let figures = Figures { leader: NodeId(1), term: 3, ..Figures::default() };
        assert_eq!(warning_of(&View { figures: Some(figures), ..view }), None);
        assert_eq!(warning(&Regions::new("eu", here, None)), None, "there is no other region");
    }

    #[test]
    fn who_takes_over_and_when_is_said_before() {
        let homes = vec![HandedOver {
            region: "na".to_owned(),
            to: Some("eu".to_owned()),
            sessions: Some(42),
            ..HandedOver::default()
        }];
        let plan = FailOverPlan { homes, lease_ms: Some(10_000), silent_ms: Some(60_000) };
        let expected = "\
eu will write the sessions of na (42).
Until its lease is over, for 10s at most, nobody writes them.
na was last heard 1m ago.
What na wrote in its last moments may be missing until it is back.
";
        assert_eq!(foreseen("na", false, &plan), expected);
        assert!(foreseen("na", true, &plan).contains("na is not waited for."));
        assert_eq!(foreseen("na", false, &FailOverPlan::default()), "na writes no sessions at present.\n");
    }

    #[test]
    fn where_sessions_stay_the_area_decides_who_takes_over() {
        let view = crate::cli::residency::tests::staying();
        let state = view.state.as_deref().expect("a world");
        let said = |name, lost, figures| {
            foreseen(name, false, &FailOverPlan::of(state, RegionId(lost), view.here, figures, None))
        };
        assert!(said("eu", 1, None).starts_with("uk will write the sessions of eu.\n"));
        assert!(said("na", 0, None).contains("of na, except those of shop"));
        let without_uk = Figures { silent_ms: [(RegionId(2), 60_000)].into(), ..Figures::default() };
        assert!(said("eu", 1, Some(&without_uk)).starts_with("Only a region of the area europe may"));
        let status = Regions::new("eu", view.here, Some(&view));
        assert!(lost_with(&status, "na").contains("sessions of shop") && lost_with(&status, "uk").is_empty());
    }

    #[test]
    fn a_handover_is_over_once_somebody_writes() {
        let mut view = view();
        let at = |view: &View| handover(&Regions::new("eu", RegionId(1), Some(view)), "na");
        assert_eq!(at(&view), Progress::Over("na writes the sessions of na".to_owned()));
        let state = Arc::make_mut(view.state.as_mut().expect("a world"));
        state.apply(ControlCommand::Fence { region: RegionId(0), cause: Cause::Operator { force: false }, at: 5 });
        let what = "the sessions of na change hands: leases of those who wrote are running out".to_owned();
        assert_eq!(at(&view), Progress::Going { done: 0, of: 3, what });
    }
}
