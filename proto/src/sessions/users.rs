//! The calls about the sessions of one user.

use super::{
    Malformed,
    session::{boxed, owner_text},
    v1::{self, end_user_sessions_request::Selection as Selected},
};
use bytes::Bytes;
use sojourn_core::{
    logins::{EndCause, Selection, handle},
    query::Line,
};

/// Lists a user's sessions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListUserSessions {
    /// The user; not empty.
    pub user: Box<[u8]>,
    /// The id of the caller's own session; may be empty.
    pub current_id: Box<[u8]>,
}

/// Ends some of them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EndUserSessions {
    /// The user; not empty.
    pub user: Box<[u8]>,
    /// Which sessions.
    pub selection: Selection,
}

/// Asks why a session has ended.
#[derive(Clone, PartialEq, Eq)]
pub struct GetEndCause {
    /// The session's id.
    pub id: Box<[u8]>,
}

impl TryFrom<v1::GetEndCauseRequest> for GetEndCause {
    type Error = Malformed;

    fn try_from(v1::GetEndCauseRequest { id }: v1::GetEndCauseRequest) -> Result<Self, Malformed> {
        if id.is_empty() { Err(Malformed("the id must not be empty".to_owned())) } else { Ok(Self { id: boxed(&id) }) }
    }
}

impl From<Option<EndCause>> for v1::GetEndCauseResponse {
    fn from(cause: Option<EndCause>) -> Self {
        let cause = match cause {
            None => v1::EndCause::Unspecified,
            Some(EndCause::Expired) => v1::EndCause::Expired,
            Some(EndCause::Renamed) => v1::EndCause::Renamed,
            Some(EndCause::Revoked) => v1::EndCause::Revoked,
            Some(EndCause::Logout) => v1::EndCause::Logout,
            Some(EndCause::Limit) => v1::EndCause::Limit,
            Some(EndCause::Deleted) => v1::EndCause::Deleted,
        };
        Self { cause: cause.into() }
    }
}

impl TryFrom<v1::ListUserSessionsRequest> for ListUserSessions {
    type Error = Malformed;

    fn try_from(
        v1::ListUserSessionsRequest { user, current_id }: v1::ListUserSessionsRequest,
    ) -> Result<Self, Malformed> {
        Ok(Self { user: checked_user(&user)?, current_id: boxed(&current_id) })
    }
}

impl TryFrom<v1::EndUserSessionsRequest> for EndUserSessions {
    type Error = Malformed;

    fn try_from(v1::EndUserSessionsRequest { user, selection }: v1::EndUserSessionsRequest) -> Result<Self, Malformed> {
        let selection = match selection {
            Some(Selected::Handle(handle)) => Selection::Handle(handle),
            Some(Selected::ExceptId(id)) if !id.is_empty() => Selection::Except(vec![boxed(&id)]),
            Some(Selected::Label(v1::Label { name, value })) => Selection::Label {
                name: owner_text("a label name", &name)?,
                value: owner_text("a label value", &value)?,
            },
            _ => {
                return Err(Malformed(
                    "set `handle`, `except_id` or `label`; to end all sessions, use `Revoke`".to_owned(),
                ));
            }
        };
        Ok(Self { user: checked_user(&user)?, selection })
    }
}

fn checked_user(user: &Bytes) -> Result<Box<[u8]>, Malformed> {
    if user.is_empty() { Err(Malformed("the user must not be empty".to_owned())) } else { owner_text("the user", user) }
}

/// What applications see of a line that shows its last use. `region` is the name of its home.
pub fn user_session(Line { id, view }: &Line, current_id: &[u8], region: String) -> v1::UserSession {
    v1::UserSession {
        handle: handle(id),
        current: **id == *current_id,
        created_at_ms: view.login_time(),
        last_used_at_ms: view.written,
        region,
        labels: view.owner.clone().map(|owner| v1::Owner::from(*owner).labels).unwrap_or_default(),
    }
}
