//! Lists and ends the sessions of one user.

use crate::{Client, Error, SessionId};
use bytes::Bytes;
use sojourn_proto::sessions::v1::{self, end_user_sessions_request::Selection};
use std::collections::BTreeMap;

/// One of a user's sessions, without its id or fields. Times are in ms since the Unix epoch.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct UserSession {
    /// The [handle](SessionId::handle) of its id. It is safe to display.
    pub handle: String,
    /// The time of the login, if the namespace records it, or else of the session's creation.
    pub created_at_ms: u64,
    /// The last use that the answering region knows of.
    pub last_used_at_ms: u64,
    /// The name of its home region.
    pub region: String,
    /// Its labels.
    pub labels: BTreeMap<Bytes, Bytes>,
}

/// Why a session has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum EndCause {
    /// Its idle or its absolute deadline has passed.
    Expired,
    /// It got another id.
    Renamed,
    /// Its user was revoked.
    Revoked,
    /// A call for some of its user's sessions has ended it, usually from another device.
    Logout,
    /// Its user had more sessions than the namespace allows.
    Limit,
    /// Any other deletion.
    Deleted,
}

impl Client {
    /// Lists a user's sessions in all regions and residency areas, newest first.
    ///
    /// # Errors
    /// [`Error::Refused`] if the namespace cannot find its sessions' users, or an upgrade to 0.6.0 is not finalized.
    pub async fn user_sessions(&self, user: impl AsRef<[u8]>) -> Result<Vec<UserSession>, Error> {
        let request =
            v1::ListUserSessionsRequest { user: Bytes::copy_from_slice(user.as_ref()), current_id: Bytes::new() };
        let listed = self.call_everywhere(request).await?.sessions.into_iter().map(|session| {
            let v1::UserSession { handle, current: _, created_at_ms, last_used_at_ms, region, labels } = session;
            let labels = labels.into_iter().map(|label| (label.name, label.value)).collect();
            UserSession { handle, created_at_ms, last_used_at_ms, region, labels }
        });
        Ok(listed.collect())
    }

    /// Deletes the session with this handle, if it is the user's. Returns whether the last attempt deleted it.
    ///
    /// # Errors
    /// As [`Client::user_sessions`].
    pub async fn end_user_session(&self, user: impl AsRef<[u8]>, handle: &str) -> Result<bool, Error> {
        Ok(self.end_selected(user.as_ref(), Selection::Handle(handle.to_owned())).await? > 0)
    }

    /// Deletes all sessions of a user but `current`. Returns how many the last attempt deleted.
    ///
    /// # Errors
    /// As [`Client::user_sessions`]. Some sessions may already have been deleted.
    pub async fn end_other_sessions(&self, user: impl AsRef<[u8]>, current: &SessionId) -> Result<u64, Error> {
        self.end_selected(user.as_ref(), Selection::ExceptId(current.to_wire())).await
    }

    /// Deletes the sessions of a user that have this label, such as the `sid` of an OpenID Connect back-channel logout. Returns how
    /// many the last attempt deleted.
    ///
    /// # Errors
    /// As [`Client::end_other_sessions`]. Servers before 0.7.0 refuse it.
    pub async fn end_sessions_with_label(
        &self,
        user: impl AsRef<[u8]>,
        name: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
    ) -> Result<u64, Error> {
        let (name, value) = (Bytes::copy_from_slice(name.as_ref()), Bytes::copy_from_slice(value.as_ref()));
        self.end_selected(user.as_ref(), Selection::Label(v1::Label { name, value })).await
    }

    /// Why a session has ended. `None` if it is live, or the region no longer has its tombstone.
    ///
    /// # Errors
    /// No node answers, or the server is older than 0.7.0.
    pub async fn end_cause(&self, id: &SessionId) -> Result<Option<EndCause>, Error> {
        Ok(match self.call_everywhere(v1::GetEndCauseRequest { id: id.to_wire() }).await?.cause() {
            v1::EndCause::Unspecified => None,
            v1::EndCause::Expired => Some(EndCause::Expired),
            v1::EndCause::Renamed => Some(EndCause::Renamed),
            v1::EndCause::Revoked => Some(EndCause::Revoked),
            v1::EndCause::Logout => Some(EndCause::Logout),
            v1::EndCause::Limit => Some(EndCause::Limit),
            v1::EndCause::Deleted => Some(EndCause::Deleted),
        })
    }

    async fn end_selected(&self, user: &[u8], selection: Selection) -> Result<u64, Error> {
        let request = v1::EndUserSessionsRequest { user: Bytes::copy_from_slice(user), selection: Some(selection) };
        Ok(self.end_many(request).await?.ended)
    }
}
