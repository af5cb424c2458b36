//! Requests about the regions of the world: their status, failover, failback, draining, forgetting, and the failover policy.

use super::{Answer, Body, DONE, HttpError, Node, conflicts};
use crate::api::{
    Done, DrainRegion, Draining, FailBack, FailBackCondition, FailOver, FailOverPlan, KeepServing, LossPolicy,
    RegionName, Regions, Route, RouteOf,
};
use axum::{Json, extract::Query, http::StatusCode};
use sojourn_cluster::{
    control::{Control, Figures, NotAgreed},
    geo::client_address::parse_address,
    pipeline::shard_report::SessionsByHome,
};
use sojourn_core::{
    NodeId, RegionId,
    control::{ControlCommand, ControlState, FailoverMode, Phase, Region},
    migration::Migration,
    policy::Namespace,
    region::RegionCommand,
};
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::time::timeout;

/// How long to wait for the shards' counts of conflicts and sessions. The status of the regions is shown without them
/// if they take longer.
const COUNT_TIMEOUT: Duration = Duration::from_secs(1);

pub async fn status(node: Node) -> Json<Regions> {
    Json(regions(&node, true).await)
}

/// The regions as this node knows them. Only `with_counts` are the shards asked for conflicts and sessions.
pub async fn regions(node: &Node, with_counts: bool) -> Regions {
    let view = match &node.control {
        Some(control) => Some(control.view().await),
        None => None,
    };
    let region = node.backend.region();
    let contradictions =
        view.iter().filter_map(|view| view.state.as_ref()).flat_map(|world| region.contradictions(world));
    let contradictions = contradictions.map(|it| it.to_string()).collect();
    let regions = Regions::new(&region.name, region.region, view.as_ref()).at(view.as_ref(), node.backend.now_ms());
    let mut regions = Regions { contradictions, ..regions };
    for region in &mut regions.regions {
        region.voter_name = region.voter.and_then(|voter| node.name_of(RegionId(region.id), NodeId(voter)));
        if let Some(control) =
            node.control.as_ref().filter(|_| region.silent_ms.is_none() && region.phase != "forgotten")
        {
            region.silent_ms =
                Some(control.unanswered_for(RegionId(region.id)).as_millis() as u64).filter(|ms| *ms > 0);
        }
        let needs_lease = region.region == regions.here && region.phase == "serving" && region.leased;
        if needs_lease && node.admin.host.leases().remaining_ms(RegionId(region.id)) == 0 {
            region.condition =
                Some(if node.admin.host.leases().has_waiver() { "isolated" } else { "no_lease" }.to_owned());
        }
    }
    if let Some(control) = &mut regions.control {
        for voter in control.voters.iter_mut().chain([&mut control.leader]) {
            let region = regions.regions.iter().find(|region| region.region == voter.region);
            voter.name = region.and_then(|region| node.name_of(RegionId(region.id), NodeId(voter.node)));
        }
    }
    if !with_counts {
        return regions;
    }
    let (conflicts, homes) = tokio::join!(conflicts::count(node, COUNT_TIMEOUT), homes(node));
    Regions { conflicts, ..regions.with_homes(view.as_ref(), homes.as_ref()) }
}

/// The sessions that this region has, if its shards tell in time.
pub(super) async fn homes(node: &Node) -> Option<SessionsByHome> {
    timeout(COUNT_TIMEOUT, node.admin.operator.homes()).await.ok()?.ok()
}

pub async fn fail_over(node: Node, Body(FailOver { region, force }): Body<FailOver>) -> Answer<Done> {
    tracing::info!(target: "audit", region, force, "failing over region");
    let (control, state) = world(&node)?;
    let (lost, is_forgotten) = named(&state, &region).map(|lost| (lost.id, lost.is_forgotten()))?;
    // With force it is also how the rest of the world goes on without a whole area.
    if !force && state.is_confined() {
        let view = control.view().await;
        check_heirs(&FailOverPlan::of(&state, lost, view.here, view.figures.as_ref(), None))?;
    }
    let is_recreated = || control.watch().borrow().as_ref().is_some_and(|now| now.founding() != state.founding());
    match control.fail_over(lost, force, node.backend.now_ms()).await {
        // The last region can only name a forgotten one when it has to go on without its witness.
        Err(NotAgreed::Refused(_)) if is_forgotten && is_recreated() => {}
        agreed => drop(agreed.map_err(|error| explained(error, &state))?),
    }
    control.wait_applied(state.version + 1).await;
    Ok(DONE)
}

