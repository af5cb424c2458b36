//! Adds and retires regions. Progress follows from the cluster metadata alone, so any node can resume either.

use super::{
    Answer, Body, HttpError, Node,
    control::{check_drainable, explained, named, propose, require_format, require_format_13, world},
};
use crate::api::{AddRegion, Done, Draining, LogoutRisk, RegionChange, RegionName};
use axum::{Json, http::StatusCode};
use sojourn_cluster::control::{NotAgreed, lost_data_advice};
use sojourn_consensus::peers::RemoteRoster;
use sojourn_core::{
    NodeId, RegionId,
    control::{
        AUTOMATIC_REGIONS_MIN, Admitted, ControlCommand, ControlOutcome, ControlRefusal, ControlState, FailoverMode,
        Phase, Region, Witness,
    },
};

pub async fn add(node: Node, Body(new): Body<AddRegion>) -> Answer<Done> {
    tracing::info!(target: "audit", region = new.region, number = new.number, "adding region");
    let (control, state) = world(&node)?;
    propose(control, &state, admission(&node, &new)?).await
}

pub async fn plan_addition(node: Node, Body(new): Body<AddRegion>) -> Answer<RegionChange> {
    let region = node.backend.region();
    let risks = region.namespaces.values().filter_map(|namespace| LogoutRisk::of(&namespace.name, &namespace.policy));
    let risks =
        Vec::from_iter(risks.map(|LogoutRisk { text, arguments }| format!("{text} Run `sojourn {arguments}`.")));
    // A single region grows by its configuration, so the refusal is all that its operator sees of this command.
    world(&node).map_err(|error| error.with_notes(&risks))?;
    let mut change = addition(&node, &new).await?;
    change.notes.extend(risks);
    Ok(change)
}

async fn addition(node: &Node, new: &AddRegion) -> Answer<RegionChange> {
    let ((control, state), id, name) = (world(node)?, RegionId(new.number), &new.region);
    if let ControlOutcome::Refused(refusal) = ControlState::clone(&state).apply(admission(node, new)?) {
        return Err(explained(NotAgreed::Refused(refusal), &state));
    }
    let figures = control.view().await.figures;
    if figures.as_ref().is_some_and(|figures| figures.without_data.contains(&id)) {
        return Err(HttpError::new(StatusCode::CONFLICT, &format!("cannot add {name} again"), &lost_data_advice(name)));
    }
    if new.witness {
        let is_its = |node: &NodeId| RemoteRoster::region_of(*node) == Some(id);
        let answers = figures.is_some_and(|figures| !figures.silent_voters.iter().any(is_its));
        return Ok(witness_addition(&state, new, answers));
    }
    let (has_joined, is_manual) = (state.regions.contains_key(&id), state.failover.mode == FailoverMode::Operator);
    let steps = [
        (format!("Admit {name} as region {}", id.0), has_joined || state.admitted.contains_key(&id)),
        (format!("Wait for {name} to join from {}", new.nodes.join(", ")), has_joined),
        (
            format!("Give {name} its votes in the control group"),
            votes(&state, id) && (is_manual || state.is_leased(id)),
        ),
        (format!("Copy the sessions of the other regions to {name}"), has_joined && control.has_all_replicas(id).await),
    ];
    let becomes_third = state.members().filter(|other| other.id != id).count() + 1 == AUTOMATIC_REGIONS_MIN;
    let notes = [
        (format!("Add {name} to `world.regions` on every node at the next configuration change."), true),
        (format!("Assign {name} to an area with `sojourn region areas set`."), !state.residency.areas.is_empty()),
        ("Three regions allow `sojourn region policy --failover automatic`. Until then, the loss of a region can undo logouts.".to_owned(), is_manual && becomes_third),
    ];
    Ok(change(&steps, &notes))
}

fn witness_addition(
    state: &ControlState,
    AddRegion { region: name, number, nodes, .. }: &AddRegion,
    answers: bool,
) -> Json<RegionChange> {
    let id = RegionId(*number);
    let steps = [
        (format!("Admit {name} as a witness with number {number}"), state.is_witness(id)),
        (format!("Wait for {name} to join from {}", nodes.join(", ")), state.witness().is_some()),
        (format!("Wait for {name} to vote (its /readyz says why it does not)"), votes(state, id) && answers),
        ("Make failover automatic".to_owned(), state.members().all(|region| !state.is_behind(region.id))),
    ];
    change(&steps, &[(format!("Do not list {name} in `world.regions`."), true)])
}

fn witness_retirement(state: &ControlState, Witness { id, name, voter, .. }: &Witness) -> Json<RegionChange> {
    let steps = [
        ("Make failover manual".to_owned(), voter.is_none()),
        (format!("Remove {name} from the control group"), !votes(state, *id)),
    ];
    change(&steps, &[(format!("Once {name} is retired, stop it. Its name and number cannot be used again."), true)])
}

