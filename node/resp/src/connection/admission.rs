//! Takes a connection's requests through [admission control](sojourn_core::admission).
//!
//! A connection asks for a *turn*, which covers the requests that have arrived. Until it gets one, they stay bytes in its buffer or its
//! socket. Their priority is looked up only if they have to queue.

mod rate_limit;

use super::{Connection, End, GIVES_UP_AFTER, LEFT_BYTES_MAX, READ_BYTES, READ_BYTES_MIN, backlog::Backlog};
use crate::{batch::Batch, call, priority, requests::Run, session::ReplyMode};
use sojourn_cluster::backend::{admit::scheduler::CHECK_EVERY, caller::Delay};
use sojourn_core::{
    NamespaceId,
    admission::{Demand, Priority, READ_DEADLINE, TURN_COST_MAX, cost},
};
use std::{sync::Arc, time::Duration};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    time::{Instant, sleep_until},
};

/// A client that sends so many requests at once and then waits is only slowed down, never refused.
const PIPELINE_MIN: u32 = 16;

/// From so many on, it is a bulk load.
const BULK_MIN: u32 = 256;

/// A turn while other namespaces are active.
const SHARED_TURN_COST_MAX: u32 = 64;

/// How long the first part of a pipeline waits for the rest, so that they share a log entry and a round trip.
const GATHER_FOR: Duration = Duration::from_millis(2);

/// Refusing takes time too, so the task yields after so many.
const REFUSALS_AT_ONCE: u32 = 64;

/// A connection's admission state.
#[derive(Default)]
pub struct Turns {
    /// What is left of the present turn.
    left: u32,
    /// The bytes of all earlier requests.
    pub offset: u64,
    mean_request_bytes: usize,
    /// Only once it has had to queue.
    backlog: Option<Box<Backlog>>,
}

impl Turns {
    pub fn advance(&mut self, bytes: usize) {
        self.offset += bytes as u64;
        self.mean_request_bytes = (7 * self.mean_request_bytes + bytes) / 8;
    }

    /// Notes that all requests have been answered.
    pub fn end(&mut self) {
        self.left = 0;
        if let Some(backlog) = &mut self.backlog {
            backlog.waiting_since = None;
        }
    }

    /// When the next request began to wait, if it has.
    fn arrival(&mut self) -> Option<Instant> {
        self.backlog.as_mut()?.arrival(self.offset)
    }

    fn backlog(&mut self) -> &mut Backlog {
        self.backlog.get_or_insert_default()
    }
}

/// What becomes of the parsed request.
pub enum Verdict {
    Run,
    /// Its error is written.
    Refused {
        should_yield: bool,
    },
    Queue(Wait),
}

/// What a request waits for.
pub enum Wait {
    Turn(Demand),
    /// With the pause before it asks again.
    RateLimit(Duration),
}

