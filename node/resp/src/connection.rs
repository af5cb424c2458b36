//! A client's connection: reads the requests that have arrived, has them [run](super::requests), writes the replies, and waits
//! for more.
//!
//! Each connection is one task. It does not read while the region works on a batch, so the socket slows down a client
//! that sends faster than it is served. Only if a batch may be waiting for another region does it read ahead.
//! It does not run requests while the client does not read its replies, but
//! [takes them in](super::sending). Between requests, a connection keeps only a few kilobytes of buffers. A pipeline that
//! does not fit into them is read to its end before the region is asked, so it waits for the region once and not for each
//! piece.

mod admission;
mod arrivals;
mod backlog;

use super::{
    args::Args,
    batch::Batch,
    buffers::SMALL_BYTES,
    call,
    clients::{Client, Push},
    codec::{Parsed, Parser, ProtocolError, REQUEST_BYTES_MAX, TooLarge},
    command_table::flag,
    counter::Counter,
    namespace_policy,
    patience::Patience,
    pushes,
    reply::{REPLY_BYTES_MAX, Reply},
    requests::Run,
    sending::send,
    server::Server,
    session::Session,
    slow_log,
};
use admission::{Turns, Verdict};
use arrivals::Arrivals;
use bytes::{Buf, BytesMut};
use futures::FutureExt;
use sojourn_cluster::backend::caller::Caller;
use std::{
    future::poll_fn,
    io,
    pin::{Pin, pin},
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
    sync::mpsc,
    task::coop::{has_budget_remaining, unconstrained},
    time::{Sleep, sleep, sleep_until, timeout},
};

/// How many bytes of replies are collected before they are written to the socket.
const WRITE_BYTES: usize = 64 << 10;

/// The size of the read buffer while the connection is idle or its requests are small.
const READ_BYTES_MIN: usize = 4 << 10;

/// The size of the read buffer for larger requests.
const READ_BYTES: usize = 64 << 10;

/// While more unprocessed bytes than this have arrived, the node does not check whether the client has hung up.
const LEFT_BYTES_MAX: usize = 1 << 20;

/// How long requests run before a hang-up cancels them. Clients rarely give up sooner, but some hang up right after
/// sending, and expect their requests to be run.
const GIVES_UP_AFTER: Duration = Duration::from_secs(1);

/// How long to wait for the end of the stream of a client that has already hung up: the runtime learns of it from the
/// operating system only after a moment.
const LEFT_WITHIN: Duration = Duration::from_millis(5);

/// How long a batch runs before later requests are started beside it: longer than most take within a region.
const READ_AHEAD_AFTER: Duration = Duration::from_millis(10);

/// Clients write a long pipeline in pieces. Only what arrives this much later is taken for another user's request.
const PIPELINE_ARRIVES_WITHIN: Duration = Duration::from_millis(50);

/// The most messages written to a subscriber at once.
const PUSHES_AT_ONCE: usize = 256;

/// A client's connection over any stream of bytes.
pub struct Connection<S> {
    stream: S,
    input: BytesMut,
    /// Whether the last read filled `input`, so that more has probably arrived.
    is_filled: bool,
    parser: Parser,
    batch: Batch,
    reply: Reply,
    session: Session,
    server: Arc<Server>,
    inbox: mpsc::UnboundedReceiver<Arc<Push>>,
    patience: Patience,
    turns: Turns,
    arrivals: Arrivals,
    /// Kept between requests: postponing a timer is cheaper than starting one.
    timer: Pin<Box<Sleep>>,
}

/// Which of the requests that have arrived were run.
enum Ran {
    All,
    Some,
}

/// Why a connection ends.
enum End {
    /// The client has left or has been disconnected.
    Quietly,
    /// The client sent bytes that are not a valid request.
    Protocol(ProtocolError),
    /// Reading or writing failed.
    Broken(io::Error),
    /// A reply exceeded [`REPLY_BYTES_MAX`].
    TooMuch,
}

