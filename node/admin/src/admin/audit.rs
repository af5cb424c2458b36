//! The audit log of the node that is asked: recording what is asked of it, and showing that.

use super::{Answer, HttpError, Node};
use crate::api::{
    Problem,
    audit::{AuditPage, AuditQuery, VerifiedAudit},
};
use crate::operation::{
    Operation,
    action::{Action, Kind},
};
use axum::{
    Extension, Json,
    body::{Body, Bytes, to_bytes},
    extract::{
        Query, RawPathParams, Request, State,
        rejection::{QueryRejection, RawPathParamsRejection},
    },
    http::StatusCode,
    middleware::Next,
    response::{IntoResponse, Response},
};
use futures::{StreamExt, stream};
use serde_json::value::RawValue;
use sojourn_gateway::{
    access::Caller,
    audit::{Audit, AuditError, Entry, Fields, Outcome, Page, Wanted, Who, target},
    notation::unescape,
};

/// How much of a request is read to find out what it concerns, in bytes. All requests but imports are smaller.
const HEAD_BYTES_MAX: usize = 2 << 20;

/// The longest answer that says why something was refused, in bytes.
const PROBLEM_BYTES_MAX: usize = 1 << 20;

pub async fn show(node: Node, query: Result<Query<AuditQuery>, QueryRejection>) -> Answer<AuditPage> {
    let Query(AuditQuery { after, limit, who, action, since }) =
        query.map_err(|error| HttpError::new(error.status(), &error.body_text(), ""))?;
    let Page { lines, last, more } = node.audit.page(Wanted { after, limit, who, action, since }).await?;
    // They were read as JSON before.
    let lines = lines.into_iter().filter_map(|line| RawValue::from_string(line).ok()).collect();
    Ok(Json(AuditPage { node: node.audit.node().to_owned(), lines, last, more }))
}

pub async fn verify(node: Node) -> Answer<VerifiedAudit> {
    Ok(Json(VerifiedAudit { node: node.audit.node().to_owned(), report: node.audit.verify().await? }))
}

/// Records what a request does. Without a line in the log, nothing is changed and no contents are shown.
pub(super) async fn record(
    State((node, operation)): State<(Node, &'static Operation)>,
    Extension(caller): Extension<Caller>,
    path: Result<RawPathParams, RawPathParamsRejection>,
    request: Request,
    next: Next,
) -> Result<Response, HttpError> {
    let Some(action) = operation.action_for(request.method()) else {
        return Ok(next.run(request).await);
    };
    let name = caller.name.as_deref().unwrap_or(Who::LOCAL).to_owned();
    let who = Who { name, role: caller.role.name().to_owned(), address: caller.address };
    let (request, head) = peek(request).await;
    let fields = Fields::of(&head);
    let are_nameless = fields.are_nameless;
    if let Kind::Read(only_with) = action.kind
        && !are_nameless
        && !only_with.is_empty()
        && !only_with.iter().any(|field| fields.is_set(field))
    {
        return Ok(next.run(request).await);
    }
    // Users are named as where they are created.
    let kind = if action.name.starts_with("user.") { "name" } else { "namespace" };
    let named = path.iter().flatten().map(|(_, name)| (kind, name)).next();
    let target = target(fields, named, |namespace, id| pseudonym(&node, namespace, id));
    let entry = Entry { who, action: action.name, target, outcome: Outcome::Begun, reason: String::new() };
    let work = async move { if are_nameless { nameless().into_response() } else { next.run(request).await } };
    carry_out(&node.audit, action, entry, work).await
}

/// The log has to say what a request concerns.
fn nameless() -> HttpError {
    let error = "the request contains a JSON array where an object is expected";
    HttpError::new(StatusCode::UNPROCESSABLE_ENTITY, error, "send a JSON object with named fields")
}

async fn carry_out(
    audit: &Audit,
    action: Action,
    entry: Entry,
    work: impl Future<Output = Response>,
) -> Result<Response, HttpError> {
    let write = async |entry: &Entry| {
        if action.is_paged { audit.record_first(entry).await } else { audit.record(entry.clone()).await.map(Some) }
    };
    match action.kind {
        Kind::Write => {
            let begun = write(&entry).await?;
            let (response, ended) = ended(work.await, entry).await;
            match begun {
                Some(begun) => audit.conclude(begun, ended),
                None => audit.note(ended),
            }
            Ok(response)
        }
        Kind::Read(_) => {
            let (response, ended) = ended(work.await, entry).await;
            if write(&ended).await?.is_none() {
                audit.note(ended);
            }
            Ok(response)
        }
    }
}

/// Reads the beginning of the body, and gives the request back with all of it.
async fn peek(request: Request) -> (Request, Vec<u8>) {
    let (parts, body) = request.into_parts();
    let mut rest = body.into_data_stream().fuse();
    let (mut head, mut read) = (Vec::new(), Vec::<Result<Bytes, axum::Error>>::new());
    while head.len() < HEAD_BYTES_MAX {
        let Some(bytes) = rest.next().await else { break };
        let is_broken = bytes.is_err();
        head.extend_from_slice(bytes.as_deref().unwrap_or_default());
        read.push(bytes);
        if is_broken {
            break;
        }
    }
    (Request::from_parts(parts, Body::from_stream(stream::iter(read).chain(rest))), head)
}

/// The hash under which `sojourn session list` shows a session, too.
fn pseudonym(node: &Node, namespace: &str, id: &str) -> String {
    let region = node.backend.region();
    // There are no sessions in a namespace that does not exist.
    let namespace = region.namespace(namespace).ok();
    namespace.map_or_else(|| "?".to_owned(), |namespace| region.mint_key.pseudonym(namespace, &unescape(id)))
}

/// How an action ended, by its answer.
async fn ended(response: Response, begun: Entry) -> (Response, Entry) {
    let status = response.status();
    if !status.is_client_error() && !status.is_server_error() {
        return (response, Entry { outcome: Outcome::Done, ..begun });
    }
    let (parts, body) = response.into_parts();
    let body = to_bytes(body, PROBLEM_BYTES_MAX).await.unwrap_or_default();
    let reason = match serde_json::from_slice(&body) {
        // This quotes what it does not understand, which may be an id.
        _ if status == StatusCode::UNPROCESSABLE_ENTITY => "the request was not understood".to_owned(),
        Ok(Problem { error, .. }) => error,
        Err(_) => status.to_string(),
    };
    let outcome = if status.is_client_error() { Outcome::Refused } else { Outcome::Failed };
    (Response::from_parts(parts, body.into()), Entry { outcome, reason, ..begun })
}

impl From<AuditError> for HttpError {
    fn from(error: AuditError) -> Self {
        let status = match error {
            AuditError::Full(_) => StatusCode::INSUFFICIENT_STORAGE,
            AuditError::Disk { .. } | AuditError::Closed => StatusCode::SERVICE_UNAVAILABLE,
        };
        Self::new(status, &error.to_string(), error.mend())
    }
}
