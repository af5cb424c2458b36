//! Errors in JSON: what happened, and what to do about it.

use crate::api::{Done, Problem};
use axum::{
    Json,
    extract::{FromRequest, Request},
    http::{StatusCode, Uri},
    response::{IntoResponse, Response},
};
use serde::de::DeserializeOwned;
use sojourn_cluster::{admin::AdminError, backend::Unavailable};
use sojourn_core::{Refusal, ids::KeyError, region::RegionRefusal};
use sojourn_gateway::notation::SettingError;

/// The JSON body of a request. One that cannot be read is refused with an [`HttpError`].
pub struct Body<T>(pub T);

impl<T: DeserializeOwned, S: Send + Sync> FromRequest<S> for Body<T> {
    type Rejection = HttpError;

    async fn from_request(request: Request, state: &S) -> Result<Self, HttpError> {
        let read = Json::<T>::from_request(request, state).await;
        read.map(|Json(body)| Self(body)).map_err(|error| HttpError::new(error.status(), &error.body_text(), ""))
    }
}

/// What most handlers return.
pub type Answer<T> = Result<Json<T>, HttpError>;

/// The answer to a request that succeeded and returns no data.
pub const DONE: Json<Done> = Json(Done { done: true });

/// The answer to a request that failed.
#[derive(Debug)]
pub struct HttpError {
    status: StatusCode,
    problem: Problem,
}

impl HttpError {
    /// Creates the answer. `mend` says what to do about the error; it may be empty.
    pub fn new(status: StatusCode, error: &str, mend: &str) -> Self {
        Self { status, problem: Problem { error: error.to_owned(), mend: mend.to_owned() } }
    }

    /// The error and its fix in one line.
    pub fn text(&self) -> String {
        let Problem { error, mend } = &self.problem;
        if mend.is_empty() { error.clone() } else { format!("{error}; {mend}") }
    }

    /// The same with these sentences after its advice, each in a line of its own.
    #[must_use]
    pub fn with_notes(mut self, notes: &[String]) -> Self {
        notes.iter().for_each(|note| self.problem.mend.extend(["\n", note]));
        self
    }
}

impl IntoResponse for HttpError {
    fn into_response(self) -> Response {
        (self.status, Json(self.problem)).into_response()
    }
}

/// The error if a shard's answer is not of the kind that was asked for.
pub fn other_version() -> HttpError {
    HttpError::new(
        StatusCode::BAD_GATEWAY,
        "unexpected response from a node that runs a different version",
        "upgrade all nodes to the same version",
    )
}

/// Answers requests for unknown paths.
pub async fn unknown_path(uri: Uri) -> HttpError {
    HttpError::new(StatusCode::NOT_FOUND, &format!("there is no {} endpoint", uri.path()), "GET / lists the endpoints")
}

impl From<Unavailable> for HttpError {
    fn from(error: Unavailable) -> Self {
        let (status, mend) = match &error {
            Unavailable::NoLeader { .. } | Unavailable::HomeAway { .. } | Unavailable::Loading => {
                (StatusCode::SERVICE_UNAVAILABLE, "`sojourn cluster status` shows which nodes are missing")
            }
            Unavailable::NotCopied { .. } => {
                (StatusCode::SERVICE_UNAVAILABLE, "check that the other regions are up, then try again")
            }
            Unavailable::NotActing { .. } | Unavailable::WriteFailed { .. } => {
                (StatusCode::SERVICE_UNAVAILABLE, "`sojourn region status` shows the acting primary of each region")
            }
            Unavailable::OldStore { .. } => {
                (StatusCode::SERVICE_UNAVAILABLE, "`sojourn migrate status` shows the old store's error")
            }
            Unavailable::DiskFull => (StatusCode::INSUFFICIENT_STORAGE, "free disk space on the nodes"),
            Unavailable::Overloaded { .. } => (StatusCode::TOO_MANY_REQUESTS, ""),
            Unavailable::Undecided(_) => {
                (StatusCode::SERVICE_UNAVAILABLE, "`sojourn region status` shows which regions are reachable")
            }
            Unavailable::InUse { .. } | Unavailable::Refused(_) => (StatusCode::CONFLICT, ""),
        };
        Self::new(status, &error.to_string(), mend)
    }
}

impl From<RegionRefusal> for HttpError {
    fn from(refusal: RegionRefusal) -> Self {
        let status = match &refusal {
            RegionRefusal::UnknownNode(_) | RegionRefusal::UnknownNamespace(_) => StatusCode::NOT_FOUND,
            RegionRefusal::BadNamespaceName(_) => StatusCode::BAD_REQUEST,
            _ => StatusCode::CONFLICT,
        };
        Self::new(status, &refusal.to_string(), "")
    }
}

impl From<AdminError> for HttpError {
    fn from(error: AdminError) -> Self {
        match error {
            AdminError::Unavailable(error) => error.into(),
            AdminError::Refused(refusal) => refusal.into(),
            AdminError::UnknownGroup(_) => Self::new(StatusCode::NOT_FOUND, &error.to_string(), ""),
            AdminError::NoLeader(_) | AdminError::NoStanding => {
                Self::new(StatusCode::SERVICE_UNAVAILABLE, &error.to_string(), "")
            }
            error => Self::new(StatusCode::CONFLICT, &error.to_string(), ""),
        }
    }
}

impl From<Refusal> for HttpError {
    fn from(refusal: Refusal) -> Self {
        Self::new(StatusCode::CONFLICT, &refusal.to_string(), "")
    }
}

impl From<KeyError> for HttpError {
    fn from(error: KeyError) -> Self {
        Self::new(StatusCode::BAD_REQUEST, &error.to_string(), "")
    }
}

impl From<SettingError> for HttpError {
    fn from(error: SettingError) -> Self {
        Self::new(StatusCode::BAD_REQUEST, &error.to_string(), "`sojourn namespace set --help` lists all settings")
    }
}
