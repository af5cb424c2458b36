//! Tells a node for how long a request was held on its way, and whether the answer to an earlier copy may be forgotten.
//!
//! A request can lie in a queue or in a connection's buffer while its sender stands still, and arrive minutes later.
//! Its sender looks at its age only before it is sent. The boot clocks of two machines cannot be compared. So every
//! frame says what its sender's clock showed, and what the receiver's clock showed at that time as far as the sender
//! knew. That is never later than it really was, so a request may seem older than it is, but not younger.

use parking_lot::Mutex;
use sojourn_core::{NodeId, late_saves::WAIT_MIN, state::ON_THE_WAY_MS_MAX};
use sojourn_storage::env::Clock;
use std::{collections::HashMap, sync::Arc, time::Duration};

/// The number of the notice at the head of a frame. It is no service's, so earlier versions ignore the notice.
pub const HEAD: u8 = 255;

/// Stands for the clock of a peer from which nothing was heard yet.
const UNKNOWN_MS: u64 = u64::MAX;

/// Two clocks drift apart by less than one part in so many. A route that has become longer counts as usual at the same rate.
const DRIFT_DIVISOR: u64 = 64;

/// No drift is assumed beyond so much of a silence, or it would hide the delay of the next frame. Real drift then counts as a delay.
const SILENCE_MS_MAX: u64 = 1_000;

/// Each of two clocks is read in whole ms.
const ROUNDING_MS: i64 = 2;

/// The boot clocks of a node's peers.
pub struct PeerClocks {
    own: Arc<dyn Clock>,
    peers: Mutex<HashMap<NodeId, Peer>>,
}

/// Each `behind_ms` is this node's clock when a frame arrived, less the peer's when it began. That is their offset plus its transit.
#[derive(Clone, Copy)]
struct Peer {
    last_behind_ms: i64,
    last_at_ms: u64,
    /// That of a frame which nothing has held, and for how long the clocks may have drifted since.
    least_behind_ms: i64,
    drifting_ms: u64,
}

/// What the head of a frame tells about its way.
#[derive(Clone, Copy, Debug, Default)]
pub struct Transit {
    /// How much longer it took than the quickest frames of its sender. If that is a wait, all the time since it was sent.
    pub held: Duration,
    /// Whether the answer to an earlier copy of a request may be forgotten; also if the sender could not know. Such a request must not
    /// change anything that it may have changed before.
    pub is_late: bool,
}

impl PeerClocks {
    /// Of a node with this clock that has heard from nobody yet.
    pub fn new(own: Arc<dyn Clock>) -> Self {
        Self { own, peers: Mutex::default() }
    }

    /// The body of the notice for a frame that begins now: `own clock ms u64 | receiver's clock ms u64`.
    pub fn head(&self, to: NodeId) -> [[u8; 8]; 2] {
        let own_ms = self.own.boot_ms();
        let theirs_ms =
            self.peers.lock().get(&to).map_or(UNKNOWN_MS, |peer| own_ms.wrapping_sub_signed(peer.last_behind_ms));
        [own_ms.to_le_bytes(), theirs_ms.to_le_bytes()]
    }

    /// Reads the notice at the head of a frame. The next frame to that peer tells it this node's clock.
    pub fn transit(&self, from: NodeId, head: &[u8]) -> Transit {
        let ([theirs, known], []) = head.as_chunks::<8>() else {
            return Transit { is_late: true, ..Transit::default() };
        };
        let (own_ms, known_ms) = (self.own.boot_ms(), u64::from_le_bytes(*known));
        let behind_ms = own_ms.wrapping_sub(u64::from_le_bytes(*theirs)).cast_signed();
        let prompt = Peer { last_behind_ms: behind_ms, last_at_ms: own_ms, least_behind_ms: behind_ms, drifting_ms: 0 };
        let mut peers = self.peers.lock();
        let peer = peers.entry(from).or_insert(prompt);
        let drifting_ms = peer.drifting_ms + own_ms.saturating_sub(peer.last_at_ms).min(SILENCE_MS_MAX);
        let usual_ms = peer.least_behind_ms.saturating_add_unsigned(drifting_ms / DRIFT_DIVISOR);
        let held_ms = behind_ms.saturating_sub(usual_ms);
        let seems_ms = own_ms.saturating_sub(known_ms).cast_signed();
        // No frame takes longer than it seems to. If it appears so, the peer's machine was started again.
        let is_prompt = held_ms <= 0 || held_ms - ROUNDING_MS > seems_ms;
        // What it seems to take beyond that is a round trip.
        let way_ms = if held_ms >= WAIT_MIN.as_millis() as i64 { seems_ms.saturating_sub(held_ms) / 2 } else { 0 };
        let lost_ms = if is_prompt { 0 } else { (held_ms - ROUNDING_MS).saturating_add(way_ms).max(0) };
        *peer = if is_prompt { prompt } else { Peer { least_behind_ms: peer.least_behind_ms, drifting_ms, ..prompt } };
        Transit {
            held: Duration::from_millis(lost_ms.cast_unsigned()),
            // A clock that was ahead is that of this machine before it was started again.
            is_late: own_ms.abs_diff(known_ms) > ON_THE_WAY_MS_MAX,
        }
    }

