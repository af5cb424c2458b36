//! Tells a node whether a request was on its way for so long that the answer to an earlier copy may be forgotten.
//!
//! A request can lie in a queue or in a connection's buffer while its sender stands still, and arrive minutes later.
//! Its sender looks at its age only before it is sent. The boot clocks of two machines cannot be compared. So every
//! frame says what its sender's clock showed, and what the receiver's clock showed at that time as far as the sender
//! knew. That is never later than it really was, so a request may seem older than it is, but not younger.

use parking_lot::Mutex;
use sojourn_core::{NodeId, state::ON_THE_WAY_MS_MAX};
use sojourn_storage::env::Clock;
use std::{collections::HashMap, sync::Arc};

/// The number of the notice at the head of a frame. It is no service's, so earlier versions ignore the notice.
pub const HEAD: u8 = 255;

/// Stands for the clock of a peer from which nothing was heard yet.
const UNKNOWN_MS: u64 = u64::MAX;

/// The boot clocks of a node's peers.
pub struct PeerClocks {
    own: Arc<dyn Clock>,
    /// What to add to this node's clock, in ms, modulo 2^64.
    ahead_ms: Mutex<HashMap<NodeId, u64>>,
}

impl PeerClocks {
    /// Of a node with this clock that has heard from nobody yet.
    pub fn new(own: Arc<dyn Clock>) -> Self {
        Self { own, ahead_ms: Mutex::default() }
    }

    /// The body of the notice for a frame that begins now: `own clock ms u64 | receiver's clock ms u64`.
    pub fn head(&self, to: NodeId) -> [[u8; 8]; 2] {
        let own_ms = self.own.boot_ms();
        let theirs_ms = self.ahead_ms.lock().get(&to).map_or(UNKNOWN_MS, |ahead_ms| own_ms.wrapping_add(*ahead_ms));
        [own_ms.to_le_bytes(), theirs_ms.to_le_bytes()]
    }

    /// Reads the notice at the head of a frame. Returns whether the frame's requests may be too old; also if its sender
    /// could not know. The next frame to that peer lets it know.
    pub fn is_late(&self, from: NodeId, head: &[u8]) -> bool {
        let ([theirs, own], []) = head.as_chunks::<8>() else { return true };
        let own_ms = self.own.boot_ms();
        self.ahead_ms.lock().insert(from, u64::from_le_bytes(*theirs).wrapping_sub(own_ms));
        // A clock that was ahead is that of this machine before it was started again.
        own_ms.abs_diff(u64::from_le_bytes(*own)) > ON_THE_WAY_MS_MAX
    }

    /// Drops what is known of a node that left the region.
    pub fn forget(&self, peer: NodeId) {
        self.ahead_ms.lock().remove(&peer);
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
    use std::time::Duration;

    /// Answers every request with whether it is late.
    struct Judge;

    impl Service for Judge {
        fn handle(&self, _from: NodeId, _service: u8, _body: Bytes, reply: Reply) {
            let is_late = reply.is_late();
            reply.send(&[&[u8::from(is_late)]]);
        }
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
