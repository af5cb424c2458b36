//! Sends typed calls.

use super::{Call, Deadline, encoding::Encoding};
use futures::future::{Either, FutureExt, ready};
use sojourn_consensus::{
    peers::{CallError, Rpc},
    shard::WriteError,
};
use sojourn_core::NodeId;
use sojourn_proto::wire::{WireError, WrittenFormat};
use std::time::Duration;

/// Why a call has no response.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RpcError {
    /// Nothing was sent.
    #[error("cannot encode the request: {0}")]
    Encode(WireError),
    #[error(transparent)]
    Call(#[from] CallError),
    #[error("invalid response: {0}")]
    Decode(WireError),
}

/// A leader that gives no valid response counts as deposed, so that the caller looks for it again.
impl From<RpcError> for WriteError {
    fn from(error: RpcError) -> Self {
        match error {
            RpcError::Encode(_) => Self::NotYet,
            RpcError::Call(_) | RpcError::Decode(_) => Self::NotLeader,
        }
    }
}

/// The nodes of this region, or those of the other regions. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Peers {
    pub rpc: Rpc,
    pub written: WrittenFormat,
}

impl Peers {
    /// Whether the region's data format allows a call.
    pub fn supports<Q, A>(&self, call: Call<Q, A>) -> bool {
        self.written.now() >= call.first_format
    }

    /// Calls a node in the region's data format. The request is queued before this returns its future.
    pub fn call<Q: Encoding, A: Encoding>(
        &self,
        call: Call<Q, A>,
        to: NodeId,
        request: &Q::Value,
        timeout: Duration,
    ) -> impl Future<Output = Result<A::Value, RpcError>> + Send + use<Q, A> {
        self.call_in(self.written.now(), call, to, request, timeout)
    }

    /// The same for a request whose `deadline` the call carries.
    pub fn call_by<Q: Encoding, A: Encoding>(
        &self,
        deadline: Deadline,
        call: Call<Q, A>,
        to: NodeId,
        request: &Q::Value,
        timeout: Duration,
    ) -> impl Future<Output = Result<A::Value, RpcError>> + Send + use<Q, A> {
        let version = self.written.now();
        match Q::encode(version, request) {
            Ok(body) => Either::Left(self.send(version, call, to, (Some(deadline), &body), move || timeout)),
            Err(error) => Either::Right(ready(Err(RpcError::Encode(error)))),
        }
    }

    /// As [`Self::call`], in a given format.
    pub fn call_in<Q: Encoding, A: Encoding>(
        &self,
        version: u8,
        call: Call<Q, A>,
        to: NodeId,
        request: &Q::Value,
        timeout: Duration,
    ) -> impl Future<Output = Result<A::Value, RpcError>> + Send + use<Q, A> {
        match Q::encode(version, request) {
            Ok(body) => Either::Left(self.send(version, call, to, (None, &body), move || timeout)),
            Err(error) => Either::Right(ready(Err(RpcError::Encode(error)))),
        }
    }

    pub(super) fn send<Q, A: Encoding, T: Fn() -> Duration + Send>(
        &self,
        version: u8,
        call: Call<Q, A>,
        to: NodeId,
        (deadline, body): (Option<Deadline>, &[u8]),
        timeout: T,
    ) -> impl Future<Output = Result<A::Value, RpcError>> + Send + use<Q, A, T> {
        let mut buffer = Default::default();
        let parts =
            [if call.has_deadline(version) { Deadline::encode(version, deadline, &mut buffer) } else { &[] }, body];
        let response = self.transport(version, call).call_within(to, call.lane, call.number, &parts, timeout);
        response.map(move |bytes| A::decode(version, bytes?).map_err(RpcError::Decode))
    }

    /// Sends a message that has no response, and may be lost.
    pub fn notify<Q: Encoding>(&self, call: Call<Q>, to: NodeId, message: &Q::Value) {
        let version = self.written.now();
        if let Ok(body) = Q::encode(version, message) {
            self.transport(version, call).notify(to, call.lane, call.number, &[&body]);
        }
    }

    fn transport<Q, A>(&self, version: u8, call: Call<Q, A>) -> Rpc {
        if call.is_tagged { self.rpc.writing(version) } else { self.rpc.clone() }
    }
}

/// How much longer than usual the answer to a write of this size may take: a second for every 4 MiB.
pub(crate) fn time_to_write(bytes: usize) -> Duration {
    Duration::from_secs(bytes as u64 >> 22)
}
