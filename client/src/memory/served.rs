//! The service of the nodes over a store in memory. Calls reach it as messages, so the client has one way for both.

use super::calls::{Shard, Store};
use futures_util::{
    StreamExt,
    stream::{self, BoxStream},
};
use sojourn_proto::sessions::{
    Failure, Malformed,
    answers::News,
    calls::{List, Watch},
    v1::{self, sessions_server::Sessions},
};
use std::sync::{Arc, atomic::Ordering::Relaxed};
use tokio::time::timeout;
use tonic::{Request, Response, Status, Streaming, async_trait};

pub(super) struct Served(pub Arc<Store>);

type Answer<T> = Result<Response<T>, Status>;
type Many<T> = BoxStream<'static, Result<T, Status>>;

impl Served {
    fn check_up(&self) -> Result<(), Status> {
        if self.0.is_down.load(Relaxed) {
            Err(Status::unavailable("the in-memory store is simulating an outage"))
        } else {
            Ok(())
        }
    }

    fn ask<Q, C, A>(&self, request: Request<Q>, ask: fn(&mut Shard<'_>, C) -> Result<A, Failure>) -> Result<A, Status>
    where
        C: TryFrom<Q, Error = Malformed>,
    {
        self.check_up()?;
        let call = C::try_from(request.into_inner()).map_err(Failure::from)?;
        Ok(ask(&mut Shard::of(&self.0), call)?)
    }
}

fn told<A: Into<R>, R>(answer: Result<A, Status>) -> Answer<R> {
    Ok(Response::new(answer?.into()))
}

#[async_trait]
impl Sessions for Served {
    type ListStream = Many<v1::ListResponse>;
    type WatchStream = Many<v1::WatchResponse>;
    type PipelineStream = Many<v1::PipelineResponse>;

    async fn create(&self, request: Request<v1::CreateRequest>) -> Answer<v1::CreateResponse> {
        told(self.ask(request, |shard, call| shard.create(call)))
    }

    async fn get(&self, request: Request<v1::GetRequest>) -> Answer<v1::GetResponse> {
        told(self.ask(request, |shard, call| shard.get(call)))
    }

    async fn put(&self, request: Request<v1::PutRequest>) -> Answer<v1::WriteResponse> {
        told(self.ask(request, |shard, call| shard.put(call)))
    }

    async fn patch(&self, request: Request<v1::PatchRequest>) -> Answer<v1::WriteResponse> {
        told(self.ask(request, |shard, call| shard.patch(call)))
    }

    async fn touch(&self, request: Request<v1::TouchRequest>) -> Answer<v1::WriteResponse> {
        told(self.ask(request, |shard, call| shard.touch(call)))
    }

    async fn rename(&self, request: Request<v1::RenameRequest>) -> Answer<v1::RenameResponse> {
        told(self.ask(request, |shard, call| shard.rename(call)))
    }

    async fn destroy(&self, request: Request<v1::DestroyRequest>) -> Answer<v1::DestroyResponse> {
        told(self.ask(request, |shard, call| shard.destroy(call)))
    }

    async fn move_session(&self, request: Request<v1::MoveSessionRequest>) -> Answer<v1::MoveSessionResponse> {
        told(self.ask(request, |shard, call| shard.move_session(call)))
    }

    async fn read_user(&self, request: Request<v1::ReadUserRequest>) -> Answer<v1::ReadUserResponse> {
        told(self.ask(request, |shard, call| Ok(shard.read_user(&call))))
    }

    async fn revoke(&self, request: Request<v1::RevokeRequest>) -> Answer<v1::RevokeResponse> {
        told(self.ask(request, |shard, call| shard.revoke(call)))
    }

    async fn list_user_sessions(
        &self,
        request: Request<v1::ListUserSessionsRequest>,
    ) -> Answer<v1::ListUserSessionsResponse> {
        told(self.ask(request, |shard, call| shard.list_user_sessions(&call)))
    }

    async fn end_user_sessions(
        &self,
        request: Request<v1::EndUserSessionsRequest>,
    ) -> Answer<v1::EndUserSessionsResponse> {
        told(self.ask(request, |shard, call| shard.end_user_sessions(&call)))
    }

    async fn get_end_cause(&self, request: Request<v1::GetEndCauseRequest>) -> Answer<v1::GetEndCauseResponse> {
        told(self.ask(request, |shard, call| shard.get_end_cause(&call)))
    }

    async fn count(&self, request: Request<v1::CountRequest>) -> Answer<v1::CountResponse> {
        told(self.ask(request, |shard, call| Ok(shard.count(call))))
    }

    async fn clear(&self, request: Request<v1::ClearRequest>) -> Answer<v1::ClearResponse> {
        told(self.ask(request, |shard, call| shard.clear(call)))
    }

    async fn list(&self, request: Request<v1::ListRequest>) -> Answer<Self::ListStream> {
        let pages = self.ask(request, |shard, call: List| shard.list(call))?;
        Ok(Response::new(stream::iter(pages).map(|page| Ok(page.into())).boxed()))
    }

    async fn watch(&self, request: Request<v1::WatchRequest>) -> Answer<Self::WatchStream> {
        let Watch { ids, resume_token, keep_alive } = self.ask(request, |_, call| Ok(call))?;
        let news = |changes, lagged| Ok(News { changes, lagged, resume: Box::from(*b"now") }.into());
        // Earlier changes are not kept.
        let first = news(Vec::new(), !resume_token.is_empty());
        let later = stream::unfold((self.0.changes.subscribe(), ids), move |(mut changes, ids)| async move {
            let next = match timeout(keep_alive, changes.recv()).await {
                Ok(Ok(change)) if ids.is_empty() || ids.contains(&change.id) => news(vec![change], false),
                Ok(Err(tokio::sync::broadcast::error::RecvError::Closed)) => return None,
                other => news(Vec::new(), matches!(other, Ok(Err(_)))),
            };
            Some((next, (changes, ids)))
        });
        Ok(Response::new(stream::iter([first]).chain(later).boxed()))
    }

    async fn topology(&self, _: Request<v1::TopologyRequest>) -> Answer<v1::TopologyResponse> {
        told(self.check_up().map(|()| self.0.topology()))
    }

    async fn pipeline(&self, _: Request<Streaming<v1::PipelineRequest>>) -> Answer<Self::PipelineStream> {
        Err(Status::unimplemented("the in-memory store does not support pipelining"))
    }
}
