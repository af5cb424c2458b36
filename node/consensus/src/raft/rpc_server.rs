//! Handles Raft calls from other nodes.
//!
//! Appends from one sender to one group are fed into openraft as one stream, in order of arrival, so that several can
//! be in progress at once. Their answers are sent in the same order.

use super::{
    calls::{self, Core},
    network::{decode_append, service, take_sized},
    position::Position,
    snapshot::{PieceAnswer, PieceHead, Snapshot},
    snapshot_file::SnapshotFile,
    snapshot_receiver::SnapshotReceiver,
    types::{LeaderId, LogEntry, SentVoteRequest, Types, Vote, decode, encode},
    vote_history::VoteHistory,
};
use crate::peers::Reply;
use bytes::{Buf, Bytes};
use futures::{StreamExt, future::BoxFuture};
use openraft::{
    alias::SnapshotOf,
    raft::{
        AppendEntriesRequest, StreamAppendError, TransferLeaderError, TransferLeaderRequest, VoteRequest, VoteResponse,
    },
};
use parking_lot::Mutex;
use sojourn_core::NodeId;
use sojourn_storage::{env::millis, log::GroupId};
use std::{
    collections::{BTreeMap, VecDeque},
    io,
    sync::{Arc, Weak},
};
use tokio::sync::{OwnedRwLockReadGuard, RwLock, RwLockWriteGuard, mpsc};

/// The Raft groups of this node, as reachable from other nodes.
#[derive(Default)]
pub struct RaftServer {
    /// Weak references, because groups own the [`crate::peers::Rpc`] whose incoming calls end up here.
    groups: Mutex<BTreeMap<GroupId, Weak<dyn Group>>>,
    appends: Mutex<BTreeMap<(NodeId, GroupId), mpsc::UnboundedSender<Append>>>,
}

/// A group as seen by [`RaftServer`], regardless of its state machine.
pub trait Group: Send + Sync + 'static {
    /// openraft's handle.
    fn raft(&self) -> &Core;
    /// Reserves log space for entries from a leader; the entries hold it from then on. `false` if there is not
    /// enough.
    fn reserve_log_space(&self, entries: &mut [LogEntry]) -> bool;
    /// Whether this replica's last vote is for this leader, so that it has not voted for a later one.
    fn votes_for(&self, leader: &LeaderId) -> bool;
    /// Which leaders this replica has confirmed, and when.
    fn vote_history(&self) -> &VoteHistory;
    /// The answer to a candidate that lacks entries which this node had before its replica was removed; `None` if it
    /// lacks none.
    fn vote_refusal(&self, request: &VoteRequest<Types>) -> Option<VoteResponse<Types>>;
    /// The answer to a leader that hands over to this replica although it may not lead; else `None`.
    fn transfer_refusal(&self, request: &TransferLeaderRequest<Types>) -> Option<TransferLeaderError<Types>>;
    /// The snapshot that is being received.
    fn incoming(&self) -> &tokio::sync::Mutex<SnapshotReceiver>;
    /// Reads a received snapshot, so that Raft accepts only one that can be installed.
    fn stage<'a>(&'a self, meta: &'a Position, file: &'a SnapshotFile) -> BoxFuture<'a, io::Result<()>>;
    /// Drops that snapshot, unless it was installed.
    fn unstage(&self);
    /// Shared by the appends that openraft has not answered yet, and held alone while a snapshot is installed.
    fn append_gate(&self) -> &Arc<RwLock<()>>;
    /// See [`Machine::note_committed`](super::Machine::note_committed).
    fn note_committed(&self, index: u64);
    /// The leader says which trace an entry belongs to.
    fn add_to_trace(&self, told: &[u8]);
    /// The process of a node has ended.
    fn gone(self: Arc<Self>, node: NodeId);
}

/// One append in progress. The number of unanswered appends per sender is bounded, so the queues need no bound of
/// their own.
struct Append {
    request: AppendEntriesRequest<Types>,
    reply: Reply,
}

impl RaftServer {
    /// Makes `group` reachable for other nodes for as long as it exists.
    pub fn add(&self, id: GroupId, group: &Arc<impl Group>) {
        let group: Weak<_> = Arc::downgrade(group);
        self.groups.lock().insert(id, group);
    }

