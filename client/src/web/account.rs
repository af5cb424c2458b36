//! Logging in and out.

use super::{
    Session, SessionError,
    devices::{BROWSER, COUNTRY, browser},
    shared::Shared,
    state::{Live, State},
};
use crate::{Error, Filter, Owner, Session as Record, SessionId, clock::boot_time};
use bytes::Bytes;
use sojourn_proto::sessions::{IMPERSONATES_LABEL, LABELS_MAX, v1};
use std::time::Duration;

/// The label with the handle that a session had before its login.
pub(super) const FROM: &str = "sojourn.from";

/// For how long a second login with the same cookie finds the session of the first, in ms.
const REPEATED_WITHIN_MS: u64 = 60_000;

/// How long the copy of a session takes from another region, as a rule.
const COPIED_WITHIN: Duration = Duration::from_millis(300);

/// How often it is asked how long ago a user was revoked. An answer that was slow makes it seem to be less.
const ASKED_MAX: usize = 3;

impl Session {
    /// Returns the logged-in user, if any, or the user being [impersonated](Session::impersonate).
    ///
    /// # Errors
    /// Fails if the store is unreachable.
    pub async fn user(&self) -> Result<Option<String>, SessionError> {
        Ok(self.shared.read().await?.user().map(|user| text(&user)))
    }

    /// Logs a user in and changes the session id, which prevents session fixation.
    ///
    /// The session keeps its values unless it belonged to another user. The user and this request's changes are saved
    /// atomically: on failure, the session is unchanged. If a login form is submitted twice, both requests get the same
    /// session.
    ///
    /// You can attach labels:
    ///
    /// ```no_run
    /// # use sojourn_client::{Owner, web::{Session, SessionError}};
    /// # async fn example(session: Session) -> Result<(), SessionError> {
    /// // Check the password here.
    /// session.login(Owner::from("user-7").label("by", "password")).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// Fails if the store is unreachable, or with [`Error::Revoked`] if another request revoked the user after this
    /// request arrived. For a multi-request login, pass the [`Login`](crate::Login) from the first request.
    pub async fn login(&self, user: impl Into<Owner>) -> Result<(), SessionError> {
        let mut state = self.shared.read().await?;
        let logged_in = self.shared.log_in(&mut state, user.into()).await;
        if logged_in.is_err() {
            // They may say who is logged in, or what that user may do.
            state.drop_changes();
        }
        logged_in
    }

    /// Rotates the session id, for example before a purchase. The old id stops working, also for requests that the
    /// browser sends before it receives this response.
    ///
    /// # Errors
    /// Fails if the store is unreachable, or if the session was deleted or expired in the meantime.
    pub async fn renew_id(&self) -> Result<(), SessionError> {
        let mut state = self.shared.read_at_home().await?;
        match state.live {
            _ if state.is_answered => Err(SessionError::TooLate),
            Some(_) => self.shared.rename(&mut state, None).await,
            None => Ok(()),
        }
    }

    /// Lets the logged-in user act as another user: [`Session::user`] returns that user until
    /// [`Session::stop_impersonating`]. The application must authorize this itself. The audit log records both users.
    ///
    /// The session gets a new id and keeps its values. It still belongs to the impersonator: revoking the impersonator
    /// deletes it, and it does not appear among the other user's devices.
    ///
    /// # Errors
    /// Fails if the store is unreachable or no user is logged in.
    pub async fn impersonate(&self, user: impl AsRef<[u8]>) -> Result<(), SessionError> {
        let mut state = self.shared.read_at_home().await?;
        let nobody = || Error::malformed("impersonation requires a logged-in user");
        let owner = state.owner().cloned().ok_or_else(nobody)?;
        if state.is_answered {
            return Err(SessionError::TooLate);
        }
        self.shared.rename(&mut state, Some(owner.label(IMPERSONATES_LABEL, user))).await
    }

    /// Returns the real user during an impersonation, and `None` otherwise.
    ///
    /// # Errors
    /// Fails if the store is unreachable.
    pub async fn impersonator(&self) -> Result<Option<String>, SessionError> {
        let state = self.shared.read().await?;
        Ok(state.owner().filter(|owner| impersonated(owner).is_some()).map(|owner| text(&owner.user)))
    }

    /// Ends an impersonation, if any, and makes the [impersonator](Session::impersonator) the session's user again.
    ///
    /// # Errors
    /// Fails if the store is unreachable.
    pub async fn stop_impersonating(&self) -> Result<(), SessionError> {
        if self.impersonator().await?.is_some() { self.impersonate("").await } else { Ok(()) }
    }

    /// Logs out by deleting this session. In-flight requests cannot recreate it.
    ///
    /// # Errors
    /// Fails if the store is unreachable. The session may then still exist.
    pub async fn destroy(&self) -> Result<(), SessionError> {
        let mut state = self.shared.read_at_home().await?;
        self.shared.end(&mut state).await?;
        state.changes.clear();
        Ok(())
    }

