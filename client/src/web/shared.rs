//! Reads and writes the session of one request.

use super::{
    Degraded, Recovery, SessionError,
    cookie::CookieStyle,
    debug,
    kept::{Change, Kept, Winner},
    state::{Live, State},
    turns::Turns,
};
use crate::{
    Client, Error, Expiry, Owner, Reason, Session as Record, SessionId, Token, Version, revocations::Revocations,
};
use http::{Extensions, HeaderMap, HeaderValue};
use std::{net::IpAddr, sync::Arc, time::Duration};
use tokio::sync::{Mutex, MutexGuard};

/// How often a merge is tried while other requests are faster.
const MERGES_MAX: usize = 8;

/// What all clones of a request's `Session` share.
pub(super) struct Shared {
    pub client: Client,
    pub options: Arc<Options>,
    pub request: Received,
    pub state: Mutex<State>,
    pub revoked: Revocations,
}

impl AsRef<Revocations> for Shared {
    fn as_ref(&self) -> &Revocations {
        &self.revoked
    }
}

type FindAddress = dyn Fn(&HeaderMap, &Extensions) -> Option<IpAddr> + Send + Sync;

/// How the layer was set up.
#[derive(Clone, Default)]
pub(super) struct Options {
    pub cookie: CookieStyle,
    pub lifetime: Option<Duration>,
    pub address: Option<Arc<FindAddress>>,
    pub degraded: Option<Arc<Degraded>>,
    pub tells_saves: bool,
    pub turns: Arc<Turns>,
}

/// What the request says.
#[derive(Default)]
pub(super) struct Received {
    /// When it came, by [`crate::clock::boot_time`].
    pub at: Duration,
    pub user_agent: Option<HeaderValue>,
    pub id: Option<SessionId>,
    /// What the browser's last response showed of the session.
    pub seen: Option<Token>,
    /// What was changed while the store could not be reached, sealed.
    pub kept: Option<String>,
    /// What the tokens of forms are made of while there is no session.
    pub forms_secret: Option<String>,
}

