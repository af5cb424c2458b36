//! Turns for those who change a session in two steps: they read it, work out at their own node what to write, and write that on
//! condition that the session is unchanged. Scripts do so.
//!
//! Where several do it without a pause, whoever is beside the shard's leader always comes first: he reads the session again while
//! others are still being told that it has changed. So the leader's node has a queue for each slot, in which each node waits with
//! one of its clients at a time. Nodes other than the leader's join it only once they have met somebody, because that takes a way to
//! the leader and back.
//!
//! A turn is a courtesy. It is in memory only, and nothing is refused for lack of one: what keeps changes from being lost is the
//! condition alone. So it does no harm if turns go with a node, or if a node gives them that does not lead.

use crate::{
    backend::turn::{TURN_TIME_MAX, Turn},
    rpc::{Peers, local},
};
use parking_lot::Mutex;
use sojourn_consensus::trace::{Reason, waiting};
use sojourn_core::{NodeId, Slot};
use sojourn_storage::env::spawn;
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::sync::oneshot;

/// Slots whose numbers differ by a multiple of this share a queue.
const QUEUES: usize = 1_024;

/// How long a node waits for its turn at another one before it goes on without.
const WAIT_TIME_MAX: Duration = Duration::from_secs(5);

/// The queues of one node, for the shards that it leads.
pub(crate) struct Turns {
    queues: Vec<Arc<tokio::sync::Mutex<()>>>,
    /// What other nodes have or wait for, by the numbers that they have given it. It ends with its sender.
    lent: Mutex<BTreeMap<(NodeId, u64), oneshot::Sender<()>>>,
}

impl Default for Turns {
    fn default() -> Self {
        Self { queues: (0..QUEUES).map(|_| Arc::default()).collect(), lent: Mutex::default() }
    }
}

impl Turns {
    /// Waits for a turn of this node.
    pub async fn take(&self, slot: Slot) -> Turn {
        Turn::new(waiting(Reason::Turn, self.queue(slot).lock_owned()).await)
    }

    /// Puts another node into the queue, and calls `begin` when its turn begins.
    pub fn lend(self: &Arc<Self>, (node, number): (NodeId, u64), slot: Slot, begin: impl FnOnce() + Send + 'static) {
        let (end, ended) = oneshot::channel();
        self.lent.lock().insert((node, number), end);
        let turns = Arc::clone(self);
        drop(spawn(async move {
            let turn = async {
                let _turn = turns.queue(slot).lock_owned().await;
                begin();
                tokio::time::sleep(TURN_TIME_MAX).await;
            };
            tokio::select! {
                biased;
                _ended = ended => {}
                () = turn => turns.end(node, number),
            }
        }));
    }

    /// Ends what another node has or waits for.
    pub fn end(&self, node: NodeId, number: u64) {
        self.lent.lock().remove(&(node, number));
    }

    /// Ends all that a node has or waits for which cannot be reached.
    pub fn lost(&self, node: NodeId) {
        self.lent.lock().retain(|(holder, _), _| *holder != node);
    }

    fn queue(&self, slot: Slot) -> Arc<tokio::sync::Mutex<()>> {
        Arc::clone(&self.queues[usize::from(slot.number()) % QUEUES])
    }
}

/// Waits for a turn at another node, under a `number` that tells it from this node's other ones.
pub(crate) async fn borrow_turn(peers: &Peers, from: NodeId, number: u64, slot: Slot) -> Option<Turn> {
    // Before the call, so that the place in the queue ends, too, if nobody waits for it any more.
    let borrowed = Borrowed { peers: peers.clone(), from, number };
    let answer = peers.call(local::TURN, from, &(number, slot), WAIT_TIME_MAX).await;
    // A node of an earlier version knows no turns.
    answer.is_ok().then(|| Turn::new(borrowed))
}

/// A turn at another node, or a place in its queue.
struct Borrowed {
    peers: Peers,
    from: NodeId,
    number: u64,
}

impl Drop for Borrowed {
    fn drop(&mut self) {
        self.peers.notify(local::TURN_ENDS, self.from, &self.number);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;
    use tokio::{sync::mpsc, time::Instant};

    #[tokio::test(start_paused = true)]
    async fn turns_come_in_the_order_of_the_queue_and_nobody_holds_it_up() {
        let (turns, slot) = (Arc::new(Turns::default()), Slot::of(b"s"));
        let (begins, mut begun) = mpsc::unbounded_channel();
        let lend = |node: u64, number: u64| {
            let begins = begins.clone();
            turns.lend((NodeId(node), number), slot, move || begins.send(node).expect("the test listens"));
        };
        let own = turns.take(slot).await;
        lend(2, 7);
        lend(3, 7);
        tokio::time::sleep(TURN_TIME_MAX * 2).await;
        assert!(begun.try_recv().is_err() && own.is_over());
        drop(own);
        assert_eq!(begun.recv().await, Some(2));
        let mut own = Box::pin(turns.take(slot));
        assert!(own.as_mut().now_or_never().is_none());
        turns.end(NodeId(2), 7);
        assert_eq!(begun.recv().await, Some(3));
        turns.lost(NodeId(3));
        let own = own.await;
        lend(2, 8);
        lend(2, 9);
        turns.end(NodeId(2), 8);
        drop(own);
        assert_eq!(begun.recv().await, Some(2));
        let hangs_since = Instant::now();
        assert!(!turns.take(slot).await.is_over());
        assert_eq!(hangs_since.elapsed(), TURN_TIME_MAX);
        assert!(begun.try_recv().is_err(), "one had left the queue");
        assert!(turns.lent.lock().is_empty());
    }
}
