//! Implements openraft's network with calls between nodes. Appends are pipelined, and all groups share one connection
//! per peer.

use super::{
    append_pacing::{AppendPacing, PacedAppends},
    log_reversion::LogReversions,
    options::GroupParts,
    snapshot::Snapshot,
    types::{LogId, SentVoteRequest, Types, Vote, decode, decode_entry, malformed, payload, put, put_entry_head},
};
use crate::peers::{CallError, Lane, Rpc};
use bytes::{Buf, BufMut, Bytes};
use futures::{Stream, StreamExt, future::BoxFuture, stream::BoxStream};
use openraft::{
    EmptyNode, OptionalSend, RaftNetworkFactory, RaftNetworkV2,
    alias::SnapshotOf,
    errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable},
    network::RPCOption,
    raft::{
        AppendEntriesRequest, AppendResult, SnapshotResponse, StreamAppendError, StreamAppendResult,
        TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
    },
};
use serde::{Serialize, de::DeserializeOwned};
use sojourn_core::NodeId;
use sojourn_storage::log::GroupId;
use std::{future::Future, io, sync::Arc, time::Duration};

/// The numbers of Raft's calls between nodes.
pub mod service {
    /// `AppendEntries`.
    pub const APPEND: u8 = 1;
    /// `RequestVote`.
    pub const VOTE: u8 = 2;
    /// The question before a vote request: whether the replica would grant it.
    pub const PRE_VOTE: u8 = 3;
    /// Hands over leadership.
    pub const TRANSFER: u8 = 4;
    /// A piece of a snapshot.
    pub const SNAPSHOT: u8 = 5;
    /// Asks whether a replica's last vote is still for a given leader.
    pub const CONFIRM: u8 = 6;
    /// Asks a replica that votes for a given leader how long ago it last confirmed an earlier one. The answer is in
    /// milliseconds, in eight bytes.
    pub const SUPPORT: u8 = 7;
    /// Says which trace an entry belongs to; not answered. Earlier builds ignore it.
    pub const TRACED: u8 = 8;
}

/// How many appends may be in flight to one follower of one group.
const APPENDS_IN_FLIGHT_MAX: usize = 64;

/// The connection to one replica of a group.
#[derive(Clone)]
pub struct Link {
    pub(super) rpc: Rpc,
    pub(super) group: GroupId,
    pub(super) target: NodeId,
    pub(super) reversions: Arc<LogReversions>,
    pace: Arc<AppendPacing>,
    commit_news_delay: Duration,
    append_timeout: Duration,
}

impl RaftNetworkFactory<Types> for Link {
    type Network = Self;

    async fn new_client(&mut self, target: u64, _node: &EmptyNode) -> Self {
        Self { target: NodeId(target), ..self.clone() }
    }
}

impl Link {
    /// The link to this replica itself. It carries nothing: openraft makes those to the others from it.
    pub(super) fn own(GroupParts { node, group, rpc, options, .. }: &GroupParts, pace: Arc<AppendPacing>) -> Self {
        let (commit_news_delay, append_timeout) = (options.commit_news_delay, options.append_timeout());
        Self {
            rpc: rpc.clone(),
            group: *group,
            target: *node,
            reversions: Arc::default(),
            pace,
            commit_news_delay,
            append_timeout,
        }
    }

    fn append(
        &self,
        request: &AppendEntriesRequest<Types>,
    ) -> impl Future<Output = Result<AppendResult<Types>, RPCError<Types>>> + Send + use<> {
        if let Some(committed) = request.leader_commit {
            self.pace.tell(committed.index);
        }
        let call = Encoded::new(self.group, request)
            .map(|body| self.rpc.call(self.target, Lane::Fast, service::APPEND, &body.parts(), self.append_timeout));
        let (group, target, vote, previous) = (self.group, self.target, request.vote, request.prev_log_id);
        // Checked before sending: a conflict that a later acknowledgement overtakes is no reversion.
        let reversions = self.reversions.is_acknowledged(target, vote, previous).then(|| self.reversions.clone());
        async move {
            let body = call.map_err(|error| network_error(&error))?.await.map_err(rpc_error)?;
            let answer: StreamAppendResult<Types> = decode(&body).map_err(|error| network_error(&error))?;
            if let (Err(StreamAppendError::Conflict(_)), Some(reversions)) = (&answer, reversions)
                && !Box::pin(reversions.accept(group, target, vote)).await
            {
                return Err(rpc_error(CallError::Refused("the follower lost acknowledged entries".to_owned())));
            }
            Ok(answer.map_err(Into::into))
        }
    }

