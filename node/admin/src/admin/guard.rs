//! Finds out who asks, and refuses what a role may not do.
//!
//! Somebody on the node's own machine is trusted and may do everything, unless the node is told otherwise. Everybody else
//! is a user: by password, by token, or by the cookie of a login in a browser. As long as there is no admin, somebody on the
//! node's machine is trusted in any case, to create one.

use super::{HttpError, Node};
use axum::{
    Extension,
    extract::{ConnectInfo, Request, State},
    http::{HeaderMap, StatusCode, header},
    middleware::Next,
    response::Response,
};
use sojourn_consensus::certificates::Protocol;
use sojourn_core::access::Role;
use sojourn_gateway::{
    access::{Caller, Credentials, NotLoggedIn, TooManyConnections},
    connections::Peer,
};
use std::net::IpAddr;

/// Puts the [`Caller`] into the request, or refuses it.
pub async fn identify(
    node: Node,
    ConnectInfo(Peer { address, visitors }): ConnectInfo<Peer>,
    mut request: Request,
    next: Next,
) -> Result<Response, HttpError> {
    let caller = caller(&node, request.headers(), address.ip()).await?;
    let region = node.backend.region();
    if let Some((name, user)) = caller.name.as_ref().and_then(|name| Some((name, region.users.get(&**name)?))) {
        visitors.note(node.gate.connections(), name, user.connections_max, Protocol::Http)?;
    }
    request.extensions_mut().insert(caller);
    Ok(next.run(request).await)
}

/// Who asks.
///
/// # Errors
/// Somebody who may not ask anything.
pub async fn caller(node: &Node, headers: &HeaderMap, address: IpAddr) -> Result<Caller, HttpError> {
    let region = node.backend.region();
    let text = |name| headers.get(name).and_then(|value| value.to_str().ok());
    let of_user = |name, role| Caller { name: Some(name), role, address };
    if let Some(header) = text(header::AUTHORIZATION) {
        let credentials = Credentials::of_header(header).ok_or(NotLoggedIn::Wrong)?;
        let login = node.gate.log_in(&region.users, &credentials, ("http", address), node.backend.now_ms()).await?;
        return Ok(of_user(login.name, login.user.role));
    }
    if let Some((name, role)) = text(header::COOKIE).and_then(|cookies| node.logins.of(cookies, &region.users)) {
        return Ok(of_user(name, role));
    }
    if node.open {
        return Ok(Caller { name: None, role: Role::Admin, address });
    }
    // Somebody has to create the first admin.
    let is_first = address.to_canonical().is_loopback() && !region.users.values().any(|user| user.role == Role::Admin);
    if !is_first && !node.gate.trusts(address) {
        return Err(HttpError::new(
            StatusCode::UNAUTHORIZED,
            "admin requests from this address require authentication",
            "authenticate with --as or SOJOURN_TOKEN. On the node itself, requests to 127.0.0.1 need no login if \
             `listen.http` includes that address",
        ));
    }
    if !is_local(text(header::HOST).unwrap_or_default()) {
        return Err(HttpError::new(
            StatusCode::FORBIDDEN,
            "the Host header of an unauthenticated request must be a loopback address",
            "use 127.0.0.1 or localhost; other host names are rejected to prevent DNS rebinding",
        ));
    }
    Ok(Caller { name: None, role: Role::Admin, address })
}

/// Lets only callers pass who have at least this role.
pub async fn need(
    State(role): State<Role>,
    Extension(caller): Extension<Caller>,
    request: Request,
    next: Next,
) -> Result<Response, HttpError> {
    if caller.role >= role {
        return Ok(next.run(request).await);
    }
    let name = caller.name.as_deref().unwrap_or_default();
    Err(HttpError::new(
        StatusCode::FORBIDDEN,
        &format!(
            "permission denied: user {name} has the role {}, but this request requires the role {}",
            caller.role.name(),
            role.name()
        ),
        &format!("an admin can change the role: sojourn user set {name} --role {}", role.name()),
    ))
}

impl From<NotLoggedIn> for HttpError {
    fn from(error: NotLoggedIn) -> Self {
        let status = match error {
            NotLoggedIn::Wrong => StatusCode::UNAUTHORIZED,
            NotLoggedIn::TooMany => StatusCode::TOO_MANY_REQUESTS,
        };
        Self::new(status, &error.to_string(), "")
    }
}

impl From<TooManyConnections> for HttpError {
    fn from(error: TooManyConnections) -> Self {
        Self::new(StatusCode::TOO_MANY_REQUESTS, &error.to_string(), "close some connections, or raise the limit")
    }
}

/// Whether a `Host` header names this machine. If a web page's own name was pointed to this machine, the browser
/// sends that name.
pub fn is_local(host: &str) -> bool {
    let name = host.rsplit_once(':').filter(|(_, port)| port.bytes().all(|byte| byte.is_ascii_digit()));
    let name = name.map_or(host, |(name, _)| name).trim_start_matches('[').trim_end_matches(']');
    name.eq_ignore_ascii_case("localhost") || name.parse::<IpAddr>().is_ok_and(|ip| ip.to_canonical().is_loopback())
}

#[cfg(test)]
mod tests {
    use super::is_local;

    #[test]
    fn only_this_machines_names_are_local() {
        for host in ["127.0.0.1:7402", "localhost", "LOCALHOST:80", "[::1]:7402", "127.0.0.1"] {
            assert!(is_local(host), "{host}");
        }
        for host in ["evil.example:7402", "", "10.0.0.1:7402", "127.0.0.1.evil.example", "localhost.evil.example:80"] {
            assert!(!is_local(host), "{host}");
        }
    }
}
