//! A Redis connection that pipelines, never retries, and has every reply judged.

use super::{
    Run, changes, contract,
    request::{Home, Operation, Request},
    scenario::{NODES_PER_REGION, Node, seconds},
};
use crate::refusals;
use futures::FutureExt;
use parking_lot::Mutex;
use sojourn_storage::env::tasks;
use std::{collections::VecDeque, sync::Arc, time::Duration};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, DuplexStream},
    sync::{mpsc, oneshot},
};

/// How much longer than the deadline a client waits for the next reply before it connects to another node.
const PATIENCE: Duration = seconds(3);

/// The values in a reply, flattened; nil is the empty string.
pub type Reply = Vec<String>;

/// Why a command has no result.
#[derive(Clone, Debug)]
pub enum Failure {
    /// All nodes of the region are down.
    NotSent,
    /// This error reply, which means that nothing was applied.
    Refused(String),
    /// A timeout, a broken connection, or an error that says that a write may be applied.
    InDoubt,
}

struct Call {
    request: Request,
    words: Vec<String>,
    reply: oneshot::Sender<Result<Reply, Failure>>,
}

pub struct Connection {
    run: Arc<Run>,
    pub region: usize,
    is_multiplexed: bool,
    /// The machine, and the queue of the task that talks to it.
    link: Mutex<(usize, Option<mpsc::UnboundedSender<Call>>)>,
}

impl Connection {
    /// One user's own connection to some node of a region.
    pub fn new(run: &Arc<Run>, region: usize) -> Self {
        let link = Mutex::new((run.random(0..NODES_PER_REGION), None));
        Self { run: run.clone(), region, is_multiplexed: false, link }
    }

    /// The same to a given node.
    pub fn to(run: &Arc<Run>, node: Node) -> Self {
        Self { link: Mutex::new((node.machine + NODES_PER_REGION - 1, None)), ..Self::new(run, node.region) }
    }

    /// A connection for all users of an application.
    pub fn multiplexed(run: &Arc<Run>, region: usize) -> Self {
        Self::new(run, region).into_multiplexed()
    }

    pub fn into_multiplexed(self) -> Self {
        Self { is_multiplexed: true, ..self }
    }

    /// Sends a command whose words have no spaces. See [`Self::send_words`]. `None` if it fails.
    pub fn send(&self, operation: Operation, home: Home, command: &str) -> impl Future<Output = Option<Reply>> + use<> {
        self.attempt(operation, home, command).map(Result::ok)
    }

    /// The same for a caller who has to know whether a failed write may be applied.
    pub fn attempt(
        &self,
        operation: Operation,
        home: Home,
        command: &str,
    ) -> impl Future<Output = Result<Reply, Failure>> + use<> {
        self.send_words(operation, home, command.split(' ').map(str::to_owned).collect())
    }

    /// Sends a command at once, in one write with those that follow before the caller waits.
    pub fn send_words(
        &self,
        operation: Operation,
        home: Home,
        words: Vec<String>,
    ) -> impl Future<Output = Result<Reply, Failure>> + use<> {
        let ((reply, replied), sent, is_multiplexed) = (oneshot::channel(), self.run.now(), self.is_multiplexed);
        if let Some((node, calls)) = self.open() {
            let request = Request { is_multiplexed, ..Request::new(operation, home, node, sent) };
            drop(calls.send(Call { request, words, reply }));
        }
        async { replied.await.unwrap_or(Err(Failure::NotSent)) }
    }

    /// The node that the next command goes to.
    pub fn node(&self) -> Option<Node> {
        self.open().map(|(node, _)| node)
    }

    /// Moves on to the next node if the connection has broken. `None` if all nodes of the region are down.
    fn open(&self) -> Option<(Node, mpsc::UnboundedSender<Call>)> {
        let (machine, calls) = &mut *self.link.lock();
        if calls.as_ref().is_none_or(mpsc::UnboundedSender::is_closed) {
            let stream = (0..NODES_PER_REGION).find_map(|_| {
                *machine = (*machine + 1) % NODES_PER_REGION;
                self.run.cluster.connect(Node { region: self.region, machine: *machine })
            })?;
            let (sender, receiver) = mpsc::unbounded_channel();
            drop(tasks::spawn(serve(self.run.clone(), stream, receiver)));
            *calls = Some(sender);
        }
        Some((Node { region: self.region, machine: *machine }, calls.clone()?))
    }
}