/// Refuses a failover after which sessions would wait for a region of their area.
fn check_heirs(plan: &FailOverPlan) -> Result<(), HttpError> {
    let waiting = plan.homes.iter().find_map(|home| Some((&home.region, home.waits_for_area.as_ref()?)));
    let Some((region, area)) = waiting else { return Ok(()) };
    let error = format!(
        "data residency allows only a region in area {area} to take over the sessions of {region}, and none is \
         available"
    );
    let mend =
        "bring back a region of that area first; with --force, these sessions cannot be written until one returns";
    Err(HttpError::new(StatusCode::CONFLICT, &error, mend))
}

pub async fn plan_failover(node: Node, Body(RegionName { region }): Body<RegionName>) -> Answer<FailOverPlan> {
    let (control, state) = world(&node)?;
    let lost = named(&state, &region)?.id;
    let (view, homes) = tokio::join!(control.view(), homes(&node));
    let has_leader = view.figures.is_some();
    let figures = view.figures.unwrap_or_else(|| {
        let silent_ms = state.sites().map(|site| (site, control.unanswered_for(site).as_millis() as u64));
        Figures { silent_ms: silent_ms.filter(|(_, ms)| *ms > 0).collect(), ..Figures::default() }
    });
    let plan = FailOverPlan::of(&state, lost, view.here, Some(&figures), homes.as_ref());
    Ok(Json(FailOverPlan { needs_force: plan.needs_force || !has_leader, ..plan }))
}

pub async fn fail_back(
    node: Node,
    Query(FailBackCondition { if_caught_up }): Query<FailBackCondition>,
    Body(FailBack { region, force }): Body<FailBack>,
) -> Answer<Done> {
    tracing::info!(target: "audit", region, force, "failing back region");
    let (control, state) = world(&node)?;
    let id = named(&state, &region)?.id;
    let agreed = match control.fail_back(id, force).await {
        Err(NotAgreed::Lagging) if !if_caught_up => control.fail_back(id, true).await,
        agreed => agreed,
    };
    if let Err(error) = agreed {
        // An automatic failback may have come first.
        control.wait_applied(state.version + 1).await;
        let (_, now) = world(&node)?;
        if matches!(error, NotAgreed::Refused(_)) && now.is_failed_back(named(&now, &region)?) {
            return Ok(DONE);
        }
        return Err(cannot_take_over(&node, &region).unwrap_or_else(|| explained(error, &now)));
    }
    control.wait_applied(state.version + 1).await;
    Ok(DONE)
}

/// The reason why a region cannot take its sessions back, if its phase tells.
fn cannot_take_over(node: &Node, region: &str) -> Option<HttpError> {
    let (_, state) = world(node).ok()?;
    let home = named(&state, region).ok()?;
    let (error, mend) = match home.phase {
        Phase::Serving => ("is already primary for its own sessions", "no failback is needed"),
        Phase::Open(_) => {
            ("has not rejoined the cluster yet", "wait until `sojourn region status --watch` shows it as returning")
        }
        Phase::Fenced(_) | Phase::Gathering(_) | Phase::CatchingUp { .. } => {
            ("has a failover or failback in progress", "follow the progress with `sojourn region status --watch`")
        }
        Phase::Returning(_) if !home.may_act_again() => (
            "is still reconciling its unreplicated writes, which usually takes seconds",
            "try again shortly; follow the progress with `sojourn region status --watch`",
        ),
        Phase::Returning(_) => return None,
    };
    Some(HttpError::new(StatusCode::CONFLICT, &format!("{region} {error}"), mend))
}

pub async fn drain(node: Node, Body(DrainRegion { region, draining }): Body<DrainRegion>) -> Answer<Done> {
    tracing::info!(target: "audit", region, draining, "setting region drain state");
    if draining {
        check_drainable(&node)?;
    }
    agree(&node, &region, |region| ControlCommand::Drain { region, draining }).await
}