impl From<io::Error> for End {
    fn from(error: io::Error) -> Self {
        Self::Broken(error)
    }
}

impl<S: AsyncRead + AsyncWrite + Send + Unpin + 'static> Connection<S> {
    /// A connection that has just been accepted. It is among the server's clients until it is dropped.
    pub fn new(stream: S, client: Arc<Client>, inbox: mpsc::UnboundedReceiver<Arc<Push>>, server: &Server) -> Self {
        server.clients.add(Arc::clone(&client));
        let is_trusted = server.gate.trusts(client.peer.ip());
        let session = Session::new(client, is_trusted, server.backend.region());
        Self {
            stream,
            input: BytesMut::new(),
            is_filled: false,
            parser: Parser::default(),
            batch: Batch::default(),
            reply: Reply::default(),
            session,
            arrivals: Arrivals::new(&server.pauses),
            server: server.for_connection(),
            inbox,
            patience: Patience::default(),
            turns: Turns::default(),
            timer: Box::pin(sleep(GIVES_UP_AFTER)),
        }
    }

    /// Serves the client until the connection ends. It borrows, because a future keeps room for each place to which a value moves, and
    /// every idle client would pay for that.
    pub async fn run(&mut self) {
        let end = self.serve().await;
        // Commands that are left must not go on.
        self.batch = Batch::default();
        match end {
            Ok(()) | Err(End::Quietly) => {}
            Err(End::Protocol(error)) => {
                tracing::debug!(client = self.session.client.id, %error, "closing connection: protocol error");
                self.reply.error(&format!("ERR {error}"));
            }
            Err(End::Broken(error)) => {
                tracing::debug!(client = self.session.client.id, %error, "connection failed");
                return;
            }
            Err(End::TooMuch) => {
                self.server.stats.cut_unread.add(1);
                tracing::warn!(client = self.session.client.id, peer = %self.session.client.peer,
                    reply_bytes_max = REPLY_BYTES_MAX, "disconnecting a client: reply size limit exceeded");
                return;
            }
        }
        // The client may be gone already, so errors do not matter.
        if self.write_out().await.is_ok() {
            drop(self.stream.shutdown().await);
        }
    }

    async fn serve(&mut self) -> Result<(), End> {
        loop {
            let ran = self.run_requests(false).await;
            if matches!(ran, Ok(Ran::All)) && self.read_on() {
                continue;
            }
            // Nobody waits for the batch any more.
            if matches!(ran, Err(End::Quietly | End::Broken(_) | End::TooMuch)) {
                return ran.map(drop);
            }
            let left_over = self.input.len();
            let has_read_ahead = if ran.is_ok() && self.may_read_ahead() {
                self.finish_or_read_ahead().await?
            } else {
                self.finish().await.map(|()| false)?
            };
            let has_more = matches!(ran?, Ran::Some) || has_read_ahead;
            self.tell_changed();
            match self.next_invalidation() {
                Some(push) => self.handle_pushes(Some(push)).await?,
                None => self.write_out().await?,
            }
            if self.session.closing {
                return Ok(());
            }
            // If `finish` has read further bytes while it checked for a hang-up, process them first.
            if self.input.len() == left_over && !has_more {
                self.wait().await?;
            }
        }
    }

    /// Runs all requests that have arrived completely. It stops at one that would hold up the replies of a batch that may be slow.
    async fn run_requests(&mut self, is_ahead: bool) -> Result<Ran, End> {
        if self.input.is_empty() {
            return Ok(Ran::All);
        }
        self.session.refresh(&self.server.backend.region());
        let mut now = Instant::now();
        while !self.session.closing {
            let known = self.session.namespace.is_some();
            let mut parsed = self.parser.parse(&self.input, known).map_err(End::Protocol)?;
            if let Parsed::Request(bytes) = parsed
                && let args = self.parser.args(&self.input)
                && !args.is_empty()
            {
                if self.batch.may_cross_regions() && (self.batch.is_full() || runs_alone(args, &self.session)) {
                    return Ok(Ran::Some);
                }
                match self.admit(bytes) {
                    Verdict::Run => {}
                    Verdict::Refused { should_yield } => {
                        parsed = Parsed::Skipped(bytes);
                        if should_yield {
                            tokio::task::yield_now().await;
                        }
                    }
                    Verdict::Queue(demand) => {
                        Box::pin(self.queue(demand, bytes)).await?;
                        now = Instant::now();
                        continue;
                    }
                }
            }
            let sent_after = self.arrivals.sent_after(self.turns.offset);
            self.batch.next_sent_after = Some(sent_after);
            if self.batch.is_empty() && !matches!(parsed, Parsed::Partial) {
                self.server.caller.note_sent_after(sent_after, true);
            }
            let mut run = Run {
                server: &self.server,
                session: &mut self.session,
                batch: &mut self.batch,
                reply: &mut self.reply,
            };
            let bytes = match parsed {
                Parsed::Partial => break,
                Parsed::Skipped(bytes) => bytes,
                Parsed::Refused(bytes, reason) => {
                    run.server.stats.size_refusals.add(1);
                    if let (TooLarge::Argument(bytes), Some(namespace)) = (reason, &run.session.namespace) {
                        namespace_policy::note_overlong(run.server, namespace, bytes, self.parser.kept(&self.input));
                    }
                    run.refuse(format!("ERR {reason}").into());
                    bytes
                }
                Parsed::Request(bytes) => {
                    let args = self.parser.args(&self.input);
                    if !args.is_empty() {
                        let (mut queued, mut queued_at) = (BytesMut::new(), None);
                        let watch = async {
                            Box::pin(until_queued(&mut self.stream, &mut queued)).await;
                            self.server.caller.note_shared();
                            queued_at = Some(Instant::now());
                            // These bytes are counted below.
                            let (stream, uncounted) = (&mut self.stream, Counter::default());
                            Box::pin(until_disconnected(stream, &mut queued, &uncounted, &self.server.caller)).await;
                            self.server.caller.note_disconnected();
                            std::future::pending().await
                        };
                        tokio::select! {
                            biased;
                            () = run.request(args, Some(now)) => {}
                            () = watch => {}
                        }
                        if !queued.is_empty() {
                            if let Some(at) = queued_at.filter(|_| self.server.backend.world().is_some()) {
                                self.session.count_blocked(&self.server.stats, at.elapsed());
                            }
                            self.server.stats.bytes_in.add(queued.len() as u64);
                            self.input.extend_from_slice(&queued);
                        }
                    }
                    bytes
                }
            };
            self.input.advance(bytes);
            self.turns.advance(bytes);
            self.patience.renew();
            if self.reply.len() >= WRITE_BYTES {
                if is_ahead {
                    return Ok(Ran::Some);
                }
                self.tell_changed();
                self.write_out().await?;
            }
        }
        Ok(Ran::All)
    }

    /// Takes in what else has arrived, if the last read had no room for it, so that its requests join the batch. An end or
    /// an error of the stream is left for [`Self::wait`] to find: the requests that came before it are run first.
    fn read_on(&mut self) -> bool {
        if !self.is_filled || self.session.closing {
            return false;
        }
        self.make_room();
        let read = self.stream.read_buf(&mut self.input).now_or_never();
        let Some(Ok(bytes @ 1..)) = read else {
            self.is_filled = false;
            return false;
        };
        self.is_filled = self.input.len() == self.input.capacity();
        self.server.stats.bytes_in.add(bytes as u64);
        true
    }

    /// Waits for the requests under way. Those that take long are cancelled if the client hangs up: it has probably
    /// asked another node since, and a write that is still being retried here could be applied after that.
    async fn finish(&mut self) -> Result<(), End> {
        let Self { stream, input, batch, reply, session, server, timer, .. } = self;
        let gives_up = async {
            let due = tokio::time::Instant::now() + GIVES_UP_AFTER;
            timer.as_mut().reset(due);
            timer.await;
            until_disconnected(stream, input, &server.stats.bytes_in, &server.caller).await;
            GIVES_UP_AFTER + due.elapsed()
        };
        tokio::select! {
            biased;
            () = batch.flush(server, session, reply) => Ok(()),
            took = gives_up => {
                tracing::debug!(client = session.client.id, "cancelling requests: client disconnected");
                slow_log::note_given_up(server, session, took);
                Err(End::Quietly)
            }
        }
    }

    /// Whether the batch may wait for another region. A client that keeps copies needs its invalidations in order with its replies.
    fn may_read_ahead(&self) -> bool {
        self.batch.may_cross_regions() && self.session.tracking.is_none()
    }

    /// As [`Self::finish`], but reads ahead if the batch takes long. Returns whether it has.
    async fn finish_or_read_ahead(&mut self) -> Result<bool, End> {
        let _may_be_slow = timeout(READ_AHEAD_AFTER, self.batch.run_until(&self.server, Batch::is_done_or_slow)).await;
        self.batch.write_replies(&self.server, &mut self.session, &mut self.reply);
        if self.batch.is_empty() { Ok(false) } else { Box::pin(self.read_ahead()).await.map(|()| true) }
    }

    /// Starts requests as they arrive, and writes replies as they come, until nothing is in flight.
    async fn read_ahead(&mut self) -> Result<(), End> {
        let (mut has_left, mut ran, began) = (false, Ok(()), tokio::time::Instant::now());
        while !self.batch.is_empty() {
            self.tell_changed();
            self.write_out().await?;
            // The connection has to get to its messages, which include the node's shutdown.
            if ran.is_ok() && !has_left && self.inbox.is_empty() && !self.server.pauses.was_paused_recently() {
                ran = self.run_requests(true).await.map(drop);
            }
            if !self.reply.is_empty() || self.batch.is_empty() {
                continue;
            }
            let since = self.batch.since().unwrap_or_else(tokio::time::Instant::now);
            self.server.caller.note_oldest_read(since);
            self.batch.sent_after().into_iter().for_each(|time| self.server.caller.note_sent_after(time, false));
            self.make_room();
            let end = self.end();
            let has_room = !has_left && self.input.len() < LEFT_BYTES_MAX;
            tokio::select! {
                biased;
                () = self.batch.run_until(&self.server, Batch::has_reply) => {
                    self.batch.write_replies(&self.server, &mut self.session, &mut self.reply);
                }
                read = read_noting_wait(&mut self.stream, &mut self.input, (&mut self.arrivals, end), &self.server), if has_room => match read {
                    Ok(0) | Err(_) => has_left = true,
                    Ok(bytes) => {
                        if began.elapsed() >= PIPELINE_ARRIVES_WITHIN {
                            self.server.caller.note_shared();
                        }
                        self.server.stats.bytes_in.add(bytes as u64);
                    }
                },
                () = sleep_until(since + GIVES_UP_AFTER), if has_left => {
                    tracing::debug!(client = self.session.client.id, "cancelling requests: client disconnected");
                    slow_log::note_given_up(&self.server, &self.session, since.elapsed());
                    return Err(End::Quietly);
                }
            }
        }
        ran
    }

    /// Tells those who keep copies of what the client may have changed. Must be called before it has the replies.
    fn tell_changed(&mut self) {
        if !self.session.unheard.is_empty() {
            self.session.unheard.tell(&self.session.client);
        }
        if self.session.changed.is_empty() {
            return;
        }
        self.server.hub.tracking.tell_readers(&self.session.changed, self.session.client.id);
        // The others are still to be changed.
        if self.batch.is_empty() {
            self.session.changed.clear();
        }
    }

    /// The next message for a client that keeps copies. It has to hear that one is old with the replies, however much it asks for.
    fn next_invalidation(&mut self) -> Option<Arc<Push>> {
        let push = self.session.tracking.as_ref().and_then(|_| self.inbox.try_recv().ok())?;
        if !matches!(*push, Push::Stop) {
            return Some(push);
        }
        // A node that stops answers the requests first.
        self.session.client.taken(&push);
        self.session.client.push(&push);
        None
    }

    async fn write_out(&mut self) -> Result<(), End> {
        if self.reply.is_empty() {
            return Ok(());
        }
        if self.reply.len() > REPLY_BYTES_MAX {
            return Err(End::TooMuch);
        }
        if let Some(drained) = self.server.pauses.draining_until() {
            sleep_until(drained).await;
        }
        // What a client sends in answer to late replies has not waited with them.
        if self.batch.is_empty() && self.server.caller.arrival().1.is_some() && self.input.len() < LEFT_BYTES_MAX {
            self.read_waiting();
        }
        let Self { stream, input, batch, reply, session, server, .. } = self;
        // Who is not logged in has little to ask.
        let input_max = if session.namespace.is_some() { REQUEST_BYTES_MAX } else { 0 };
        let (mut charge, buffers, client) = (None, &server.buffers, &session.client);
        let on_blocked = move |bytes| {
            charge.take();
            charge.replace(buffers.charge_blocked(client, bytes));
        };
        tokio::select! {
            biased;
            sent = send(stream, reply.as_bytes(), (input, input_max), &server.stats.bytes_in, on_blocked) => sent?,
            // Commands in flight may hold up other clients, so they go on while this one does not read.
            () = batch.run_until(server, |_| false) => {}
        }
        self.server.stats.bytes_out.add(self.reply.len() as u64);
        self.reply.clear(READ_BYTES_MIN);
        Ok(())
    }

    /// Waits for bytes from the client, or for messages from elsewhere, including the node's shutdown.
    async fn wait(&mut self) -> Result<(), End> {
        self.make_room();
        let (is_known, bytes) = (self.session.namespace.is_some(), self.input.len());
        self.turns.end();
        self.session.client.note_answered();
        let held = bytes + self.session.transaction.as_ref().map_or(0, |transaction| transaction.bytes);
        let end = self.end();
        let read = async {
            let _charge = (held >= SMALL_BYTES).then(|| self.server.buffers.charge_blocked(&self.session.client, held));
            read_noting_wait(&mut self.stream, &mut self.input, (&mut self.arrivals, end), &self.server).await
        };
        tokio::select! {
            biased;
            read = read => match read? {
                0 => Err(End::Quietly),
                bytes => {
                    self.is_filled = self.input.len() == self.input.capacity();
                    self.server.stats.bytes_in.add(bytes as u64);
                    self.server.caller.note_idle();
                    if self.server.pauses.was_paused_recently() && self.has_disconnected().await? {
                        tracing::info!(client = self.session.client.id, "dropping requests: client disconnected during a process pause");
                        return Err(End::Quietly);
                    }
                    Ok(())
                }
            },
            push = self.inbox.recv() => self.handle_pushes(push).await,
            () = self.patience.end(is_known, bytes) => {
                tracing::debug!(client = self.session.client.id, is_known, bytes, "closing connection: timed out waiting for the client");
                Err(End::Quietly)
            }
        }
    }

    /// Whether the client has hung up after its last request, as far as the node can tell already.
    async fn has_disconnected(&mut self) -> io::Result<bool> {
        while self.input.len() < LEFT_BYTES_MAX {
            match timeout(LEFT_WITHIN, self.stream.read_buf(&mut self.input)).await {
                Ok(Ok(0)) => return Ok(true),
                Ok(read) => drop(read?),
                Err(_waits) => break,
            }
        }
        Ok(false)
    }

    /// The offset of the next byte from the socket.
    fn end(&self) -> u64 {
        self.turns.offset + self.input.len() as u64
    }

    /// Reads what the socket has now. Returns how many bytes that is, or `None` if it is empty; 0 at its end.
    fn read_waiting(&mut self) -> Option<usize> {
        self.input.reserve(READ_BYTES_MIN / 4);
        let read = unconstrained(self.stream.read_buf(&mut self.input)).now_or_never().map(Result::unwrap_or_default);
        match read {
            Some(bytes) => self.server.stats.bytes_in.add(bytes as u64),
            None => self.arrivals.note_empty(self.end(), &self.server.pauses, &self.server.caller),
        }
        read
    }

    fn make_room(&mut self) {
        if self.input.is_empty() {
            self.parser.shrink();
            if self.input.capacity() > READ_BYTES {
                self.input = BytesMut::new();
            }
        }
        let wanted = self.parser.bytes_wanted().saturating_sub(self.input.len());
        let busy = self.is_filled || self.input.len() >= READ_BYTES_MIN / 2;
        let least = if busy { READ_BYTES } else { READ_BYTES_MIN };
        if self.input.capacity() - self.input.len() < wanted.max(READ_BYTES_MIN / 2) {
            self.input.reserve(wanted.max(least));
        }
    }

    async fn handle_pushes(&mut self, first: Option<Arc<Push>>) -> Result<(), End> {
        // A client that only listens sends nothing by which it would be noticed that it may not any more.
        self.session.refresh(&self.server.backend.region());
        let mut next = first.filter(|_| !self.session.closing);
        let mut taken = 0;
        while let Some(push) = next {
            self.session.client.taken(&push);
            if !pushes::tell(&mut self.reply, &self.server, &mut self.session, &push) {
                self.session.closing = true;
                break;
            }
            taken += 1;
            next = if taken < PUSHES_AT_ONCE { self.inbox.try_recv().ok() } else { None };
        }
        self.write_out().await
    }
}

