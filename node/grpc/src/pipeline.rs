//! Many calls on one stream. They are handled like others, and spare both sides what HTTP/2 costs for each: a stream of its own, headers
//! and several frames, which is more than most calls cost themselves.

use super::{auth::Pipelined, service::SessionsService};
use futures::{
    FutureExt, Stream, StreamExt,
    future::{self, BoxFuture},
    stream::{self, BoxStream, FuturesUnordered},
};
use rustix::time::{ClockId, clock_gettime};
use sojourn_core::state::ON_THE_WAY_MS_MAX;
use sojourn_proto::sessions::{
    Failure,
    pipeline::{BATCH_BYTES, reply},
    v1::{self, call::Request as Asked, reply::Response as Told, sessions_server::Sessions},
};
use std::{sync::Arc, vec};
use tonic::Status;

/// The most calls of a stream that are under way; further ones wait.
const UNDER_WAY_MAX: usize = 1_024;

/// A reply, and its size in bytes.
type Replied = (v1::Reply, usize);

/// The replies to the calls in `messages`, each of which `serve` handles. Ends when there are no more.
pub fn replies(
    messages: impl Stream<Item = Result<v1::PipelineRequest, Status>> + Send + 'static,
    serve: impl Fn(v1::Call) -> BoxFuture<'static, Replied> + Send + 'static,
) -> BoxStream<'static, Result<v1::PipelineResponse, Status>> {
    let calls = Calls {
        messages: messages.boxed(),
        has_ended: false,
        waiting: Vec::new().into_iter(),
        under_way: FuturesUnordered::new(),
        serve,
    };
    let replies = stream::unfold(calls, async |mut calls| Some((calls.next().await?, calls)));
    let greeting = stream::once(future::ready(Vec::new()));
    let response = |replies| Ok(v1::PipelineResponse { replies, clock_ms: clock_ms() });
    sojourn_gateway::client_tasks::stream(greeting.chain(replies).map(response).boxed()).boxed()
}

/// The calls of a stream.
struct Calls<S> {
    messages: BoxStream<'static, Result<v1::PipelineRequest, Status>>,
    has_ended: bool,
    /// What has come and is not under way yet.
    waiting: vec::IntoIter<v1::Call>,
    under_way: FuturesUnordered<BoxFuture<'static, Replied>>,
    serve: S,
}

impl<S: Fn(v1::Call) -> BoxFuture<'static, Replied>> Calls<S> {
    async fn next(&mut self) -> Option<Vec<v1::Reply>> {
        loop {
            let room = UNDER_WAY_MAX - self.under_way.len();
            self.under_way.extend(self.waiting.by_ref().take(room).map(&self.serve));
            let has_room = !self.has_ended && self.under_way.len() < UNDER_WAY_MAX;
            if !has_room && self.under_way.is_empty() {
                return None;
            }
            tokio::select! {
                biased;
                message = self.messages.next(), if has_room => match message {
                    Some(Ok(message)) => self.waiting = message.calls.into_iter(),
                    // It breaks off if the caller has gone.
                    Some(Err(_)) | None => self.has_ended = true,
                },
                Some(first) = self.under_way.next() => return Some(self.together_with(first)),
            }
        }
    }

    /// Calls are often done at the same time, because one entry of the log has held them all.
    fn together_with(&mut self, (first, mut bytes): Replied) -> Vec<v1::Reply> {
        let mut replies = vec![first];
        while bytes < BATCH_BYTES
            && let Some(Some((reply, size))) = self.under_way.next().now_or_never()
        {
            replies.push(reply);
            bytes += size;
        }
        replies
    }
}

/// Handles one of the calls as if it had come on its own.
pub fn serve(both: Arc<(SessionsService, Pipelined)>, call: v1::Call) -> BoxFuture<'static, Replied> {
    let v1::Call { id, timeout_ms, client_address, clock_ms: made_at_ms, request } = call;
    if made_at_ms != 0 && clock_ms().abs_diff(made_at_ms) > ON_THE_WAY_MS_MAX {
        return Box::pin(future::ready(reply(id, Err(Failure::Deadline.into()))));
    }
    Box::pin(async move {
        let (service, caller) = &*both;
        let limits = (timeout_ms, client_address.as_str());
        macro_rules! serve {
            ($name:literal, $message:ident, $handler:ident, $told:ident) => {
                caller.serve(($name, *$message), limits, |request| service.$handler(request)).await.map(Told::$told)
            };
        }
        let response = match request {
            Some(Asked::Create(message)) => serve!("Create", message, create, Create),
            Some(Asked::Get(message)) => serve!("Get", message, get, Get),
            Some(Asked::Put(message)) => serve!("Put", message, put, Write),
            Some(Asked::Patch(message)) => serve!("Patch", message, patch, Write),
            Some(Asked::Touch(message)) => serve!("Touch", message, touch, Write),
            Some(Asked::Rename(message)) => serve!("Rename", message, rename, Rename),
            Some(Asked::Destroy(message)) => serve!("Destroy", message, destroy, Destroy),
            Some(Asked::ReadUser(message)) => serve!("ReadUser", message, read_user, ReadUser),
            None => Err(Status::unimplemented("this node's version does not support the call: upgrade the node")),
        };
        reply(id, response)
    })
}

/// The time since this machine started, that in suspend included.
fn clock_ms() -> u64 {
    let now = clock_gettime(ClockId::Boottime);
    // Neither is ever negative.
    now.tv_sec.unsigned_abs() * 1_000 + now.tv_nsec.unsigned_abs() / 1_000_000
}
