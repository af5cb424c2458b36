//! What is found out about an old store before anything moves: whatever would log users out is an obstacle.

use crate::{
    old_store::{OldStore, SimulatedStores, rate},
    questions::Checked,
};
use serde::{Deserialize, Serialize};
use sojourn_core::{migration::Phase, policy::Namespace};
use sojourn_stores::{Found, Health, StoreError};
use std::{collections::BTreeMap, time::Duration};
use tokio::time::Instant;

/// For how long sessions are read.
pub const READ_FOR: Duration = Duration::from_secs(3);

/// How many are read at a time: few at first, since sealed ones take long, and more while a page is quick.
const PAGE_MIN: usize = 16;
const PAGE_MAX: usize = 1_024;
const QUICK: Duration = Duration::from_millis(200);

/// How many ids are looked for in the other old stores of a namespace.
const SAMPLE_MAX: usize = 200;

/// How many sessions are copied in a second, about what three nodes on two cores do: see `docs/reference/performance.md`.
const COPIED_PER_S: u64 = 10_000;

/// Also the largest value that Redis clients can send at once.
const MIB: u64 = 1 << 20;

/// The result of checking a store.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "StoreReport"))]
pub struct StoreStatus {
    /// Its product name and version.
    pub version: String,
    /// Warnings, each with a fix.
    pub warnings: Vec<String>,
    /// Problems that would log users out or prevent logins. Starting then needs `force`.
    pub obstacles: Vec<String>,
    /// Omitted settings that were detected from the server.
    pub found_settings: BTreeMap<String, String>,
    /// Estimated number of sessions.
    pub sessions: u64,
    /// Readable sessions in a sample.
    pub readable: u64,
    /// Unreadable sessions in the sample.
    pub unreadable: u64,
    /// Size of the largest session in the sample.
    pub largest_bytes: u64,
    /// Estimated copy rate.
    pub copied_per_s: u64,
}

/// A look at a store from this node.
pub struct Survey {
    store: OldStore,
    pub health: Health,
    status: StoreStatus,
    /// Why the last session could not be read.
    reason: String,
    /// How many of those that were read are JSON objects.
    objects: u64,
    /// How many have an id that looks like a hash.
    hashed: u64,
    /// How many have a value that is larger than clients can send.
    unsendable: u64,
    /// The first ids, as clients name them.
    pub sample: Vec<Vec<u8>>,
}

impl Survey {
    /// Checks a store, and reads one page of it and more until the time is over.
    pub async fn of(
        settings: &BTreeMap<String, String>,
        simulated: &SimulatedStores,
        read_for: Duration,
    ) -> Result<Self, StoreError> {
        let mut store = OldStore::new(settings, simulated)?;
        let mut health = store.call(|store| store.check()).await?;
        let found = store.call(|store| store.find_settings()).await?;
        if !found.is_empty() {
            store = OldStore::new(&settings.clone().into_iter().chain(found.clone()).collect(), simulated)?;
            health = store.call(|store| store.check()).await?;
        }
        let sessions = store.call(|store| store.count()).await?;
        let status = StoreStatus { sessions, found_settings: found.into_iter().collect(), ..StoreStatus::default() };
        let (reason, objects, hashed, unsendable, sample) = Default::default();
        let mut survey = Self { store, health, status, reason, objects, hashed, unsendable, sample };
        survey.read(read_for).await?;
        survey.status.copied_per_s = survey.status.copied_per_s.min(rate(settings).map_or(u64::MAX, u64::from));
        Ok(survey)
    }

    async fn read(&mut self, read_for: Duration) -> Result<(), StoreError> {
        let (began, mut from, mut count) = (Instant::now(), None, PAGE_MIN);
        loop {
            let asked = Instant::now();
            let (page, found) = self.store.read_page(from, count).await?;
            for (id, found) in page.ids.iter().zip(found) {
                self.note(id, found);
            }
            from = page.next;
            if from.is_none() || began.elapsed() >= read_for {
                break;
            }
            if asked.elapsed() < QUICK {
                count = PAGE_MAX.min(2 * count);
            }
        }
        let read_per_s = (self.status.readable + self.status.unreadable) as f64 / began.elapsed().as_secs_f64();
        self.status.copied_per_s = COPIED_PER_S.min(read_per_s as u64);
        Ok(())
    }

