//! The handlers of the `Sessions` service.

use super::{
    auth::{Authenticated, Pipelined, let_in},
    is_set, pipeline, topology,
};
use futures::{
    Stream, StreamExt,
    future::{self, BoxFuture},
    stream::{self, BoxStream},
};
use sojourn_cluster::api::{Api, NamespaceScope};
use sojourn_core::admission::TURN_COST_MAX;
use sojourn_gateway::audit::{Audit, Ending};
use sojourn_proto::sessions::{
    Failure, IMPERSONATES_LABEL, Malformed,
    calls::{List, Nothing, Revoke, Watch},
    v1::{self, sessions_server::Sessions},
};
use std::{sync::Arc, time::Duration};
use tokio::sync::watch;
use tonic::{Request, Response, Status, Streaming, async_trait};

/// How long before a call's deadline a node that is cut off advises its client to stay.
const ADVICE_MARGIN_MAX: Duration = Duration::from_millis(400);

/// The `Sessions` service of one node.
#[derive(Clone)]
pub struct SessionsService {
    pub api: Arc<Api>,
    pub audit: Audit,
    /// Streams end when it is set.
    pub closing: watch::Receiver<bool>,
}

type Answer<T> = Result<Response<T>, Status>;

impl SessionsService {
    /// Has the audit log say how a call ends that concerns others than the user of one session.
    fn ending<Q>(&self, request: &Request<Q>, action: &'static str, users: &[(&'static str, &[u8])]) -> Option<Ending> {
        let entered = request.extensions().get::<Authenticated>()?;
        Some(Ending::new(self.audit.clone(), entered.entry(action, users)))
    }

    /// The same for a new id with which a user begins or ceases to act as another one.
    fn impersonation(&self, request: &Request<v1::RenameRequest>) -> Option<Ending> {
        let owner = request.get_ref().owner.as_ref()?;
        let other = &owner.labels.iter().find(|label| label.name == IMPERSONATES_LABEL)?.value;
        let by = ("by", &*owner.user);
        if other.is_empty() {
            return self.ending(request, "session.impersonate-end", &[by]);
        }
        self.ending(request, "session.impersonate", &[by, ("user", other)])
    }

    /// The same for a session that may leave its area.
    fn leaving(&self, request: &Request<v1::MoveSessionRequest>) -> Option<Ending> {
        let v1::MoveSessionRequest { id, region, leave_area: true, .. } = request.get_ref() else { return None };
        let mut entry = request.extensions().get::<Authenticated>()?.entry("session.move", &[("session", id)]);
        entry.target.extend([("to".to_owned(), region.clone()), ("leave_area".to_owned(), "true".to_owned())]);
        Some(Ending::new(self.audit.clone(), entry))
    }

    /// Handles a unary call: decodes it, passes it to the API within the caller's deadline, encodes the answer.
    async fn answer<Q, C, A, R>(
        &self,
        mut request: Request<Q>,
        ask: impl for<'a> FnOnce(&'a Api, &'a NamespaceScope<'a>, C) -> BoxFuture<'a, Result<A, Failure>> + Send,
    ) -> Answer<R>
    where
        Q: Send,
        C: TryFrom<Q, Error = Malformed> + Send,
        A: Send,
        R: From<A>,
    {
        let entered: Authenticated = let_in(request.extensions_mut())?;
        let call = C::try_from(request.into_inner()).map_err(Failure::from)?;
        let scope = entered.scope()?;
        let (mut work, left) = (ask(&self.api, &scope, call), entered.time_left());
        let answer = match tokio::time::timeout(left - ADVICE_MARGIN_MAX.min(left / 6), &mut work).await {
            Ok(answer) => answer,
            // A client that times out before it is told to stay takes this node for dead, and reads an older copy in another region.
            Err(_) if self.api.is_reconnecting() => Err(Failure::Deadline),
            Err(_) => entered.in_time(work).await,
        };
        Ok(Response::new(answer.map_err(|failure| self.api.with_retry_advice(failure))?.into()))
    }

    /// Ends a stream when the node stops, with an error that says so.
    fn until_closed<T: Send + 'static>(
        &self,
        stream: impl Stream<Item = Result<T, Status>> + Send + 'static,
    ) -> BoxStream<'static, Result<T, Status>> {
        let closing = self.closing.clone();
        let farewell = stream::once(async move { *closing.borrow() })
            .filter_map(|is_closing| future::ready(is_closing.then(|| Err(Failure::Stopping.into()))));
        let stream = sojourn_gateway::client_tasks::stream(stream.boxed());
        stream.take_until(is_set(self.closing.clone())).chain(farewell).boxed()
    }
}

