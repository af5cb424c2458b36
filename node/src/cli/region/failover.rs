//! `sojourn region failover`, `failback` and `forget`: who writes a region's sessions.

use crate::cli::{
    client::{Client, Refused},
    consent::{ConsentArgs, PlanArgs, or_why_not},
    follow::{FollowArgs, Progress},
    output,
};
use clap::Args;
use sojourn_admin::{
    api::{Done, FailBack, FailBackCondition, FailOver, FailOverPlan, HandedOver, RegionName, RegionStatus, Regions},
    operations,
};
use sojourn_core::control::AUTOMATIC_REGIONS_MIN;
use sojourn_gateway::notation::about;
use std::time::Duration;

/// The pause before a failback that came too early is requested again.
const RETRY_PAUSE: Duration = Duration::from_secs(2);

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
    /// Do not wait for the region to catch up with its acting primary; requests fail until it has
    #[arg(long)]
    force: bool,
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
    let what_if = RegionName { region: name.clone() };
    let planned = client.call(operations::plan_failover(&what_if)).await;
    let warning = match force {
        true => warning(&client.call(operations::get_regions()).await?).unwrap_or_default(),
        false => String::new(),
    };
    if plan.dry_run {
        return plan.print(&planned?, |planned| foreseen(&name, force, planned) + &warning);
    }
    consent.ask(&(or_why_not(planned.map(|planned| foreseen(&name, force, &planned)))? + &warning))?;
    client.call(operations::fail_over(&FailOver { region: name.clone(), force })).await?;
    output::print(&format!("Failover of {name} started; `sojourn region status --watch` shows the new primary\n"))?;
    follow
        .run(client, async |client: &Client| Ok(handover(&client.call(operations::get_regions()).await?, &name)))
        .await
}

/// Gives a region its own sessions back.
///
/// # Errors
/// What went wrong, and what to do about it.
pub async fn fail_back(client: &Client, args: FailBackArgs) -> anyhow::Result<()> {
    let FailBackArgs { name, force, consent, follow } = args;
    consent.ask(&format!(
        "{name} will become primary for its own sessions again. Writes to them wait for a few seconds during the \
         failback.\n"
    ))?;
    let request = FailBack { region: name.clone(), force };
    let Done { .. } = if follow.waits() && !force {
        fail_back_when_caught_up(client, &request).await?
    } else {
        client.call(operations::fail_back(&FailBackCondition { if_caught_up: false }, &request)).await?
    };
    output::print(&format!("Failback of {name} started; `sojourn region status --watch` shows the progress\n"))?;
    follow
        .run(client, async |client: &Client| Ok(handover(&client.call(operations::get_regions()).await?, &name)))
        .await
}

