//! Handles Raft calls from other nodes.
//!
//! Appends from one sender to one group are fed into openraft as one stream, in order of arrival, so that several can
//! be in progress at once. Their answers are sent in the same order.

use super::{
    Group,
    network::{decode, decode_append, encode, service, take_sized},
    snapshot::{PieceAnswer, PieceHead, Snapshot},
    types::{LeaderId, Types, Vote},
};
use crate::peers::Reply;
use bytes::{Buf, Bytes};
use futures::{StreamExt, stream::BoxStream};
use openraft::{
    alias::SnapshotOf,
    errors::Fatal,
    raft::{AppendEntriesRequest, StreamAppendResult},
};
use parking_lot::Mutex;
use sojourn_core::NodeId;
use sojourn_storage::{env::millis, log::GroupId};
use std::{
    collections::{BTreeMap, VecDeque},
    io,
    sync::{Arc, Weak},
};
use tokio::sync::mpsc;

/// The Raft groups of this node, as reachable from other nodes.
#[derive(Default)]
pub struct RaftServer {
    /// Weak references, because groups own the [`crate::peers::Rpc`] whose incoming calls end up here.
    groups: Mutex<BTreeMap<GroupId, Weak<dyn Group>>>,
    appends: Mutex<BTreeMap<(NodeId, GroupId), mpsc::UnboundedSender<Append>>>,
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
            reply.refuse("a cut message");
            return None;
        }
        let id = body.get_u32_le();
        let Some(group) = self.groups.lock().get(&id).and_then(Weak::upgrade) else {
            reply.refuse("this node does not hold that group (yet)");
            return None;
        };
        match number {
            service::APPEND => self.append(from, id, group, body, reply),
            service::CONFIRM => match decode::<Vote>(&body) {
                Ok(vote) => {
                    group.vote_history().note(vote.leader_id());
                    reply.send(&[&[u8::from(group.votes_for(vote.leader_id()))]]);
                }
                Err(error) => reply.refuse(&error.to_string()),
            },
            service::TRACED => group.add_to_trace(&body),
            service::SUPPORT => match decode::<Vote>(&body) {
                Ok(vote) => match quiet_ms(&*group, vote.leader_id()) {
                    Some(quiet_ms) => reply.send(&[&quiet_ms.to_le_bytes()]),
                    None => reply.refuse("this replica does not vote for that leader"),
                },
                Err(error) => reply.refuse(&error.to_string()),
            },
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
            return reply.refuse("no room in the log");
        }
        group.vote_history().note(request.vote.leader_id());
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

/// How long ago a replica that votes for `leader` last confirmed an earlier one. The vote is checked first: a replica
/// that has it confirms no earlier leader any more.
fn quiet_ms(group: &dyn Group, leader: &LeaderId) -> Option<u64> {
    let quiet = group.votes_for(leader).then(|| group.vote_history().since_earlier_leader(leader)).flatten()?;
    Some(millis(quiet))
}

type Results = BoxStream<'static, Result<StreamAppendResult<Types>, Fatal<Types>>>;

/// Feeds the appends of one sender to a group. A rejected append ends openraft's stream. All appends after it are
/// refused too, and the sender starts again at the position that the rejection gives.
async fn run_appends(group: Arc<dyn Group>, mut arrivals: mpsc::UnboundedReceiver<Append>) {
    loop {
        let (feed, fed) = mpsc::unbounded_channel();
        let fed = futures::stream::unfold(fed, |mut fed| async move { Some((fed.recv().await?, fed)) });
        let mut results: Results = group.stream_append(fed.boxed());
        let mut replies: VecDeque<Reply> = VecDeque::new();
        loop {
            tokio::select! {
                biased;
                result = results.next(), if !replies.is_empty() => {
                    let Some(reply) = replies.pop_front() else { break };
                    match result {
                        Some(Ok(result)) => {
                            let rejected = result.is_err();
                            respond(reply, encode(&result));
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
                    replies.push_back(reply);
                    // The receiver is part of `results`, which still exists.
                    let _closed = feed.send(request);
                }
            }
        }
        for reply in replies {
            reply.refuse("an earlier append was rejected");
        }
    }
}

async fn answer(group: Arc<dyn Group>, number: u8, body: Bytes, reply: Reply) {
    let answered = async {
        match number {
            service::VOTE => encode(&group.vote(decode(&body)?).await.map_err(io::Error::other)?),
            service::PRE_VOTE => encode(&group.pre_vote(decode(&body)?).await.map_err(io::Error::other)?),
            service::TRANSFER => encode(&group.transfer(decode(&body)?).await.map_err(io::Error::other)?),
            _snapshot => encode(&take_piece(&*group, body).await?),
        }
    };
    respond(reply, answered.await);
}

async fn take_piece(group: &dyn Group, mut body: Bytes) -> io::Result<PieceAnswer> {
    let head: PieceHead = decode(&take_sized(&mut body, "a cut piece of a snapshot")?)?;
    let taken = group.incoming().lock().await.take(&head, body).await?;
    match taken {
        Err(next) => Ok(PieceAnswer::Continue(next)),
        Ok(snapshot) => {
            let snapshot = SnapshotOf::<Types, _> { meta: head.meta, snapshot: Snapshot::Arrived(snapshot) };
            let response = group.install(head.vote, snapshot).await.map_err(io::Error::other)?;
            Ok(PieceAnswer::Finished(response.vote))
        }
    }
}

fn respond(reply: Reply, answer: io::Result<Vec<u8>>) {
    match answer {
        Ok(bytes) => reply.send(&[&bytes]),
        Err(error) => reply.refuse(&error.to_string()),
    }
}