    #[cfg(test)]
    pub(super) fn has(&self, id: GroupId) -> bool {
        self.groups.lock().contains_key(&id)
    }

    /// Makes a group unreachable.
    pub fn remove(&self, id: GroupId) {
        self.groups.lock().remove(&id);
        self.appends.lock().retain(|(_, group), _| *group != id);
    }

    /// The connection to a peer broke; its next appends start a new stream.
    pub fn lost(&self, peer: NodeId) {
        self.appends.lock().retain(|(from, _), _| *from != peer);
    }

    /// The process of a peer has ended. The groups that it led need another leader.
    pub fn gone(&self, peer: NodeId) {
        let groups: Vec<_> = self.groups.lock().values().filter_map(Weak::upgrade).collect();
        groups.into_iter().for_each(|group| group.gone(peer));
    }

    /// Handles a call. Returns body and reply if it is not one of Raft's calls.
    pub fn handle(&self, from: NodeId, number: u8, mut body: Bytes, reply: Reply) -> Option<(Bytes, Reply)> {
        if !(service::APPEND..=service::TRACED).contains(&number) {
            return Some((body, reply));
        }
        if body.len() < 4 {
            reply.refuse("truncated message");
            return None;
        }
        let id = body.get_u32_le();
        let Some(group) = self.groups.lock().get(&id).and_then(Weak::upgrade) else {
            reply.refuse("this node has no replica of that group (yet)");
            return None;
        };
        match number {
            service::APPEND => self.append(from, id, group, body, reply),
            service::CONFIRM => reply.respond(decode(&body).map(|vote: Vote| {
                group.vote_history().note(vote.leader_id());
                [u8::from(group.votes_for(vote.leader_id()))]
            })),
            service::TRACED => group.add_to_trace(&body),
            service::SUPPORT => reply.respond(quiet_ms(&*group, &body).map(u64::to_le_bytes)),
            _slow => drop(sojourn_storage::env::spawn(answer(group, number, body, reply))),
        }
        None
    }

    fn append(&self, from: NodeId, id: GroupId, group: Arc<dyn Group>, mut body: Bytes, reply: Reply) {
        let mut request = match decode_append(&mut body) {
            Ok(request) => request,
            Err(error) => return reply.refuse(&error.to_string()),
        };
        if !group.reserve_log_space(&mut request.entries) {
            return reply.refuse("not enough disk space for the log");
        }
        group.vote_history().note(request.vote.leader_id());
        if let Some(committed) = request.leader_commit {
            group.note_committed(committed.index);
        }
        let mut appends = self.appends.lock();
        let queue = appends.entry((from, id)).or_insert_with(|| {
            let (sender, receiver) = mpsc::unbounded_channel();
            sojourn_storage::env::spawn(run_appends(group, receiver));
            sender
        });
        if let Err(mpsc::error::SendError(append)) = queue.send(Append { request, reply }) {
            appends.remove(&(from, id));
            append.reply.refuse("the group is stopping");
        }
    }
}

/// How long ago a replica that votes for the asking leader last confirmed an earlier one. The vote is checked first: a
/// replica that has it confirms no earlier leader any more.
fn quiet_ms(group: &dyn Group, question: &[u8]) -> io::Result<u64> {
    let vote: Vote = decode(question)?;
    let leader = vote.leader_id();
    let quiet = group.votes_for(leader).then(|| group.vote_history().since_earlier_leader(leader)).flatten();
    quiet.map(millis).ok_or_else(|| io::Error::other("this replica does not vote for that leader"))
}

