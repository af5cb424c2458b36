//! The running world: starts and watches the nodes, handles requests from other shells, and stops the nodes at the
//! end.

use super::{
    child,
    control::{self, Asked, Nodes, Reply, Request},
    page::{self, NodeLine},
    plan::{Plan, PlannedNode, Ports},
    wait_for_regions, wan,
};
use crate::{cli::output, wan::Wan};
use anyhow::bail;
use futures::{
    future::{BoxFuture, FutureExt, join_all, ready},
    stream::{FuturesUnordered, StreamExt},
};
use rustix::process::Signal;
use sojourn_gateway::notation::about;
use std::{
    io,
    path::Path,
    process::ExitStatus,
    time::{Duration, Instant},
};
use tokio::{
    signal::unix::{SignalKind, signal},
    sync::{mpsc, oneshot},
};

/// How long nodes may take to stop before they are killed.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);

/// How long `dev start` waits until the node is ready, before it reports that it is not.
const START_TIMEOUT: Duration = Duration::from_secs(10);

/// How many lines of its log are shown if a node does not start.
const LAST_WORDS: usize = 8;

/// The state of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
enum State {
    Starting,
    Ready,
    /// Frozen by SIGSTOP, with its readiness before that.
    Frozen {
        was_ready: bool,
    },
    Down {
        ended: String,
    },
}

struct Node {
    planned: PlannedNode,
    state: State,
    pid: Option<u32>,
    starts: u64,
    /// Requests that wait until the node is ready or down. They receive how it ended, if it did.
    waiting: Vec<oneshot::Sender<Option<String>>>,
}

impl Node {
    /// Completes when it is ready or down, with how it ended if it did.
    fn settled(&mut self) -> oneshot::Receiver<Option<String>> {
        let (sender, settled) = oneshot::channel();
        self.waiting.push(sender);
        settled
    }

    fn tell_waiting(&mut self, ended: Option<&str>) {
        for waiting in self.waiting.drain(..) {
            // The requester may have disconnected.
            let _gone = waiting.send(ended.map(str::to_owned));
        }
    }
}

struct World {
    plan: Plan,
    /// The links between the regions, if there are several.
    wan: Option<Wan>,
    nodes: Vec<Node>,
    running: FuturesUnordered<BoxFuture<'static, (usize, io::Result<ExitStatus>)>>,
    restarts: FuturesUnordered<BoxFuture<'static, usize>>,
    restart_after: Option<Duration>,
    began: Instant,
    /// Waits until the regions know each other. Started once all nodes are ready.
    meeting: FuturesUnordered<BoxFuture<'static, bool>>,
    welcomed: bool,
}

/// A reply, once what was asked for has happened.
type Later = BoxFuture<'static, Reply>;

/// An error ends the world.
type Acted = anyhow::Result<Later>;

fn now(reply: Reply) -> Later {
    ready(reply).boxed()
}

fn is_down(Node { planned: PlannedNode { name, .. }, .. }: &Node) -> Acted {
    Ok(now(Err(format!("{name} is down: start it with `sojourn dev start {name}`"))))
}

/// Runs the world until SIGINT, SIGTERM or SIGHUP.
///
/// # Errors
/// A node does not start. The error has the end of its log.
pub async fn run(plan: Plan, wan: Option<Wan>, restart_after: Option<Duration>) -> anyhow::Result<()> {
    let (sender, mut readied) = mpsc::channel(16);
    for (index, node) in plan.nodes.iter().enumerate() {
        child::set_clock(&plan.clock_file(node), 0)?;
        child::listen_for_ready(&plan.notify_socket(node), index, sender.clone())?;
    }
    let mut asked = control::listen(&plan.data_dir)?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let mut hang_up = signal(SignalKind::hangup())?;
    let mut world = World::new(plan, wan, restart_after);
    for index in 0..world.nodes.len() {
        world.start(index)?;
    }
    loop {
        tokio::select! {
            Some((index, ended)) = world.running.next(), if !world.running.is_empty() => world.on_ended(index, ended)?,
            Some(index) = world.restarts.next(), if !world.restarts.is_empty() => world.on_restart(index)?,
            Some(index) = readied.recv() => world.on_ready(index)?,
            Some(met) = world.meeting.next(), if !world.meeting.is_empty() => world.on_met(met)?,
            Some(asked) = asked.recv() => world.on_asked(asked)?,
            _ = interrupt.recv() => break,
            _ = terminate.recv() => break,
            _ = hang_up.recv() => break,
        }
    }
    output::print("\nStopping the nodes; press Ctrl-C again to kill them.\n")?;
    world
        .end(async move {
            tokio::select! {
                _ = interrupt.recv() => {}
                () = tokio::time::sleep(STOP_TIMEOUT) => {}
            }
        })
        .await;
    Ok(())
}