/// Repeats the request while the region reconciles or lags. Its acting primary serves its sessions meanwhile.
async fn fail_back_when_caught_up(client: &Client, request: &FailBack) -> anyhow::Result<Done> {
    let mut last_reason = String::new();
    loop {
        let refused = match client.call(operations::fail_back(&FailBackCondition { if_caught_up: true }, request)).await
        {
            Err(error) if error.downcast_ref().is_some_and(Refused::is_conflict) => error,
            answer => return answer,
        };
        let status = client.call(operations::get_regions()).await?;
        if !status.regions.iter().any(|region| region.region == request.region && region.phase == "returning") {
            return Err(refused);
        }
        let reason = refused.to_string();
        if reason != last_reason {
            output::say(&format!("Waiting to start the failback (Ctrl-C cancels it): {reason}\n"));
            last_reason = reason;
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

/// Takes a region out of the world that is gone for good.
///
/// # Errors
/// The region is not gone, or somebody who was asked says no.
pub async fn forget(client: &Client, ForgetArgs { name, consent }: ForgetArgs) -> anyhow::Result<()> {
    let status = client.call(operations::get_regions()).await;
    if status.as_ref().is_ok_and(|status| status.admitted.iter().any(|admitted| admitted.region == name)) {
        client.call(operations::forget_region(&RegionName { region: name.clone() })).await?;
        return output::print(&format!(
            "{name} had not joined, and is no longer admitted. Its name and number are free.\n"
        ));
    }
    let mut foreseen = format!("{name} can never rejoin with its data, and its unreplicated writes will be lost.\n");
    let next_step = status.as_ref().map(step_after_forgetting).unwrap_or_default();
    foreseen += &or_why_not(status.map(|status| lost_with(&status, &name)))?;
    consent.ask_for_name(&name, &foreseen)?;
    client.call(operations::forget_region(&RegionName { region: name.clone() })).await?;
    output::print(&format!(
        "{name} was removed from the cluster. Delete it from `world.regions` on every node at the next configuration \
         change.\n{next_step}"
    ))
}

/// With too few sites for automatic failover, leases only add a way to fail.
fn step_after_forgetting(before: &Regions) -> String {
    let command = match &before.witness {
        Some(witness) => format!("retire {}", witness.region),
        None if before.failover == "automatic" && before.sites() <= AUTOMATIC_REGIONS_MIN => {
            "policy --failover operator".to_owned()
        }
        None => return String::new(),
    };
    format!("Now run `sojourn region {command}`. Until then, the loss of one site can stop the other.\n")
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
        "Its sessions of {staying} are pinned to its area and have no replica in another region: all of them will be \
         lost, and their users logged out.\n"
    )
}

/// What a failover does, in sentences.
fn foreseen(name: &str, force: bool, plan: &FailOverPlan) -> String {
    let FailOverPlan { homes, lease_ms, silent_ms, needs_force, force_may_undo_logouts } = plan;
    if homes.is_empty() {
        let forced = "Any failover in progress will go on without it. Writes and logouts that only it has may be missing \
                      until it is back.\n";
        return format!("{name} is not primary for any sessions.\n{}", if force { forced } else { "" });
    }
    let line = |HandedOver { region, to, sessions, closed, waits_for_area }: &HandedOver| {
        let sessions = sessions.map_or_else(String::new, |count| format!(" ({count})"));
        match (to, waits_for_area) {
            (Some(to), _) if closed.is_empty() => {
                format!("{to} will become primary for the sessions of {region}{sessions}.\n")
            }
            (Some(to), _) => format!(
                "{to} will become primary for the sessions of {region}, except those of {}: they are pinned to its \
                 area and will be unavailable until it is back.\n",
                closed.join(", ")
            ),
            (None, Some(area)) => format!(
                "Only a region in area {area} may take over the sessions of {region}{sessions}, and none is \
                 available: they will have no primary until one is back.\n"
            ),
            (None, None) => format!(
                "No region can take over the sessions of {region}{sessions}: they will have no primary until one \
                 can.\n"
            ),
        }
    };
    let mut text: String = homes.iter().map(line).collect();
    match (force, lease_ms) {
        (true, _) => text.push_str(&format!(
            "The failover will not wait for {name}. If it is still running, it accepts writes until it learns of the \
             failover (split brain); they are reconciled when it returns.\n"
        )),
        (false, Some(ms)) => {
            text.push_str(&format!(
                "The sessions cannot be written until its lease expires, for at most {}.\n",
                about(*ms)
            ));
        }
        (false, None) => {
            text.push_str(&format!("The failover waits for {name} to respond and step down as primary.\n"))
        }
    }
    if let Some(ms) = silent_ms.filter(|ms| *ms > 1_000) {
        text.push_str(&format!("The last contact with {name} was {} ago.\n", about(ms)));
    }
    text.push_str(&format!("The most recent writes in {name} may be missing until it is back.\n"));
    if force && *force_may_undo_logouts != Some(false) {
        text.push_str(&format!(
            "This can undo logouts: sessions that were ended in {name} may be valid again until it is back. If it is \
             lost for good, revoke the users who must stay logged out.\n"
        ));
    }
    if !force && *needs_force {
        text.push_str(
            "This failover cannot complete while sites are unreachable. Bring them back, or see what --force would do \
             with --force --dry-run.\n",
        );
    }
    text
}

/// What it means that regions go on although too few of them answer to agree on anything.
fn warning(status: &Regions) -> Option<String> {
    let is_parted = status.control.is_none() && status.regions.len() > 1;
    is_parted.then(|| {
        format!(
            "No quorum of regions is reachable. The regions that {here} can reach will form a new control group \
             without the others.\n\
             A region that returns joins the new group. Its metadata changes since the partition are discarded, and \
             its writes are reconciled: `sojourn region conflicts` shows those that conflicted.\n",
            here = status.here
        )
    })
}

/// The steps of a handover, by the phases that are through with them.
const STEPS: [(&str, &str); 3] = [
    ("fenced", "waiting for the old primary to step down or its lease to expire"),
    ("gathering", "collecting the regions' replication positions"),
    ("catching_up", "the new primary is catching up from the other regions"),
];

/// How far the right to write the sessions of a region is on its way.
fn handover(status: &Regions, name: &str) -> Progress {
    let Some(region) = status.regions.iter().find(|region| region.region == name) else {
        return Progress::Over(format!("region {name} is no longer known to this node"));
    };
    let RegionStatus { phase, acting, residency, .. } = region;
    if residency.heirless {
        return Progress::Over(format!("the sessions of {name} have no primary until a region in its area is back"));
    }
    if let Some(at) = STEPS.iter().position(|(step, _)| step == phase) {
        let what = format!("changing the primary for {name}: {}", STEPS[at].1);
        return Progress::Going { done: at as u64, of: STEPS.len() as u64, what };
    }
    let writers: Vec<&str> = acting.iter().map(|acts| acts.region.as_str()).collect();
    let except = if residency.closed { ", except those pinned to its area" } else { "" };
    Progress::Over(format!("the sessions of {name} are now served by {}{except}", writers.join(" and ")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use sojourn_cluster::control::{Figures, View};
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
        assert!(text.contains("The regions that eu can reach will form a new control group"), "{text}");
        let figures = Figures { leader: NodeId(1), term: 3, ..Figures::default() };
        assert_eq!(warning_of(&View { figures: Some(figures), ..view }), None);
        assert_eq!(warning(&Regions::new("eu", here, None)), None, "there is no other region");
    }

    #[test]
    fn forgetting_the_third_site_names_the_step_that_ends_leases() {
        let mut status = crate::health::healthy::world().regions.remove(0).world.expect("known");
        assert!(step_after_forgetting(&status).contains("`sojourn region policy --failover operator`"));
        status.failover = "operator".to_owned();
        assert_eq!(step_after_forgetting(&status), "");
        status.witness = Some(sojourn_admin::api::WitnessStatus { region: "tie".to_owned(), behind: Vec::new() });
        assert!(step_after_forgetting(&status).contains("`sojourn region retire tie`"));
    }

    #[test]
    fn who_takes_over_and_when_is_said_before() {
        let homes = vec![HandedOver {
            region: "na".to_owned(),
            to: Some("eu".to_owned()),
            sessions: Some(42),
            ..HandedOver::default()
        }];
        let plan = FailOverPlan { homes, lease_ms: Some(10_000), silent_ms: Some(60_000), ..FailOverPlan::default() };
        let expected = "\
eu will become primary for the sessions of na (42).
The sessions cannot be written until its lease expires, for at most 10s.
The last contact with na was 1m ago.
The most recent writes in na may be missing until it is back.
";
        assert_eq!(foreseen("na", false, &plan), expected);
        assert!(foreseen("na", true, &plan).contains("The failover will not wait for na."));
        for (force_may_undo_logouts, warns) in [(Some(true), true), (Some(false), false), (None, true)] {
            let plan = FailOverPlan { force_may_undo_logouts, needs_force: true, ..plan.clone() };
            assert_eq!(foreseen("na", true, &plan).contains("can undo logouts"), warns);
            assert!(foreseen("na", false, &plan).contains("cannot complete"));
        }
        assert_eq!(foreseen("na", false, &FailOverPlan::default()), "na is not primary for any sessions.\n");
        assert!(foreseen("na", true, &FailOverPlan::default()).contains("in progress will go on without it"));
    }

    #[test]
    fn where_sessions_stay_the_area_decides_who_takes_over() {
        let view = crate::cli::residency::tests::staying();
        let state = view.state.as_deref().expect("a world");
        let said = |name, lost, figures| {
            foreseen(name, false, &FailOverPlan::of(state, RegionId(lost), view.here, figures, None))
        };
        assert!(said("eu", 1, None).starts_with("uk will become primary for the sessions of eu.\n"));
        assert!(said("na", 0, None).contains("of na, except those of shop"));
        let without_uk = Figures { silent_ms: [(RegionId(2), 60_000)].into(), ..Figures::default() };
        assert!(said("eu", 1, Some(&without_uk)).starts_with("Only a region in area europe may"));
        let status = Regions::new("eu", view.here, Some(&view));
        assert!(lost_with(&status, "na").contains("sessions of shop") && lost_with(&status, "uk").is_empty());
    }

    #[test]
    fn a_handover_is_over_once_somebody_writes() {
        let mut view = view();
        let at = |view: &View| handover(&Regions::new("eu", RegionId(1), Some(view)), "na");
        assert_eq!(at(&view), Progress::Over("the sessions of na are now served by na".to_owned()));
        let state = Arc::make_mut(view.state.as_mut().expect("a world"));
        state.apply(ControlCommand::Fence { region: RegionId(0), cause: Cause::Operator { force: false }, at: 5 });
        let what =
            "changing the primary for na: waiting for the old primary to step down or its lease to expire".to_owned();
        assert_eq!(at(&view), Progress::Going { done: 0, of: 3, what });
    }
}
