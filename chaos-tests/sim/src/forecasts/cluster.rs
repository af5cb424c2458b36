//! The sites of one run: starts them, breaks them, and asks them.

use crate::{
    Plan,
    clock::Suspended,
    faults,
    scenes::redis::Redis,
    seat::{Abroad, FOUNDING, NAMES},
    world::{End, Running, World},
};
use rand::{RngExt, rngs::StdRng, seq::IndexedRandom};
use sojourn_admin::api::Regions;
use sojourn_cluster::{
    backend::Backend,
    control::{ControlOptions, View},
};
use sojourn_consensus::peers::{
    RemoteRoster,
    simulated::{SimulatedNetwork, Weather},
};
use sojourn_core::{
    NodeId, RegionId,
    control::{ControlCommand, ControlState, FailoverMode, sample_world},
    forecast::{Cluster, Event, Group, Node},
    placement::GroupName,
};
use std::{collections::BTreeSet, fmt, sync::Arc, time::Duration};
use tokio::time::{sleep, timeout};

/// Longer than the deadline of a request.
const REPLY_WITHIN: Duration = Duration::from_secs(15);

pub struct Sites {
    /// The regions, then the witness.
    pub all: Vec<Arc<World>>,
    region_count: u16,
    wan: SimulatedNetwork,
    is_automatic: bool,
    keeps_serving: bool,
    cut_off: BTreeSet<RegionId>,
}

impl Sites {
    pub fn start(plan: &Plan, rng: &mut StdRng) -> Self {
        let choices: &[u64] = if plan.regions == 1 { &[1, 3, 5, 5] } else { &[1, 1, 3, 3, 3, 5] };
        let sizes = Vec::from_iter((0..plan.regions).map(|_| choices.choose(rng).copied().unwrap_or(3)));
        let (is_automatic, keeps_serving) = (plan.has_witness() || rng.random_ratio(3, 4), rng.random_ratio(1, 3));
        // Adding the witness makes it automatic.
        let failover =
            if is_automatic && !plan.has_witness() { FailoverMode::Automatic } else { FailoverMode::Operator };
        let abroad = Arc::new(Abroad::new(sizes, ControlOptions { failover, ..FOUNDING }));
        let wan = abroad.network.clone();
        wan.set_weather(Weather { delay_us_min: 40_000, delay_us_max: 42_000, ..Weather::default() });
        let sites = (0..plan.sites()).map(|site| {
            let seat = abroad.seat(site, rng.random_range(1..=2));
            let world = faults::set_up(plan, seat, Suspended::default(), rng);
            faults::calm(&world);
            faults::switch_on(&world, 50, rng);
            world
        });
        let all = sites.collect();
        Self { all, region_count: plan.regions, wan, is_automatic, keeps_serving, cut_off: BTreeSet::new() }
    }

    pub fn ids(&self) -> impl Iterator<Item = RegionId> {
        self.all.iter().map(|world| world.seat.region)
    }

    pub fn regions(&self) -> impl Iterator<Item = RegionId> + use<> {
        (0..self.region_count).map(RegionId)
    }

    pub fn world(&self, site: RegionId) -> &World {
        &self.all[usize::from(site.0)]
    }

    fn nodes(&self, site: RegionId) -> impl Iterator<Item = Node> + use<> {
        (1..=self.world(site).seat.nodes).map(move |node| (site, NodeId(node)))
    }

    pub fn running_nodes(&self, site: RegionId) -> Vec<Node> {
        self.nodes(site).filter(|(_, node)| self.world(site).running(node.0 as usize - 1).is_some()).collect()
    }

    pub fn any_node(&self, site: RegionId) -> Option<Running> {
        self.world(site).all_running().next()
    }

    /// Whether all nodes of a site run, and reach the other sites.
    pub fn is_whole(&self, site: RegionId) -> bool {
        self.running_nodes(site).len() == self.nodes(site).count() && !self.cut_off.contains(&site)
    }

    pub fn is_lost(&self, site: RegionId) -> bool {
        self.any_node(site).is_none() || self.cut_off.contains(&site)
    }

    /// Waits until the cluster has the settings of the run, and its replicas and voters are in place.
    pub async fn until_ready(&self) {
        while self.region_count > 1 && self.configure().await.is_none() {
            sleep(Duration::from_secs(1)).await;
        }
        sleep(Duration::from_secs(20)).await;
    }

    /// Takes the next step; `None` until none is left.
    async fn configure(&self) -> Option<()> {
        let running = self.any_node(RegionId(0))?;
        let state = running.agreed().filter(|state| state.regions.len() == self.regions().count())?;
        if let Some(witness) = self.all.get(self.regions().count()) {
            if !state.is_witness(witness.seat.region) {
                let _agreed = running.propose(witness.seat.admission_as_witness()).await;
            }
            self.regions().all(|region| state.may_fence(region)).then_some(())?;
        }
        if self.keeps_serving && !state.failover.serves_in_isolation {
            let _agreed = running.propose(ControlCommand::SetIsolation { keeps_serving: true }).await;
            return None;
        }
        (state.has_grantors() && self.regions().all(|region| state.is_leased(region) == self.is_automatic))
            .then_some(())
    }