async fn serve(run: Arc<Run>, mut stream: DuplexStream, mut calls: mpsc::UnboundedReceiver<Call>) {
    let (mut waiting, mut input, mut new) = (VecDeque::<Call>::new(), Vec::new(), Vec::new());
    let error = loop {
        let due = waiting.front().map(|call| call.request.first_in_line + run.scenario.deadline() + PATIENCE);
        tokio::select! {
            biased;
            count = calls.recv_many(&mut new, usize::MAX) => {
                let packed = |call: &Call| redis::Cmd::new().arg(&call.words).get_packed_command();
                let bytes = Vec::from_iter(new.iter().flat_map(packed));
                waiting.extend(new.drain(..));
                if count == 0 || stream.write_all(&bytes).await.is_err() {
                    break "connection closed";
                }
            }
            read = stream.read_buf(&mut input) => if !matches!(read, Ok(1..)) {
                break "connection closed";
            },
            () = run.until(due.unwrap_or_default()), if due.is_some() => break "no reply",
        }
        while let Some(reply) = take_reply(&mut input) {
            let is_in_doubt = reply.as_ref().is_err_and(|error| refusals::reply_leaves_doubt(error));
            finish_first(&run, &mut waiting, reply, is_in_doubt);
        }
    };
    while !waiting.is_empty() {
        finish_first(&run, &mut waiting, Err(error.to_owned()), true);
    }
}

fn finish_first(run: &Run, waiting: &mut VecDeque<Call>, result: Result<Reply, String>, is_in_doubt: bool) {
    let Some(Call { request, words, reply }) = waiting.pop_front() else { return };
    if let Some(next) = waiting.front_mut() {
        next.request.first_in_line = run.now();
    }
    check(run, request, &words.join(" "), &result);
    drop(reply.send(result.map_err(|error| if is_in_doubt { Failure::InDoubt } else { Failure::Refused(error) })));
}

/// Judges a request that has just ended.
pub fn check(run: &Run, request: Request, command: &str, result: &Result<Reply, String>) {
    let request = Request { ended: run.now(), error: result.as_ref().err().cloned(), ..request };
    let (queued, took) = (request.first_in_line - request.sent, request.ended - request.first_in_line);
    let details = format!("{command:.160} on {} took {took:.2?} after {queued:.2?} in line: {result:?}", request.node);
    run.ledger.note(format_args!("{details}"));
    run.ledger.count(format!("requests judged: {:?}", request.operation));
    if request.operation == Operation::Device {
        return;
    }
    // Looking at all nodes is too slow for every request.
    let judge = |changes| contract::judge(&run.scenario, &request, changes);
    if let Some(symptom) = judge(changes::LastChanges::default()).and_then(|_| judge(changes::look(run))) {
        run.report(symptom, details);
    }
}

/// Removes the first reply from `input`, if it is complete. No value of the workload has a line break.
fn take_reply(input: &mut Vec<u8>) -> Option<Result<Reply, String>> {
    let mut rest = std::str::from_utf8(input).ok()?;
    let mut next_line = || {
        let (line, after) = rest.split_once("\r\n")?;
        rest = after;
        Some(line)
    };
    let (mut values, mut missing) = (Vec::new(), 1);
    while missing > 0 {
        missing -= 1;
        match next_line()?.split_at_checked(1)? {
            ("*" | "$", "-1") => values.push(Ok(String::new())),
            ("*", count) => missing += count.parse::<usize>().ok()?,
            ("$", _length) => values.push(Ok(next_line()?.to_owned())),
            ("-", error) => values.push(Err(error.to_owned())),
            (_simple, text) => values.push(Ok(text.to_owned())),
        }
    }
    let used = input.len() - rest.len();
    input.drain(..used);
    Some(values.into_iter().collect())
}