fn admission(
    node: &Node,
    AddRegion { region, number, nodes, witness }: &AddRegion,
) -> Result<ControlCommand, HttpError> {
    require_format(node, if *witness { 14 } else { 13 })?;
    let is_address = |text: &String| {
        text.rsplit_once(':').is_some_and(|(host, port)| !host.is_empty() && port.parse::<u16>().is_ok())
    };
    if nodes.is_empty() || !nodes.iter().all(is_address) {
        return Err(HttpError::new(
            StatusCode::BAD_REQUEST,
            "invalid node addresses",
            "list at least one, each as host:port",
        ));
    }
    let admitted = Admitted { name: region.clone(), entrances: nodes.iter().cloned().collect(), is_witness: *witness };
    Ok(ControlCommand::Admit { region: RegionId(*number), admitted })
}

pub async fn retire(node: Node, Body(RegionName { region }): Body<RegionName>) -> Answer<RegionChange> {
    let (control, state) = world(&node)?;
    if let Some(witness) = state.witnesses.iter().find(|witness| witness.name == region) {
        if witness.voter.is_some() {
            // The remaining region needs its vote.
            if state.members().any(|region| region.away) {
                let error = format!("cannot retire {region} while a region is down");
                return Err(HttpError::new(StatusCode::CONFLICT, &error, "bring that region back, or forget it first"));
            }
            tracing::info!(target: "audit", region, "retiring witness");
            let _done = propose(control, &state, ControlCommand::RetireWitness { region: witness.id }).await?;
        }
        return Ok(witness_retirement(&state, witness));
    }
    let region = named(&state, &region)?;
    let left = sessions_to_move(&node, &state, region).await?;
    if let Some(command) = state.plan_retirement(region, left == 0, node.backend.now_ms()) {
        tracing::info!(target: "audit", region = region.name, ?command, "retiring region");
        match control.propose(command).await {
            // This node's state was behind. The next request plans again.
            Ok(_) | Err(NotAgreed::Refused(ControlRefusal::Phase(_))) => control.wait_applied(state.version + 1).await,
            Err(error) => return Err(explained(error, &state)),
        }
    }
    Ok(retirement(&state, region, left))
}

pub async fn plan_retirement(node: Node, Body(RegionName { region }): Body<RegionName>) -> Answer<RegionChange> {
    let (_, state) = world(&node)?;
    if let Some(witness) = state.witnesses.iter().find(|witness| witness.name == region) {
        return Ok(witness_retirement(&state, witness));
    }
    let region = named(&state, &region)?;
    Ok(retirement(&state, region, sessions_to_move(&node, &state, region).await?))
}

/// How many sessions the drain has yet to move, or why the region cannot be retired. Its successor serves any others.
async fn sessions_to_move(node: &Node, state: &ControlState, region: &Region) -> Result<u64, HttpError> {
    if region.is_forgotten() {
        return Ok(0);
    }
    require_format_13(node)?;
    check_drainable(node)?;
    let refused =
        |reason| HttpError::new(StatusCode::CONFLICT, &format!("cannot retire {}: {reason}", region.name), "");
    state.check_retirement(region).map_err(refused)?;
    let sessions = node.admin.operator.homes().await?.remove(&region.id).unwrap_or_default();
    let mut drain = Draining::of(state, region.id, node.backend.region().region, &sessions);
    // If it does not answer, the retirement stops at its reconciliation, so a count that is too low loses nothing.
    if !drain.uncounted.is_empty()
        && let Some(sessions) = node.admin.operator.home_sessions_at(region.id).await
    {
        drain = Draining::of(state, region.id, region.id, &sessions);
    }
    Ok(drain.goes.iter().map(|goes| goes.sessions).sum())
}

fn retirement(state: &ControlState, region: &Region, left: u64) -> Json<RegionChange> {
    let name = &region.name;
    let steps = [
        (format!("Move the sessions of {name} to other regions ({left} left)"), region.phase != Phase::Serving),
        (format!("Fail {name} over"), region.handover().is_none()),
        (
            format!("Wait for {name} to reconcile its writes (if it is lost, use `sojourn region forget {name}`)"),
            region.is_forgotten(),
        ),
        (format!("Remove {name} from the control group"), !votes(state, region.id)),
    ];
    let notes = [
        (
            "Failover becomes manual, because fewer than three regions remain.".to_owned(),
            state.ends_automatic_failover(region.id),
        ),
        (format!("Once {name} is retired, stop its nodes. Its name and number cannot be used again."), true),
    ];
    change(&steps, &notes)
}

/// Whether the control group counts on nodes of a region.
fn votes(state: &ControlState, region: RegionId) -> bool {
    let mut nodes = state.grantors.nodes.iter().chain(state.grantors.unsealed.iter().flatten());
    nodes.any(|node| RemoteRoster::region_of(*node) == Some(region))
}

/// Each step comes with whether it is done, and each note with whether it applies.
fn change(steps: &[(String, bool)], notes: &[(String, bool)]) -> Json<RegionChange> {
    Json(RegionChange {
        steps: steps.iter().map(|(text, _)| text.clone()).collect(),
        done: steps.iter().take_while(|(_, is_done)| *is_done).count() as u64,
        notes: notes.iter().filter(|(_, applies)| *applies).map(|(text, _)| text.clone()).collect(),
    })
}
