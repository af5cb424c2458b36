//! The latest control state that this node knows. It is also written to disk, so that a node that restarts while it
//! is cut off continues with what it knew. Of two states the one with the higher version is later, wherever it came
//! from.

use super::member::ControlMember;
use crate::{
    controller::{Controller, Next, Schedule, StepResult},
    membership::identity::replace_file,
};
use parking_lot::Mutex;
use sojourn_core::{RegionId, control::ControlState};
use sojourn_proto::wire::{Wire, Writer, decode_container};
use sojourn_storage::{
    engine::blocking,
    env::{self, Env, WatchSender},
};
use std::{
    io,
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};
use tokio::sync::Notify;

/// A control state; none before the node knows one.
pub(crate) type Latest = Option<Arc<ControlState>>;

/// How often a node that learns nothing new checks whether it has to stop.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// The longest file that is read, in bytes: far more than regions and namespaces need.
const FILE_BYTES_MAX: u64 = 64 << 20;

/// The latest known control state, and those who wait for changes of it.
pub(crate) struct CachedState {
    here: RegionId,
    /// The latest state, whether this region is in it or not.
    heard: Arc<LatestState>,
    /// The latest state that contains this region. Earlier ones say nothing about it.
    told: WatchSender<Latest>,
    /// The version of the state that is on the disk; 0 for none.
    saved: AtomicU64,
}

/// The latest state and those who wait for a later one. It has its own queue, because tokio's watch channel wakes
/// waiters in an order that the seed of a simulation does not determine.
#[derive(Default)]
pub(crate) struct LatestState {
    latest: Mutex<Latest>,
    changed: Notify,
}

impl LatestState {
    /// Takes over `state` if it is later than the known one. Returns the version that was known before.
    fn replace_earlier(&self, state: &Arc<ControlState>) -> u64 {
        let mut latest = self.latest.lock();
        let version = latest.as_ref().map_or(0, |known| known.version);
        if state.version > version {
            *latest = Some(state.clone());
        }
        version
    }

    /// Completes with the latest state once its version is higher than `seen`.
    pub async fn later_than(&self, seen: u64) -> Arc<ControlState> {
        loop {
            let changed = self.changed.notified();
            tokio::pin!(changed);
            changed.as_mut().enable();
            let latest = self.latest.lock().clone();
            if let Some(state) = latest.filter(|state| state.version > seen) {
                return state;
            }
            changed.await;
        }
    }
}

impl CachedState {
    /// An empty cache for a node of region `here`.
    pub fn new(here: RegionId) -> Self {
        Self { here, heard: Arc::default(), told: WatchSender::new(None), saved: AtomicU64::new(0) }
    }

    /// The latest state, whether this region is in it or not.
    pub fn latest(&self) -> Latest {
        self.heard.latest.lock().clone()
    }

    /// The version of the latest state; 0 for none.
    pub fn version(&self) -> u64 {
        self.heard.latest.lock().as_ref().map_or(0, |state| state.version)
    }

    /// Whether the state with this version, or a later one, is on the disk.
    pub fn is_saved(&self, version: u64) -> bool {
        self.saved.load(Ordering::Relaxed) >= version
    }

    /// Records that the state with this version is on the disk.
    pub fn note_saved(&self, version: u64) {
        self.saved.store(version, Ordering::Relaxed);
    }

    /// Lets the caller wait for later states.
    pub fn heard(&self) -> Arc<LatestState> {
        self.heard.clone()
    }

    /// Watches the states that contain this region.
    pub fn watch(&self) -> env::WatchReceiver<Latest> {
        self.told.subscribe()
    }

    /// Takes over `state` if it is later than the known one. `mark` tells this region from another one that was
    /// founded under its number.
    pub fn learn(&self, state: Arc<ControlState>, mark: Option<u128>) {
        if state.world != 0 && state.version > self.heard.replace_earlier(&state) {
            self.heard.changed.notify_waiters();
        }
        self.publish(mark);
    }

    /// Publishes the latest state to [`Self::watch`] if this region is in it.
    pub fn publish(&self, mark: Option<u128>) {
        let Some(state) = self.latest() else { return };
        let joined = state.regions.get(&self.here).is_some_and(|region| Some(region.mark) == mark)
            || state.witnesses.iter().any(|witness| Some(witness.mark) == mark);
        self.told.send_if_modified(|told| {
            let changes = joined && told.as_ref().is_none_or(|told| told.version < state.version);
            if changes {
                *told = Some(state);
            }
            changes
        });
    }
}

