//! Sends the commands that start together to the region, and reports their results.

use super::{entry::Work, order::user_of};
use crate::{chunks, error::Error, reply::Reply, server::Server};
use futures::{
    channel::mpsc::{UnboundedReceiver, UnboundedSender, unbounded},
    future::{BoxFuture, FutureExt},
    stream::{FuturesUnordered, StreamExt},
};
use sojourn_cluster::backend::{Read, Reading, Results, Unavailable, only};
use sojourn_core::{Answer, Command, Op, Outcome, Refusal};
use std::{
    mem::take,
    sync::Arc,
    task::{Context, Poll},
};

/// The result of one read, write or task.
pub enum Response {
    Outcome(Result<Outcome, Unavailable>),
    Answer(Result<Answer, Unavailable>),
    Reply(Result<Reply, Error>),
}

/// Where a response belongs: the numbers of its command and of its own place, both counted per connection.
pub type Address = (usize, usize);

/// The calls that a connection has in flight.
pub struct Calls {
    direct: Option<(Address, Direct)>,
    /// That of [`Direct::Read`], or else the last one.
    reading: Reading,
    running: FuturesUnordered<BoxFuture<'static, Vec<(Address, Response)>>>,
    report: UnboundedSender<(Address, Response)>,
    /// Responses whose call still waits for another region. They come once more when it ends.
    early: UnboundedReceiver<(Address, Response)>,
}

/// The call of a single read or write that started alone, as most do. The connection polls it itself, without a queue or a channel.
enum Direct {
    Read,
    Write(BoxFuture<'static, Results<Outcome>>),
}

impl Direct {
    fn poll(&mut self, reading: &mut Reading, context: &mut Context<'_>) -> Poll<Response> {
        match self {
            Self::Read => reading.poll(context).map(Response::Answer),
            Self::Write(call) => call.as_mut().poll(context).map(|outcomes| Response::Outcome(only(outcomes))),
        }
    }
}

impl Default for Calls {
    fn default() -> Self {
        let (report, early) = unbounded();
        Self {
            direct: None,
            reading: Reading::new(std::future::pending()),
            running: FuturesUnordered::new(),
            report,
            early,
        }
    }
}

impl Calls {
    /// Starts the only command of a connection, if it is a single read or write. Returns whether it has.
    pub fn start_direct(&mut self, server: &Server, address: Address, work: &mut Work) -> bool {
        let call = match work {
            Work::Reads(reads, ..) if reads.len() == 1 => {
                server.backend.read_in(reads.remove(0), &mut self.reading);
                Direct::Read
            }
            // The save of a user's session may have to be repeated.
            Work::Writes(commands, _) if commands.len() == 1 && user_of(&commands[0]).is_none() => {
                Direct::Write(server.backend.write(take(commands)))
            }
            _ => return false,
        };
        self.direct = Some((address, call));
        true
    }

    pub fn run(&self, address: Address, task: BoxFuture<'static, Result<Reply, Error>>) {
        self.running.push(task.map(move |reply| vec![(address, Response::Reply(reply))]).boxed());
    }

    pub fn read(&self, server: &Server, (addresses, reads): (Vec<Address>, Vec<Read>), is_atomic: bool) {
        let answers = match reads.len() {
            0 => return,
            1 => server.backend.read(reads),
            _ if is_atomic => server.backend.read_atomically(reads),
            _ => {
                let (report, addresses) = (self.report.clone(), addresses.clone());
                let early =
                    move |at: usize, answer| drop(report.unbounded_send((addresses[at], Response::Answer(answer))));
                server.backend.read_reporting(reads, Box::new(early))
            }
        };
        self.running.push(
            answers
                .map(|answers| addresses.into_iter().zip(answers.into_iter().map(Response::Answer)).collect())
                .boxed(),
        );
    }

