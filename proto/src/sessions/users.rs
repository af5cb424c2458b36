//! The calls about the sessions of one user.

use super::{
    Malformed,
    session::{boxed, owner_text},
    v1::{self, end_user_sessions_request::Selection as Selected},
};
use bytes::Bytes;
use sojourn_core::{
    logins::{Selection, handle},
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
            _ => return Err(Malformed("set `handle` or `except_id`; to end all sessions, use `Revoke`".to_owned())),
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
