//! The end of a request: saves what it has changed, and tells the browser what it must know of the session.

use super::{
    degraded::KEPT_FOR,
    shared::{Options, Shared},
    state::{REMEMBERED, State},
};
use crate::{Error, SessionId};
use http::{HeaderName, HeaderValue, Response, header::SET_COOKIE};
use std::time::Duration;

/// For how long browsers keep the cookie of a session that outlives them: the longest that they do. The store decides
/// when the session ends.
const COOKIE_FOR: Duration = Duration::from_secs(400 * 86_400);

/// Beside the session's cookie: what the last response showed, so that the next request sees no less in whatever
/// region. After this time all regions have it.
pub(super) const SEEN: &str = "-seen";
const SEEN_FOR: Duration = Duration::from_secs(10);

/// Beside the session's cookie: what was changed while the store could not be reached.
pub(super) const KEPT: &str = "-kept";

/// Instead of the session's cookie: what the tokens of forms are made of.
pub(super) const FORMS: &str = "-forms";

/// The header of responses that were made without the store.
const DEGRADED: HeaderName = HeaderName::from_static("x-session-degraded");

/// Tells whether what was seen was seen of this session, and not of one that the browser had before.
pub(super) fn mark(id: &SessionId) -> String {
    format!("{:.8}.", id.handle())
}

impl Shared {
    /// Saves what the request has changed, and tells the browser. A response that claims success although something was not saved is
    /// replaced.
    pub async fn finish<B: Default + 'static>(&self, mut response: Response<B>) -> Response<B> {
        let mut state = self.state.lock().await;
        let is_due = state.outage.is_none() && !state.changes.is_empty();
        let mut error = if is_due { self.save(&mut state, None).await.err() } else { None };
        state.is_answered = true;
        if !state.is_read {
            return response;
        }
        if let Some(live) = state.live.as_ref().filter(|live| live.needs_touch && state.outage.is_none()) {
            let (client, id) = (self.client.clone(), live.id.clone());
            // Nobody waits for it: if it fails, the next request touches the session.
            tokio::spawn(async move { client.touch(&id).await.ok() });
        }
        let mut cookies: Vec<_> = self.session_cookies(&state).into_iter().flatten().collect();
        match self.kept_cookie(&state) {
            Ok(cookie) => cookies.extend(cookie),
            Err(outage) => error = Some(outage.into()),
        }
        cookies.extend(state.forms_secret.as_ref().and_then(|secret| self.options.cookie.set(FORMS, secret, None)));
        if let Some(error) = error {
            tracing::warn!(%error, "failed to save the request's session changes");
            if response.status().as_u16() < 400 {
                response = error.response();
            } else {
                response.extensions_mut().insert(error);
            }
        }
        for cookie in cookies {
            response.headers_mut().append(SET_COOKIE, cookie);
        }
        if state.is_degraded() {
            response.headers_mut().insert(DEGRADED, HeaderValue::from_static("true"));
        }
        response
    }

    /// The cookies of the session: only where something is new to the browser.
    fn session_cookies(&self, state: &State) -> [Option<HeaderValue>; 2] {
        let Options { cookie, lifetime, .. } = &*self.options;
        let Some(live) = &state.live else {
            let is_over = state.has_ended && self.request.id.is_some();
            return [is_over.then(|| cookie.remove("")).flatten(), None];
        };
        let is_new = self.request.id.as_ref() != Some(&live.id) || state.has_new_lifetime;
        let outlives_browser = lifetime.is_some() || live.fields.contains_key(REMEMBERED.as_bytes());
        let id = live.id.expose_text().filter(|_| is_new);
        let seen = self.client.token(&live.id).filter(|_| state.has_written);
        [
            id.and_then(|id| cookie.set("", id, outlives_browser.then_some(COOKIE_FOR))),
            seen.and_then(|seen| cookie.set(SEEN, &format!("{}{seen}", mark(&live.id)), Some(SEEN_FOR))),
        ]
    }

    /// The cookie of what could not be saved. An error if it does not fit.
    fn kept_cookie(&self, state: &State) -> Result<Option<HeaderValue>, Error> {
        let Options { cookie, degraded, .. } = &*self.options;
        let Some(degraded) = degraded else { return Ok(None) };
        let received = self.request.id.as_ref();
        let id = state.live.as_ref().map(|live| &live.id).or(received.filter(|_| !state.has_ended));
        let mut kept = state.to_keep();
        if kept.is_empty() {
            return Ok(self.request.kept.as_ref().and_then(|_| cookie.remove(KEPT)));
        }
        // The cookie is bound to the session's id, and its hour begins when the outage ends.
        if kept == state.brought && id == received && state.outage.is_none() {
            return Ok(None);
        }
        let sealed = degraded.seal(&kept, id).or_else(|| {
            kept.retain(|_, change| !change.has_lost);
            degraded.seal(&kept, id)
        });
        match sealed {
            Some(sealed) => Ok(cookie.set(KEPT, &sealed, Some(KEPT_FOR))),
            None => state.outage.clone().map_or(Ok(None), Err),
        }
    }
}