impl World {
    fn new(plan: Plan, wan: Option<Wan>, restart_after: Option<Duration>) -> Self {
        let node = |planned: &PlannedNode| Node {
            planned: planned.clone(),
            state: State::Down { ended: "was not started".to_owned() },
            pid: None,
            starts: 0,
            waiting: Vec::new(),
        };
        let nodes = plan.nodes.iter().map(node).collect();
        Self {
            plan,
            wan,
            nodes,
            running: FuturesUnordered::new(),
            restarts: FuturesUnordered::new(),
            restart_after,
            began: Instant::now(),
            meeting: FuturesUnordered::new(),
            welcomed: false,
        }
    }

    fn start(&mut self, index: usize) -> anyhow::Result<()> {
        let node = &mut self.nodes[index];
        let mut child = child::start(&self.plan, &node.planned)?;
        node.pid = child.id();
        node.state = State::Starting;
        node.starts += 1;
        // The process is reaped only here, so a pid in `nodes` never belongs to another process.
        self.running.push(async move { (index, child.wait().await) }.boxed());
        Ok(())
    }

    fn on_ready(&mut self, index: usize) -> anyhow::Result<()> {
        let node = &mut self.nodes[index];
        if node.state != State::Starting {
            return Ok(());
        }
        node.state = State::Ready;
        node.tell_waiting(None);
        let name = node.planned.name.clone();
        if self.welcomed {
            return self.tell(&format!("{name} is ready"));
        }
        if self.meeting.is_empty() && self.nodes.iter().all(|node| node.state == State::Ready) {
            let plan = self.plan.clone();
            self.meeting.push(async move { wait_for_regions::met(&plan).await }.boxed());
        }
        Ok(())
    }

    fn on_met(&mut self, met: bool) -> anyhow::Result<()> {
        self.welcomed = true;
        let program = page::shown(Path::new(&std::env::args().next().unwrap_or_else(|| "sojourn".to_owned())));
        if !met {
            self.tell(&page::unmet(&self.plan, &program))?;
        }
        output::print(&page::welcome(&self.plan, &self.lines(), &program, self.began.elapsed()))
    }

    fn on_ended(&mut self, index: usize, ended: io::Result<ExitStatus>) -> anyhow::Result<()> {
        let ended = ended.map_or_else(|error| error.to_string(), child::ending);
        let node = &mut self.nodes[index];
        let (name, pid) = (node.planned.name.clone(), node.pid.take().unwrap_or_default());
        let was_starting = node.state == State::Starting;
        node.state = State::Down { ended: ended.clone() };
        node.tell_waiting(Some(&ended));
        let log_file = self.plan.log_file(&self.nodes[index].planned);
        if was_starting && !self.welcomed {
            bail!("{name} {ended} before the region was ready; {} ends with:\n{}", page::shown(&log_file), {
                child::last_words(&log_file, LAST_WORDS)
            });
        }
        let next = match self.restart_after {
            Some(pause) => {
                self.restarts.push(tokio::time::sleep(pause).map(move |()| index).boxed());
                format!("restarting in {} s", pause.as_secs())
            }
            None => format!("to restart it: sojourn dev start {name}{}", page::at(&self.plan.data_dir)),
        };
        self.tell(&format!("{name} (process {pid}) {ended}; {next}"))
    }

