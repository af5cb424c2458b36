//! Authenticates callers before their message is read: an unauthenticated call costs the node a few headers, not
//! megabytes.

use super::caller::Caller;
use futures::future::BoxFuture;
use sojourn_cluster::api::{Api, NamespaceScope};
use sojourn_consensus::certificates::Protocol;
use sojourn_core::{
    NamespaceId,
    access::{Right, Role},
    admission::{CROWD_REQUESTS, Priority, TURN_COST_MAX},
    policy::Namespace,
    region::RegionState,
};
use sojourn_gateway::{
    access::{Credentials, Gatekeeper, NotLoggedIn, Refused},
    audit::{Entry, Outcome, PORT, Target, Who},
    slow_operations::{Operation, SlowOperations},
};
use sojourn_proto::sessions::Failure;
use std::{
    convert::Infallible,
    future::ready,
    net::{IpAddr, Ipv4Addr},
    sync::Arc,
    task::{Context, Poll},
    time::{Duration, Instant},
};
use tonic::{Extensions, Request, Response, Status, body::Body, codegen::http, server::NamedService};
use tower_service::Service;

/// Wraps a gRPC service with authentication. It is the only one of its port.
#[derive(Clone)]
pub struct AuthLayer<S> {
    pub service: S,
    pub door: Door,
}

/// Where callers are let in.
#[derive(Clone)]
pub struct Door {
    pub api: Arc<Api>,
    pub gate: Arc<Gatekeeper>,
    /// Where calls that take long are noted.
    pub slow: Arc<SlowOperations>,
}

impl<S> Service<http::Request<Body>> for AuthLayer<S>
where
    S: Service<http::Request<Body>, Response = http::Response<Body>, Error = Infallible>
        + NamedService
        + Clone
        + Send
        + 'static,
    S::Future: Send,
{
    type Response = S::Response;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<S::Response, Infallible>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.service.poll_ready(cx)
    }

    fn call(&mut self, mut request: http::Request<Body>) -> Self::Future {
        if !is_call_of(S::NAME, request.uri().path()) {
            // Only after this answer do clients go on without the health checks or the reflection that they have asked for.
            let status = Status::unimplemented(format!("unknown service: this server implements only {}", S::NAME));
            return Box::pin(ready(Ok(status.into_http())));
        }
        // Tower guarantees readiness only for the instance that was polled, so this call uses that one and leaves the
        // clone behind.
        let copy = self.service.clone();
        let mut service = std::mem::replace(&mut self.service, copy);
        let door = self.door.clone();
        let followed = door.slow.request(request.headers());
        let call: Self::Future = Box::pin(followed.run(async move {
            let name = request.uri().path().rsplit('/').next().unwrap_or_default().to_owned();
            let caller = Caller::of(request.headers(), request.extensions(), |address| door.gate.trusts(address));
            if name == PIPELINE {
                let (door, caller) = (door.clone(), caller.clone());
                request.extensions_mut().insert(Pipelined { door, caller: caller.into() });
            }
            let answered = door.serve(caller, &name, async |entered: Authenticated| {
                let left = entered.time_left();
                request.extensions_mut().insert(entered);
                // A message that comes byte by byte is not waited for any longer.
                let answered = tokio::time::timeout(left, service.call(request)).await;
                Ok(answered.unwrap_or_else(|_| Ok(Status::from(Failure::Deadline).into_http())))
            });
            answered.await.unwrap_or_else(|status| Ok(status.into_http()))
        }));
        Box::pin(sojourn_gateway::client_tasks::future(call))
    }
}

