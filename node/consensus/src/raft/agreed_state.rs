//! Small replicated state, such as that of a region: completely in memory, one row in the engine, and observable
//! through watchers.

use super::{Applied, Loading, Machine, Proposal, Unsaved, container, malformed, open_container};
use futures::future::BoxFuture;
use sojourn_core::{
    control::{ControlCommand, ControlState},
    region::{RegionCommand, RegionState},
};
use sojourn_proto::wire::{Wire, WireError, WrittenFormat, encode_container};
use sojourn_storage::{
    engine::Rows,
    env::{WatchReceiver, WatchSender},
};
use std::{io, iter, sync::Arc};

/// A state that a Raft group can replicate.
pub trait AgreedState: Wire + Clone + Default + Send + Sync + 'static {
    /// A change of the state.
    type Command: Wire + Send + Sync + 'static;

    /// Applies a change; the result is the same on every replica.
    fn apply(&mut self, command: Self::Command) -> Applied;
}

impl AgreedState for RegionState {
    type Command = RegionCommand;

    fn apply(&mut self, command: RegionCommand) -> Applied {
        Applied::Region(Box::new(Self::apply(self, command)))
    }
}

impl AgreedState for ControlState {
    type Command = ControlCommand;

    fn apply(&mut self, command: ControlCommand) -> Applied {
        Applied::Control(Box::new(Self::apply(self, command)))
    }
}

/// The replicated state of one group, as applied by this replica.
pub struct Agreed<S> {
    state: Arc<WatchSender<Arc<S>>>,
    written: WrittenFormat,
}

/// Observes the state. It sees the latest version; versions that were replaced quickly may be skipped.
pub struct Watcher<S> {
    state: WatchReceiver<Arc<S>>,
    /// Keeps the channel open: the state of a replica that has ended just does not change any more.
    _sender: Arc<WatchSender<Arc<S>>>,
}

impl<S: AgreedState> Default for Agreed<S> {
    fn default() -> Self {
        Self::in_format(WrittenFormat::default())
    }
}

impl<S: AgreedState> Agreed<S> {
    /// A state that says to `written` in which version it is written.
    pub fn in_format(written: WrittenFormat) -> Self {
        Self { state: Arc::new(WatchSender::new(Arc::default())), written }
    }

    /// The version in which the state is written.
    pub fn written(&self) -> &WrittenFormat {
        &self.written
    }

    /// The state as this replica has applied it so far.
    pub fn now(&self) -> Arc<S> {
        self.state.borrow().clone()
    }

    /// A watcher that reports changes from now on.
    pub fn watch(&self) -> Watcher<S> {
        Watcher { state: self.state.subscribe(), _sender: self.state.clone() }
    }

    fn change(&self, change: impl FnOnce(&mut Arc<S>)) {
        self.state.send_if_modified(|state| {
            change(state);
            true
        });
    }
}

impl<S: AgreedState> Watcher<S> {
    /// The current state, marked as seen: [`Watcher::changed`] waits for the next change.
    pub fn latest(&mut self) -> Arc<S> {
        self.state.borrow_and_update().clone()
    }

    /// Completes when the state has changed since this watcher was created or last returned a state.
    pub async fn changed(&mut self) {
        let _never_closed = self.state.changed().await;
    }

    /// Completes when `holds` returns `true` for the state, and returns that state.
    pub async fn wait_for(&mut self, holds: impl Fn(&S) -> bool) -> Arc<S> {
        loop {
            if let Some(state) = Some(self.latest()).filter(|state| holds(state)) {
                return state;
            }
            self.changed().await;
        }
    }
}

/// Encodes a change for a proposal: `version u8 | command`.
///
/// # Errors
/// The version does not have this change.
pub fn encode_change<C: Wire>(version: u8, command: &C) -> Result<Proposal, WireError> {
    encode_container(version, command).map(|bytes| Proposal(bytes.into()))
}

/// The version of a container, and its value.
fn decode<T: Wire>(bytes: &[u8]) -> io::Result<(u8, T)> {
    open_container(bytes).map_err(|error| malformed(&format!("cannot decode replicated metadata: {error}")))
}

/// The key of the state's only row in the engine.
const STATE_KEY: &[u8] = &[1];

impl<S: AgreedState> Machine for Agreed<S> {
    type Entry = (u8, S::Command);
    type Loading = LoadingState<S>;

    fn read(&self, proposal: &Proposal) -> io::Result<Self::Entry> {
        decode(&proposal.0)
    }

    fn apply(&self, _index: u64, (version, command): Self::Entry) -> Result<Applied, Self::Entry> {
        self.written.learn(version);
        let mut applied = Applied::Nothing;
        self.change(|state| applied = Arc::make_mut(state).apply(command));
        Ok(applied)
    }

    fn unsaved_bytes(&self) -> u64 {
        // Changes are small and rare, so only their age decides when they are written.
        0
    }

    fn take_unsaved(&self) -> Box<dyn Unsaved> {
        Box::new(UnsavedState(self.written.now(), self.now()))
    }

    fn settle(&self, _saved: bool) {}

    fn loading(&self) -> LoadingState<S> {
        LoadingState(None)
    }

    async fn adopt(
        &self,
        _index: u64,
        loaded: Option<(u8, S)>,
        commit: BoxFuture<'_, io::Result<()>>,
    ) -> io::Result<()> {
        commit.await?;
        if let Some((version, state)) = loaded {
            self.written.learn(version);
            self.change(|now| *now = Arc::new(state));
        }
        Ok(())
    }
}

struct UnsavedState<S>(u8, Arc<S>);

impl<S: AgreedState> Unsaved for UnsavedState<S> {
    fn rows(&self) -> io::Result<Rows<'_>> {
        let Self(version, state) = self;
        Ok(Box::new(iter::once((STATE_KEY.to_vec(), Some(container(*version, &**state))))))
    }
}

/// The state while it is loaded from the engine.
pub struct LoadingState<S>(Option<(u8, S)>);

impl<S: AgreedState> Loading for LoadingState<S> {
    const KEY_END: &'static [u8] = &[2];
    /// Its version, and the state.
    type Loaded = Option<(u8, S)>;

    fn take(&mut self, key: &[u8], value: &[u8]) -> io::Result<()> {
        if key == STATE_KEY {
            self.0 = Some(decode(value)?);
        }
        Ok(())
    }

    fn complete(self) -> Option<(u8, S)> {
        self.0
    }
}