    fn on_restart(&mut self, index: usize) -> anyhow::Result<()> {
        if self.nodes[index].pid.is_some() {
            return Ok(());
        }
        self.tell(&format!("restarting {}", self.nodes[index].planned.name))?;
        self.start(index)
    }

    fn on_asked(&mut self, (request, reply): Asked) -> anyhow::Result<()> {
        let replies = match &request {
            Request::Status { output } => vec![now(Ok(output.text(&self.lines(), |nodes| page::status(nodes))?))],
            Request::Wan(ask) => {
                let said = wan::act(self.wan.as_ref(), ask).map_err(|error| error.to_string());
                if let (Ok(text), false) = (&said, matches!(ask, wan::Ask::Show { .. })) {
                    self.tell(text)?;
                }
                vec![now(said)]
            }
            Request::Kill(nodes) => self.each(nodes, Self::kill)?,
            Request::Stop(nodes) => self.each(nodes, Self::freeze)?,
            Request::Cont(nodes) => self.each(nodes, Self::thaw)?,
            Request::Start(nodes) => self.each(nodes, Self::start_again)?,
            Request::Clock { nodes, ahead, behind } => {
                let ahead_ms = ahead.unwrap_or_default().cast_signed() - behind.unwrap_or_default().cast_signed();
                self.each(nodes, |world, index| world.set_clock(index, ahead_ms))?
            }
        };
        // The requester may have disconnected.
        tokio::spawn(async move { reply.send(join_all(replies).await).is_ok() });
        Ok(())
    }

    /// Does something to a node, or to all of a zone or region at once: the first one is not ready before others run.
    fn each(
        &mut self,
        Nodes { node: name }: &Nodes,
        act: impl Fn(&mut Self, usize) -> Acted,
    ) -> anyhow::Result<Vec<Later>> {
        let nodes = &self.plan.nodes;
        let is_meant = |index: &usize| {
            let node = &nodes[*index];
            [&node.name, &node.region.name].contains(&name) || self.plan.zone(node).as_ref() == Some(name)
        };
        let meant: Vec<usize> = (0..nodes.len()).filter(is_meant).collect();
        if meant.is_empty() {
            let names: Vec<&str> = nodes.iter().map(|node| node.name.as_str()).collect();
            return Ok(vec![now(Err(format!("no node {name} in this cluster: it has {}", names.join(", "))))]);
        }
        meant.into_iter().map(|index| act(self, index)).collect()
    }

    fn kill(&mut self, index: usize) -> Acted {
        let (node, at) = (&mut self.nodes[index], page::at(&self.plan.data_dir));
        let Some(pid) = node.pid else { return is_down(node) };
        child::signal(pid, Signal::KILL);
        let name = node.planned.name.clone();
        Ok(node
            .settled()
            .map(move |_| Ok(format!("{name} is down; to restart it: sojourn dev start {name}{at}")))
            .boxed())
    }

    fn freeze(&mut self, index: usize) -> Acted {
        let (node, at) = (&mut self.nodes[index], page::at(&self.plan.data_dir));
        let Some(pid) = node.pid else { return is_down(node) };
        if !matches!(node.state, State::Frozen { .. }) {
            node.state = State::Frozen { was_ready: node.state == State::Ready };
        }
        child::signal(pid, Signal::STOP);
        let name = &self.plan.nodes[index].name;
        self.tell(&format!("{name} is frozen"))?;
        Ok(now(Ok(format!("{name} is frozen; to resume it: sojourn dev cont {name}{at}"))))
    }

    fn thaw(&mut self, index: usize) -> Acted {
        let node = &mut self.nodes[index];
        let Some(pid) = node.pid else { return is_down(node) };
        if let State::Frozen { was_ready } = node.state {
            node.state = if was_ready { State::Ready } else { State::Starting };
        }
        child::signal(pid, Signal::CONT);
        self.done(format!("{} resumed", self.plan.nodes[index].name))
    }