/// Reads the state of `world` that the node knew before it stopped; none if the file is missing, damaged or of
/// another world.
pub async fn recall(env: &Env, file: PathBuf, world: u128) -> Option<Arc<ControlState>> {
    let (disk, path) = (env.disk.clone(), file.clone());
    let bytes = match blocking(env, "control-recall", async move { disk.read(&path, FILE_BYTES_MAX) }).await {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return None,
        Err(error) => {
            tracing::warn!(file = %file.display(), %error, "cannot read the cached cluster metadata; fetching it from the control group");
            return None;
        }
    };
    let state = decode(&bytes);
    if state.is_none() {
        tracing::warn!(file = %file.display(), "the cached cluster metadata is corrupt; fetching it from the control group");
    }
    state.filter(|state| state.world == world).map(Arc::new)
}

/// Writes every state that is later than version `kept` to disk.
pub(crate) struct MetadataCache {
    pub member: Arc<ControlMember>,
    pub kept: u64,
}

impl Controller for MetadataCache {
    const NAME: &'static str = "metadata_cache";

    fn schedule(&self) -> Schedule {
        Schedule::every(LOOK_EVERY).delayed()
    }

    async fn wake(&mut self) {
        self.member.known.heard().later_than(self.kept).await;
    }

    async fn step(&mut self) -> StepResult {
        let ControlMember { host, storage, known, .. } = &*self.member;
        let Some(state) = known.latest().filter(|state| state.version > self.kept) else { return Ok(Next::Scheduled) };
        self.kept = state.version;
        let file = storage.control_file();
        // An error is harmless: only a node that restarts while it is cut off needs the file, and the next change
        // is written again. Who founds the control group anew waits for it.
        keep(&host.env, file.clone(), encode(self.member.format(), &state)).await.inspect_err(|error| {
            tracing::warn!(file = %file.display(), %error, "cannot write the cluster metadata cache");
        })?;
        known.note_saved(state.version);
        Ok(Next::Scheduled)
    }
}

async fn keep(env: &Env, path: PathBuf, bytes: Vec<u8>) -> io::Result<()> {
    let disk = env.disk.clone();
    blocking(env, "control-keep", async move { replace_file(&*disk, &path, &bytes).await }).await
}

/// `crc32c u32 | version u8 | state`.
fn encode(version: u8, state: &ControlState) -> Vec<u8> {
    let mut body = Writer::of_container(version);
    state.put(&mut body);
    [&crc32c::crc32c(&body).to_le_bytes()[..], &body].concat()
}

fn decode(bytes: &[u8]) -> Option<ControlState> {
    let (checksum, body) = bytes.split_first_chunk()?;
    let whole = u32::from_le_bytes(*checksum) == crc32c::crc32c(body);
    decode_container(body).ok().filter(|_| whole)
}

#[cfg(test)]
mod tests {
    use super::*;
    use sojourn_core::control::ControlCommand;
    use sojourn_proto::wire::FORMAT_VERSION;

    fn state() -> ControlState {
        let mut state = ControlState::default();
        state.apply(ControlCommand::Found { world: 7, consistency: Default::default(), rehoming: false });
        state
    }

    fn joined(mut state: ControlState, mark: u128) -> ControlState {
        let (name, entrances) = ("eu".to_owned(), std::collections::BTreeSet::new());
        state.apply(ControlCommand::Join { region: RegionId(1), mark, name, entrances, place: None, voter: None });
        state
    }

    #[test]
    fn the_later_version_is_known_and_told_once_this_region_is_in_it() {
        let known = CachedState::new(RegionId(1));
        let founded = state();
        known.learn(Arc::new(ControlState::default()), Some(9));
        assert_eq!(known.latest(), None, "a world that nobody has founded");
        known.learn(Arc::new(founded.clone()), Some(9));
        assert_eq!((known.version(), known.watch().borrow().clone()), (1, None));
        known.learn(Arc::new(joined(founded.clone(), 8)), Some(9));
        assert_eq!((known.version(), known.watch().borrow().clone()), (2, None), "another region under its number");
        let ours = Arc::new(joined(joined(founded.clone(), 9), 9));
        known.learn(ours.clone(), Some(9));
        known.learn(Arc::new(founded), Some(9));
        assert_eq!((known.version(), known.watch().borrow().clone()), (3, Some(ours)), "the earlier one came later");
    }

    #[test]
    fn what_is_kept_reads_back_and_damage_is_noticed() {
        let bytes = encode(FORMAT_VERSION, &state());
        assert_eq!(decode(&bytes), Some(state()));
        for at in 0..bytes.len() {
            let mut damaged = bytes.clone();
            damaged[at] ^= 1;
            assert_eq!(decode(&damaged), None, "byte {at}");
            assert_eq!(decode(&bytes[..at]), None, "cut at {at}");
        }
    }
}
