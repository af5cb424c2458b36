//! The interface to the protocol that interprets the programs of [`Op::Run`].

use futures::future::BoxFuture;
use sojourn_core::{Key, Op, Refusal, View};
use sojourn_proto::wire_struct;
use std::sync::Arc;

/// The format since which programs are sent to other regions.
pub const PROGRAMS_SINCE: u8 = 13;

/// Runs programs without writing anything.
pub trait Interpreter: Send + Sync {
    /// What a program makes of these sessions. `None` if its sender has to run it, for example because it uses other keys.
    fn evaluate(
        self: Arc<Self>,
        program: Box<[u8]>,
        sessions: Vec<(Key, Option<Box<View>>)>,
    ) -> BoxFuture<'static, Option<Evaluation>>;
}

/// See [`Interpreter::evaluate`].
pub struct Evaluation {
    /// What to write.
    pub steps: Vec<(Key, Op)>,
    /// What to tell the sender.
    pub reply: Box<[u8]>,
}

/// What the sender finds encoded in the outcome of [`Op::Run`].
#[derive(Clone, Debug, PartialEq)]
pub struct ProgramResult {
    /// See [`Evaluation::reply`].
    pub reply: Box<[u8]>,
    /// The steps that the shard has refused, by position.
    pub refusals: Vec<(u64, Refusal)>,
}

wire_struct!(ProgramResult { reply, refusals });