pub(super) fn check_drainable(node: &Node) -> Result<(), HttpError> {
    let local = node.backend.region();
    let migrates = |it: &&Namespace| it.policy.moving.migration.as_ref().is_some_and(Migration::has_several_stores);
    if let Some(Namespace { name, .. }) = local.namespaces.values().find(migrates) {
        let error = format!("namespace {name} is being migrated from several stores, so sessions cannot be rehomed");
        return Err(HttpError::new(StatusCode::CONFLICT, &error, "finish that migration first"));
    }
    Ok(())
}

pub async fn plan_drain(node: Node, Body(RegionName { region }): Body<RegionName>) -> Answer<Draining> {
    let (_, state) = world(&node)?;
    let from = named(&state, &region)?.id;
    let homes = node.admin.operator.homes().await?;
    Ok(Json(Draining::of(&state, from, node.backend.region().region, homes.get(&from).unwrap_or(&BTreeMap::new()))))
}

pub async fn forget(node: Node, Body(RegionName { region }): Body<RegionName>) -> Answer<Done> {
    tracing::info!(target: "audit", region, "forgetting region");
    let (control, state) = world(&node)?;
    if let Some((id, _)) = state.admitted.iter().find(|(_, admitted)| admitted.name == region) {
        require_format(&node, 14)?;
        return propose(control, &state, ControlCommand::WithdrawAdmission { region: *id }).await;
    }
    agree(&node, &region, |region| ControlCommand::Forget { region, at: node.backend.now_ms() }).await
}

pub async fn set_policy(node: Node, Body(body): Body<LossPolicy>) -> Answer<Done> {
    let LossPolicy { failover, failback, lease_ms, tombstones_max, keep_serving } = body;
    tracing::info!(target: "audit", failover, failback, lease_ms, tombstones_max, keep_serving, "changing failover policy");
    let (control, state) = world(&node)?;
    let (mode, failback) = (parse_mode("failover", failover)?, parse_mode("failback", failback)?);
    // The control group refuses only `SetFailover`. It goes first, so that a refusal leaves everything as it was.
    let mut commands = Vec::new();
    if mode.is_some() || lease_ms.is_some() {
        let (mode, lease_ms) = (mode.unwrap_or(state.failover.mode), lease_ms.unwrap_or(state.failover.lease_ms));
        commands.push(ControlCommand::SetFailover { mode, lease_ms });
    }
    if let Some(failback) = failback {
        require_format_13(&node)?;
        commands.push(ControlCommand::SetFailback { is_automatic: failback == FailoverMode::Automatic });
    }
    if let Some(count_max) = tombstones_max {
        require_format(&node, 4)?;
        commands.push(ControlCommand::KeepTombstones { count_max });
    }
    if let Some(keeps_serving) = keep_serving {
        require_format(&node, 14)?;
        commands.push(ControlCommand::SetIsolation { keeps_serving });
    }
    for command in commands {
        let (_, known) = world(&node)?;
        let _done = propose(control, &known, command).await?;
    }
    Ok(DONE)
}

pub async fn keep_serving(node: Node, Body(KeepServing { enabled }): Body<KeepServing>) -> Answer<Done> {
    tracing::info!(target: "audit", enabled, "changing whether this region serves without a lease");
    let (_, state) = world(&node)?;
    require_format(&node, 14)?;
    if enabled && state.regions.get(&node.backend.region().region).is_some_and(|own| own.phase != Phase::Serving) {
        let error = "this region knows that it has been failed over, so it has no sessions to serve";
        return Err(HttpError::new(StatusCode::CONFLICT, error, "send its clients to another region"));
    }
    super::cluster::agree(&node, RegionCommand::SetIsolation { keeps_serving: enabled }).await.map(|_| DONE)
}

fn parse_mode(setting: &str, text: Option<String>) -> Result<Option<FailoverMode>, HttpError> {
    match text.as_deref() {
        None => Ok(None),
        Some("automatic") => Ok(Some(FailoverMode::Automatic)),
        Some("operator") => Ok(Some(FailoverMode::Operator)),
        Some(other) => {
            let error = format!("invalid {setting} mode {other:?}");
            Err(HttpError::new(StatusCode::BAD_REQUEST, &error, "use automatic or operator"))
        }
    }
}