    pub fn write(&self, server: &Arc<Server>, (addresses, commands): (Vec<Address>, Vec<Command>)) {
        let saves = saves_of(&commands);
        let outcomes = match commands.len() {
            0 => return,
            1 => server.backend.write(commands),
            _ => {
                let (report, addresses) = (self.report.clone(), addresses.clone());
                let early = move |at: usize, outcome| {
                    if !matches!(outcome, Ok(Outcome::Refused(Refusal::Revoked { .. }))) {
                        drop(report.unbounded_send((addresses[at], Response::Outcome(outcome))));
                    }
                };
                server.backend.write_reporting(commands, Box::new(early))
            }
        };
        let server = (!saves.is_empty()).then(|| Arc::clone(server));
        self.running.push(Box::pin(async move {
            let mut outcomes = outcomes.await;
            if let Some(server) = server {
                repeat_revoked(&server, saves, &mut outcomes).await;
            }
            addresses.into_iter().zip(outcomes.into_iter().map(Response::Outcome)).collect()
        }));
    }

    /// Sends the reads of one large command.
    pub fn read_in_chunks(&self, server: &Server, addresses: Vec<Address>, reads: Vec<Read>) {
        let backend = Arc::clone(&server.backend);
        self.running.push(Box::pin(async move {
            let answers = chunks::run(reads, move |chunk| backend.read_atomically(chunk)).await;
            addresses.into_iter().zip(answers.into_iter().map(Response::Answer)).collect()
        }));
    }

    /// Sends the writes of one large command.
    pub fn write_in_chunks(&self, server: &Arc<Server>, addresses: Vec<Address>, commands: Vec<Command>) {
        let server = Arc::clone(server);
        self.running.push(Box::pin(async move {
            let outcomes = chunks::run(commands, move |chunk| write_chunk(Arc::clone(&server), chunk)).await;
            addresses.into_iter().zip(outcomes.into_iter().map(Response::Outcome)).collect()
        }));
    }

    /// Passes on the responses that have come. Returns whether some were early.
    pub fn poll(&mut self, context: &mut Context<'_>, mut receive: impl FnMut(Address, Response)) -> bool {
        if let Some((address, call)) = &mut self.direct
            && let Poll::Ready(response) = call.poll(&mut self.reading, context)
        {
            receive(*address, response);
            self.direct = None;
        }
        if self.running.is_empty() {
            return false;
        }
        while !self.running.is_empty()
            && let Poll::Ready(Some(responses)) = self.running.poll_next_unpin(context)
        {
            responses.into_iter().for_each(|(address, response)| receive(address, response));
        }
        // Only the calls above send here, so this needs no waker.
        let mut has_early = false;
        while let Some(Some((address, response))) = self.early.next().now_or_never() {
            has_early = true;
            receive(address, response);
        }
        has_early
    }
}

async fn write_chunk(server: Arc<Server>, commands: Vec<Command>) -> Results<Outcome> {
    let saves = saves_of(&commands);
    let mut outcomes = server.backend.write(commands).await;
    repeat_revoked(&server, saves, &mut outcomes).await;
    outcomes
}

/// The commands that save a user's session, with their positions.
fn saves_of(commands: &[Command]) -> Vec<(usize, Command)> {
    let saves = commands.iter().enumerate().filter(|(_, command)| user_of(command).is_some());
    saves.map(|(at, command)| (at, command.clone())).collect()
}

/// Repeats the saves that were refused because their user's sessions were revoked after this node had read the revocation epoch.
async fn repeat_revoked(server: &Server, saves: Vec<(usize, Command)>, outcomes: &mut Results<Outcome>) {
    let (mut positions, mut commands) = (Vec::new(), Vec::new());
    for (at, mut command) in saves {
        if let Some(Ok(Outcome::Nothing)) = outcomes.get(at) {
            crate::namespace_policy::note_unapplied_login(server, &command);
        }
        let Some(Ok(Outcome::Refused(Refusal::Revoked { epoch }))) = outcomes.get(at) else { continue };
        let Op::Set { owner: Some(owner), .. } = &mut command.op else { continue };
        owner.revocation_epoch = *epoch;
        server.epochs.set(command.key.namespace().0, &owner.user, *epoch);
        positions.push(at);
        commands.push(command);
    }
    if !commands.is_empty() {
        positions
            .into_iter()
            .zip(server.backend.write(commands).await)
            .for_each(|(at, outcome)| outcomes[at] = outcome);
    }
}
