//! The errors of a handler's session, and what a browser is told of each.

use crate::{Error, Reason};
use axum_core::{
    body::Body,
    response::{IntoResponse, Response},
};
use http::{
    HeaderValue, StatusCode,
    header::{CONTENT_TYPE, RETRY_AFTER},
};
use std::any::Any;

/// The error of a session operation in a handler. Returned from an axum handler, it becomes a response that reveals no
/// internal details and carries the error in its extensions.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum SessionError {
    /// The call to the store failed.
    #[error(transparent)]
    Store(#[from] Error),
    /// The value under `key` cannot be deserialized as the requested type, or the given value cannot be serialized as
    /// JSON.
    #[error("cannot serialize or deserialize the session value {key:?}: {cause}")]
    Value {
        /// The key.
        key: String,
        /// The JSON error message.
        cause: String,
    },
    /// The change needs to set a cookie, but the response was already sent.
    #[error("cannot set the session cookie after the response was sent: change the session before the handler returns")]
    TooLate,
}

impl SessionError {
    /// Returns the HTTP status for this error.
    pub fn status(&self) -> StatusCode {
        match self {
            Self::Store(Error::Unavailable { .. }) => StatusCode::SERVICE_UNAVAILABLE,
            // The user logged out, or in, while the request was under way: it can be repeated.
            Self::Store(Error::Gone | Error::Conflict { .. }) => StatusCode::CONFLICT,
            Self::Store(Error::Refused { reason: Reason::ForgedForm, .. }) => StatusCode::FORBIDDEN,
            Self::Store(Error::Revoked { .. }) => StatusCode::UNAUTHORIZED,
            Self::Store(Error::Refused { reason: Reason::NamespaceFull, .. }) => StatusCode::SERVICE_UNAVAILABLE,
            Self::Store(
                Error::Exists | Error::TooLarge { .. } | Error::ForgedId | Error::Locked(_) | Error::Refused { .. },
            )
            | Self::Value { .. }
            | Self::TooLate => StatusCode::INTERNAL_SERVER_ERROR,
        }
    }

    /// What a visitor may read of the error.
    fn text(&self) -> &'static str {
        match self.status() {
            StatusCode::SERVICE_UNAVAILABLE => {
                "Your session cannot be reached at the moment. Please try again shortly.\n"
            }
            StatusCode::CONFLICT => {
                "You logged in or out in the meantime, so this change was not saved. Please reload the page.\n"
            }
            StatusCode::UNAUTHORIZED => "You have been logged out on all devices. Please log in again.\n",
            StatusCode::FORBIDDEN => "This form is no longer valid. Please load the page again.\n",
            _ if matches!(self, Self::Store(Error::TooLarge { .. })) => {
                "This change was not saved because your session would be too large.\n"
            }
            _ => "An internal error occurred while handling your session.\n",
        }
    }

    /// A response that tells of the error. Only axum's body is known to take a text; others stay empty.
    pub(super) fn response<B: Default + 'static>(self) -> http::Response<B> {
        let mut response = http::Response::new(B::default());
        *response.status_mut() = self.status();
        if let Some(body) = (response.body_mut() as &mut dyn Any).downcast_mut::<Body>() {
            *body = self.text().into();
            response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
        }
        if self.status() == StatusCode::SERVICE_UNAVAILABLE {
            response.headers_mut().insert(RETRY_AFTER, HeaderValue::from_static("1"));
        }
        response.extensions_mut().insert(self);
        response
    }
}

impl IntoResponse for SessionError {
    fn into_response(self) -> Response {
        if self.status().is_server_error() {
            tracing::warn!(error = %self, "request failed with a session error");
        }
        self.response()
    }
}
