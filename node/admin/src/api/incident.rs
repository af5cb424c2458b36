//! The history of failovers, and serving in isolation, in JSON.

use super::{Orphans, control::name_of};
use serde::{Deserialize, Serialize};
use sojourn_core::{
    control::{self, Cause, ControlState},
    liveness::Failure,
};

/// A failover of one region, until its failback.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Incident {
    /// Region name.
    pub region: String,
    /// When it was fenced.
    #[cfg_attr(test, schemars(with = "crate::openapi::UnixMs"))]
    pub at_ms: u64,
    /// `unreachable`, `unhealthy` (it could not commit, or was too far away), `flapping`, or an operator's `planned` or `forced` failover.
    pub cause: String,
    /// For how long it had not answered then.
    pub silent_ms: u64,
    /// The regions that took over, in order.
    pub successors: Vec<String>,
    /// The period before it fell silent from which writes had not been replicated, at most. Writes that it accepted while it was cut off
    /// are missing too, until they are reconciled. Null if unknown.
    pub loss_window_ms: Option<u64>,
    /// What happened to those writes. Null until it has returned.
    pub reconciled: Option<Orphans>,
    /// When its failback began. Null until that has completed.
    #[cfg_attr(test, schemars(with = "Option<crate::openapi::UnixMs>"))]
    pub failback_at_ms: Option<u64>,
    /// Whether it is primary for its sessions again.
    pub over: bool,
}

/// Whether the answering node's region keeps serving without a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct KeepServing {
    /// It is turned off again once the region has been connected for a minute.
    pub enabled: bool,
}

impl Incident {
    pub(super) fn new(state: &ControlState, incident: &control::Incident) -> Self {
        let cause = match (incident.cause, incident.diagnosis.failure) {
            (Cause::Operator { force: true }, _) => "forced",
            (Cause::Operator { force: false } | Cause::Failback, _) => "planned",
            (Cause::Lost, Some(Failure::Unhealthy)) => "unhealthy",
            (Cause::Lost, Some(Failure::Flapping)) => "flapping",
            (Cause::Lost, Some(Failure::Silent) | None) => "unreachable",
        };
        Self {
            region: name_of(state, incident.region),
            at_ms: incident.at,
            cause: cause.to_owned(),
            silent_ms: incident.diagnosis.silent_ms,
            successors: incident.successors.iter().map(|successor| name_of(state, *successor)).collect(),
            // A shard of which nothing is known counts from 1970.
            loss_window_ms: incident.loss_window_ms().filter(|_| incident.unreplicated_ms < Some(incident.at)),
            reconciled: incident.reconciled.map(Orphans::from),
            failback_at_ms: incident.failback_at.filter(|_| incident.is_over),
            over: incident.is_over,
        }
    }
}
