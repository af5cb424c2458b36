//! How a node answers the requests of others.

use super::{
    Lane, Rpc,
    frame::Kind,
    pages::{PAGES_SINCE, WORKING},
    peer_clocks::Transit,
    rpc::WAITED,
};
use crate::trace::{self, Served, TraceContext};
use sojourn_core::NodeId;
use sojourn_proto::wire::{Wire, WrittenFormat, encode_in};
use std::{pin::pin, time::Duration};
use tokio::time::timeout;

/// For how many seconds a caller can be kept waiting beyond its timeout.
const WORKING_SECONDS_MAX: u32 = 60;

/// Sends the answer to one request.
pub struct Reply {
    pub(super) rpc: Option<Rpc>,
    pub(super) to: NodeId,
    pub(super) lane: Lane,
    pub(super) call: u64,
    pub(super) transit: Transit,
    pub(super) version: Option<u8>,
    pub(super) asked: Option<TraceContext>,
}

impl Reply {
    /// Follows the request while it is served here. `name` says what it asks for.
    pub fn served(&self, name: &'static str) -> Served {
        let tracer = self.rpc.as_ref().and_then(Rpc::tracer);
        tracer.cloned().unwrap_or_default().node(name, self.asked)
    }

    /// The version in which the request is written, if its sender said so: see [`Rpc::writing`]. The answer has to be
    /// written in the same.
    pub fn version(&self) -> Option<u8> {
        self.version
    }

    /// How long the request was on its way.
    pub fn transit(&self) -> Transit {
        self.transit
    }

    /// Awaits work whose time grows with the size of the answer, and keeps the call from timing out meanwhile.
    pub async fn keep_waiting<T>(&self, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        if let Some(rpc) = self.rpc.as_ref().filter(|_| self.version >= Some(PAGES_SINCE)) {
            for _second in 0..WORKING_SECONDS_MAX {
                if let Ok(done) = timeout(Duration::from_secs(1), &mut work).await {
                    return done;
                }
                rpc.notify(self.to, self.lane, WORKING, &[&self.call.to_le_bytes()]);
            }
        }
        work.await
    }

    /// Sends the answer, which is the concatenation of `parts`. If there is no room for it, the caller is told that,
    /// instead of waiting for its timeout.
    pub fn send(self, parts: &[&[u8]]) {
        if let Some(rpc) = self.rpc.as_ref().filter(|rpc| rpc.needs_pages(self.version, parts)) {
            return rpc.post_in_pages((self.to, self.lane), (Kind::Answer, self.call, 0), parts);
        }
        let waited = trace::told();
        let about = waited.as_ref().map(|waited| (WAITED, &waited[..]));
        if let Some(rpc) = &self.rpc
            && !rpc.post(about, (self.to, self.lane), (Kind::Answer, self.call, 0), parts)
        {
            self.refuse("the send queue to the caller is full");
        }
    }

    /// Sends a value as the answer, in the version of the request, or else in the one that the region writes.
    pub fn answer<T: Wire>(self, written: &WrittenFormat, value: &T) {
        let version = self.version.unwrap_or(written.now());
        self.respond(encode_in(version, value));
    }

    /// Sends the answer, or refuses with the text of the error.
    pub(crate) fn respond(self, answer: Result<impl AsRef<[u8]>, impl ToString>) {
        match answer {
            Ok(bytes) => self.send(&[bytes.as_ref()]),
            Err(error) => self.refuse(&error.to_string()),
        }
    }

    /// Answers that the request was refused, with the reason.
    pub fn refuse(self, reason: &str) {
        if let Some(rpc) = &self.rpc {
            rpc.post(None, (self.to, self.lane), (Kind::Failure, self.call, 0), &[reason.as_bytes()]);
        }
    }
}