impl Door {
    /// Waits for admission. A call that its client cancels leaves the queue.
    async fn admit(&self, entered: &Authenticated, name: &str) -> Result<(), Failure> {
        let (scheduler, Some(priority)) = (self.api.scheduler(), priority(name)) else { return Ok(()) };
        let cost = if priority == Priority::Bulk { TURN_COST_MAX } else { 1 };
        if scheduler.try_admit(entered.namespace, cost) {
            return Ok(());
        }
        let queued = scheduler.admit(entered.namespace, priority, cost);
        let admitted = Box::pin(tokio::time::timeout(entered.time_left().min(QUEUED_MAX), queued)).await;
        if admitted.map_err(|_| Failure::Deadline)? {
            return Ok(());
        }
        if let Some(peer) = entered.peer {
            self.gate.symptoms().callers.tally(peer, entered.user.clone(), entered.namespace).count_refused(priority);
        }
        Err(Failure::Overloaded { requests_max: CROWD_REQUESTS.into() })
    }

    /// Lets a caller in, serves its call with `work`, and notes the call if that took long.
    async fn serve<T>(
        &self,
        caller: Caller,
        name: &str,
        work: impl AsyncFnOnce(Authenticated) -> Result<T, Status>,
    ) -> Result<T, Status> {
        let began = Instant::now();
        let (client, mut namespace) = (caller.peer.as_ref().map(|peer| peer.address), None);
        let answered = match Authenticated::enter(self, caller, name).await {
            Ok(entered) => {
                namespace = Some(entered.namespace);
                let callers = &self.gate.symptoms().callers;
                let tally = entered.peer.map(|peer| callers.tally(peer, entered.user.clone(), entered.namespace));
                tally.inspect(|tally| tally.count(u64::from(name == "Create")));
                match self.admit(&entered, name).await {
                    Ok(()) => work(entered).await,
                    Err(failure) => Err(failure.into()),
                }
            }
            Err(status) => Err(status),
        };
        let (protocol, key) = ("grpc", None);
        self.slow.end(began.elapsed(), || Operation { protocol, name: name.to_owned(), namespace, key, client });
        answered
    }
}

/// Whoever sends calls on one stream. Each is let in for itself, since what the caller may do can change meanwhile.
#[derive(Clone)]
pub struct Pipelined {
    door: Door,
    caller: Arc<Caller>,
}

impl Pipelined {
    /// Lets one of the calls in and handles it.
    pub async fn serve<Q, R, F>(
        &self,
        (name, message): (&'static str, Q),
        (timeout_ms, end_user): (u32, &str),
        handle: impl FnOnce(Request<Q>) -> F,
    ) -> Result<R, Status>
    where
        F: Future<Output = Result<Response<R>, Status>>,
    {
        let followed = self.door.slow.connection();
        let caller = self.caller.for_call(timeout_ms, end_user);
        let handle = async |entered| {
            let mut request = Request::new(message);
            request.extensions_mut().insert(entered);
            handle(request).await.map(Response::into_inner)
        };
        followed.run(self.door.serve(caller, name, handle)).await
    }
}

/// Takes the [`Authenticated`] or the [`Pipelined`] that [`AuthLayer`] attached to a request.
///
/// # Errors
/// The call did not pass through [`AuthLayer`], which is a bug.
pub fn let_in<T: Send + Sync + 'static>(extensions: &mut Extensions) -> Result<T, Status> {
    extensions.remove().ok_or_else(|| Status::internal("the call bypassed authentication; this is a bug in Sojourn"))
}

/// Whether a path is `/service/call`.
fn is_call_of(service: &str, path: &str) -> bool {
    path.strip_prefix('/').and_then(|path| path.split_once('/')).is_some_and(|(named, _)| named == service)
}

/// An authenticated caller, with its namespace and deadline.
#[derive(Clone)]
pub struct Authenticated {
    region: Arc<RegionState>,
    namespace: NamespaceId,
    /// The user who has logged in; `None` for somebody who has entered a namespace by itself.
    user: Option<Arc<str>>,
    address: Option<IpAddr>,
    /// The address of its connection.
    peer: Option<IpAddr>,
    /// Whether it needs no login, because it runs on the node's own machine.
    is_trusted: bool,
    deadline: Instant,
}