    fn note(&mut self, id: &[u8], found: Found) {
        match found {
            Found::Nothing => {}
            Found::Unreadable(reason) => (self.status.unreadable, self.reason) = (self.status.unreadable + 1, reason),
            Found::Session(session) => {
                self.status.readable += 1;
                if self.sample.len() < SAMPLE_MAX {
                    self.sample.push(self.store.client_id(id));
                }
                self.status.largest_bytes = self.status.largest_bytes.max(session.fields.bytes());
                self.objects += u64::from(session.as_value().is_some_and(|text| text.trim_ascii().starts_with(b"{")));
                self.unsendable += u64::from(session.fields.iter().any(|(_, value)| value.len() as u64 > MIB));
                self.hashed += u64::from(id.len() >= 40 && id.iter().all(u8::is_ascii_hexdigit));
            }
        }
    }

    /// What another node is told.
    pub fn checked(self) -> Checked {
        let (Health { version, warnings, obstacles, .. }, status) = (self.health, self.status);
        let (StoreStatus { sessions, readable, unreadable, .. }, warnings) = (status, [obstacles, warnings].concat());
        Checked { version, warnings, sessions, readable, unreadable }
    }

    /// What it means for a migration that begins in this phase.
    pub fn judge(mut self, namespace: Option<&Namespace>, phase: Phase) -> StoreStatus {
        self.status.version = self.health.version.clone();
        (self.status.warnings, self.status.obstacles) = (self.health.warnings.clone(), self.health.obstacles.clone());
        let sessions = self.status.sessions.max(self.status.readable);
        if phase == Phase::Relayed {
            self.judge_sessions();
            self.status.obstacles.extend(self.too_large(namespace));
        } else if sessions > 0 {
            let warning =
                format!("The old store has {sessions} sessions; a rollback deletes those that are not in Sojourn.");
            self.status.warnings.push(warning);
        }
        self.status
    }

    fn judge_sessions(&mut self) {
        let StoreStatus { warnings, obstacles, readable, unreadable, sessions, .. } = &mut self.status;
        let (selection, reason) = (self.store.selection(), &self.reason);
        match (&self.health.others, *sessions + *readable + *unreadable) {
            (None, 0) => warnings.push(format!(
                "The old store has no live sessions. If users are logged in, check {selection} against the \
                 application's settings."
            )),
            (Some(others), 0) => {
                let finding = format!(
                    "No key has this prefix, but other keys exist: {others}. If they are sessions, set --prefix to the \
                     application's prefix."
                );
                // Otherwise they are probably a cache, beside which nobody has logged in yet.
                obstacles.extend(others.to_lowercase().contains("sess").then(|| finding.clone()));
                warnings.push(finding);
            }
            (Some(others), _) => warnings.push(format!(
                "The old store also has other keys: {others}. They are not migrated and read as missing through \
                 Sojourn. Keep the connections that use them on the old store, or migrate all keys with an empty \
                 --prefix."
            )),
            (None, _) => {}
        }
        if *unreadable > 0 {
            let list = if *unreadable > *readable { &mut *obstacles } else { &mut *warnings };
            list.push(format!("{unreadable} entries are unreadable and would not be migrated. Last error: {reason}."));
        }
        if self.store.is_of_express() && *readable > 0 && self.objects == 0 {
            obstacles.push(
                "No session in the old store is a JSON object, as Express sessions are. Other libraries encode \
                 sessions differently in Redis, so all users would be logged out."
                    .to_owned(),
            );
        }
        if self.store.is_of_express() && *readable > 0 && self.hashed == *readable {
            warnings.push(
                "All ids look like hashes. If the application uses transformId, it must send the transformed ids to \
                 Sojourn too, or no session will be found."
                    .to_owned(),
            );
        }
    }

    /// Says so if sessions could not be saved any more.
    fn too_large(&self, namespace: Option<&Namespace>) -> Option<String> {
        let largest = self.status.largest_bytes;
        if self.unsendable > 0 {
            return Some(format!(
                "{} sessions have a value above the hard limit of 1 MiB, so clients could not save them; the largest \
                 is {largest} bytes. Shrink them first.",
                self.unsendable
            ));
        }
        let Namespace { name, policy, .. } = namespace.filter(|namespace| largest > namespace.policy.size_bytes_max)?;
        Some(format!(
            "The largest session is {largest} bytes, but namespace {name} has a size limit of {} bytes. Raise it: \
             sojourn namespace set {name} --size-max {}MiB",
            policy.size_bytes_max,
            (2 * largest).div_ceil(MIB)
        ))
    }
}