    /// Revokes the user: deletes all of the user's sessions in all regions, including this one, and rejects logins in
    /// progress. Returns the number of sessions deleted.
    ///
    /// # Errors
    /// As [`Client::revoke`](crate::Client::revoke).
    pub async fn log_out_everywhere(&self) -> Result<u64, SessionError> {
        let user = self.shared.read().await?.user();
        let Some(user) = user else {
            self.destroy().await?;
            return Ok(0);
        };
        let revoked = self.shared.client.revoke(&user).await?;
        self.shared.revoked.lock().insert(user.clone(), revoked.revocation_epoch);
        let mut state = self.shared.read().await?;
        if state.outage.is_some() && state.owner().is_some_and(|owner| owner.user == user) {
            // The revocation has ended it, also for a home that hears of that later.
            (state.live, state.outage) = (None, None);
        }
        drop(state);
        self.destroy().await?;
        Ok(revoked.destroyed)
    }
}

impl State {
    /// The user as whom the request acts.
    pub(super) fn user(&self) -> Option<Bytes> {
        self.owner().map(|owner| impersonated(owner).unwrap_or(&owner.user).clone())
    }

    /// Who is logged in.
    fn owner(&self) -> Option<&Owner> {
        self.live.as_ref()?.owner.as_ref().filter(|owner| !owner.user.is_empty())
    }
}

impl Shared {
    async fn log_in(&self, state: &mut State, owner: Owner) -> Result<(), SessionError> {
        if let Some(outage) = &state.outage {
            return Err(outage.clone().into());
        }
        let owner = self.completed(owner).await?;
        if state.owner().is_some_and(|before| before.user != owner.user) {
            self.end(state).await?;
        }
        let before = self.request.id.as_ref().filter(|_| !state.has_ended);
        let owner = labelled(owner, FROM, before.map(SessionId::handle));
        if state.live.is_some() {
            match self.rename(state, Some(owner.clone())).await {
                Err(SessionError::Store(Error::Gone)) => state.live = None,
                renamed => return renamed,
            }
        }
        if let Some(before) = before {
            state.live = self.heir(before, &owner.user).await?.map(|heir| Live::read(heir, self.client.now_ms()));
        }
        self.write(state, None, Some(owner)).await
    }

    /// Ends the session that the request came with or has begun.
    async fn end(&self, state: &mut State) -> Result<(), SessionError> {
        if let Some(live) = &state.live {
            self.client.destroy(&live.id).await?;
        }
        state.live = None;
        state.has_ended = true;
        Ok(())
    }

    /// The owner with the revocation epoch from when the request came, and with what names the device.
    async fn completed(&self, mut owner: Owner) -> Result<Owner, Error> {
        if owner.user.is_empty() {
            return Ok(owner);
        }
        let own = self.revoked.lock().get(&owner.user).copied();
        let (epoch, country) = match owner.revocation_epoch.or(own) {
            Some(epoch) if self.client.end_user.is_none() => (epoch, String::new()),
            Some(epoch) => (epoch, self.client.read_user(&owner.user).await?.country),
            None => self.unrevoked(&owner.user).await.map(|user| (user.revocation_epoch, user.country))?,
        };
        owner.revocation_epoch = Some(epoch);
        let owner =
            labelled(owner, BROWSER, self.request.user_agent.as_ref().and_then(|agent| browser(agent.as_bytes())));
        Ok(labelled(owner, COUNTRY, (!country.is_empty()).then_some(country)))
    }

    /// Reads a user who was not logged out everywhere since the request came. Who logs in is known only now, after the password was
    /// checked; so two spans of time are compared, for which this machine's clock need not agree with those of the nodes.
    async fn unrevoked(&self, user: &Bytes) -> Result<v1::ReadUserResponse, Error> {
        let mut revocation_epoch = 0;
        for _ in 0..ASKED_MAX {
            let read = self.client.read_user(user).await?;
            let came_ms_ago = boot_time().saturating_sub(self.request.at).as_millis();
            if read.revoked_ms_ago.is_none_or(|revoked_ms_ago| u128::from(revoked_ms_ago) >= came_ms_ago) {
                return Ok(read);
            }
            revocation_epoch = read.revocation_epoch;
        }
        Err(Error::Revoked { revocation_epoch })
    }

    /// The session that a login of the same user has just made of the one that this request came with. Only who has the user's
    /// password, too, comes here.
    async fn heir(&self, before: &SessionId, user: &Bytes) -> Result<Option<Record>, Error> {
        let handle = before.handle();
        let is_heir = |session: &Record| {
            let from = session.owner.as_ref().and_then(|owner| owner.labels.get(FROM.as_bytes()));
            from.is_some_and(|from| *from == handle)
                && session.created_at_ms + REPEATED_WITHIN_MS > self.client.now_ms()
        };
        let find = async || {
            Ok::<_, Error>(self.client.list(Filter::all().user(user)).collect().await?.into_iter().find(is_heir))
        };
        let mut heir = find().await?;
        // Lists show what a region has copied so far. Of a session that ended long ago, nothing is known any more.
        if heir.is_none() && self.client.token(before).is_some() && self.client.inner.options.memory.is_none() {
            tokio::time::sleep(COPIED_WITHIN).await;
            heir = find().await?;
        }
        match heir {
            Some(heir) => self.client.get(&heir.id).await,
            None => Ok(None),
        }
    }
}

fn impersonated(owner: &Owner) -> Option<&Bytes> {
    owner.labels.get(IMPERSONATES_LABEL.as_bytes()).filter(|user| !user.is_empty())
}

/// With a label of the layer, as far as those of the application leave room.
fn labelled(owner: Owner, name: &str, value: Option<String>) -> Owner {
    match value {
        Some(value) if owner.labels.len() < LABELS_MAX => owner.label(name, value),
        _ => owner,
    }
}

pub(super) fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}
