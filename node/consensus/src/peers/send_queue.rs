//! Collects the messages to a peer in frames.

use bytes::{Bytes, BytesMut};
use parking_lot::Mutex;
use std::sync::Weak;
use tokio::sync::{Notify, mpsc};

/// Messages that wait to be sent to one peer on one lane.
#[derive(Default)]
pub struct SendQueue {
    /// The frame that is collected.
    pub outbox: Mutex<Outbox>,
    /// Is notified when the first message comes into an empty outbox, and when the queue is given up.
    pub filled: Notify,
}

/// The frame that is collected.
#[derive(Default)]
pub struct Outbox {
    /// Its bytes; none if nothing waits.
    pub frame: BytesMut,
    /// The version that the frame named last.
    pub version: Option<u8>,
}

/// Waits until the network can take a frame and only then empties the outbox, so that messages posted meanwhile share
/// the frame.
pub async fn send_frames(way: Weak<SendQueue>, frames: mpsc::Sender<Bytes>) {
    loop {
        let Ok(room) = frames.reserve().await else { return };
        let frame = loop {
            let Some(way) = way.upgrade() else { return };
            let waiting = std::mem::take(&mut *way.outbox.lock());
            if !waiting.frame.is_empty() {
                break waiting.frame.freeze();
            }
            // A message that has come since has left a permit.
            way.filled.notified().await;
            // Lets other tasks that are ready run first: their messages share the frame.
            tokio::task::yield_now().await;
        };
        room.send(frame);
    }
}
