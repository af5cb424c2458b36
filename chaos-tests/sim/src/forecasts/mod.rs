//! Checks [`sojourn_core::forecast`]: predict, inject the fault, and compare with what Redis clients then get.
//!
//! A run draws one to three regions, with or without zones, a witness, leases and serving in isolation. It loses up to two nodes,
//! zones or sites, and ends with a forced failover if sessions wait for one. `cluster` starts the nodes and asks them.

mod cluster;

use crate::{Plan, Report, ledger::Ledger, zones};
use cluster::Sites;
use futures::future::join_all;
use rand::{
    RngExt, SeedableRng,
    rngs::StdRng,
    seq::{IndexedRandom, IteratorRandom},
};
use redis::Value as Reply;
use sojourn_core::{
    RegionId,
    forecast::{Event, Forecast, Home, Outage, predict},
};
use std::{collections::BTreeMap, time::Duration};
use tokio::time::{sleep, timeout};

const READY_WITHIN: Duration = Duration::from_secs(120);

/// Longer than any failover, than the wait before a region serves in isolation, and than that before it reports itself unready.
const SETTLED_AFTER: Duration = Duration::from_secs(25);

/// Enough for each shard to have one.
const SESSIONS_PER_HOME: usize = 8;

struct Run {
    sites: Sites,
    ledger: Ledger,
    /// The sessions whose logout was acknowledged, by home region. Those that may have been undone are dropped.
    logouts: BTreeMap<RegionId, Vec<String>>,
}

/// Runs one plan on the calling thread's simulation.
pub async fn play(plan: &Plan) -> Report {
    let mut rng = StdRng::seed_from_u64(plan.seed);
    let (sites, ledger) = (Sites::start(plan, &mut rng), Ledger::new(plan.print, String::new()));
    let mut run = Run { sites, ledger, logouts: BTreeMap::new() };
    match timeout(READY_WITHIN, run.prepare()).await {
        Ok(()) => run.lose_and_compare(&mut rng).await,
        Err(_) => run.ledger.violation("progress", format!("not ready after {READY_WITHIN:?} ({})", run.sites)),
    }
    Report::of_sites(plan, &run.ledger, &run.sites.all)
}

fn session(home: RegionId, number: usize) -> String {
    format!("sess:{}:{number}", home.0)
}

fn logged_out(home: RegionId, step: usize) -> String {
    format!("out:{}:{step}", home.0)
}

impl Run {
    async fn prepare(&self) {
        self.sites.until_ready().await;
        for home in self.sites.regions() {
            let keys = (0..SESSIONS_PER_HOME).map(|number| session(home, number));
            for key in keys.chain((0..2).map(|step| logged_out(home, step))) {
                while self.sites.send(home, &format!("SET {key} v EX 3600")).await != Some(Reply::Okay) {
                    sleep(Duration::from_secs(1)).await;
                }
            }
        }
        sleep(Duration::from_secs(3)).await;
        self.ledger.note(format_args!("READY {}", self.sites));
    }

    async fn lose_and_compare(&mut self, rng: &mut StdRng) {
        let mut forecast = predict(&self.sites.observe().await.0, &Event::Nothing);
        for step in 0..rng.random_range(1..=2) {
            let Some(event) = self.draw(rng) else { break };
            self.log_out(&forecast, step).await;
            forecast = self.check(&event).await;
            // Only an operator or a site that returns would change that.
            if !forecast.has_control_quorum && self.sites.regions().count() > 1 {
                break;
            }
        }
        let waiting = forecast.outages().filter(|(home, why)| match why {
            Outage::ShardsStopped | Outage::NoLease => self.sites.is_lost(*home),
            _ => !self.sites.is_whole(*home),
        });
        let waiting = waiting.map(|(home, _)| home).choose(rng);
        let survivor = self.sites.regions().find(|region| self.sites.is_whole(*region));
        if let Some((region, from)) = waiting.zip(survivor) {
            self.check(&Event::ForcedFailover { region, from }).await;
        }
    }

    fn draw(&self, rng: &mut StdRng) -> Option<Event> {
        let running = Vec::from_iter(self.sites.ids().filter(|site| self.sites.any_node(*site).is_some()));
        let site = *running.choose(rng)?;
        let (world, nodes) = (self.sites.world(site), self.sites.running_nodes(site));
        let (_, victim) = *nodes.choose(rng)?;
        let zone = |node: sojourn_core::NodeId| zones::of(world, node.0 as usize - 1);
        let is_alone = self.sites.all.len() == 1;
        Some(match rng.random_range(0..8) {
            0 | 1 if !is_alone => Event::SiteLost(site),
            2 | 3 if !is_alone => Event::SiteCutOff(site),
            0 | 4 => Event::NodesLost(nodes.sample(rng, 2).copied().collect()),
            1 | 2 | 5 if zone(victim).is_some() => {
                Event::NodesLost(nodes.into_iter().filter(|(_, node)| zone(*node) == zone(victim)).collect())
            }
            _ => Event::NodesLost([(site, victim)].into()),
        })
    }