    /// Drops what is known of a node that left the region.
    pub fn forget(&self, peer: NodeId) {
        self.peers.lock().remove(&peer);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peers::{Lane, Reply, Rpc, RpcOptions, Service, simulated::SimulatedNetwork};
    use bytes::Bytes;
    use sojourn_storage::env::{
        Env, simulate,
        simulated::{ManualClock, SimulatedDisk, VirtualEnv},
    };

    /// Answers every request with whether it is late.
    struct Judge;

    impl Service for Judge {
        fn handle(&self, _from: NodeId, _service: u8, _body: Bytes, reply: Reply) {
            let is_late = reply.transit().is_late;
            reply.send(&[&[u8::from(is_late)]]);
        }
    }

    #[test]
    fn a_frame_is_held_by_what_it_takes_beyond_the_quickest_whatever_the_clocks_show() {
        let [near, far] = [5_000, 9_000_000].map(|boot_ms| {
            let clock = Arc::new(ManualClock::default());
            clock.set_boot_ms(boot_ms);
            (PeerClocks::new(clock.clone()), clock)
        });
        let send = |from: &PeerClocks, to: &PeerClocks, ms| {
            let head = from.head(NodeId(1));
            [&near.1, &far.1].iter().for_each(|clock| clock.pass(ms));
            to.transit(NodeId(1), head.as_flattened()).held.as_millis()
        };
        let held = |ms| (send(&near.0, &far.0, 80), send(&far.0, &near.0, ms)).1;
        assert_eq!([80, 81, 580, 80].map(held), [0, 0, 572, 0]);
        [&near.1, &far.1].iter().for_each(|clock| clock.pass(600_000));
        assert_eq!([380, 80].map(held), [370, 0], "after a long silence");
        for _minute in 0..60 {
            near.1.pass(60_300);
            far.1.pass(59_700);
            assert_eq!(held(80), 0, "the clocks drift apart");
        }
        far.1.set_boot_ms(1_000);
        assert_eq!([80, 380].map(held), [0, 374], "its machine was started again");
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_that_lay_while_machines_slept_is_late_and_the_next_is_not() {
        simulate(1);
        let network = SimulatedNetwork::default();
        let env = VirtualEnv::on(&SimulatedDisk::new(1));
        let start = |node, boot_ms| {
            let clock = Arc::new(ManualClock::default());
            clock.set_boot_ms(boot_ms);
            let env = Env { clock: clock.clone(), ..env.clone() };
            let rpc = Rpc::new(env, Arc::new(network.node(node)), RpcOptions::default());
            rpc.serve(Arc::new(Judge));
            network.attach(node, Some(rpc.receiver()));
            (rpc, clock)
        };
        let [here, there] = [1, 2].map(NodeId);
        let ((asking, own), (_asked, other)) = (start(here, 5_000), start(there, 9_000_000));
        let ask = || asking.call(there, Lane::Fast, 1, &[], Duration::from_secs(5));
        assert_eq!(ask().await.as_deref(), Ok(&[1][..]), "nothing was heard from there yet");
        assert_eq!(ask().await.as_deref(), Ok(&[0][..]));
        network.hush(here, there, true);
        let lies = ask();
        [own, other].iter().for_each(|clock| clock.pass(ON_THE_WAY_MS_MAX + 1));
        network.hush(here, there, false);
        assert_eq!(lies.await.as_deref(), Ok(&[1][..]));
        assert_eq!(ask().await.as_deref(), Ok(&[0][..]));
    }
}
