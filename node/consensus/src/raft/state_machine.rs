//! Connects openraft's state machine interface to any [`Machine`].
//!
//! Entries are applied in memory, and durability comes from the log alone. A checkpointer writes the changes to
//! the engine in the background. After a restart, the state is loaded from the engine and the rest of the log is
//! applied again.

use super::{
    checkpointer::AnyCheckpointer,
    position::Position,
    snapshot::Snapshot,
    types::{Applied, LogEntry, Proposal, StoredMembership, Types},
};
use futures::{Stream, StreamExt, future::BoxFuture};
use openraft::{
    EntryPayload, OptionalSend, RaftSnapshotBuilder,
    alias::{LogIdOf, SnapshotOf},
    storage::{EntryResponder, RaftStateMachine},
};
use sojourn_storage::{
    engine::Rows,
    env::{EntryId, tasks},
};
use std::{future::Future, io, sync::Arc};

/// A state machine. Applying entries is deterministic and never waits.
pub trait Machine: Send + Sync + 'static {
    /// A decoded proposal.
    type Entry: Send + Sync + 'static;
    /// A state while it is loaded from the engine's rows.
    type Loading: Loading;

    /// Decodes a proposal.
    ///
    /// # Errors
    /// The proposal has an unknown format. The node then stops, because skipping an entry would make this replica
    /// differ from the others.
    fn read(&self, proposal: &Proposal) -> io::Result<Self::Entry>;

    /// Loads data that the entry needs and that is not in memory.
    ///
    /// # Errors
    /// The error of the engine; the entry cannot be applied then.
    fn warm(&self, _entry: &Self::Entry) -> impl Future<Output = io::Result<()>> + Send {
        std::future::ready(Ok(()))
    }

    /// Applies the entry at `index`, or returns it if data that it needs is not in memory (any more).
    ///
    /// # Errors
    /// The entry, not applied; call [`Machine::warm`] and try again.
    fn apply(&self, index: u64, entry: Self::Entry) -> Result<Applied, Self::Entry>;

    /// Skips the entry at `index`, which is one of Raft's own.
    fn pass(&self, _index: u64) {}

    /// A leader has said that the entries up to `index` are committed, or is about to commit them.
    fn note_committed(&self, _index: u64) {}

    /// Roughly how many bytes of changes the engine does not have yet.
    fn unsaved_bytes(&self) -> u64;

    /// Roughly how many bytes all its rows have before compression; 0 for a machine that stays small.
    fn uncompressed_bytes(&self) -> u64 {
        0
    }

    /// The changes since the last call. Cheap, because it is called between two entries.
    fn take_unsaved(&self) -> Box<dyn Unsaved>;

    /// Reports whether the changes taken last were written to the engine.
    fn settle(&self, saved: bool);

    /// An empty state to be filled from the engine's rows.
    fn loading(&self) -> Self::Loading;

    /// Replaces the state with a loaded one, which is as of the entry at `index` (0 for none). First awaits `commit`,
    /// which makes the loaded state the engine's content; nothing may be read from the engine meanwhile.
    ///
    /// # Errors
    /// The error of `commit`; the state is then unchanged.
    fn adopt(
        &self,
        index: u64,
        loaded: <Self::Loading as Loading>::Loaded,
        commit: BoxFuture<'_, io::Result<()>>,
    ) -> impl Future<Output = io::Result<()>> + Send;
}

/// Changes of a state machine that will be converted to rows later.
pub trait Unsaved: Send + Sync {
    /// The rows to write, in ascending order of their keys. These begin with a byte above 0; lower ones are reserved for the
    /// checkpointer. Called on a thread that may block.
    ///
    /// # Errors
    /// The engine cannot read rows that have to be replaced.
    fn rows(&self) -> io::Result<Rows<'_>>;
}

/// A state that is filled from rows in key order.
pub trait Loading: Send + 'static {
    /// Only rows with keys below this one are loaded; the others stay in the engine.
    const KEY_END: &'static [u8];
    /// The result of loading, which [`Machine::adopt`] can take over quickly.
    type Loaded: Send;

    /// Adds a row.
    ///
    /// # Errors
    /// The row has an unknown format.
    fn take(&mut self, key: &[u8], value: &[u8]) -> io::Result<()>;

    /// Builds the state after all rows were added; this may take long.
    fn complete(self) -> Self::Loaded;
}

/// Implements openraft's state machine.
pub struct Adapter {
    pub(super) checkpointer: Arc<dyn AnyCheckpointer>,
}

impl RaftStateMachine<Types> for Adapter {
    type SnapshotData = Snapshot;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> Result<(Option<LogIdOf<Types>>, StoredMembership), io::Error> {
        let Position { last_log_id: applied, last_membership: membership } = self.checkpointer.applied();
        tasks::restored(self.checkpointer.group(), applied.map(|id| id.index));
        Ok((applied, membership))
    }

    async fn apply<S>(&mut self, mut entries: S) -> Result<(), io::Error>
    where
        S: Stream<Item = Result<EntryResponder<Types>, io::Error>> + Unpin + OptionalSend,
    {
        while let Some(next) = entries.next().await {
            let (entry, responder) = next?;
            let payload = match &entry.payload {
                EntryPayload::Normal(Proposal(bytes)) => Some(bytes),
                EntryPayload::Blank | EntryPayload::Membership(_) => None,
            };
            tasks::applied(self.checkpointer.group(), entry_id(&entry), payload);
            let applied = self.checkpointer.apply(entry).await?;
            if let Some(responder) = responder {
                responder.send(applied);
            }
        }
        self.checkpointer.wake_if_due();
        Ok(())
    }

    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<Self::SnapshotBuilder> {
        if !force && self.checkpointer.holds_log() {
            return None;
        }
        Some(self.get_snapshot_builder().await)
    }

    async fn get_snapshot_builder(&mut self) -> Self::SnapshotBuilder {
        Builder(self.checkpointer.checkpoint())
    }

    async fn install_snapshot(&mut self, meta: &Position, snapshot: Snapshot) -> Result<(), io::Error> {
        self.checkpointer.install(meta, snapshot).await?;
        tasks::restored(self.checkpointer.group(), meta.last_log_id.map(|id| id.index));
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<SnapshotOf<Types, Snapshot>>, io::Error> {
        Ok(self.checkpointer.snapshot())
    }
}

fn entry_id(entry: &LogEntry) -> EntryId {
    let leader = entry.log_id.leader_id;
    EntryId { term: leader.term, leader: leader.node_id, index: entry.log_id.index }
}

/// openraft's snapshot builder. It only returns the engine's position: a file is built when a replica needs it.
pub struct Builder(SnapshotOf<Types, Snapshot>);

impl RaftSnapshotBuilder<Types> for Builder {
    type SnapshotData = Snapshot;

    async fn build_snapshot(&mut self) -> Result<SnapshotOf<Types, Snapshot>, io::Error> {
        Ok(SnapshotOf::<Types, Snapshot> { meta: self.0.meta.clone(), snapshot: self.0.snapshot.clone() })
    }
}