/// The same answer, once the audit log has it.
fn noted<T>(ending: Option<Ending>, answer: Answer<T>) -> Answer<T> {
    if let Some(ending) = ending {
        ending.note(answer.as_ref().err().map(Status::message));
    }
    answer
}

#[async_trait]
impl Sessions for SessionsService {
    type ListStream = BoxStream<'static, Result<v1::ListResponse, Status>>;
    type WatchStream = BoxStream<'static, Result<v1::WatchResponse, Status>>;
    type PipelineStream = BoxStream<'static, Result<v1::PipelineResponse, Status>>;

    async fn create(&self, request: Request<v1::CreateRequest>) -> Answer<v1::CreateResponse> {
        self.answer(request, |api, scope, call| Box::pin(api.create(scope, call))).await
    }

    async fn get(&self, request: Request<v1::GetRequest>) -> Answer<v1::GetResponse> {
        self.answer(request, |api, scope, call| Box::pin(api.get(scope, call))).await
    }

    async fn put(&self, request: Request<v1::PutRequest>) -> Answer<v1::WriteResponse> {
        self.answer(request, |api, scope, call| Box::pin(api.put(scope, call))).await
    }

    async fn patch(&self, request: Request<v1::PatchRequest>) -> Answer<v1::WriteResponse> {
        self.answer(request, |api, scope, call| Box::pin(api.patch(scope, call))).await
    }

    async fn touch(&self, request: Request<v1::TouchRequest>) -> Answer<v1::WriteResponse> {
        self.answer(request, |api, scope, call| Box::pin(api.touch(scope, call))).await
    }

    async fn rename(&self, request: Request<v1::RenameRequest>) -> Answer<v1::RenameResponse> {
        let ending = self.impersonation(&request);
        noted(ending, self.answer(request, |api, scope, call| Box::pin(api.rename(scope, call))).await)
    }

    async fn destroy(&self, request: Request<v1::DestroyRequest>) -> Answer<v1::DestroyResponse> {
        self.answer(request, |api, scope, call| Box::pin(api.destroy(scope, call))).await
    }

    async fn move_session(&self, request: Request<v1::MoveSessionRequest>) -> Answer<v1::MoveSessionResponse> {
        let ending = self.leaving(&request);
        noted(ending, self.answer(request, |api, scope, call| Box::pin(api.move_session(scope, call))).await)
    }

    async fn read_user(&self, request: Request<v1::ReadUserRequest>) -> Answer<v1::ReadUserResponse> {
        self.answer(request, |api, scope, call| Box::pin(api.read_user(scope, call))).await
    }

    async fn revoke(&self, request: Request<v1::RevokeRequest>) -> Answer<v1::RevokeResponse> {
        // The caller is answered in time although a region is away.
        let left = request.extensions().get().map_or(Duration::ZERO, Authenticated::time_left);
        let in_time = move |call: Revoke| Revoke { wait: call.wait.min(left * 4 / 5), ..call };
        let ending = self.ending(&request, "session.revoke", &[("user", &request.get_ref().user)]);
        // Who does not say how long to wait may not know `pending`, and takes an answer to mean everywhere.
        let takes_pending = request.get_ref().wait_ms.is_some();
        let revoking = self.answer(request, move |api, scope, call| {
            Box::pin(async move {
                let revoked = api.revoke(scope, in_time(call)).await?;
                if takes_pending || revoked.bound_ms == Some(0) { Ok(revoked) } else { Err(Failure::NotEverywhere) }
            })
        });
        noted(ending, revoking.await)
    }

