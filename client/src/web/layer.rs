//! The middleware: gives each request its session, and each response what the browser must know of it.

use super::{
    Degraded, SameSite, Session,
    farewell::{FORMS, KEPT, SEEN, mark},
    shared::{Options, Received},
};
use crate::{Client, Error, SessionId, clock::boot_time, revocations::HANDLED};
use futures_util::future::BoxFuture;
use http::{Extensions, HeaderMap, Request, Response, header::USER_AGENT};
use sojourn_core::minted_ids::stated;
use std::{
    mem,
    net::IpAddr,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};
use tower_layer::Layer;
use tower_service::Service;

/// Gives the handlers of a router or a tower service the visitor's [`Session`].
///
/// ```no_run
/// # async fn example(client: sojourn_client::Client) -> Result<(), sojourn_client::Error> {
/// use sojourn_client::web::{SameSite, SojournLayer};
/// use std::time::Duration;
///
/// let layer = SojournLayer::new(client)
///     .name("shop")?
///     .same_site(SameSite::Strict)
///     .lifetime(Duration::from_secs(30 * 86_400));
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct SojournLayer {
    client: Client,
    options: Options,
}

/// A service whose requests have a [`Session`]; see [`SojournLayer`].
#[derive(Clone)]
pub struct WithSessions<S> {
    inner: S,
    client: Client,
    options: Arc<Options>,
}

impl SojournLayer {
    /// Keeps sessions where `client` does. Their cookie is sent over https only, is hidden from scripts, and goes when
    /// the browser is closed.
    pub fn new(client: Client) -> Self {
        Self { client, options: Options::default() }
    }

    /// Lets browsers send the cookie without https, for development.
    #[must_use]
    pub fn without_https(mut self) -> Self {
        self.options.cookie.is_secure = false;
        self
    }

    /// Names the cookie; the default is `session`. With https, browsers see a prefix: `__Host-session`.
    ///
    /// # Errors
    /// [`Error::Refused`] for letters that no cookie's name can have.
    pub fn name(mut self, name: &str) -> Result<Self, Error> {
        self.options.cookie.set_name(name)?;
        Ok(self)
    }

    /// Shares the session with all hosts of a domain. Each of them can then read and replace the cookie.
    ///
    /// # Errors
    /// [`Error::Refused`] for what is no domain.
    pub fn domain(mut self, domain: &str) -> Result<Self, Error> {
        self.options.cookie.set_domain(domain)?;
        Ok(self)
    }

    /// Sets which requests of other sites carry the cookie.
    #[must_use]
    pub fn same_site(mut self, same_site: SameSite) -> Self {
        self.options.cookie.same_site = same_site;
        self
    }

    /// Keeps sessions for so long after their last use, also when the browser was closed meanwhile. Without this, the
    /// namespace says how long an unused session lives, and the cookie goes with the browser.
    #[must_use]
    pub fn lifetime(mut self, lifetime: Duration) -> Self {
        self.options.lifetime = Some(lifetime);
        self
    }

    /// Says how to find the visitor's address, which decides the home region of a new session. Without this, that is
    /// the region to which the client is connected. Trust a header such as `X-Forwarded-For` only if your own proxy
    /// sets it.
    #[must_use]
    pub fn client_address(
        mut self,
        find: impl Fn(&HeaderMap, &Extensions) -> Option<IpAddr> + Send + Sync + 'static,
    ) -> Self {
        self.options.address = Some(Arc::new(find));
        self
    }

    /// Writes a line to the log (`tracing`) for each save: which values were added, changed and removed, how large the session is,
    /// and its largest values. It is a warning from 50 KiB on and an error from 100 KiB on. For development; values are not shown.
    #[must_use]
    pub fn log_saves(mut self) -> Self {
        self.options.tells_saves = true;
        self
    }

    /// Goes on while a session's home does not answer: with the copy of any region, and if none answers, with a temporary session.
    /// That begins empty, so its visitor seems to be logged out. Logging in and out fails meanwhile. What is changed is kept in the
    /// browser for up to an hour, as far as it fits into a cookie, and treated as [`Recovery`](super::Recovery) says once the home is
    /// back. Responses with a temporary session or with such changes have the header `X-Session-Degraded: true`.
    #[must_use]
    pub fn degraded(mut self, degraded: Degraded) -> Self {
        self.options.degraded = Some(Arc::new(degraded));
        self
    }

    /// The session of a request without cookies, for tests: see [`Session::cookie`].
    pub fn first_visit(&self) -> Session {
        let request = Received { at: boot_time(), ..Received::default() };
        Session::of(self.client.clone(), Arc::new(self.options.clone()), request)
    }
}

impl<S> Layer<S> for SojournLayer {
    type Service = WithSessions<S>;

    fn layer(&self, inner: S) -> Self::Service {
        WithSessions { inner, client: self.client.clone(), options: Arc::new(self.options.clone()) }
    }
}

impl<S, B, R> Service<Request<B>> for WithSessions<S>
where
    S: Service<Request<B>, Response = Response<R>> + Clone + Send + 'static,
    S::Future: Send,
    B: Send + 'static,
    R: Default + Send + 'static,
{
    type Response = S::Response;
    type Error = S::Error;
    type Future = BoxFuture<'static, Result<S::Response, S::Error>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, mut request: Request<B>) -> Self::Future {
        let session = self.session(request.headers(), request.extensions());
        request.extensions_mut().insert(session.clone());
        // The service that is ready is this one, not its clone.
        let clone = self.inner.clone();
        let mut inner = mem::replace(&mut self.inner, clone);
        Box::pin(async move {
            let response = HANDLED.scope(session.shared.clone(), inner.call(request)).await?;
            Ok(session.shared.finish(response).await)
        })
    }
}

impl<S> WithSessions<S> {
    fn session(&self, headers: &HeaderMap, extensions: &Extensions) -> Session {
        let Options { cookie, address, .. } = &*self.options;
        // Other ids than minted ones may be those of anything that the namespace holds.
        let ids = cookie.values("", headers).into_iter().filter(|id| stated(id.as_bytes()).is_some());
        let id = ids.map(SessionId::from).next();
        let seen = id.as_ref().and_then(|id| {
            let mark = mark(id);
            cookie.values(SEEN, headers).into_iter().find_map(|seen| seen.strip_prefix(&mark)?.parse().ok())
        });
        let [kept, forms_secret] = [KEPT, FORMS]
            .map(|name| Some(cookie.values(name, headers).into_iter().find(|value| !value.is_empty())?.to_owned()));
        let address = address.as_ref().and_then(|find| find(headers, extensions));
        let client = address.map_or_else(|| self.client.clone(), |address| self.client.on_behalf_of(address));
        let user_agent = headers.get(USER_AGENT).cloned();
        let request = Received { at: boot_time(), user_agent, id, seen, kept, forms_secret };
        Session::of(client, Arc::clone(&self.options), request)
    }
}
