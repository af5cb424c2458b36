//! Typed calls between nodes. A [`Call`] is declared once, in [`local`] or [`remote`]. `Peers` sends it, and the component that
//! answers it registers a function with `Handlers`. Raft's own calls, and relaying through a third region, are in `sojourn_consensus`.

pub mod compression;
mod deadline;
pub mod directory;
pub mod encoding;
pub mod forwarding;
mod handlers;
pub mod local;
pub mod messages;
mod new_leaders;
mod peers;
pub(crate) mod region_client;
pub mod remote;
#[cfg(test)]
mod tests;

pub use deadline::Deadline;
pub(crate) use handlers::{Handlers, Responder, STARTING, UNKNOWN_CALL};
pub(crate) use peers::{Peers, RpcError, time_to_write};

use sojourn_consensus::peers::Lane;
use sojourn_proto::wire::FORMAT_VERSION_MIN;
use std::marker::PhantomData;

/// A call whose request has the [encoding] `Q`, and whose response has `A`.
pub struct Call<Q, A = encoding::Empty> {
    /// Identifies it on the wire.
    pub number: u8,
    /// The first data format in which it may be sent. Callers check that, because each has its own fallback.
    pub first_format: u8,
    lane: Lane,
    is_tagged: bool,
    is_timed: bool,
    encodings: PhantomData<fn(Q) -> A>,
}

impl<Q, A> Call<Q, A> {
    /// A call on the fast lane that is sent in every format. Builds that do not know it refuse it.
    const fn new(number: u8) -> Self {
        Self {
            number,
            first_format: FORMAT_VERSION_MIN,
            lane: Lane::Fast,
            is_tagged: true,
            is_timed: false,
            encodings: PhantomData,
        }
    }

    const fn since(self, first_format: u8) -> Self {
        Self { first_format, ..self }
    }

    const fn bulk(self) -> Self {
        Self { lane: Lane::Bulk, ..self }
    }

    /// It is part of a client's request, and begins with its [`Deadline`].
    const fn timed(self) -> Self {
        Self { is_timed: true, ..self }
    }

    fn has_deadline(&self, version: u8) -> bool {
        self.is_timed && version >= deadline::SENT_SINCE
    }

    /// The sender does not state its format, and large messages are not split into pages.
    const fn untagged(self) -> Self {
        Self { is_tagged: false, ..self }
    }
}

impl<Q, A> Clone for Call<Q, A> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<Q, A> Copy for Call<Q, A> {}