/// Feeds the appends of one sender to a group. A rejected append ends openraft's stream. All appends after it are
/// refused too, and the sender starts again at the position that the rejection gives.
async fn run_appends(group: Arc<dyn Group>, mut arrivals: mpsc::UnboundedReceiver<Append>) {
    loop {
        let (feed, fed) = mpsc::unbounded_channel();
        let fed = futures::stream::unfold(fed, |mut fed| async move { Some((fed.recv().await?, fed)) });
        let mut results = group.raft().stream_append(fed.boxed()).boxed();
        let mut replies: VecDeque<(Reply, OwnedRwLockReadGuard<()>)> = VecDeque::new();
        loop {
            tokio::select! {
                biased;
                result = results.next(), if !replies.is_empty() => {
                    let Some((reply, _answered)) = replies.pop_front() else { break };
                    match result {
                        Some(Ok(result)) => {
                            let rejected = result.is_err();
                            reply.respond(encode(&result.map_err(StreamAppendError::from)));
                            if rejected { break }
                        }
                        Some(Err(_)) | None => {
                            reply.refuse("the group stopped");
                            return;
                        }
                    }
                }
                arrival = arrivals.recv() => {
                    let Some(Append { request, reply }) = arrival else { return };
                    let Ok(unanswered) = group.append_gate().clone().try_read_owned() else {
                        reply.refuse("a snapshot is being installed");
                        continue;
                    };
                    replies.push_back((reply, unanswered));
                    // The receiver is part of `results`, which still exists.
                    let _closed = feed.send(request);
                }
            }
        }
        for (reply, _) in replies {
            reply.refuse("an earlier append was rejected");
        }
    }
}

/// Answers a call that takes time.
async fn answer(group: Arc<dyn Group>, number: u8, body: Bytes, reply: Reply) {
    let answered = match number {
        service::VOTE | service::PRE_VOTE => vote(&*group, number, &body).await,
        service::TRANSFER => take_over(&*group, &body).await,
        _snapshot => take_piece(&*group, body).await.and_then(|answer| encode(&answer)),
    };
    reply.respond(answered);
}

async fn vote(group: &dyn Group, number: u8, body: &[u8]) -> io::Result<Vec<u8>> {
    let (vote, last_log_id, is_transfer): SentVoteRequest = decode(body)?;
    let request = VoteRequest::new(vote, last_log_id);
    let response = match group.vote_refusal(&request) {
        Some(refusal) => Ok(refusal),
        None if number == service::PRE_VOTE => group.raft().pre_vote(request).await,
        None => calls::vote(group.raft(), request, is_transfer).await,
    };
    encode(&response.map_err(io::Error::other)?)
}

async fn take_over(group: &dyn Group, body: &[u8]) -> io::Result<Vec<u8>> {
    let request = decode(body)?;
    encode(&match group.transfer_refusal(&request) {
        Some(refusal) => Err(refusal),
        None => calls::take_over(group.raft(), request).await.map_err(io::Error::other)?,
    })
}

pub(super) async fn take_piece(group: &dyn Group, mut body: Bytes) -> io::Result<PieceAnswer> {
    let head: PieceHead = decode(&take_sized(&mut body, "truncated snapshot chunk")?)?;
    // Held until the file is gone, so that an erasure waits for that.
    let mut incoming = group.incoming().lock().await;
    let file = match incoming.take(&head, body).await? {
        Ok(file) => file,
        Err(next) => return Ok(PieceAnswer::Continue(next)),
    };
    if let Err(error) = group.stage(&head.meta, &file).await {
        tracing::warn!(%error, "rejected a received snapshot; the leader will send it again");
        incoming.remove(file).await?;
        return Err(error);
    }
    let staged = Unstage(group);
    let snapshot = SnapshotOf::<Types, _> { meta: head.meta, snapshot: Snapshot::Arrived(file.clone()) };
    let stopped = stop_appends(group).await;
    let response = group.raft().install_full_snapshot(head.vote, snapshot).await;
    drop((stopped, staged));
    // Also if it was not installed: the replica may have got further meanwhile, or follow a later leader.
    incoming.remove(file).await?;
    Ok(PieceAnswer::Finished(response.map_err(io::Error::other)?.vote))
}

/// A staged snapshot blocks checkpoints, so it must not outlast its request.
struct Unstage<'a>(&'a dyn Group);

impl Drop for Unstage<'_> {
    fn drop(&mut self) {
        self.0.unstage();
    }
}

/// Refuses appends, and waits until openraft has no queued commands.
///
/// A snapshot purges the log in openraft's memory at once, while its installation is queued, perhaps behind a heartbeat that waits
/// for the disk. openraft would then apply entries that it no longer knows, and panic (its issue 2116). It answers a pre-vote
/// through the same queue, and changes nothing for it.
async fn stop_appends(group: &dyn Group) -> RwLockWriteGuard<'_, ()> {
    let stopped = group.append_gate().write().await;
    let _any_answer = group.raft().pre_vote(VoteRequest::new(Vote::new(0, 0), None)).await;
    stopped
}