impl<S: AsyncRead + AsyncWrite + Send + Unpin + 'static> Connection<S> {
    /// Decides on the parsed request, which has so many bytes.
    pub(super) fn admit(&mut self, bytes: usize) -> Verdict {
        let Some(namespace) = self.session.namespace.as_ref().map(|it| it.id) else { return Verdict::Run };
        if let Some(pause) = self.rate_limit_pause(bytes) {
            return Verdict::Queue(Wait::RateLimit(pause));
        }
        let own_cost = cost(1 + self.parser.args(&self.input).len() / 8, bytes);
        let arrived = self.turns.arrival();
        if self.turns.left == 0 {
            let cost = self.turn_cost(bytes, own_cost, TURN_COST_MAX);
            if self.server.backend.admission().scheduler.try_admit(namespace, cost) {
                self.begin_turn(cost, self.requests(bytes));
            }
        }
        let late = arrived.filter(|arrived| !self.is_slowed(bytes) && arrived.elapsed() >= CHECK_EVERY);
        if (self.turns.left == 0 || late.is_some())
            && let Some(demand) = self.demand(namespace, bytes, own_cost)
        {
            let scheduler = &self.server.backend.admission().scheduler;
            // A new key may be a login that this replica still lacks, so its read waits like any other.
            let reads_new_key = demand.priority == Priority::New
                && call::find(self.parser.args(&self.input)).is_ok_and(priority::reads);
            let patience = self.patience_of(if reads_new_key { Priority::Read } else { demand.priority }, bytes);
            if demand.refusable > 0
                && late.is_some_and(|at| scheduler.refuses(namespace, demand.priority, at, patience))
            {
                return self.refuse(demand.priority);
            }
            if self.turns.left == 0 {
                let cost_max = if scheduler.is_shared() { SHARED_TURN_COST_MAX } else { TURN_COST_MAX };
                return Verdict::Queue(Wait::Turn(Demand {
                    cost: self.turn_cost(bytes, own_cost, cost_max),
                    ..demand
                }));
            }
        }
        self.turns.left = self.turns.left.saturating_sub(own_cost);
        Verdict::Run
    }

    /// For how long a request waits at least, instead of being refused. A client that goes on sending has to be refused sooner, or its
    /// backlog would outlast the overload.
    fn patience_of(&self, priority: Priority, bytes: usize) -> Duration {
        if priority == Priority::Read && !self.has_pipeline(bytes) { READ_DEADLINE } else { Duration::ZERO }
    }

    /// Estimates how many requests have arrived.
    fn requests(&self, bytes: usize) -> u32 {
        self.input.len().div_ceil(bytes.max(self.turns.mean_request_bytes)) as u32
    }

    /// Whether the client has sent a pipeline, and waits.
    fn is_slowed(&self, bytes: usize) -> bool {
        let Some(backlog) = &self.turns.backlog else { return self.has_pipeline(bytes) };
        (self.turns.offset < backlog.pipeline_end || self.has_pipeline(bytes)) && !backlog.is_open_loop()
    }

    fn has_pipeline(&self, bytes: usize) -> bool {
        self.requests(bytes) >= PIPELINE_MIN || self.input.len() >= LEFT_BYTES_MAX
    }

    fn turn_cost(&self, bytes: usize, own_cost: u32, cost_max: u32) -> u32 {
        own_cost.saturating_mul(self.requests(bytes)).min(cost_max).max(own_cost)
    }

    /// `None` for a health check or a handshake, which does not queue.
    fn demand(&self, namespace: NamespaceId, bytes: usize, cost: u32) -> Option<Demand> {
        let (args, requests) = (self.parser.args(&self.input), self.requests(bytes));
        let spec = call::find(args).ok().filter(|spec| self.session.transaction.is_none() || spec.name == "exec");
        let Some(priority) = spec.and_then(|spec| priority::of(&self.server, &self.session, spec, args)) else {
            let demand = Demand { namespace, priority: Priority::Existing, cost, refusable: 0 };
            return (self.input.len() >= READ_BYTES_MIN / 2).then_some(demand);
        };
        let is_slowed = self.is_slowed(bytes);
        // Without replies, a refusal would be a silent loss.
        let is_refusable = !is_slowed && self.session.reply_mode == ReplyMode::On;
        Some(Demand {
            namespace,
            priority: if is_slowed && requests >= BULK_MIN { Priority::Bulk } else { priority },
            cost,
            refusable: if is_refusable { requests.min(BULK_MIN) } else { 0 },
        })
    }

    fn refuse(&mut self, priority: Priority) -> Verdict {
        let Self { server, session, batch, reply, turns, .. } = self;
        Run { server, session, batch, reply }.shed(priority);
        let backlog = turns.backlog();
        backlog.refusals = (backlog.refusals + 1) % REFUSALS_AT_ONCE;
        Verdict::Refused { should_yield: backlog.refusals == 0 }
    }

    fn begin_turn(&mut self, cost: u32, requests: u32) {
        self.turns.left = cost;
        let Some(backlog) = &mut self.turns.backlog else { return };
        (backlog.seniority, backlog.waiting_since) = Default::default();
        // Logouts overtake requests that are put off until another check. An import means to write its keys, whoever has deleted them.
        let is_late = backlog.arrival(self.turns.offset).is_some_and(|arrived| arrived.elapsed() >= CHECK_EVERY);
        if is_late && (requests < 4 * BULK_MIN || backlog.is_open_loop()) {
            self.server.caller.note_waiting(Delay::Queue);
        }
    }

    /// Waits for a turn, or until it is time to decide on the request again. Earlier requests are answered meanwhile.
    pub(super) async fn queue(&mut self, wait: Wait, bytes: usize) -> Result<(), End> {
        let demand = match wait {
            Wait::Turn(demand) => demand,
            Wait::RateLimit(pause) => return self.throttle(pause).await,
        };
        let (server, began) = (Arc::clone(&self.server), Instant::now());
        let waiting_since = *self.turns.backlog().waiting_since.get_or_insert(began);
        let has_left = !self.note_waiting(began);
        // A logout is carried out even if nobody waits for it.
        if has_left && began >= waiting_since + GIVES_UP_AFTER && self.priority() != Some(Priority::Logout) {
            tracing::debug!(client = self.session.client.id, "dropping queued requests: client disconnected");
            return Err(End::Quietly);
        }
        let end = self.turns.offset + self.input.len() as u64;
        if self.has_pipeline(bytes) {
            self.turns.backlog().pipeline_end = end;
        }
        let (scheduler, backlog) = (&server.backend.admission().scheduler, self.turns.backlog());
        let (due, seniority) = (backlog.read_due(began), &mut backlog.seniority[demand.priority as usize]);
        let mut ticket = scheduler.enqueue(demand, *seniority);
        *seniority = Some(ticket.seniority());
        let _buffer = server.buffers.charge(self.input.capacity());

        let is_neighbour = demand.priority == Priority::Bulk && scheduler.is_shared();
        let mut gathers = !self.batch.is_empty() && !is_neighbour;
        let is_ready = if self.may_read_ahead() { Batch::has_reply } else { Batch::is_done };
        loop {
            self.tell_changed();
            self.write_out().await?;
            tokio::select! {
                biased;
                () = self.batch.run_until(&server, is_ready), if !gathers && !self.batch.is_empty() => {
                    self.batch.write_replies(&server, &mut self.session, &mut self.reply);
                }
                () = &mut ticket => break self.begin_turn(demand.cost, self.requests(bytes)),
                () = sleep_until(if gathers { began + GATHER_FOR } else { due }) => {
                    if !std::mem::take(&mut gathers) {
                        break;
                    }
                }
            }
        }
        self.session.refresh(&server.backend.region());
        Ok(())
    }

    /// Notes that the requests which have arrived are waiting. Returns false if the client is seen to have hung up.
    fn note_waiting(&mut self, now: Instant) -> bool {
        let is_open = self.turns.backlog().read_due(now) > now || self.read_backlog(now);
        let end = self.turns.offset + self.input.len() as u64;
        self.turns.backlog().note_arrived(end, now);
        is_open
    }

    /// Reads what has arrived, to learn its age. Returns false at the end of the stream.
    fn read_backlog(&mut self, now: Instant) -> bool {
        let bytes_max = if self.server.buffers.has_room() { LEFT_BYTES_MAX } else { READ_BYTES };
        let mut is_open = true;
        while is_open && self.input.len() < bytes_max {
            match self.read_waiting() {
                Some(bytes) => is_open = bytes > 0,
                None => break,
            }
        }
        let waiting = (self.turns.offset, self.turns.offset + self.input.len() as u64);
        self.turns.backlog().note_read(waiting, self.input.len() < bytes_max, now);
        is_open
    }

    /// That of the parsed request.
    fn priority(&self) -> Option<Priority> {
        let args = self.parser.args(&self.input);
        priority::of(&self.server, &self.session, call::find(args).ok()?, args)
    }
}
