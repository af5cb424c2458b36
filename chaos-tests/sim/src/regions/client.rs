//! Clients: most stay in one region, as those of Redis do, and ask any node of it; one is nowhere at home, and passes along what it has
//! seen. They ask again under the same name when they are not told.

use super::{
    Regions,
    history::Asked,
    workload::{Nature, Taste, rules},
};
use crate::{
    client::{Attempt, name, until_told, version},
    ledger::Told,
};
use rand::{RngExt, SeedableRng, rngs::StdRng};
use sojourn_cluster::backend::{
    Backend,
    bulk::{BulkOperation, BulkOutcome},
};
use sojourn_core::{Answer, Key, Op, Outcome, Projection, Query, Request, Token, Version};
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::sync::watch;

/// How often a client asks in all before it gives up, and its longest pause between two tries, in ms.
const RETRIES: (u32, u64) = (3, 600);

/// See [`crate::Plan::has_short_timeouts`].
const SHORT_TIMEOUT: Duration = Duration::from_millis(300);

/// A client of the world.
pub struct Client {
    regions: Arc<Regions>,
    number: u64,
    /// The region that it stays in.
    home: Option<usize>,
    rng: StdRng,
    taste: Taste,
    sequence: u64,
    seen: BTreeMap<Key, Version>,
    /// What it passes along, if it is nowhere at home.
    tokens: BTreeMap<Key, Token>,
    /// The longest pause between two questions.
    pause_ms_max: u64,
}

impl Client {
    /// Client `number`, from 1, of region `home`.
    pub fn new(regions: Arc<Regions>, number: u64, home: Option<usize>, rng: &mut StdRng) -> Self {
        let pause_ms_max = rng.random_range(40..250);
        let own = StdRng::seed_from_u64(rng.random());
        let taste = Taste::new(number, &regions.plan);
        let (seen, tokens) = (BTreeMap::new(), BTreeMap::new());
        Self { regions, number, home, rng: own, taste, sequence: 0, seen, tokens, pause_ms_max }
    }

    /// Asks until told to end.
    pub async fn run(mut self, end: watch::Receiver<bool>) {
        while !*end.borrow() {
            let pause_ms = self.rng.random_range(0..=self.pause_ms_max);
            tokio::time::sleep(Duration::from_millis(pause_ms)).await;
            if self.regions.plan.has_short_timeouts() {
                // The history has an abandoned request as one with an unknown outcome.
                let _abandoned = tokio::time::timeout(SHORT_TIMEOUT, self.ask()).await;
            } else {
                self.ask().await;
            }
        }
    }

    async fn ask(&mut self) {
        match self.rng.random_range(0..40) {
            0..=18 => self.read().await,
            19 => self.revoke().await,
            _ => self.write().await,
        }
    }

    fn region(&mut self) -> usize {
        let regions = self.regions.all.len();
        self.home.unwrap_or_else(|| self.rng.random_range(0..regions))
    }

    async fn read(&mut self) {
        let Some(session) = self.regions.catalog.to_read(&mut self.rng) else { return };
        let region = self.region();
        let Some(running) = self.regions.all[region].any(&mut self.rng) else { return };
        let key = session.key;
        let token = self.tokens.get(&key).copied();
        let asked = Asked::Read { key: key.clone(), token, answer: None };
        let call = self.regions.history.asked(self.number, region, asked);
        let (asked, projection) = (key.clone(), Projection::Whole);
        let query = match self.home {
            Some(_) => Query::Get { key: asked, projection },
            None => Query::GetSince { key: asked, projection, token },
        };
        let read = running.read(query);
        drop(running);
        match read.await {
            Ok(Ok(Answer::Record(view) | Answer::Seen { view, .. })) => {
                if let Some(view) = &view {
                    self.seen.insert(key.clone(), view.version);
                    self.pass_along(key, Token::of(view));
                }
                self.regions.history.answered(call, view);
            }
            Ok(Err(error)) => self.regions.history.ledger.count(format!("reads without answer: {}", name(&error))),
            Ok(_) | Err(_) => self.regions.history.ledger.count("reads without answer"),
        }
    }

    async fn write(&mut self) {
        let region = self.region();
        let now_ms = sojourn_storage::env::Clock::wall_ms(&*self.regions.all[region].machines[0].clock);
        let written = self.taste.write(&self.regions.catalog, &mut self.rng, &self.seen, now_ms);
        let Some(mut command) = written else { return };
        self.sequence += 1;
        command.request = Request { origin: self.number, sequence: self.sequence, settled: self.sequence };
        let asked = Asked::Write { command: Box::new(command.clone()), told: Told::Unknown };
        let call = self.regions.history.asked(self.number, region, asked);
        let world = &self.regions.all[region];
        let attempt = |rng: &mut StdRng| -> Attempt {
            let (running, command) = (world.any(rng).ok_or("the node is down")?, command.clone());
            Ok(running.spawn(|node| async move { vec![node.store.write_one(command).await] }))
        };
        let told = until_told((world, &self.regions.history.ledger), RETRIES, &mut self.rng, attempt).await;
        if let Told::Outcomes(outcomes) = &told {
            self.seen.extend(version(&outcomes[0]).map(|version| (command.key.clone(), version)));
            if let Outcome::Written { incarnation, version, .. } = outcomes[0] {
                self.pass_along(command.key, Token { incarnation, version, ended: false });
            }
        }
        self.regions.history.told(call, told);
    }

    fn pass_along(&mut self, key: Key, token: Token) {
        if self.home.is_none() {
            let known = self.tokens.entry(key).or_insert(token);
            *known = known.joined(token);
        }
    }

    /// Has all regions end a user's sessions, as the API does: told when each has acknowledged it.
    async fn revoke(&mut self) {
        let (user, epoch) = self.regions.catalog.to_revoke(&mut self.rng);
        let region = self.region();
        let Some(running) = self.regions.all[region].any(&mut self.rng) else { return };
        let asked = Asked::Revoke { user: user.clone(), epoch };
        let call = self.regions.history.asked(self.number, region, asked);
        let op = Op::Revoke { user: user.clone(), epoch, count_max: 10 };
        let sweep = BulkOperation { namespace: sojourn_core::NamespaceId(0), rules: rules(Nature::Owned), op };
        let swept = running.spawn(|node| async move {
            let mut all = vec![node.store.run_bulk(sweep.clone()).await];
            for region in node.store.other_regions() {
                all.push(node.store.run_bulk_at(region, sweep.clone()).await);
            }
            all
        });
        let Ok(all) = swept.await else { return };
        if all.iter().all(|swept| matches!(swept, Ok(BulkOutcome::Ended(_)))) {
            self.regions.history.revoked(call);
            self.regions.catalog.revoked(&user, epoch);
            self.regions.history.ledger.count("revocations acknowledged everywhere");
        } else {
            // Somebody may have given out this epoch: the next one asks for a higher.
            let highest = all.iter().filter_map(|swept| match swept {
                Ok(BulkOutcome::EpochTooLow { highest }) => Some(*highest),
                Ok(BulkOutcome::Ended(_)) | Err(_) => None,
            });
            self.regions.catalog.revoked(&user, highest.max().unwrap_or(0).max(epoch));
            self.regions.history.ledger.count("revocations that not all acknowledged");
        }
    }
}