impl Authenticated {
    async fn enter(door: &Door, caller: Caller, name: &str) -> Result<Self, Status> {
        let deadline = Instant::now() + caller.time;
        let region = door.api.region();
        let entering = async {
            match &caller.credentials {
                Some(credentials) => enter_as_user(door, &region, credentials, &caller, name).await,
                None => {
                    let entered = enter_namespace(door, &region, &caller).await;
                    entered.map(|namespace| (namespace, None)).map_err(Status::from)
                }
            }
        };
        let entered = tokio::time::timeout(caller.time, entering).await;
        let (namespace, user) = entered.unwrap_or(Err(Failure::Deadline.into()))?;
        let (peer, is_trusted) = (caller.peer.map(|peer| peer.address.ip()), caller.who.is_local);
        Ok(Self { region, namespace, user, address: caller.who.address, peer, is_trusted, deadline })
    }

    /// Whether the caller may still use the namespace, as far as a later state of the region tells.
    pub fn may_stay(&self, region: &RegionState) -> bool {
        let Some(namespace) = region.namespaces.get(&self.namespace) else { return false };
        let Some(user) = &self.user else { return true };
        region.users.get(&**user).is_some_and(|user| user.right(&namespace.name).is_some())
    }

    /// What the audit log says when the caller begins an action, and which of the application's users that concerns in what role.
    pub fn entry(&self, action: &'static str, users: &[(&'static str, &[u8])]) -> Entry {
        let namespace = self.region.namespaces.get(&self.namespace).map_or("?", |namespace| &namespace.name);
        let (name, role) = match &self.user {
            Some(user) => (&**user, self.region.users.get(&**user).map_or(Role::Application, |user| user.role)),
            None if self.is_trusted => (Who::LOCAL, Role::Admin),
            // Somebody who knows the password of the namespace.
            None => (namespace, Role::Application),
        };
        let address = self.peer.unwrap_or(Ipv4Addr::UNSPECIFIED.into());
        let who = Who { name: name.to_owned(), role: role.name().to_owned(), address };
        // The hash under which sessions are listed.
        let hash = |user| self.region.mint_key.pseudonym(self.namespace, user);
        let same = [(PORT, "grpc".to_owned()), ("namespace", namespace.to_owned())];
        let target = same.into_iter().chain(users.iter().map(|(role, user)| (*role, hash(user))));
        let target: Target = target.map(|(kind, name)| (kind.to_owned(), name)).collect();
        Entry { who, action, target, outcome: Outcome::Begun, reason: String::new() }
    }

    /// How much time the caller has left.
    pub fn time_left(&self) -> Duration {
        self.deadline.saturating_duration_since(Instant::now())
    }

    /// The namespace that the caller works in.
    ///
    /// # Errors
    /// [`Failure::Locked`] if the namespace does not exist, which cannot happen: the region's state is the one at
    /// authentication.
    pub fn scope(&self) -> Result<NamespaceScope<'_>, Failure> {
        NamespaceScope::of(&self.region, self.namespace, self.address).ok_or(Failure::Locked)
    }

    /// Runs `work` until the caller's deadline.
    ///
    /// # Errors
    /// [`Failure::Deadline`] after that. Writes that were proposed by then may still be applied.
    pub async fn in_time<T>(&self, work: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
        tokio::time::timeout(self.time_left(), work).await.unwrap_or(Err(Failure::Deadline))
    }
}

/// The namespace that a caller names, who may need its password. Guessing that becomes slow.
async fn enter_namespace(door: &Door, region: &RegionState, caller: &Caller) -> Result<NamespaceId, Failure> {
    let entered = door.api.enter(region, &caller.who).await.map(|scope| scope.id());
    if let (Err(Failure::Locked), Some(_wrong), Some(peer)) = (&entered, &caller.who.password, &caller.peer) {
        let user = caller.who.namespace.clone().filter(|name| region.namespace(name).is_ok());
        let (address, reason) = (peer.address.ip(), NotLoggedIn::Wrong);
        door.gate.note_wrong(Refused { protocol: "grpc", user, address, reason }).await;
    }
    entered
}

/// Deduplication relies on a bound for a request's time in transit.
const QUEUED_MAX: Duration = Duration::from_millis(sojourn_core::state::ON_THE_WAY_MS_MAX / 2);