    fn start_again(&mut self, index: usize) -> Acted {
        let Node { planned, state, pid, .. } = &self.nodes[index];
        let (name, http, log_file) = (planned.name.clone(), planned.ports.http, self.plan.log_file(planned));
        match (state, pid) {
            (State::Frozen { .. }, _) => return self.thaw(index),
            (_, Some(pid)) => return Ok(now(Err(format!("{name} is already running as process {pid}")))),
            (_, None) => self.tell(&format!("starting {name} on request"))?,
        }
        self.start(index)?;
        let shown = page::shown(&log_file);
        let settled = tokio::time::timeout(START_TIMEOUT, self.nodes[index].settled());
        let said = settled.map(move |settled| match settled {
            Ok(Ok(Some(ended))) => {
                Err(format!("{name} {ended}; its log {shown} ends with:\n{}", child::last_words(&log_file, LAST_WORDS)))
            }
            Ok(_) => Ok(format!("{name} was started; its log is {shown}")),
            Err(_) => {
                Ok(format!("{name} is running but not ready yet; `curl http://127.0.0.1:{http}/readyz` shows why"))
            }
        });
        Ok(said.boxed())
    }

    fn set_clock(&self, index: usize, ahead_ms: i64) -> Acted {
        let (node, at) = (&self.nodes[index].planned, page::at(&self.plan.data_dir));
        let (name, file) = (&node.name, self.plan.clock_file(node));
        if let Err(error) = child::set_clock(&file, ahead_ms) {
            return Ok(now(Err(format!("cannot write {}: {error}", page::shown(&file)))));
        }
        let (off, side) = (about(ahead_ms.unsigned_abs()), if ahead_ms > 0 { "ahead" } else { "behind" });
        self.done(match ahead_ms {
            0 => format!("the clock of {name} is reset"),
            _ => format!("the clock of {name} is {off} {side}; to reset it: sojourn dev clock {name}{at}"),
        })
    }

    /// Says the same here and to the requester.
    fn done(&self, said: String) -> Acted {
        self.tell(&said)?;
        Ok(now(Ok(said)))
    }

    fn lines(&self) -> Vec<NodeLine> {
        let line = |node: &Node| {
            let Ports { grpc, resp, http, peers: _ } = node.planned.ports;
            let at = |port: u16| format!("127.0.0.1:{port}");
            let (state, ended) = match &node.state {
                State::Starting => ("starting", None),
                State::Ready => ("ready", None),
                State::Frozen { .. } => ("frozen", None),
                State::Down { ended } => ("down", Some(ended.clone())),
            };
            NodeLine {
                node: node.planned.name.clone(),
                state: state.to_owned(),
                pid: node.pid,
                resp: at(resp),
                http: at(http),
                grpc: at(grpc),
                starts: node.starts,
                ended,
            }
        };
        self.nodes.iter().map(line).collect()
    }

    fn tell(&self, what: &str) -> anyhow::Result<()> {
        output::print(&format!("[{:8.1} s] {what}\n", self.began.elapsed().as_secs_f64()))
    }

    /// Asks all nodes to stop and waits for them. Kills those that are left when `enough` completes.
    async fn end(&mut self, enough: impl Future<Output = ()>) {
        for node in &self.nodes {
            if let Some(pid) = node.pid {
                child::signal(pid, Signal::TERM);
                // A frozen node would not handle the signal.
                child::signal(pid, Signal::CONT);
            }
        }
        let mut enough = std::pin::pin!(enough);
        loop {
            tokio::select! {
                ended = self.running.next() => match ended {
                    Some((index, _)) => self.nodes[index].pid = None,
                    None => return,
                },
                () = &mut enough => break,
            }
        }
        for pid in self.nodes.iter().filter_map(|node| node.pid) {
            child::signal(pid, Signal::KILL);
        }
        while self.running.next().await.is_some() {}
    }
}
