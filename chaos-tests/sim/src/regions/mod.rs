//! Several regions in one process and in virtual time, joined by a wide-area network that delays, loses and cuts.
//!
//! Each region is a [`World`](super::world::World) of its own with real nodes; their streams, contacts and calls between regions are
//! the real ones too. `workload` says which sessions there are, `client` asks for them in every region, `faults` part regions and
//! lose them whole, `losses` does so until others act for them, `person` decides over regions, `travels` gives sessions other homes,
//! `shifts` gives slots other shards, `areas` has sessions stay, `strong` adds Redis clients that race, `migration` moves
//! a namespace from another store,
//! `scenes` plays what everyday faults do not bring about, `history` writes
//! down what clients were told and `contacts` who could reach whom, `settling` waits until all copies are equal, `reference` replays
//! what every region ordered, `oracles` judge, and `story` is what a failing run is read by. Start at [`play`].

mod areas;
mod clears;
mod client;
pub mod contacts;
mod faults;
mod hands;
mod history;
mod losses;
mod migration;
mod oracles;
mod permanent_losses;
mod person;
mod reference;
mod samples;
mod scenes;
mod settling;
mod shifts;
mod story;
mod strong;
mod travels;
mod witness;
mod workload;

use super::{
    Report,
    clock::Suspended,
    faults as region_faults,
    plan::{Losses, Plan, Staying},
    scene::Scene,
    seat::{Abroad, FOUNDING},
    world::{End, Standing, World},
};
use areas::Audit;
use client::Client;
use contacts::Contacts;
use history::History;
use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};
use sojourn_cluster::{control::ControlOptions, replication::StreamBounds};
use sojourn_consensus::peers::{RemoteRoster, simulated::SimulatedNetwork};
use sojourn_core::{NodeId, change_feed::FeedBounds, control::FailoverMode};
use sojourn_storage::env::tasks;
use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::AtomicBool},
    time::Duration,
};
use tokio::sync::watch;
use workload::Catalog;

/// How long replication takes to catch up after the last failback.
const REPLICATED_WITHIN: Duration = Duration::from_secs(4);

/// How long the last requests may take, with their retries. One that hangs would otherwise keep the run from ending.
const CLIENTS_END_WITHIN: Duration = Duration::from_secs(60);

/// All regions of a world under simulation.
pub struct Regions {
    /// What the run is made of.
    pub plan: Plan,
    /// The regions, in the order of their numbers.
    pub all: Vec<Arc<World>>,
    /// Their witness, which has the next number.
    pub witness: Option<Arc<World>>,
    /// The network between them.
    pub wan: SimulatedNetwork,
    /// What went over it when.
    pub contacts: Contacts,
    /// What clients asked and were told.
    pub history: History,
    /// The sessions.
    pub catalog: Catalog,
    /// What was found where, if there are areas.
    pub audit: Audit,
    /// What was acknowledged in the namespace that is cleared.
    pub clears: clears::Clears,
    /// What the clients of the `strong` namespace were told.
    pub strong: strong::Strong,
    /// What was sampled of the nodes.
    pub samples: parking_lot::Mutex<samples::Samples>,
    /// The migration, and what its users were told.
    pub migration: migration::Migration,
    /// How long leases last, in ms, where there are some.
    pub lease_ms: u64,
    /// Whether a scene keeps the person from deciding.
    person_waits: AtomicBool,
}

impl Regions {
    /// Regions whose machines are off. Processes of theirs that end by themselves are started again.
    fn new(plan: &Plan, rng: &mut StdRng) -> Self {
        // The users of a migration create many times as many sessions as the other clients.
        let scale = if plan.migrates { 3 } else { 1 };
        let page = FeedBounds { entries_max: scale * rng.random_range(2..12), bytes_max: 20_000 };
        let batch = FeedBounds { entries_max: rng.random_range(1..40), bytes_max: 40_000 };
        let part_bytes =
            if plan.has_large_sessions() { crate::plan::PART_BYTES } else { StreamBounds::default().part_bytes };
        let bounds = StreamBounds { batch, page, page_reach: rng.random_range(4..24), part_bytes };
        let founding = founding(plan, rng);
        // Most of what can go wrong between regions needs replicas in one of them only.
        let large = rng.random_range(0..plan.regions);
        // Only large regions promise to survive the loss of a node each.
        let is_large = |region| region == large || plan.loses_nodes();
        let sizes =
            (0..plan.regions).map(|region| if is_large(region) { 3 } else { *[1, 1, 3].choose(rng).unwrap_or(&3) });
        let migration = migration::Migration::new(plan.old_stores());
        let abroad = Arc::new(Abroad {
            network: SimulatedNetwork::far(),
            bounds,
            old_stores: plan.migrates.then(|| migration.simulated()),
            has_default_intervals: false,
            ..Abroad::new(sizes.collect(), founding)
        });
        let (suspended, has_two_shards) = (Suspended::default(), plan.scene() == Some(Scene::OvertakenPages));
        let mut sites = (0..plan.sites()).map(|site| {
            let shards = rng.random_range(1..=2);
            let seat = abroad.seat(site, if has_two_shards { 2 } else { shards });
            region_faults::set_up(plan, seat, suspended.clone(), rng)
        });
        Self {
            plan: plan.clone(),
            all: sites.by_ref().take(plan.regions.into()).collect(),
            witness: sites.next(),
            wan: abroad.network.clone(),
            contacts: abroad.contacts.clone(),
            history: History::new(plan.print),
            catalog: Catalog::new(plan.regions, plan.logs_in_slowly()),
            audit: Audit::default(),
            clears: clears::Clears::default(),
            strong: strong::Strong::default(),
            samples: parking_lot::Mutex::default(),
            migration,
            lease_ms: founding.lease_ms,
            person_waits: AtomicBool::new(false),
        }
    }

