//! One stream for most calls to a node: gRPC's work for a call of its own costs more than the call.

use crate::{clock::NodeClock, link::Link};
use futures_util::{Stream, stream};
use parking_lot::Mutex;
use sojourn_proto::sessions::{
    pipeline::{is_large, response},
    v1::{self, call, reply, sessions_client::SessionsClient},
};
use std::{collections::HashMap, mem, sync::Arc, time::Duration};
use tokio::sync::{mpsc, oneshot};
use tonic::{Request, Status, metadata::AsciiMetadataValue};

/// The most calls in one message. None of them is large, so that no message is too large to be sent.
const CALLS_MAX: usize = 128;

/// How long after the end of a stream another one is begun. A node of an earlier version refuses each.
const AGAIN_AFTER: Duration = Duration::from_secs(5);

type Answer = Result<reply::Response, Status>;

/// A stream of calls to one node. It ends when the last one who holds it drops it.
pub(crate) struct Pipeline {
    calls: mpsc::UnboundedSender<v1::Call>,
    state: Arc<Mutex<State>>,
}

enum State {
    /// The node has not taken it yet, or takes it no more. Calls are made on their own.
    Closed,
    Open {
        last_id: u64,
        waiting: HashMap<u64, oneshot::Sender<Answer>>,
        clock: NodeClock,
    },
    /// It is time for another one.
    Over,
}

impl Pipeline {
    /// Begins a stream with the metadata of `request`.
    pub fn begin(client: SessionsClient<Link>, request: Request<()>) -> Self {
        let (calls, made) = mpsc::unbounded_channel();
        let state = Arc::new(Mutex::new(State::Closed));
        tokio::spawn(run(client, request.map(|()| messages(made)), state.clone()));
        Self { calls, state }
    }

    /// Whether another stream should be begun.
    pub fn is_over(&self) -> bool {
        matches!(&*self.state.lock(), State::Over)
    }

    /// Makes a call. `None` if it has to be made on its own.
    pub async fn ask(
        &self,
        request: call::Request,
        time: Duration,
        end_user: Option<&AsciiMetadataValue>,
    ) -> Option<Answer> {
        let timeout_ms = u32::try_from(time.as_millis()).unwrap_or(u32::MAX).max(1);
        let client_address = end_user.and_then(|address| address.to_str().ok()).unwrap_or_default().to_owned();
        let mut call = v1::Call { id: 0, timeout_ms, client_address, clock_ms: 0, request: Some(request) };
        if is_large(&call) {
            return None;
        }
        let (answer, answered) = oneshot::channel();
        {
            let State::Open { last_id, waiting, clock } = &mut *self.state.lock() else { return None };
            *last_id += 1;
            (call.id, call.clock_ms) = (*last_id, clock.now_ms());
            waiting.insert(call.id, answer);
        }
        // If nobody takes it any more, the stream is ending, and whoever ends it answers.
        let _is_taken = self.calls.send(call);
        Some(answered.await.unwrap_or_else(|_| Err(lost())))
    }
}

/// What to send: all calls that have been made meanwhile go together.
fn messages(calls: mpsc::UnboundedReceiver<v1::Call>) -> impl Stream<Item = v1::PipelineRequest> + Send {
    stream::unfold(calls, async |mut made| {
        let mut calls = Vec::new();
        let count = made.recv_many(&mut calls, CALLS_MAX).await;
        (count > 0).then_some((v1::PipelineRequest { calls }, made))
    })
}

/// Hands answers to those who wait for them, until the stream ends.
async fn run(
    mut client: SessionsClient<Link>,
    messages: Request<impl Stream<Item = v1::PipelineRequest> + Send + 'static>,
    state: Arc<Mutex<State>>,
) {
    if let Ok(responses) = client.pipeline(messages).await {
        let mut responses = responses.into_inner();
        let end = loop {
            match responses.message().await {
                Ok(Some(response)) => state.lock().hear(response),
                Ok(None) => break lost(),
                Err(status) => break status,
            }
        };
        if let State::Open { waiting, .. } = mem::replace(&mut *state.lock(), State::Closed) {
            // Those who no longer wait need no answer.
            waiting.into_values().for_each(|answer| drop(answer.send(Err(end.clone()))));
        }
    }
    tokio::time::sleep(AGAIN_AFTER).await;
    *state.lock() = State::Over;
}

impl State {
    fn hear(&mut self, v1::PipelineResponse { replies, clock_ms }: v1::PipelineResponse) {
        let State::Open { waiting, clock, .. } = self else {
            *self = Self::Open { last_id: 0, waiting: HashMap::new(), clock: NodeClock::new(clock_ms) };
            return;
        };
        clock.set(clock_ms);
        for v1::Reply { id, response: reply } in replies {
            if let Some(answer) = waiting.remove(&id) {
                let _nobody_waits = answer.send(response(reply));
            }
        }
    }
}

fn lost() -> Status {
    Status::unavailable("the node closed the connection")
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::net::TcpListener;
    use tonic::{
        service::Routes,
        transport::{Endpoint, Server, server::TcpIncoming},
    };

    #[tokio::test]
    async fn a_node_that_takes_no_streams_is_asked_for_each_call_on_its_own() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("bound");
        let server = Server::builder().add_routes(Routes::default());
        tokio::spawn(server.serve_with_incoming(TcpIncoming::from(listener)));
        let client = SessionsClient::new(Link::Node(
            Endpoint::from_shared(format!("http://{address}")).expect("valid").connect_lazy(),
        ));
        let refused = client.clone().pipeline(stream::empty()).await.expect_err("it knows no calls");
        assert_eq!(refused.code(), tonic::Code::Unimplemented);
        tokio::time::pause();
        let pipeline = Pipeline::begin(client, Request::new(()));
        let get = || call::Request::Get(Box::default());
        for _ in 0..3 {
            assert!(!pipeline.is_over() && pipeline.ask(get(), AGAIN_AFTER, None).await.is_none());
            tokio::time::sleep(AGAIN_AFTER / 4).await;
        }
        while !pipeline.is_over() {
            tokio::time::sleep(AGAIN_AFTER).await;
        }
    }
}
