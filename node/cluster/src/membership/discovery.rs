//! Discovers the nodes and shard leaders of the other regions. If a region does not answer, third regions relay the question:
//! without its nodes, no other call could be relayed there.

use super::Membership;
use crate::{
    controller::{Controller, ControllerGroup, Next, Schedule, StepResult},
    host::Host,
    rpc::{Handlers, Peers, directory::RegionDirectory, messages::join::RegionLocation, remote},
};
use futures::stream::{FuturesUnordered, StreamExt};
use parking_lot::Mutex;
use sojourn_consensus::peers::Enquiry;
use sojourn_core::{Bug, RegionId, Slot};
use std::{collections::BTreeSet, sync::Arc, time::Duration};
use tokio::time::{Instant, timeout};

/// How often each region is asked.
const ASK_EVERY: Duration = Duration::from_secs(2);

/// How soon a region is asked again that has not answered yet.
const ASK_AGAIN_AFTER: Duration = Duration::from_millis(200);

/// How often others are asked about a region whose answer is so long overdue.
const OVERDUE: Duration = Duration::from_secs(1);

/// How long they may take.
const ASK_OTHERS_TIMEOUT: Duration = Duration::from_secs(4);

/// What a node needs to discover other regions.
#[derive(Clone)]
pub(crate) struct Discovery {
    pub host: Arc<Host>,
    pub directory: Arc<RegionDirectory>,
    pub enquiry: Arc<dyn Enquiry>,
    pub peers: Peers,
}

impl Membership {
    pub(crate) fn serve_remote(self: &Arc<Self>, handlers: &mut Handlers) {
        handlers.on(remote::OWN_LOCATION, self, |membership, (), reply| {
            reply.send(&membership.whereabouts(&membership.host.region()))
        });
    }
}

impl Discovery {
    pub fn serve_remote(&self, handlers: &mut Handlers) {
        handlers.spawn(remote::LOCATION, self, |discovery, region| async move {
            Ok(discovery.ask_for_another(region).await)
        });
    }

    /// Each region has its own controllers, so one that does not answer delays no other.
    pub fn start(&self, controllers: &ControllerGroup) {
        controllers.spawn(NewRegions {
            discovery: self.clone(),
            controllers: controllers.clone(),
            started: BTreeSet::new(),
        });
    }

    /// Asks a region, on new connections only if an open one brings no answer. Returns whether it gave a valid one.
    async fn ask(&self, region: RegionId) -> bool {
        let (directory, ours) = (&self.directory, self.host.region());
        let nodes = directory.nodes_for(region, Slot::default()).into_iter();
        let latest = nodes.filter_map(|node| Some((self.peers.rpc.link(node)?.answered, node))).max();
        if let Some((_, node)) = latest.filter(|(answered, _)| answered.elapsed() < ASK_EVERY)
            && self.peers.supports(remote::OWN_LOCATION)
            && let Ok(location) =
                self.peers.call(remote::OWN_LOCATION, node, &(), directory.health.scale(OVERDUE)).await
        {
            return directory.believe(region, "(an open connection)", location, &ours);
        }
        directory.ask(region, &*self.enquiry, &ours).await
    }

    /// Has one node of each third region ask. Returns whether one of them got a valid answer.
    async fn ask_others(&self, region: RegionId, turn: usize) -> bool {
        let directory = &self.directory;
        let others = directory.sites().into_iter().filter(|other| *other != region);
        let nodes = others.map(|other| directory.nodes_for(other, Slot::default()));
        let nodes = nodes.filter_map(|nodes| nodes.get(turn % nodes.len().max(1)).copied());
        let ask = |node| self.peers.call(remote::LOCATION, node, &region, ASK_OTHERS_TIMEOUT);
        let mut answers: FuturesUnordered<_> = nodes.map(ask).collect();
        while let Some(answer) = answers.next().await {
            if let Ok(Some(told)) = answer
                && directory.believe(region, "(reported by a third region)", told, &self.host.region())
            {
                directory.health.note_discovery(region, true);
                return true;
            }
        }
        false
    }

    /// Asks a region now, for a node that cannot: what was heard earlier would make a lost region seem alive.
    pub async fn ask_for_another(&self, region: RegionId) -> Option<RegionLocation> {
        let has_answered = timeout(ASK_OTHERS_TIMEOUT, self.ask(region)).await.ok()?;
        self.directory.location(region).filter(|_| has_answered).map(Arc::unwrap_or_clone)
    }
}

/// Starts the controllers for each region, also for one that is added later.
struct NewRegions {
    discovery: Discovery,
    controllers: ControllerGroup,
    started: BTreeSet<RegionId>,
}

impl Controller for NewRegions {
    const NAME: &'static str = "new_regions";

    fn schedule(&self) -> Schedule {
        Schedule::every(ASK_AGAIN_AFTER)
    }

    async fn step(&mut self) -> StepResult {
        let Self { discovery, controllers, started } = self;
        for region in discovery.directory.contacts().into_iter().filter(|region| started.insert(*region)) {
            let due = Arc::new(Mutex::new(Instant::now()));
            let direct = DirectDiscovery { discovery: discovery.clone(), region, due: due.clone() };
            controllers.spawn_pair(direct, RelayedDiscovery { discovery: discovery.clone(), region, due, attempt: 0 });
        }
        Ok(Next::Scheduled)
    }
}

/// An unreachable region is a result of this controller, not a failure.
struct DirectDiscovery {
    discovery: Discovery,
    region: RegionId,
    /// When the region's next answer is expected.
    due: Arc<Mutex<Instant>>,
}

impl Controller for DirectDiscovery {
    const NAME: &'static str = "discovery";

    fn schedule(&self) -> Schedule {
        Schedule::every(ASK_EVERY)
    }

    async fn step(&mut self) -> StepResult {
        let directory = &self.discovery.directory;
        if self.discovery.ask(self.region).await {
            directory.health.note_discovery(self.region, true);
            *self.due.lock() = Instant::now() + ASK_EVERY;
        } else {
            directory.health.note_discovery(self.region, false);
        }
        Ok(if directory.location(self.region).is_some() { Next::Scheduled } else { Next::Within(ASK_AGAIN_AFTER) })
    }
}

struct RelayedDiscovery {
    discovery: Discovery,
    region: RegionId,
    due: Arc<Mutex<Instant>>,
    attempt: usize,
}

impl Controller for RelayedDiscovery {
    const NAME: &'static str = "relayed_discovery";

    fn schedule(&self) -> Schedule {
        Schedule::every(OVERDUE)
    }

    async fn step(&mut self) -> StepResult {
        if self.discovery.host.env.planted_bugs.has(Bug::NoDetours) {
            return Ok(Next::Done);
        }
        let is_overdue = self.due.lock().elapsed() >= OVERDUE;
        if is_overdue
            && self.discovery.directory.sites().contains(&self.region)
            && !self.discovery.ask_others(self.region, self.attempt).await
        {
            self.attempt += 1;
        }
        Ok(Next::Scheduled)
    }
}