    /// Suspends all machines of all regions for a while, with the processes that run on them.
    pub fn suspend(&self, time: Duration) {
        self.history.ledger.note(format_args!("all machines were suspended for {time:?}"));
        self.all[0].suspended.suspend(time);
        self.all.iter().for_each(|world| world.observe_clocks());
    }

    /// The latest time that any running node believes in, in ms since the Unix epoch.
    pub fn latest_ms(&self) -> u64 {
        self.all.iter().map(|world| world.ledger.with(|book| book.latest_ms)).max().unwrap_or(0)
    }

    /// Whether a region is down for good.
    pub fn is_gone(&self, region: usize) -> bool {
        let world = &self.all[region];
        (0..world.machines.len()).all(|machine| world.standing(machine) == Standing::Held)
    }

    /// The numbers of the other regions.
    pub fn remaining(&self) -> Vec<usize> {
        (0..self.all.len()).filter(|region| !self.is_gone(*region)).collect()
    }

    /// All regions but one.
    pub fn others(&self, region: usize) -> Vec<usize> {
        (0..self.all.len()).filter(|other| *other != region).collect()
    }

    /// The regions, then the witness.
    pub fn sites(&self) -> Vec<&Arc<World>> {
        self.all.iter().chain(&self.witness).collect()
    }

    /// All sites but one.
    pub fn other_sites(&self, site: usize) -> Vec<usize> {
        (0..self.sites().len()).filter(|other| *other != site).collect()
    }

    /// The numbers by which the nodes of a region are known to others.
    pub fn numbers(&self, region: usize) -> Vec<NodeId> {
        let world = self.sites()[region];
        world.machines.iter().map(|machine| RemoteRoster::number(world.seat.region, machine.id)).collect()
    }
}

/// What a world is founded with.
fn founding(plan: &Plan, rng: &mut StdRng) -> ControlOptions {
    let is_automatic = plan.losses() == Losses::Automatic;
    ControlOptions {
        failover: if is_automatic && !plan.has_witness() { FailoverMode::Automatic } else { FailoverMode::Operator },
        lease_ms: if is_automatic { losses::lease_ms(plan, rng) } else { FOUNDING.lease_ms },
        // Scenarios choose the moment of a failback themselves.
        automatic_failback: plan.scene().is_none(),
        rehoming: plan.scene().is_none() && plan.travels(),
        consistency: plan.consistency(),
    }
}

/// Clients in each region; fewer where runs take longer.
fn clients_per_region(plan: &Plan) -> u64 {
    match plan.stress {
        // Somebody has to ask in the moment in which a region acts without being allowed to.
        Some("lease-from-receipt") => 6,
        _ if plan.losses() == Losses::Unmet => 4,
        _ => 2,
    }
}