pub(super) fn require_format_13(node: &Node) -> Result<(), HttpError> {
    require_format(node, 13)
}

pub(super) fn require_format(node: &Node, format: u8) -> Result<(), HttpError> {
    if node.admin.host.written().now() >= format {
        return Ok(());
    }
    let fix = "upgrade all nodes to this version, then run `sojourn cluster upgrade finalize`";
    Err(HttpError::new(StatusCode::CONFLICT, &format!("this operation requires data format {format}"), fix))
}

/// Explains which region would become the home region for a client's address.
pub async fn explain_route(node: Node, Body(RouteOf { address }): Body<RouteOf>) -> Answer<Route> {
    let address =
        parse_address(&address).map_err(|error| HttpError::new(StatusCode::BAD_REQUEST, &error.to_string(), ""))?;
    Ok(Json(node.home_chooser.explain(address).into()))
}

/// Proposes a command about the region called `name` to the control group, and waits until it is applied.
async fn agree(node: &Node, name: &str, command: impl FnOnce(RegionId) -> ControlCommand) -> Answer<Done> {
    let (control, state) = world(node)?;
    propose(control, &state, command(named(&state, name)?.id)).await
}

/// The region called `name`.
pub(super) fn named<'a>(state: &'a ControlState, name: &str) -> Result<&'a Region, HttpError> {
    if state.witness().is_some_and(|witness| witness.name == name) {
        let (error, fix) = (
            format!("{name} is a witness, and has no sessions"),
            format!("to remove it, run `sojourn region retire {name}`"),
        );
        return Err(HttpError::new(StatusCode::CONFLICT, &error, &fix));
    }
    state.regions.values().find(|region| region.name == name).ok_or_else(|| {
        let names: Vec<&str> = state.regions.values().map(|region| region.name.as_str()).collect();
        let error = format!("region {name} not found in this cluster; its regions are {}", names.join(", "));
        HttpError::new(StatusCode::NOT_FOUND, &error, "list the regions with `sojourn region status`")
    })
}

pub(super) async fn propose(control: &Control, known: &ControlState, command: ControlCommand) -> Answer<Done> {
    control.propose(command).await.map_err(|error| explained(error, known))?;
    // So that the operator's next request to this node already sees the change.
    control.wait_applied(known.version + 1).await;
    Ok(DONE)
}

pub(super) fn world(node: &Node) -> Result<(&Control, Arc<ControlState>), HttpError> {
    let control = node.control.as_ref().ok_or_else(|| {
        let error = "this operation requires multiple regions, but the cluster has only one";
        HttpError::new(StatusCode::CONFLICT, error, "add the other regions to `world.regions` on every node")
    })?;
    let state = control.watch().borrow().clone().ok_or(NotAgreed::NotFounded)?;
    Ok((control, state))
}

/// The error with regions by their names.
pub(super) fn explained(error: NotAgreed, state: &ControlState) -> HttpError {
    match error {
        NotAgreed::Refused(refusal) => HttpError::new(StatusCode::CONFLICT, &refusal.explain(state), ""),
        other => other.into(),
    }
}

impl From<NotAgreed> for HttpError {
    fn from(error: NotAgreed) -> Self {
        let (status, mend) = match &error {
            NotAgreed::Refused(_) => (StatusCode::CONFLICT, ""),
            NotAgreed::NoLeader => (
                StatusCode::SERVICE_UNAVAILABLE,
                "check with `sojourn region status` whether the change was applied. If the other regions are lost, \
                 `sojourn region failover NAME --force` continues without them",
            ),
            NotAgreed::Lagging => {
                (StatusCode::CONFLICT, "wait, or accept the interruption with `sojourn region failback NAME --force`")
            }
            NotAgreed::Unreachable => (StatusCode::CONFLICT, "start its nodes or repair the network, then try again"),
            NotAgreed::HasQuorum => (StatusCode::SERVICE_UNAVAILABLE, "try again in a moment"),
            NotAgreed::NotFounded => {
                (StatusCode::SERVICE_UNAVAILABLE, "run `sojourn region status` to see which regions are missing")
            }
        };
        Self::new(status, &error.to_string(), mend)
    }
}