    /// The input of a forecast: from the metadata itself and, if there are several regions, from the API's answer, as for `doctor`.
    pub async fn observe(&self) -> (Cluster, Option<Cluster>) {
        let mut views = Vec::new();
        for running in self.regions().filter(|region| !self.cut_off.contains(region)).filter_map(|it| self.any_node(it))
        {
            let Some(control) = running.control else { continue };
            views.extend(running.life.spawn(async move { control.view().await }).await.ok());
        }
        let view =
            views.into_iter().max_by_key(|view| (view.figures.is_some(), view.state.as_ref().map(|it| it.version)));
        let Some(view @ View { state: Some(state), .. }) = &view else {
            let names = &NAMES[..self.regions().count()];
            return (self.with_faults(Cluster::of(sample_world(ControlState::default(), names, None))), None);
        };
        let node = |number: &NodeId| Some((RemoteRoster::region_of(*number)?, RemoteRoster::node_of(*number)));
        let voters = view.figures.as_ref().map_or(&state.grantors.nodes, |figures| &figures.voters);
        let known = Cluster {
            metadata: (**state).clone(),
            voters: voters.iter().filter_map(node).collect(),
            ..Cluster::default()
        };
        let reported = Regions::new(NAMES[usize::from(view.here.0)], view.here, Some(view));
        // The API gives the witness no id, so events cannot name it there.
        let reported = (state.witness().is_none() && view.figures.is_some()).then(|| {
            let mut cluster = self.with_faults(reported.to_cluster());
            // From the majority's side, a region that is cut off looks like one that is down.
            cluster.down_sites.retain(|site| !self.cut_off.contains(site));
            cluster.without_quorum.retain(|site| !self.cut_off.contains(site));
            cluster.down_nodes.retain(|node| !self.running_nodes(node.0).contains(node));
            cluster
        });
        (self.with_faults(known), reported)
    }

    fn with_faults(&self, mut cluster: Cluster) -> Cluster {
        for site in self.ids() {
            let running = self.running_nodes(site);
            cluster.down_nodes.extend(self.nodes(site).filter(|node| !running.contains(node)));
            let Some(region) = self.any_node(site).map(|running| running.node.store.region()) else {
                cluster.down_sites.insert(site);
                continue;
            };
            cluster.groups.extend(region.placement.iter().map(|(name, voters)| Group {
                region: site,
                is_shard: *name != GroupName::System,
                voters: voters.clone(),
                lagging: BTreeSet::new(),
            }));
        }
        Cluster { cut_off: self.cut_off.clone(), ..cluster }
    }

    pub async fn inject(&mut self, event: &Event) {
        match *event {
            Event::Nothing => {}
            Event::NodesLost(ref nodes) => {
                for (site, node) in nodes {
                    self.world(*site).end(node.0 as usize - 1, End::Process);
                }
            }
            Event::SiteLost(site) => self.world(site).end_all(End::Process),
            Event::SiteCutOff(site) => {
                let number = |(site, node)| RemoteRoster::number(site, node);
                for other in self.ids().filter(|other| *other != site).flat_map(|other| self.nodes(other)).map(number) {
                    for own in self.nodes(site).map(number) {
                        self.wan.hush(own, other, true);
                        self.wan.hush(other, own, true);
                    }
                }
                self.cut_off.insert(site);
            }
            Event::Failover(region) => self.fail_over(region, region, false).await,
            Event::ForcedFailover { region, from } => self.fail_over(region, from, true).await,
        }
    }

    async fn fail_over(&self, region: RegionId, from: RegionId, force: bool) {
        let Some(Running { life, node, control: Some(control), .. }) = self.any_node(from) else { return };
        let at = node.host.now_ms();
        // A refusal shows in the comparison.
        let _agreed = life.spawn(async move { control.fail_over(region, force, at).await }).await;
    }

    /// The reply to a command, on a new Redis connection to a region.
    pub async fn send(&self, region: RegionId, command: &str) -> Option<redis::Value> {
        let (running, words) = (self.any_node(region)?, Vec::from_iter(command.split(' ').map(str::as_bytes)));
        timeout(REPLY_WITHIN, Redis::connect(&running).exchange(&words)).await.ok()?
    }
}

impl fmt::Display for Sites {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { all, region_count, is_automatic, keeps_serving, .. } = self;
        let nodes = Vec::from_iter(all.iter().map(|world| world.seat.nodes));
        write!(f, "{region_count} regions, nodes {nodes:?}, automatic: {is_automatic}, keeps serving: {keeps_serving}")
    }
}
