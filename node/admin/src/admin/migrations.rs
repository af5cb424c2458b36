//! Migrations of namespaces from other stores.

use super::{Answer, Body, DONE, HttpError, Node};
use crate::api::{
    AdvanceMigration, AdvanceWait, BeginMigration, CheckStore, CheckedFor, Done, ListUnreadable, MigrationList,
    PauseMigration, RollBack, VerifyMigration,
};
use axum::{
    Json,
    extract::{Path, Query},
    http::StatusCode,
};
use sojourn_core::migration::Phase;
use sojourn_migrate::{MigrationError, MigrationStatus, Start, StoreStatus, UnreadablePage};

pub async fn list(node: Node) -> Answer<MigrationList> {
    Ok(Json(MigrationList { migrations: node.migrations.list().await? }))
}

pub async fn show(node: Node, Path(name): Path<String>) -> Answer<MigrationStatus> {
    Ok(Json(node.migrations.status(&name).await?))
}

pub async fn check(
    node: Node,
    Query(CheckedFor { namespace, phase, add }): Query<CheckedFor>,
    Body(CheckStore { store }): Body<CheckStore>,
) -> Answer<StoreStatus> {
    let start = Start { phase: phase_of(phase)?, adds: add };
    Ok(Json(node.migrations.check(namespace.as_deref(), &store, start).await?))
}

pub async fn begin(node: Node, Body(body): Body<BeginMigration>) -> Answer<MigrationStatus> {
    let BeginMigration { namespace, store, phase, force, add } = body;
    tracing::info!(target: "audit", namespace, phase, force, add, "starting migration");
    let start = Start { phase: phase_of(phase)?, adds: add };
    Ok(Json(node.migrations.begin(&namespace, store, start, force).await?))
}

pub async fn advance(
    node: Node,
    Path(name): Path<String>,
    Query(AdvanceWait { wait }): Query<AdvanceWait>,
    Body(AdvanceMigration { percent, force }): Body<AdvanceMigration>,
) -> Answer<MigrationStatus> {
    tracing::info!(target: "audit", namespace = name, percent, force, "advancing migration");
    Ok(Json(node.migrations.advance(&name, percent, force, wait.unwrap_or(true)).await?))
}

pub async fn roll_back(node: Node, Path(name): Path<String>, Body(body): Body<RollBack>) -> Answer<MigrationStatus> {
    let RollBack { to } = body;
    tracing::info!(target: "audit", namespace = name, to, "rolling back migration");
    Ok(Json(node.migrations.roll_back(&name, to.map(phase_of).transpose()?).await?))
}

pub async fn pause(node: Node, Path(name): Path<String>, Body(body): Body<PauseMigration>) -> Answer<MigrationStatus> {
    Ok(Json(node.migrations.pause(&name, body.paused).await?))
}

pub async fn verify(
    node: Node,
    Path(name): Path<String>,
    Body(body): Body<VerifyMigration>,
) -> Answer<MigrationStatus> {
    Ok(Json(node.migrations.verify(&name, body.sessions).await?))
}

pub async fn unreadable(
    node: Node,
    Path(name): Path<String>,
    Body(body): Body<ListUnreadable>,
) -> Answer<UnreadablePage> {
    Ok(Json(node.migrations.unreadable(&name, body.from).await?))
}

pub async fn end(node: Node, Path(name): Path<String>) -> Answer<Done> {
    tracing::info!(target: "audit", namespace = name, "finishing migration");
    node.migrations.end(&name).await?;
    Ok(DONE)
}

fn phase_of(number: u8) -> Result<Phase, HttpError> {
    let unknown = || HttpError::new(StatusCode::BAD_REQUEST, "invalid migration phase: use 1 to 5", "");
    Phase::of(number).ok_or_else(unknown)
}

impl From<MigrationError> for HttpError {
    fn from(error: MigrationError) -> Self {
        let status = match error {
            MigrationError::Namespace(refusal) => return refusal.into(),
            MigrationError::Unavailable(error) => return error.into(),
            MigrationError::None(_) => StatusCode::NOT_FOUND,
            MigrationError::Phase(_) | MigrationError::Setting(_) | MigrationError::Store { .. } => {
                StatusCode::BAD_REQUEST
            }
            MigrationError::Begun(_)
            | MigrationError::NotEmpty { .. }
            | MigrationError::Obstacles(_)
            | MigrationError::Blocked(_) => StatusCode::CONFLICT,
        };
        Self::new(status, &error.to_string(), "")
    }
}