    async fn ask<Q: Serialize, A: DeserializeOwned>(
        &self,
        service: u8,
        question: &Q,
        option: &RPCOption,
    ) -> Result<A, RPCError<Types>> {
        let body = postcard::to_vec(question).map_err(|error| network_error(&error))?;
        let group = self.group.to_le_bytes();
        let answer = self.rpc.call(self.target, Lane::Fast, service, &[&group, &body], option.soft_ttl()).await;
        decode(&answer.map_err(rpc_error)?).map_err(|error| network_error(&error))
    }
}

impl RaftNetworkV2<Types> for Link {
    type SnapshotData = Snapshot;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        _option: RPCOption,
    ) -> Result<AppendResult<Types>, RPCError<Types>> {
        self.append(&request).await
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        _option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, Result<AppendResult<Types>, RPCError<Types>>>, RPCError<Types>>>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + OptionalSend + Unpin + 'static,
    {
        let link = self.clone();
        let (pace, bulk) = (self.pace.clone(), self.rpc.bulk().clone());
        let input = PacedAppends::new(input, pace, self.target.0, bulk, self.commit_news_delay).into_stream();
        // `append` queues its request before it returns the future, so appends are sent in the order of the input.
        let answers = input.map(move |request| link.append(&request)).buffered(APPENDS_IN_FLIGHT_MAX);
        let (pace, follower) = (self.pace.clone(), self.target.0);
        let answers = answers.inspect(move |answer| match answer {
            Ok(Ok(logged)) => pace.answered(follower, logged.map_or(0, |id| id.index)),
            Ok(Err(_)) => pace.rejected(follower),
            Err(_) => pace.failed(follower),
        });
        Box::pin(async move { Ok(answers.boxed()) })
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        self.ask(service::VOTE, &to_send(request), &option).await
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        self.ask(service::PRE_VOTE, &to_send(request), &option).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: SnapshotOf<Types, Snapshot>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        super::snapshot::send(self, vote, snapshot, cancel).await
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<Types>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<Types>, RPCError<Types>> {
        self.ask(service::TRANSFER, &request, &option).await
    }
}

fn to_send(request: VoteRequest<Types>) -> SentVoteRequest {
    (request.vote, request.last_log_id, request.leadership_transfer_from.is_some())
}

/// Converts the error of a call for openraft. It backs off from a peer that is unreachable, overloaded or refuses,
/// and retries a call that only timed out.
pub(super) fn rpc_error(error: CallError) -> RPCError<Types> {
    match error {
        CallError::Unreachable(_) | CallError::Overloaded { .. } | CallError::Refused(_) => {
            RPCError::Unreachable(Unreachable::new(&error))
        }
        CallError::TimedOut(_) => network_error(&error),
    }
}

pub(super) fn network_error<E: std::error::Error + 'static>(error: &E) -> RPCError<Types> {
    RPCError::Network(NetworkError::new(error))
}

/// An encoded append: `group u32 | length u32 | postcard(vote, previous, committed) | (length u32 | entry)*`. The
/// payloads of entries are borrowed, so that they are copied only once, into the frame.
struct Encoded<'a> {
    /// Everything except the payloads.
    heads: Vec<u8>,
    /// The payloads, each with its position in `heads`.
    payloads: Vec<(usize, &'a [u8])>,
}

