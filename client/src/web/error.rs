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

/// Why something could not be done with the visitor's session. As the error of an axum handler it becomes a response
/// whose text tells nothing about the inside, and that carries the error in its extensions.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum SessionError {
    /// The store did not do it.
    #[error(transparent)]
    Store(#[from] Error),
    /// The value under `key` cannot be read as the type that was asked for, or the given value cannot be stored as
    /// JSON.
    #[error("the session's value {key:?} does not fit: {cause}")]
    Value {
        /// The key.
        key: String,
        /// What JSON says.
        cause: String,
    },
    /// The change came after the response, which alone could have given the browser its cookie.
    #[error("a session cannot begin after the response was sent: change it before the handler returns")]
    TooLate,
}

impl SessionError {
    /// The status of the response that tells of the error.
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
                "You have logged in or out meanwhile, so this was not saved. Please load the page again.\n"
            }
            StatusCode::UNAUTHORIZED => "You were logged out everywhere meanwhile. Please log in again.\n",
            StatusCode::FORBIDDEN => "This form is no longer valid. Please load the page again.\n",
            _ if matches!(self, Self::Store(Error::TooLarge { .. })) => "This is more than your session can hold.\n",
            _ => "This site has made a mistake with your session.\n",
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
            tracing::warn!(error = %self, "a request has failed for its session");
        }
        self.response()
    }
}
