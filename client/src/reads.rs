//! How sessions are read, and how old what is read may be.

use crate::{Client, Error, Session, SessionId, clock::millis, error::Meaning, token::Token};
use bytes::Bytes;
use sojourn_proto::sessions::v1;
use std::time::Duration;

/// The consistency level of reads; see [`Client::reads`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Read {
    /// Reads the latest state, or one up to a second stale outside the session's home region. If the home region is
    /// unavailable, reads fail until failover completes, which takes about one lease period.
    #[default]
    Fresh,
    /// Accepts any replica within `max_age`, even if the home region is unavailable. A user who was logged out
    /// elsewhere may appear logged in for that long. Reads remain monotonic for this client.
    Stale {
        /// The maximum staleness. Use at least one second.
        max_age: Duration,
    },
}

impl Client {
    /// Reads a session from the nodes, whole or `only` some of its fields. Also returns what it shows, if a near cache may keep it.
    pub(crate) async fn read(
        &self,
        id: &SessionId,
        only: Option<Vec<Bytes>>,
    ) -> Result<(Option<Session>, Option<Token>), Error> {
        let (summary, fields) = (only.as_ref().is_some_and(Vec::is_empty), only.unwrap_or_default());
        let token = self.token(id).map_or_else(String::new, |token| token.to_string());
        let message = v1::GetRequest { id: id.to_wire(), fields, summary, token, stale_ms: self.stale.map(millis) };
        let v1::GetResponse { session, token, age_ms, token_abroad, watched_in } =
            self.call(Some(id.slot()), message).await?;
        self.inner.tokens.hear(id, if token_abroad.is_empty() { &token } else { &token_abroad });
        let is_watched = watched_in.is_empty() || self.near_cache().is_some_and(|cache| cache.hears(&watched_in));
        let session = session.map(|session| self.opened(Session { age_ms, ..Session::from(session) })).transpose()?;
        Ok((session, token.parse().ok().filter(|_| is_watched)))
    }

    /// Reads a session from whichever region answers first, with a copy that is not older than `max_age`.
    #[cfg(feature = "axum")]
    pub(crate) async fn get_anywhere(&self, id: &SessionId, max_age: Duration) -> Result<Option<Session>, Error> {
        let regions = self.nodes().answering_regions();
        if regions.is_empty() {
            return Err(crate::calls::unavailable(Duration::ZERO, 0, "no region is reachable"));
        }
        let asked = regions.iter().map(|region| {
            let mut client = self.reads(Read::Stale { max_age });
            client.asked_last = regions.iter().filter(|other| *other != region).cloned().collect();
            Box::pin(async move { client.read(id, None).await })
        });
        let ((session, _), _slower) = futures_util::future::select_ok(asked).await?;
        Ok(session)
    }

    /// The session with values as the application has written them.
    fn opened(&self, mut session: Session) -> Result<Session, Error> {
        if let Some(seal) = &self.inner.options.seal {
            seal.open(&mut session.fields)?;
        }
        Ok(session)
    }

    /// The error of a write as the application sees it. If a conflict's current record was too large for the error status, it is
    /// read in full.
    pub(crate) async fn explained(&self, id: &SessionId, failed: (Error, Meaning)) -> Error {
        let current = match failed {
            (Error::Conflict { .. }, Meaning::CurrentIsCut) => self.read(id, None).await.map(|read| read.0),
            (Error::Conflict { current }, _) => self.opened(*current).map(Some),
            (error, _) => return error,
        };
        match current {
            Ok(Some(current)) => Error::Conflict { current: Box::new(current) },
            Ok(None) => Error::Gone,
            Err(error) => error,
        }
    }
}
