//! Sending snapshots: the sender has a file and sends it in pieces, starting at the offset that the receiver asks
//! for.
//!
//! Only one piece is in flight at a time, and it uses the bulk lane, so appends never wait behind a snapshot.

use super::{
    network::{Link, network_error, rpc_error, service},
    position::Position,
    snapshot_file::SnapshotFile,
    snapshot_sender::{PIECE_BYTES, SnapshotSender},
    types::{Types, Vote, decode, malformed},
};
use crate::peers::Lane;
use openraft::{
    alias::SnapshotOf,
    errors::{RPCError, ReplicationClosed, StreamingError},
    raft::SnapshotResponse,
};
use serde::{Deserialize, Serialize};
use sojourn_storage::log::PACED_BYTES_PER_S_MIN;
use std::{io, sync::Arc, time::Duration};

/// How long sending one piece may take.
const PIECE_TIMEOUT: Duration = Duration::from_secs(30);

/// How often a file that is being written is checked for a new piece.
const GROWTH_CHECK_EVERY: Duration = Duration::from_millis(20);

/// How long the last piece may take beyond the time for its file at a quarter of the lowest rate, which other copies may share:
/// the receiver installs it before it answers.
const INSTALL_TIMEOUT: Duration = Duration::from_secs(600);

/// A snapshot as passed through openraft.
#[derive(Clone)]
pub enum Snapshot {
    /// On the sender: the file is created when the snapshot is sent.
    Promised(Arc<SnapshotSender>),
    /// On the receiver: the complete file.
    Arrived(SnapshotFile),
}

/// The header of each piece.
#[derive(Serialize, Deserialize)]
pub struct PieceHead {
    /// The sender's vote.
    pub vote: Vote,
    /// The snapshot's position: last entry and membership.
    pub meta: Position,
    /// The name of the snapshot file.
    pub name: String,
    /// The length of the whole file in bytes; `u64::MAX` while it is being written.
    pub length: u64,
    /// The offset of this piece. An empty piece only asks at which offset to continue.
    pub offset: u64,
}

/// The receiver's answer to a piece.
#[derive(Debug, Serialize, Deserialize)]
pub enum PieceAnswer {
    /// Continue at this offset.
    Continue(u64),
    /// The snapshot is installed, or was refused because of a higher vote, which is returned.
    Finished(Vote),
}

/// Sends a snapshot and waits until the receiver has installed it.
pub(super) async fn send(
    link: &Link,
    vote: Vote,
    snapshot: SnapshotOf<Types, Snapshot>,
    cancel: impl Future<Output = ReplicationClosed>,
) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
    let transfer = async {
        let Snapshot::Promised(outgoing) = &snapshot.snapshot else {
            return Err(StreamingError::from(network_error(&malformed(
                "cannot send a snapshot that was received from another node",
            ))));
        };
        let failed = |error: io::Error| StreamingError::from(network_error(&error));
        let sending = outgoing.begin();
        let early = async {
            send_unfinished(link, outgoing, &vote).await;
            std::future::pending().await
        };
        let (meta, file) = tokio::select! {
            biased;
            built = outgoing.file(snapshot.meta.last_log_id) => built.map_err(failed)?,
            never = early => never,
        };
        let mut offset = None;
        loop {
            match send_piece(link, outgoing, &vote, &meta, (&file, file.length()), offset)
                .await
                .map_err(StreamingError::from)?
            {
                PieceAnswer::Continue(next) => offset = Some(next),
                PieceAnswer::Finished(vote) => {
                    // Whoever closes it last frees its space, and this thread has requests to serve.
                    drop(file);
                    outgoing.finish(sending).await.map_err(failed)?;
                    return Ok(SnapshotResponse::new(vote));
                }
            }
        }
    };
    tokio::select! {
        biased;
        closed = cancel => Err(StreamingError::Closed(closed)),
        result = transfer => result,
    }
}

/// Sends pieces while their file is still being written, but never its last one. After a failure they are left for later.
async fn send_unfinished(link: &Link, outgoing: &SnapshotSender, vote: &Vote) {
    let mut offset = 0;
    loop {
        tokio::time::sleep(GROWTH_CHECK_EVERY).await;
        let Some((meta, file)) = outgoing.unfinished_file().await else { continue };
        while offset + (PIECE_BYTES as u64) < file.length() {
            match send_piece(link, outgoing, vote, &meta, (&file, u64::MAX), Some(offset)).await {
                Ok(PieceAnswer::Continue(next)) => offset = next,
                Ok(PieceAnswer::Finished(_)) | Err(_) => return,
            }
        }
    }
}

async fn send_piece(
    link: &Link,
    outgoing: &SnapshotSender,
    vote: &Vote,
    meta: &Position,
    (file, length): (&SnapshotFile, u64),
    offset: Option<u64>,
) -> Result<PieceAnswer, RPCError<Types>> {
    let piece = match offset {
        None => Vec::new(),
        Some(offset) => outgoing.piece(file, offset).await.map_err(|error| network_error(&error))?,
    };
    let head_offset = offset.unwrap_or(0);
    let head = PieceHead { vote: *vote, meta: meta.clone(), name: file.name(), length, offset: head_offset };
    let head = postcard::to_vec(&head).map_err(|error| network_error(&error))?;
    link.rpc.bulk().pass(piece.len()).await;
    let group = link.group.to_le_bytes();
    let head_length = u32::try_from(head.len()).unwrap_or(u32::MAX).to_le_bytes();
    let parts: [&[u8]; 4] = [&group, &head_length, &head, &piece];
    let is_last = head_offset + piece.len() as u64 >= length;
    let timeout = if is_last {
        INSTALL_TIMEOUT + Duration::from_secs(4 * (length / PACED_BYTES_PER_S_MIN))
    } else {
        PIECE_TIMEOUT
    };
    let answer = link.rpc.call(link.target, Lane::Bulk, service::SNAPSHOT, &parts, timeout).await;
    decode(&answer.map_err(rpc_error)?).map_err(|error| network_error(&error))
}