impl Shared {
    /// The state, after asking the store if that has not been done.
    pub async fn read(&self) -> Result<MutexGuard<'_, State>, SessionError> {
        let mut state = self.state.lock().await;
        if state.is_read {
            return Ok(state);
        }
        state.brought = self.brought().unwrap_or_default();
        match self.find(!state.brought.is_empty()).await {
            Ok((record, outage)) => {
                state.live = record.map(|record| Live::read(record, self.client.now_ms()));
                state.outage = outage;
            }
            Err(Error::ForgedId | Error::Refused { reason: Reason::BadId, .. }) => {}
            Err(error @ Error::Unavailable { .. }) if self.options.degraded.is_some() => state.outage = Some(error),
            Err(error) => return Err(error.into()),
        }
        if !state.brought.is_empty() {
            self.recover(&mut state).await;
        }
        state.is_read = true;
        Ok(state)
    }

    /// The same for what only the session's home can do.
    pub async fn read_at_home(&self) -> Result<MutexGuard<'_, State>, SessionError> {
        let state = self.read().await?;
        state.outage.clone().map_or(Ok(state), |outage| Err(outage.into()))
    }

    fn brought(&self) -> Option<Kept> {
        self.options.degraded.as_ref()?.open(self.request.kept.as_ref()?, self.request.id.as_ref())
    }

    /// The session; if it is an old copy, with the reason.
    async fn find(&self, has_brought: bool) -> Result<(Option<Record>, Option<Error>), Error> {
        let Some(id) = &self.request.id else {
            if has_brought {
                // Whether it can be saved shows by asking for anything.
                self.in_time(None, self.client.begin_login("nobody")).await?;
            }
            return Ok((None, None));
        };
        if let Some(seen) = self.request.seen {
            self.client.resume(id, seen);
        }
        match &self.options.degraded {
            // Boxed, because its future is large and most sites have no use for it.
            Some(degraded) => Box::pin(degraded.read(&self.client, id)).await,
            None => Ok((self.client.get(id).await?, None)),
        }
    }

    /// Deals with what the browser has brought along. A merge is saved at once, and only over what it was made from.
    async fn recover(&self, state: &mut State) {
        let recovery = self.options.degraded.as_ref().map(|degraded| degraded.recovery).unwrap_or_default();
        for _ in 0..MERGES_MAX {
            if state.live.is_none() && state.outage.is_none() {
                // What was read from a session ends with it.
                state.brought.retain(|_, change| change.over.is_none());
            }
            match recovery {
                Recovery::Drop if state.outage.is_none() => return,
                Recovery::Ask if state.outage.is_none() => return state.waiting.clone_from(&state.brought),
                _ => state.merge(state.brought.clone(), Winner::Saved),
            }
            if state.changes.is_empty() || state.outage.is_some() {
                return;
            }
            let version = state.live.as_ref().map(|live| live.version);
            let Err(error) = Box::pin(self.save(state, version)).await else { return };
            state.changes.clear();
            state.waiting.clear();
            match error {
                SessionError::Store(Error::Conflict { current }) => {
                    state.live = Some(Live::read(*current, self.client.now_ms()))
                }
                SessionError::Store(Error::Gone) => state.live = None,
                // Trying it with each request would fail them all.
                error => {
                    tracing::warn!(%error, "failed to merge the changes that the browser kept during an outage into the session");
                    let lost =
                        |(key, change): (&String, &Change)| (key.clone(), Change { has_lost: true, ..change.clone() });
                    return state.waiting = state.brought.iter().map(lost).collect();
                }
            }
        }
        state.waiting.clone_from(&state.brought);
    }

    /// Makes a call within the time that a request may wait for the store.
    async fn in_time<T>(
        &self,
        id: Option<&SessionId>,
        call: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        match &self.options.degraded {
            Some(degraded) => degraded.in_time(id, call).await,
            None => call.await,
        }
    }

    /// Saves what was changed. If the store cannot be reached and the site goes on without it, the changes stay for the
    /// cookie.
    pub async fn save(&self, state: &mut State, over: Option<Version>) -> Result<(), SessionError> {
        match self.write(state, over, None).await {
            Err(SessionError::Store(error @ Error::Unavailable { .. })) if self.options.degraded.is_some() => {
                state.outage = Some(error);
                Ok(())
            }
            written => written,
        }
    }

    /// Writes what was changed to the session, or begins one with it.
    pub async fn write(
        &self,
        state: &mut State,
        over: Option<Version>,
        owner: Option<Owner>,
    ) -> Result<(), SessionError> {
        let patch = state.patch(self.options.lifetime, over, owner.clone());
        match &mut state.live {
            Some(live) => {
                let written = self.in_time(Some(&live.id), self.client.patch(&live.id, patch)).await?;
                // Without a condition others may have written in between, what is not known here.
                if over.is_some() {
                    live.version = written.version;
                }
                live.owner = owner.or(live.owner.take());
            }
            None if state.is_answered => return Err(SessionError::TooLate),
            None => {
                let new = patch.into_session(self.options.lifetime.map(Expiry::After));
                let created = self.in_time(None, self.client.create(new)).await?;
                let (id, version) = (created.id, created.version);
                state.live = Some(Live { id, version, owner, fields: Default::default(), needs_touch: false });
            }
        }
        self.saved(state);
        Ok(())
    }

    /// Gives the session another id, and with it what was changed and perhaps another owner, in one step.
    pub async fn rename(&self, state: &mut State, owner: Option<Owner>) -> Result<(), SessionError> {
        let patch = state.patch(self.options.lifetime, None, owner.clone());
        let live = state.live.as_mut().ok_or(Error::Gone)?;
        let (created, changed) = self.client.renamed_with(&live.id, patch).await?;
        live.id = created.id;
        if !changed && (owner.is_some() || !state.changes.is_empty()) {
            return self.write(state, None, owner).await;
        }
        live.owner = owner.or(live.owner.take());
        self.saved(state);
        Ok(())
    }

    fn saved(&self, state: &mut State) {
        if let Some(live) = state.live.as_ref().filter(|_| self.options.tells_saves) {
            debug::tell(&live.fields, &state.changes);
        }
        state.saved();
    }
}
