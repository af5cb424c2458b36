//! The calls of openraft that take time, each in a box. An `async fn` is compiled in every crate that awaits it; boxed here, openraft
//! is compiled in this crate alone.

use super::{
    log_store::LogStore,
    network::Link,
    state_machine::Adapter,
    types::{Applied, Proposal, Types, Vote},
};
use futures::future::BoxFuture;
use openraft::{
    ChangeMembers, Config, EmptyNode, Raft,
    errors::{ClientWriteError, Fatal, InitializeError, RaftError},
    raft::{TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse},
};
use std::{collections::BTreeMap, io, sync::Arc};

/// A group as openraft runs it.
pub(super) type Core = Raft<Types, Adapter>;

pub(super) fn start(
    node: u64,
    config: Arc<Config>,
    link: Link,
    store: LogStore,
    adapter: Adapter,
) -> BoxFuture<'static, io::Result<Core>> {
    Box::pin(async move { Raft::new(node, config, link, store, adapter).await.map_err(io::Error::other) })
}

pub(super) fn initialize(
    raft: &Core,
    members: BTreeMap<u64, EmptyNode>,
) -> BoxFuture<'_, Result<(), RaftError<Types, InitializeError<Types>>>> {
    Box::pin(raft.initialize(members))
}

pub(super) fn write(
    raft: &Core,
    proposal: Proposal,
) -> BoxFuture<'_, Result<Applied, RaftError<Types, ClientWriteError<Types>>>> {
    Box::pin(async move { raft.client_write(proposal).await.map(|response| response.data) })
}

pub(super) fn change_membership(
    raft: &Core,
    change: ChangeMembers<u64, EmptyNode>,
) -> BoxFuture<'_, Result<(), RaftError<Types, ClientWriteError<Types>>>> {
    Box::pin(async move { raft.change_membership(change, true).await.map(drop) })
}

pub(super) fn shut_down(raft: &Core) -> BoxFuture<'_, io::Result<()>> {
    Box::pin(async move { raft.shutdown().await.map_err(io::Error::other) })
}

/// If it `is_transfer`, the lease of this replica's leader does not hold it back.
pub(super) fn vote(
    raft: &Core,
    request: VoteRequest<Types>,
    is_transfer: bool,
) -> BoxFuture<'_, Result<VoteResponse<Types>, RaftError<Types>>> {
    Box::pin(async move {
        let leadership_transfer_from = if is_transfer { Some(current_vote(raft).await?) } else { None };
        raft.vote(VoteRequest { leadership_transfer_from, ..request }).await
    })
}

pub(super) fn take_over(
    raft: &Core,
    request: TransferLeaderRequest<Types>,
) -> BoxFuture<'_, Result<TransferLeaderResponse<Types>, Fatal<Types>>> {
    Box::pin(raft.handle_transfer_leader(request))
}

pub(super) fn current_vote(raft: &Core) -> BoxFuture<'_, Result<Vote, Fatal<Types>>> {
    Box::pin(raft.with_raft_state(|state| *state.vote_ref()))
}