impl<'a> Encoded<'a> {
    fn new(group: GroupId, request: &'a AppendEntriesRequest<Types>) -> io::Result<Self> {
        let mut heads = Vec::with_capacity(64 + 32 * request.entries.len());
        heads.put_u32_le(group);
        put_sized(&mut heads, 0, |heads| put(heads, &(&request.vote, &request.prev_log_id, &request.leader_commit)))?;
        let mut payloads = Vec::with_capacity(request.entries.len());
        for entry in &request.entries {
            let payload = payload(entry);
            put_sized(&mut heads, payload.len(), |heads| put_entry_head(heads, entry))?;
            payloads.push((heads.len(), payload));
        }
        Ok(Self { heads, payloads })
    }

    fn parts(&self) -> Vec<&[u8]> {
        let mut parts = Vec::with_capacity(2 * self.payloads.len() + 1);
        let mut from = 0;
        for (until, payload) in &self.payloads {
            parts.extend([&self.heads[from..*until], payload]);
            from = *until;
        }
        parts.push(&self.heads[from..]);
        parts
    }
}

/// Writes the output of `put` with its length before it. The length includes `more` bytes that are stored elsewhere.
fn put_sized(heads: &mut Vec<u8>, more: usize, put: impl FnOnce(&mut Vec<u8>) -> io::Result<()>) -> io::Result<()> {
    let begin = heads.len();
    heads.put_u32_le(0);
    put(heads)?;
    let length = heads.len() - begin - LENGTH_BYTES + more;
    let length = u32::try_from(length).map_err(io::Error::other)?;
    heads[begin..begin + LENGTH_BYTES].copy_from_slice(&length.to_le_bytes());
    Ok(())
}

const LENGTH_BYTES: usize = 4;

/// Decodes an append without its group number; the entries share the memory of `body`.
///
/// # Errors
/// It is cut, or written by another version.
pub fn decode_append(body: &mut Bytes) -> io::Result<AppendEntriesRequest<Types>> {
    const CUT: &str = "truncated Raft message";
    let head = take_sized(body, CUT)?;
    let (vote, prev_log_id, leader_commit): (Vote, Option<LogId>, Option<LogId>) = decode(&head)?;
    let mut entries = Vec::new();
    while !body.is_empty() {
        entries.push(decode_entry(&take_sized(body, CUT)?)?);
    }
    Ok(AppendEntriesRequest { vote, prev_log_id, entries, leader_commit })
}

/// Takes bytes that have their length before them. `cut` is the error if they are not all there.
pub(super) fn take_sized(body: &mut Bytes, cut: &str) -> io::Result<Bytes> {
    let length = body.try_get_u32_le().ok().map(|length| length as usize).filter(|length| *length <= body.len());
    Ok(body.split_to(length.ok_or_else(|| malformed(cut))?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::types::{LeaderId, LogEntry, Proposal};
    use openraft::{Entry, EntryPayload, Membership, entry::RaftEntry, vote::RaftLeaderId};

    #[test]
    fn appends_are_read_as_they_were_written() {
        let leader = LeaderId::new(3, 1).to_committed();
        let id = |index| LogId::new(leader, index);
        let membership = Membership::new_with_defaults(vec![[1, 2, 3].into()], [4]);
        let entries: Vec<LogEntry> = vec![
            Entry::new(id(8), EntryPayload::Blank),
            Entry::new(id(9), EntryPayload::Normal(Proposal(Bytes::from(vec![7; 300])))),
            Entry::new(id(10), EntryPayload::Membership(membership)),
            Entry::new(id(11), EntryPayload::Normal(Proposal(Bytes::new()))),
        ];
        for count in 0..=entries.len() {
            let request = AppendEntriesRequest::<Types> {
                vote: Vote::new_committed(3, 1),
                prev_log_id: Some(id(7)),
                entries: entries[..count].to_vec(),
                leader_commit: Some(id(6)),
            };
            let mut body = Bytes::from(Encoded::new(5, &request).unwrap().parts().concat());
            assert_eq!(body.get_u32_le(), 5);
            let read = decode_append(&mut body).unwrap();
            assert_eq!((read.vote, read.prev_log_id), (request.vote, request.prev_log_id));
            assert_eq!((read.leader_commit, read.entries), (request.leader_commit, request.entries));
        }
    }
}
