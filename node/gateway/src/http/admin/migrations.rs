//! Migrations of namespaces from other stores.

use super::{Answer, Body, HttpError};
use crate::http::{
    Node,
    api::{
        AdvanceMigration, BeginMigration, CheckStore, CheckedFor, Done, ListUnreadable, MigrationList, PauseMigration,
        RollBack, VerifyMigration,
    },
};
use axum::{
    Json,
    extract::{Path, Query, State},
    http::StatusCode,
};
use sojourn_core::migration::Phase;
use sojourn_migrate::{MigrationError, MigrationStatus, StoreStatus, UnreadablePage};

pub async fn list(State(node): State<Node>) -> Answer<MigrationList> {
    Ok(Json(MigrationList { migrations: node.migrations.list().await? }))
}

pub async fn show(State(node): State<Node>, Path(name): Path<String>) -> Answer<MigrationStatus> {
    Ok(Json(node.migrations.status(&name).await?))
}

pub async fn check(
    State(node): State<Node>,
    Query(CheckedFor { namespace, phase }): Query<CheckedFor>,
    body: Body<CheckStore>,
) -> Answer<StoreStatus> {
    let Json(CheckStore { store }) = body?;
    Ok(Json(node.migrations.check(namespace.as_deref(), &store, phase_of(phase)?).await?))
}

pub async fn begin(State(node): State<Node>, body: Body<BeginMigration>) -> Answer<MigrationStatus> {
    let Json(BeginMigration { namespace, store, phase, force }) = body?;
    tracing::info!(target: "audit", namespace, phase, force, "a migration is to begin");
    Ok(Json(node.migrations.begin(&namespace, store, phase_of(phase)?, force).await?))
}

pub async fn advance(
    State(node): State<Node>,
    Path(name): Path<String>,
    body: Body<AdvanceMigration>,
) -> Answer<MigrationStatus> {
    let Json(AdvanceMigration { percent, force }) = body?;
    tracing::info!(target: "audit", namespace = name, percent, force, "a migration is to advance");
    Ok(Json(node.migrations.advance(&name, percent, force).await?))
}

pub async fn roll_back(
    State(node): State<Node>,
    Path(name): Path<String>,
    body: Body<RollBack>,
) -> Answer<MigrationStatus> {
    let Json(RollBack { to }) = body?;
    tracing::info!(target: "audit", namespace = name, to, "a migration is to return");
    Ok(Json(node.migrations.roll_back(&name, to.map(phase_of).transpose()?).await?))
}

pub async fn pause(
    State(node): State<Node>,
    Path(name): Path<String>,
    body: Body<PauseMigration>,
) -> Answer<MigrationStatus> {
    let Json(PauseMigration { paused }) = body?;
    Ok(Json(node.migrations.pause(&name, paused).await?))
}

pub async fn verify(
    State(node): State<Node>,
    Path(name): Path<String>,
    body: Body<VerifyMigration>,
) -> Answer<MigrationStatus> {
    let Json(VerifyMigration { sessions }) = body?;
    Ok(Json(node.migrations.verify(&name, sessions).await?))
}

pub async fn unreadable(
    State(node): State<Node>,
    Path(name): Path<String>,
    body: Body<ListUnreadable>,
) -> Answer<UnreadablePage> {
    let Json(ListUnreadable { from }) = body?;
    Ok(Json(node.migrations.unreadable(&name, from).await?))
}

pub async fn end(State(node): State<Node>, Path(name): Path<String>) -> Answer<Done> {
    tracing::info!(target: "audit", namespace = name, "a migration is to end");
    node.migrations.end(&name).await?;
    Ok(Json(Done { done: true }))
}

fn phase_of(number: u8) -> Result<Phase, HttpError> {
    let unknown = || HttpError::new(StatusCode::BAD_REQUEST, "there are the phases 1 to 5", "");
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
