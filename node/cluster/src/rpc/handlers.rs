//! Dispatches calls to the components that answer them.

use super::{Call, Deadline, deadline::SentDeadline, encoding::Encoding};
use bytes::Bytes;
use sojourn_consensus::peers::{RemoteRoster, Reply};
use sojourn_core::{NodeId, RegionId};
use sojourn_proto::wire::WrittenFormat;
use sojourn_storage::env::{Env, spawn};
use std::{collections::BTreeMap, marker::PhantomData};

/// How the refusal of an unknown call ends, in all builds.
pub(crate) const UNKNOWN_CALL: &str = "is unknown to this version";

/// The refusal of a call whose component does not run yet.
pub(crate) const STARTING: &str = "the node is starting";

/// The handlers of the local calls, or of the remote ones.
pub(crate) struct Handlers {
    written: WrittenFormat,
    calls: BTreeMap<u8, Box<dyn Fn(NodeId, u8, Bytes, Reply) + Send + Sync>>,
    on_lost: Vec<Box<dyn Fn(NodeId) + Send + Sync>>,
}

impl Handlers {
    pub fn new(written: WrittenFormat) -> Self {
        Self { written, calls: BTreeMap::new(), on_lost: Vec::new() }
    }

    /// Registers a handler that runs in the order of arrival, and must not block.
    pub fn on<S: Clone + Send + Sync + 'static, Q: Encoding, A: Encoding>(
        &mut self,
        call: Call<Q, A>,
        state: &S,
        handler: impl Fn(&S, Q::Value, Responder<A>) + Send + Sync + 'static,
    ) {
        let state = state.clone();
        let decoding = move |from, version, mut body, raw: Reply| {
            let deadline = call
                .has_deadline(version)
                .then(|| SentDeadline::take(version, &mut body, raw.transit().held))
                .flatten();
            match Q::decode(version, body) {
                Ok(request) => {
                    handler(&state, request, Responder { from, version, deadline, raw, encoding: PhantomData })
                }
                Err(error) => raw.refuse(&error.to_string()),
            }
        };
        let earlier = self.calls.insert(call.number, Box::new(decoding));
        assert!(earlier.is_none(), "call {} has two handlers", call.number);
    }

    /// Registers a handler that runs in a task of its own. An error refuses the call.
    pub fn spawn<S: Clone + Send + Sync + 'static, Q: Encoding, A: Encoding, F>(
        &mut self,
        call: Call<Q, A>,
        state: &S,
        handler: impl Fn(S, Q::Value) -> F + Send + Sync + 'static,
    ) where
        F: Future<Output = Result<A::Value, Refused>> + Send + 'static,
    {
        self.on(call, state, move |state, request, reply| reply.spawn(handler(state.clone(), request)));
    }

    /// Registers a function that runs when the connection to a peer breaks.
    pub fn on_lost<S: Clone + Send + Sync + 'static>(&mut self, state: &S, handler: fn(&S, NodeId)) {
        let state = state.clone();
        self.on_lost.push(Box::new(move |peer| handler(&state, peer)));
    }

    /// Runs the handler of a call. Gives `reply` back if there is none.
    pub fn dispatch(&self, from: NodeId, number: u8, body: Bytes, reply: Reply) -> Option<Reply> {
        let Some(handler) = self.calls.get(&number) else { return Some(reply) };
        handler(from, reply.version().unwrap_or(self.written.now()), body, reply);
        None
    }

    pub fn lost(&self, peer: NodeId) {
        self.on_lost.iter().for_each(|handler| handler(peer));
    }
}

/// Why a handler refuses a call. The caller gets the text.
type Refused = Box<dyn std::error::Error + Send + Sync>;

/// Sends the response to one call.
pub(crate) struct Responder<A> {
    pub from: NodeId,
    /// The data format of the call.
    pub version: u8,
    deadline: Option<SentDeadline>,
    pub raw: Reply,
    encoding: PhantomData<fn(A)>,
}

impl<A: Encoding> Responder<A> {
    /// The region from which a remote call came.
    pub fn region(&self) -> RegionId {
        RemoteRoster::region_of(self.from).expect("the server refuses remote calls from nodes without a region")
    }

    /// That of the caller's attempt. Before format 14, it counts from now.
    pub fn deadline(&self, env: &Env) -> Deadline {
        self.deadline.map_or_else(|| Deadline::of_attempt(env), |sent| sent.received(env))
    }

    pub fn send(self, response: &A::Value) {
        match A::encode(self.version, response) {
            Ok(bytes) => self.raw.send(&[&bytes]),
            Err(error) => self.refuse(&error.to_string()),
        }
    }

    pub fn refuse(self, reason: &str) {
        self.raw.refuse(reason);
    }

    /// Computes the response in a task of its own.
    pub fn spawn(self, response: impl Future<Output = Result<A::Value, Refused>> + Send + 'static) {
        // Boxed, or the task would have room for it twice.
        let response = Box::pin(response);
        drop(spawn(async move {
            match response.await {
                Ok(response) => self.send(&response),
                Err(reason) => self.refuse(&reason.to_string()),
            }
        }));
    }
}