    async fn list_user_sessions(
        &self,
        request: Request<v1::ListUserSessionsRequest>,
    ) -> Answer<v1::ListUserSessionsResponse> {
        self.answer(request, |api, scope, call| Box::pin(api.list_user_sessions(scope, call))).await
    }

    async fn end_user_sessions(
        &self,
        request: Request<v1::EndUserSessionsRequest>,
    ) -> Answer<v1::EndUserSessionsResponse> {
        let ending = self.ending(&request, "session.revoke-others", &[("user", &request.get_ref().user)]);
        noted(ending, self.answer(request, |api, scope, call| Box::pin(api.end_user_sessions(scope, call))).await)
    }

    async fn get_end_cause(&self, request: Request<v1::GetEndCauseRequest>) -> Answer<v1::GetEndCauseResponse> {
        self.answer(request, |api, scope, call| Box::pin(api.get_end_cause(scope, call))).await
    }

    async fn count(&self, request: Request<v1::CountRequest>) -> Answer<v1::CountResponse> {
        self.answer(request, |api, scope, call| Box::pin(api.count(scope, call))).await
    }

    async fn clear(&self, request: Request<v1::ClearRequest>) -> Answer<v1::ClearResponse> {
        let ending = self.ending(&request, "namespace.clear", &[]);
        noted(ending, self.answer(request, |api, scope, call| Box::pin(api.clear(scope, call))).await)
    }

    async fn list(&self, mut request: Request<v1::ListRequest>) -> Answer<Self::ListStream> {
        let entered: Authenticated = let_in(request.extensions_mut())?;
        let call = List::try_from(request.into_inner()).map_err(Failure::from)?;
        let scope = entered.scope()?;
        let pages = self.api.list(&scope, call)?;
        let listing = (pages, self.api.scheduler().clone(), scope.id());
        let stream = stream::unfold(listing, async |(mut pages, scheduler, namespace)| {
            let _step = scheduler.pace_serially(namespace, TURN_COST_MAX).await;
            let page = pages.next().await?;
            Some((page.map(v1::ListResponse::from).map_err(Status::from), (pages, scheduler, namespace)))
        });
        Ok(Response::new(self.until_closed(stream)))
    }

    async fn watch(&self, mut request: Request<v1::WatchRequest>) -> Answer<Self::WatchStream> {
        let entered: Authenticated = let_in(request.extensions_mut())?;
        let call = Watch::try_from(request.into_inner()).map_err(Failure::from)?;
        let scope = entered.scope()?;
        let watcher = self.api.watch(&scope, call)?;
        let stream = stream::unfold((watcher, entered, self.api.clone()), async |(mut watcher, entered, api)| {
            let news = watcher.next().await;
            // A client that only listens would not notice otherwise that it may not any more.
            let may_hear = entered.may_stay(&api.region());
            may_hear.then(|| (Ok(v1::WatchResponse::from(news)), (watcher, entered, api)))
        });
        Ok(Response::new(self.until_closed(stream)))
    }

    async fn topology(&self, request: Request<v1::TopologyRequest>) -> Answer<v1::TopologyResponse> {
        self.answer(request, |api, _room, Nothing| Box::pin(future::ready(Ok(topology::response(api.topology())))))
            .await
    }

    async fn pipeline(&self, mut request: Request<Streaming<v1::PipelineRequest>>) -> Answer<Self::PipelineStream> {
        let caller: Pipelined = let_in(request.extensions_mut())?;
        let both = Arc::new((self.clone(), caller));
        // Calls that are under way may finish, so the stream does not end at once.
        let messages = request.into_inner().take_until(is_set(self.closing.clone()));
        Ok(Response::new(pipeline::replies(messages, move |call| pipeline::serve(both.clone(), call))))
    }
}