/// `None` for a call that reads no session itself, and does not queue.
fn priority(call: &str) -> Option<Priority> {
    match call {
        "Topology" | "Watch" | PIPELINE => None,
        "List" | "Count" => Some(Priority::Bulk),
        "Create" => Some(Priority::New),
        "Destroy" | "Revoke" | "EndUserSessions" | "Clear" => Some(Priority::Logout),
        _ => Some(Priority::Existing),
    }
}

/// The call that brings others, each of which is let in for itself.
const PIPELINE: &str = "Pipeline";

/// The calls that users may make who may only read.
const READING: [&str; 9] =
    ["Get", "GetEndCause", "ReadUser", "ListUserSessions", "Count", "List", "Watch", "Topology", PIPELINE];

/// The namespace that a user asks for, or else the first that is granted; and the user's name.
async fn enter_as_user(
    Door { api, gate, .. }: &Door,
    region: &RegionState,
    credentials: &Credentials,
    caller: &Caller,
    call: &str,
) -> Result<(NamespaceId, Option<Arc<str>>), Status> {
    if region.world == 0 {
        return Err(Failure::Loading.into());
    }
    let address = caller.peer.as_ref().map_or(IpAddr::V4(Ipv4Addr::UNSPECIFIED), |peer| peer.address.ip());
    let login = gate.log_in(&region.users, credentials, ("grpc", address), api.topology().1).await;
    let login = login.map_err(|error| Status::unauthenticated(error.to_string()))?;
    if let Some(peer) = &caller.peer {
        let noted = peer.visitors.note(gate.connections(), &login.name, login.user.connections_max, Protocol::Grpc);
        noted.map_err(|error| Status::resource_exhausted(error.to_string()))?;
    }
    if !gate.may_ask(&login, || priority(call).unwrap_or(Priority::Existing)) {
        let most = login.user.requests_per_s_max;
        let text = format!("rate limit exceeded: user {} may send {most} requests per second to this node", login.name);
        return Err(Status::resource_exhausted(text));
    }
    let open = login.user.namespaces(&login.name, region.namespaces.values());
    let wanted = |namespace: &&&Namespace| caller.who.namespace.as_ref().is_none_or(|name| *name == namespace.name);
    let Some(namespace) = open.iter().find(wanted) else {
        let name = caller.who.namespace.as_deref().unwrap_or("any");
        return Err(Status::permission_denied(format!(
            "user {} has no access to namespace {name}; grant it with `sojourn user set {} --grant`",
            login.name, login.name
        )));
    };
    if login.right(namespace) == Some(Right::Write) || READING.contains(&call) {
        return Ok((namespace.id, Some(login.name.clone())));
    }
    Err(Status::permission_denied(format!(
        "user {} has read-only access to namespace {}, but {call} requires write access",
        login.name, namespace.name
    )))
}

#[cfg(test)]
mod tests {
    use super::*;
    use sojourn_core::{access::User, region::DEFAULT_NAMESPACE};

    #[test]
    fn a_user_stays_as_long_as_the_grant() {
        let mut region = RegionState::default();
        let name = region.namespaces[&DEFAULT_NAMESPACE].name.clone();
        region.users.insert("shop".to_owned(), User { grants: [(name, Right::Read)].into(), ..User::default() });
        let (address, peer, deadline) = (None, None, Instant::now());
        let of = |user: Option<&str>, namespace| {
            let (region, user) = (Arc::new(RegionState::default()), user.map(Arc::from));
            Authenticated { region, namespace, user, address, peer, is_trusted: false, deadline }
        };
        let (shop, nobody) = (of(Some("shop"), DEFAULT_NAMESPACE), of(None, DEFAULT_NAMESPACE));
        assert!(shop.may_stay(&region) && nobody.may_stay(&region));
        region.users.clear();
        assert!(!shop.may_stay(&region) && nobody.may_stay(&region));
        assert!(!of(None, NamespaceId(99)).may_stay(&region), "it was dropped");
    }
}
