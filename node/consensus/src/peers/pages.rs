//! Large requests and answers travel in pages, so that they neither block a lane nor exceed its limits, and a slow link
//! does not make them time out.
//!
//! Each page is a call of its own: `is_answer u8 | call u64 | offset u64 | bytes`. The message itself follows without a
//! body, after a notice with its length. Other messages may overtake it.

use super::{CallError, Lane, Rpc};
use bytes::{Buf, Bytes};
use futures::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use sojourn_core::NodeId;
use sojourn_storage::env::Env;
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::time::sleep;

/// The first format whose messages may be paged.
pub const PAGES_SINCE: u8 = 12;

/// The number of the call that carries a page. It is no service's.
pub const PAGE: u8 = 251;

/// The number of the notice that the body of the next message has come in pages.
pub const PAGED: u8 = 250;

/// The number of the notice that the answer to a call, whose number it has, is still being made.
pub const WORKING: u8 = 249;

/// How many pages may be unconfirmed. A message that is no larger than those is sent whole.
pub const PAGES_AT_ONCE: usize = 4;

/// How long a page may take, and how long the receiver keeps pages after the last one.
const PAGE_TIMEOUT: Duration = Duration::from_secs(10);

/// The longest paged message: both sides of a conflict between two sessions of the largest size.
const MESSAGE_BYTES_MAX: u64 = 3 * sojourn_core::state::SESSION_BYTES_MAX;

/// A paged message between two nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Transfer {
    pub peer: NodeId,
    /// The number of the call that it makes or answers.
    pub call: u64,
    pub is_answer: bool,
}

impl Transfer {
    /// Sends `body`. `goes_on` is called after each page, and ends the transfer by returning `false`.
    pub async fn send(
        self,
        rpc: &Rpc,
        lane: Lane,
        body: Bytes,
        goes_on: impl Fn() -> bool + Sync,
    ) -> Result<(), CallError> {
        let (page_bytes, call) = (rpc.page_bytes(), self.call.to_le_bytes());
        let send = |offset: usize| {
            let page = &body[offset..body.len().min(offset + page_bytes)];
            let parts: [&[u8]; 4] = [&[self.is_answer.into()], &call, &(offset as u64).to_le_bytes(), page];
            rpc.call(self.peer, lane, PAGE, &parts, PAGE_TIMEOUT)
        };
        let mut pages = stream::iter((0..body.len()).step_by(page_bytes)).map(send).buffered(PAGES_AT_ONCE);
        while pages.try_next().await?.is_some() {
            if !goes_on() {
                return Err(CallError::TimedOut(self.peer.0));
            }
        }
        Ok(())
    }

    /// Decodes a page from `peer` into its transfer, offset and bytes.
    pub fn of_page(peer: NodeId, mut page: Bytes) -> Option<(Self, u64, Bytes)> {
        let (is_answer, call) = (page.try_get_u8().ok()? != 0, page.try_get_u64_le().ok()?);
        Some((Self { peer, call, is_answer }, page.try_get_u64_le().ok()?, page))
    }
}

/// The messages of which some pages have arrived.
#[derive(Clone, Default)]
pub struct Inbox(Arc<Mutex<BTreeMap<Transfer, Vec<u8>>>>);

impl Inbox {
    /// Adds a page. Returns whether it is the next one of its message.
    pub fn add(&self, env: &Env, transfer: Transfer, offset: u64, page: &[u8]) -> bool {
        let mut bodies = self.0.lock();
        if offset == 0 && bodies.insert(transfer, Vec::new()).is_none() {
            env.spawn("peers-pages", self.clone().discard_when_idle(transfer));
        }
        let body = bodies.get_mut(&transfer).filter(|body| body.len() as u64 == offset && offset < MESSAGE_BYTES_MAX);
        body.map(|body| body.extend_from_slice(page)).is_some()
    }

    /// Takes the body of a message, if it has the length that its notice states.
    pub fn take(&self, transfer: Transfer, notice: &[u8]) -> Option<Bytes> {
        self.0.lock().remove(&transfer).filter(|body| (body.len() as u64).to_le_bytes() == notice).map(Into::into)
    }

    async fn discard_when_idle(self, transfer: Transfer) {
        let mut seen = None;
        loop {
            sleep(PAGE_TIMEOUT).await;
            let mut bodies = self.0.lock();
            let length = bodies.get(&transfer).map(Vec::len);
            if length.is_none() || length == seen {
                bodies.remove(&transfer);
                return;
            }
            seen = length;
        }
    }
}
