//! Collects the messages to a peer in frames.

use bytes::{Bytes, BytesMut};
use parking_lot::Mutex;
use std::sync::Weak;
use tokio::sync::{Notify, mpsc};

/// The most room that a frame gets before its messages come.
const EXPECTED_BYTES_MAX: usize = 64 << 10;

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
    /// Whether it has anything but answers.
    pub has_requests: bool,
    /// The version that the frame named last.
    pub version: Option<u8>,
    /// How large it will be, going by the one before: a frame that has to grow is copied.
    pub expected_bytes: usize,
}

impl Outbox {
    /// The frame, if anything waits.
    pub fn take(&mut self) -> Option<Bytes> {
        let expected_bytes = EXPECTED_BYTES_MAX.min(2 * self.frame.len());
        (!self.frame.is_empty())
            .then(|| std::mem::replace(self, Self { expected_bytes, ..Self::default() }).frame.freeze())
    }
}

/// Waits until the network can take a frame and only then empties the outbox, so that messages posted meanwhile share
/// the frame.
pub async fn send_frames(way: Weak<SendQueue>, frames: mpsc::Sender<Bytes>) {
    loop {
        let Ok(room) = frames.reserve().await else { return };
        let frame = loop {
            let Some(way) = way.upgrade() else { return };
            if let Some(frame) = way.outbox.lock().take() {
                break frame;
            }
            // A message that has come since has left a permit.
            way.filled.notified().await;
            // Lets other tasks that are ready run first: their messages share the frame.
            tokio::task::yield_now().await;
        };
        room.send(frame);
    }
}