    /// Ends a session of each home region at the last moment before a fault.
    async fn log_out(&mut self, forecast: &Forecast, step: usize) {
        for (home, primary) in forecast.homes.iter().filter_map(|(id, home)| Some((*id, home.primary.ok()?))) {
            let key = logged_out(home, step);
            if self.sites.send(primary, &format!("DEL {key}")).await == Some(Reply::Int(1)) {
                self.logouts.entry(home).or_default().push(key);
            }
        }
    }

    async fn check(&mut self, event: &Event) -> Forecast {
        let (known, reported) = self.sites.observe().await;
        let forecast = predict(&known, event);
        self.ledger.note(format_args!("FAULT {event:?}: {forecast:?}"));
        let served = |forecast: &Forecast| Vec::from_iter(forecast.homes.values().map(|home| home.primary.is_ok()));
        if let Some(of_doctor) = reported.map(|cluster| predict(&cluster, event))
            && served(&of_doctor) != served(&forecast)
        {
            self.report(event, format!("from the API's answer follows {of_doctor:?}, not {forecast:?}"));
        }
        self.sites.inject(event).await;
        sleep(SETTLED_AFTER).await;
        self.logouts.retain(|home, _| forecast.homes.get(home).is_some_and(|home| !home.may_undo_logouts));
        join_all(forecast.homes.iter().map(|(id, home)| self.compare(event, *id, home))).await;
        self.compare_readiness(event, &forecast);
        forecast
    }

    async fn compare(&self, event: &Event, id: RegionId, home: &Home) {
        let mismatch = |what: String| self.report(event, format!("predicted {home:?} for home {}, but {what}", id.0));
        self.ledger.count(match home.primary {
            Ok(_) if home.is_served_in_isolation => "forecasts: served in isolation".to_owned(),
            Ok(primary) if primary == id => "forecasts: served at home".to_owned(),
            Ok(_) => "forecasts: failed over".to_owned(),
            Err(outage) => format!("forecasts: {outage:?}"),
        });
        let saves = join_all(self.sites.regions().map(async |region| {
            let save =
                async |number| self.sites.send(region, &format!("SET {} w XX EX 3600", session(id, number))).await;
            (region, join_all((0..SESSIONS_PER_HOME).map(save)).await)
        }));
        for (region, replies) in saves.await {
            let saved = replies.iter().filter(|reply| **reply == Some(Reply::Okay)).count();
            let is_as_predicted = match home.primary {
                _ if region == id && home.is_served_in_isolation && self.sites.is_whole(id) => saved == replies.len(),
                Ok(primary) => region != primary || saved == replies.len(),
                Err(Outage::ShardsStopped) => saved < replies.len(),
                Err(_) => saved == 0,
            };
            if !is_as_predicted {
                mismatch(format!("saves in region {} got {replies:?}", region.0));
            }
        }
        let Ok(primary) = home.primary else { return };
        let agreed = self.sites.any_node(primary).and_then(|running| running.agreed());
        if let Some(holders) = agreed.and_then(|state| Some(state.regions.get(&id)?.holders()))
            && holders != [primary].into()
        {
            mismatch(format!("its primaries are {holders:?}"));
        }
        for key in self.logouts.get(&id).into_iter().flatten() {
            self.ledger.count("forecasts: logouts that must hold");
            if self.sites.send(primary, &format!("EXISTS {key}")).await == Some(Reply::Int(1)) {
                mismatch(format!("the logout of {key} is undone"));
            }
        }
    }

    /// A region that serves must not report a total outage, and one that is whole must report it.
    fn compare_readiness(&self, event: &Event, forecast: &Forecast) {
        for region in self.sites.regions() {
            let Some(running) = self.sites.any_node(region) else { continue };
            let outage = running.control.as_ref().and_then(|control| control.total_outage());
            let serves = forecast.homes.values().any(|home| home.primary == Ok(region));
            let is_total =
                forecast.outages().filter(|(_, why)| *why != Outage::ShardsStopped).count() == forecast.homes.len();
            let is_ready = outage.is_none() && !running.node.host.connectivity().is_cut_off();
            if serves && outage.is_some() || is_total && is_ready && self.sites.is_whole(region) {
                self.report(event, format!("region {} reports the outage {outage:?} in {forecast:?}", region.0));
            }
        }
    }

    fn report(&self, event: &Event, what: String) {
        self.ledger.violation("forecast", format!("after {event:?}: {what} ({})", self.sites));
    }
}
