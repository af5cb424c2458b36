//! What happens to a request on its way: for what it waits, and where it is in a trace.
//!
//! Whoever lets a request wait says so with [`waiting`], and only what takes long is noted. Nodes tell each other with their answers,
//! so the node that a client has asked knows for what the request has waited anywhere.
//!
//! Some requests are traced besides: each part of them, also at other nodes, is told as a [`Span`] when it ends. Nobody waits for
//! those who take them.

mod context;
mod request;
mod tracer;
mod waits;

pub use context::{TraceContext, TraceParent};
pub(crate) use request::{Call, told};
pub use request::{Served, Story, context, end, for_batch, hold_up, name_session, note, now, sharing, waiting};
pub use tracer::{MILLION, Span, SpanKind, Spans, Tracer};
pub use waits::{NOTED_MIN, Reason, Wait};