/// Whether a request starts only when all earlier ones have ended.
fn runs_alone(args: Args<'_>, session: &Session) -> bool {
    call::find(args).is_ok_and(|spec| spec.has(flag::BARRIER) || session.transaction.is_some() && spec.name == "exec")
}

/// Reads the bytes from `offset` on, and notes if it had to wait for them.
async fn read_noting_wait(
    stream: &mut (impl AsyncRead + Unpin),
    input: &mut BytesMut,
    (arrivals, offset): (&mut Arrivals, u64),
    server: &Server,
) -> io::Result<usize> {
    let (mut read, mut was_empty) = (pin!(stream.read_buf(input)), false);
    let read = poll_fn(|context| {
        // A task that has run for long is made to yield, whatever its socket has.
        let may_read = has_budget_remaining();
        let polled = read.poll_unpin(context);
        was_empty |= may_read && polled.is_pending();
        polled
    });
    let read = read.await;
    if was_empty {
        arrivals.note_empty(offset, &server.pauses, &server.caller);
    }
    read
}

/// Notices a request, or a hang-up, behind one that runs alone.
async fn until_queued(stream: &mut (impl AsyncRead + Unpin), queued: &mut BytesMut) {
    sleep(PIPELINE_ARRIVES_WITHIN).await;
    while queued.len() < LEFT_BYTES_MAX && matches!(stream.read_buf(queued).now_or_never(), Some(Ok(1..))) {}
    // The next read finds the end of the stream again.
    drop(stream.read_buf(queued).await);
}

/// Reads until the client hangs up. Never completes if the client sends more than [`LEFT_BYTES_MAX`] before.
async fn until_disconnected(
    stream: &mut (impl AsyncRead + Unpin),
    input: &mut BytesMut,
    bytes_in: &Counter,
    caller: &Caller,
) {
    while input.len() < LEFT_BYTES_MAX {
        match stream.read_buf(input).await {
            Ok(0) | Err(_) => return,
            Ok(bytes) => bytes_in.add(bytes as u64),
        }
        caller.note_shared();
    }
    std::future::pending().await
}

impl<S> Drop for Connection<S> {
    fn drop(&mut self) {
        // It leaves its channels before it is counted as gone.
        self.session.leave(&self.server.hub);
        self.server.clients.remove(self.session.client.id);
    }
}
