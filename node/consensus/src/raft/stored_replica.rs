//! A replica of a stopped node, whose membership an operator changes because its group has lost its quorum for good.

use super::{
    AgreedState, Loading, Machine,
    agreed_state::{Agreed, LoadingState},
    log_store::{LogStore, durable},
    position::{PAST_KEY, POSITION_KEY, Position, decode_position},
    types::{LeaderId, LogEntry, LogId, Proposal, Vote, encode_entry},
};
use openraft::{EmptyNode, EntryPayload, Membership, RaftLogReader, storage::RaftLogStorage, vote::RaftLeaderId};
use sojourn_core::NodeId;
use sojourn_storage::{
    engine::Engine,
    log::{GroupId, GroupLog, Log, LogEntry as StoredEntry},
};
use std::{collections::BTreeSet, io, sync::Arc};

/// Added to the leader of a replica's last entry to name the author of forced entries. So these differ from all entries of real
/// leaders, and of several survivors, the one with the later log still has the later log.
const FORCED: u64 = 1 << 62;

/// What the disk has of a replica. All methods block on the disk.
pub struct StoredReplica {
    log: GroupLog,
    engine: Arc<dyn Engine>,
    checkpoint: Position,
    last: Option<LogId>,
    /// The latest one, committed or not.
    membership: Membership<u64, EmptyNode>,
    last_proposal: Option<Proposal>,
}

impl StoredReplica {
    /// Reads the replica of `group`.
    ///
    /// # Errors
    /// The log or the engine cannot be read.
    pub async fn read(log: &Log, engine: Arc<dyn Engine>, group: GroupId) -> io::Result<Self> {
        let stored = engine.read(group, &[POSITION_KEY.to_vec()])?.pop().flatten();
        let checkpoint = stored.map(|row| decode_position(&row)).transpose()?.unwrap_or_default();
        let (log, mut last, mut last_proposal) = (log.group(group), checkpoint.last_log_id, None);
        let mut membership = checkpoint.last_membership.membership().clone();
        each_entry(&log, |entry| {
            let is_new = Some(entry.log_id) > last;
            last = last.max(Some(entry.log_id));
            match entry.payload {
                EntryPayload::Membership(later) if is_new => membership = later,
                EntryPayload::Normal(proposal) => last_proposal = Some(proposal),
                EntryPayload::Membership(_) | EntryPayload::Blank => {}
            }
            Ok(())
        })
        .await?;
        Ok(Self { log, engine, checkpoint, last, membership, last_proposal })
    }

    /// The voters and learners; none if the replica has not received anything yet.
    pub fn members(&self) -> BTreeSet<NodeId> {
        self.membership.nodes().map(|(node, _)| NodeId(*node)).collect()
    }

    /// Whether the group can elect a leader without these nodes.
    pub fn has_quorum_without(&self, lost: &BTreeSet<NodeId>) -> bool {
        let has_majority = |voters: &BTreeSet<u64>| {
            2 * voters.iter().filter(|voter| !lost.contains(&NodeId(**voter))).count() > voters.len()
        };
        self.membership.get_joint_config().iter().all(has_majority)
    }

    /// The last proposal that the log still has.
    pub fn last_proposal(&self) -> Option<&Proposal> {
        self.last_proposal.as_ref()
    }

    /// The state with all entries, committed or not, and the format of the last one.
    ///
    /// # Errors
    /// The log or the engine cannot be read.
    pub async fn agreed_state<S: AgreedState>(&self) -> io::Result<(u8, S)> {
        let machine = Agreed::<S>::default();
        let mut loading = machine.loading();
        let view = self.engine.view(self.log.id())?;
        view.scan(&[], LoadingState::<S>::KEY_END, &mut |key, value| loading.take(key, value))?;
        let (mut format, mut state) = loading.complete().unwrap_or_default();
        each_entry(&self.log, |entry| {
            if let EntryPayload::Normal(proposal) = &entry.payload
                && Some(entry.log_id) > self.checkpoint.last_log_id
            {
                let (version, command) = machine.read(proposal)?;
                format = format.max(version);
                state.apply(command);
            }
            Ok(())
        })
        .await?;
        Ok((format, state))
    }

    /// Appends `proposals`, and a membership in which all members but the `lost` ones vote. Every surviving replica has to do the
    /// same before any of them starts.
    ///
    /// # Errors
    /// The error of the disk.
    pub async fn remove_members(
        self,
        this: NodeId,
        lost: &BTreeSet<NodeId>,
        proposals: Vec<Proposal>,
    ) -> io::Result<()> {
        let Some(last) = self.last else { return Ok(()) };
        let survivors = BTreeSet::from_iter(self.members().difference(lost).chain([&this]).map(|node| node.0));
        // The first election needs all of them, so that the latest log wins. The leader then leaves this joint configuration.
        let singles = survivors.iter().filter(|_| survivors.len() > 2).map(|node| [*node].into());
        let membership = Membership::new_with_defaults(singles.chain([survivors.clone()]).collect(), []);
        let payloads = proposals.into_iter().map(EntryPayload::Normal).chain([EntryPayload::Membership(membership)]);
        let author = LeaderId::new(last.leader_id.term, last.leader_id.node_id | FORCED).to_committed();
        let entry = |(index, payload)| LogEntry { log_id: LogId::new(author, index), payload };
        let entries = Vec::from_iter((last.index + 1..).zip(payloads).map(entry));

        let mut store = LogStore::new(self.log.clone());
        // A replica that was catching up would wait for entries that nobody has any more.
        self.engine.write(self.log.id(), vec![(PAST_KEY.to_vec(), None)]).await?;
        if store.last_log_id()? < Some(last) {
            store.purge(last).await?;
        }
        let term = store.read_vote().await?.map_or(0, |vote| vote.leader_id().term).max(last.leader_id.term) + 1;
        store.save_vote(&Vote::new(term, this.0)).await?;
        let stored = |entry: &LogEntry| Ok(StoredEntry { index: entry.log_id.index, bytes: encode_entry(entry)? });
        let (stored, mut accepted) = (entries.iter().map(stored).collect::<io::Result<_>>()?, Ok(()));
        let appended = durable(|done| accepted = self.log.append(stored, done)).await;
        accepted.and(appended)?;
        if survivors.len() == 1 {
            // So the node refuses the lost members from its start.
            store.save_committed(entries.last().map(|entry| entry.log_id)).await?;
        }
        Ok(())
    }
}

async fn each_entry(log: &GroupLog, mut visit: impl FnMut(LogEntry) -> io::Result<()>) -> io::Result<()> {
    let (mut store, state) = (LogStore::new(log.clone()), log.state());
    let Some((mut next, last)) = state.first_index.zip(state.last_index) else { return Ok(()) };
    while next <= last {
        let entries = store.limited_get_log_entries(next, last + 1).await?;
        next += entries.len().max(1) as u64;
        entries.into_iter().try_for_each(&mut visit)?;
    }
    Ok(())
}