/// Plays one plan on the calling thread's simulation.
pub async fn play(plan: &Plan) -> Report {
    let mut rng = StdRng::seed_from_u64(plan.seed);
    let regions = Arc::new(Regions::new(plan, &mut rng));
    faults::calm(&regions, &mut rng);
    for world in regions.sites() {
        region_faults::calm(world);
        region_faults::switch_on(world, 50, &mut rng);
    }
    // Drawn from the seed alone: what others draw stays as it is.
    let own = |number: u64| StdRng::seed_from_u64(!plan.seed ^ number);
    if plan.loses_early() {
        drop(tasks::spawn(losses::early(regions.clone(), own(4))));
    }
    let begun = settling::begin(&regions).await;
    let (end, ending) = watch::channel(false);
    let homes = (0..regions.all.len()).flat_map(|home| (0..clients_per_region(plan)).map(move |_| Some(home)));
    // One that is nowhere at home.
    let clients = (1..).zip(homes.chain([None]));
    let clients: Vec<Client> =
        clients.map(|(number, home)| Client::new(regions.clone(), number, home, &mut rng)).collect();
    let mut clients: Vec<_> = clients.into_iter().map(|client| tasks::spawn(client.run(ending.clone()))).collect();
    if begun && plan.races() {
        clients.extend(strong::start(&regions, own(8), &ending));
    }
    let migrating = begun && plan.migrates;
    if migrating {
        clients.extend(migration::start(&regions, own(9), &ending));
    }
    if plan.travels() {
        travels::run(&regions, own(0), &ending);
    }
    if plan.shifts_slots() {
        drop(tasks::spawn(shifts::run(regions.clone(), own(3), ending.clone())));
    }
    let over = regions.history.ledger.now() + faults::lasting(plan);
    let (decided, deciding) = watch::channel(false);
    drop(tasks::spawn(samples::run(regions.clone(), deciding.clone())));
    if plan.areas {
        drop(tasks::spawn(areas::audit(regions.clone(), deciding.clone())));
    }
    if begun && plan.staying() == Staying::OnAndOff {
        drop(tasks::spawn(areas::change(regions.clone(), own(5), over)));
    }
    let operating = migrating.then(|| tasks::spawn(migration::operate(regions.clone(), own(10), over)));
    let clearing = (begun && plan.clears()).then(|| tasks::spawn(clears::run(regions.clone(), own(6), over)));
    if begun && plan.loses_nodes() {
        drop(tasks::spawn(permanent_losses::lose_nodes(regions.clone(), own(7))));
    }
    let scene = plan.scene().filter(|_| begun);
    let playing = scene.map(|scene| tasks::spawn(scenes::play(scene, regions.clone(), over)));
    if plan.losses() != Losses::Unmet {
        if plan.scene().is_none() {
            drop(tasks::spawn(losses::run(regions.clone(), own(1), over)));
        }
        drop(tasks::spawn(person::run(regions.clone(), own(2), over, deciding)));
    }
    if begun && !scene.is_some_and(scenes::is_alone) {
        faults::run(&regions, &mut rng, over).await;
    }
    if let Some(playing) = playing {
        // One that panicked is a finding of its own.
        let _panicked = playing.await;
    }
    regions.history.ledger.note(format_args!("HEAL"));
    let healed = regions.history.ledger.now();
    settling::heal(&regions, &mut rng).await;
    if let Some(clearing) = clearing {
        let _panicked = clearing.await;
    }
    settling::settle_homes(&regions).await;
    permanent_losses::return_nodes(&regions).await;
    if let Some(gone) = plan.forgotten_region().filter(|_| begun) {
        // Until then, the region may be the only one with the results of a reconciliation or of a clear.
        tokio::time::sleep(REPLICATED_WITHIN).await;
        settling::settle_homes(&regions).await;
        permanent_losses::forget(&regions, gone).await;
    }
    if let Some(operating) = operating {
        let _panicked = operating.await;
        migration::complete(&regions, own(11)).await;
    }
    // Clients see the healed world, too.
    tokio::time::sleep(Duration::from_secs(1)).await;
    end.send_replace(true);
    // A client that panicked is a finding of its own.
    if tokio::time::timeout(CLIENTS_END_WITHIN, futures::future::join_all(clients)).await.is_err() {
        let what = format!("a request has no reply {CLIENTS_END_WITHIN:?} after the workload has ended");
        regions.history.ledger.violation("progress", what);
    }
    if migrating {
        migration::read_all(&regions, own(12)).await;
    }
    settling::converge(&regions).await;
    if plan.turns_in_the_end() {
        areas::turn(&regions).await;
        settling::converge(&regions).await;
    }
    // What was decided before the heal may be agreed on after it: somebody sees to that to the end.
    decided.send_replace(true);
    regions.witness.as_deref().into_iter().for_each(witness::check_empty);
    let report = report(&regions, healed);
    regions.sites().iter().for_each(|world| world.end_all(End::Process));
    report
}

/// What all ledgers say together.
fn report(regions: &Arc<Regions>, healed: Duration) -> Report {
    let ledger = &regions.history.ledger;
    let healing = ledger.now() - healed;
    ledger.with(|book| book.coverage.add("seconds until all was equal", healing.as_secs()));
    ledger.count(format!("runs with consistency {:?}", regions.plan.consistency()));
    let mut report = Report::of(&regions.plan, ledger, oracles::audit(regions));
    for world in regions.sites() {
        world.ledger.with(|book| {
            report.violations.append(&mut book.violations);
            let (hash, events) = book.trace.sum();
            report.trace = (report.trace.0.rotate_left(1) ^ hash, report.trace.1 + events);
            world.count_disks(&mut book.coverage);
            report.coverage.merge(&book.coverage);
        });
    }
    report
}

/// Records by key.
type Records = BTreeMap<sojourn_core::Key, sojourn_core::Record>;
