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

/// Middleware that provides the visitor's [`Session`] to the handlers of a router or tower service.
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

/// The service that [`SojournLayer`] produces. It adds a [`Session`] to each request.
#[derive(Clone)]
pub struct WithSessions<S> {
    inner: S,
    client: Client,
    options: Arc<Options>,
}

impl SojournLayer {
    /// Creates a layer that stores sessions through `client`. By default the cookie is `Secure` and `HttpOnly`, and
    /// expires when the browser closes.
    pub fn new(client: Client) -> Self {
        Self { client, options: Options::default() }
    }

    /// Allows the cookie over plain HTTP, for development.
    #[must_use]
    pub fn without_https(mut self) -> Self {
        self.options.cookie.is_secure = false;
        self
    }

    /// Sets the cookie name; the default is `session`. With HTTPS it gets a prefix: `__Host-session`.
    ///
    /// # Errors
    /// [`Error::Refused`] if the name is not a valid cookie name.
    pub fn name(mut self, name: &str) -> Result<Self, Error> {
        self.options.cookie.set_name(name)?;
        Ok(self)
    }

    /// Shares the session with all hosts of a domain. Each of them can then read and replace the cookie.
    ///
    /// # Errors
    /// [`Error::Refused`] if the domain is invalid.
    pub fn domain(mut self, domain: &str) -> Result<Self, Error> {
        self.options.cookie.set_domain(domain)?;
        Ok(self)
    }

    /// Sets the cookie's `SameSite` attribute.
    #[must_use]
    pub fn same_site(mut self, same_site: SameSite) -> Self {
        self.options.cookie.same_site = same_site;
        self
    }

    /// Sets the idle timeout and makes the cookie persist across browser restarts. By default the namespace's idle
    /// timeout applies, and the cookie expires when the browser closes.
    #[must_use]
    pub fn lifetime(mut self, lifetime: Duration) -> Self {
        self.options.lifetime = Some(lifetime);
        self
    }

    /// Sets how to extract the visitor's IP address, which selects a new session's home region. The default home is the
    /// region that the client is connected to. Trust a header such as `X-Forwarded-For` only if your own proxy sets it.
    #[must_use]
    pub fn client_address(
        mut self,
        find: impl Fn(&HeaderMap, &Extensions) -> Option<IpAddr> + Send + Sync + 'static,
    ) -> Self {
        self.options.address = Some(Arc::new(find));
        self
    }

    /// Logs each save through `tracing`, for development: the added, changed and removed keys, the session size and the
    /// largest keys, but no values. The level is warning from 50 KiB and error from 100 KiB.
    #[must_use]
    pub fn log_saves(mut self) -> Self {
        self.options.tells_saves = true;
        self
    }

    /// Enables degraded mode. While a session's home region is unavailable, the layer reads any region's replica. If
    /// none responds, the visitor gets an empty temporary session and appears logged out. Logins and logouts fail
    /// meanwhile.
    ///
    /// Changes are buffered in a cookie for up to an hour, as far as they fit, and handled according to
    /// [`Recovery`](super::Recovery) afterwards. Responses with a temporary session or buffered changes carry
    /// `X-Session-Degraded: true`.
    #[must_use]
    pub fn degraded(mut self, degraded: Degraded) -> Self {
        self.options.degraded = Some(Arc::new(degraded));
        self
    }

    /// For tests: returns the session of a request without cookies. See [`Session::cookie`].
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
