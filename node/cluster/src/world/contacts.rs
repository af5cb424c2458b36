//! Asks each other region again and again for its nodes and the leaders of its shards. A region that does not answer is
//! asked through the others: without its nodes, no detour leads there.

use super::{directory::RegionDirectory, rpc_messages};
use crate::region::{RegionNode, backend::Backend, membership::join::RegionLocation};
use futures::{
    future::join,
    stream::{FuturesUnordered, StreamExt},
};
use parking_lot::Mutex;
use sojourn_consensus::peers::{Enquiry, Lane, Rpc};
use sojourn_core::{Bug, RegionId, Slot};
use sojourn_proto::wire::{decode_all, encode};
use std::{
    sync::{Arc, Weak},
    time::Duration,
};
use tokio::time::{Instant, sleep, timeout};

/// How often each region is asked.
const ASK_EVERY: Duration = Duration::from_secs(2);

/// How soon a region is asked again that has not answered yet.
const ASK_AGAIN_AFTER: Duration = Duration::from_millis(200);

/// How often others are asked about a region whose answer is so long overdue.
const OVERDUE: Duration = Duration::from_secs(1);

/// How long they may take.
const ASK_OTHERS_TIMEOUT: Duration = Duration::from_secs(4);

/// What a node needs to stay in contact with other regions.
#[derive(Clone)]
pub(crate) struct Contacts {
    pub node: RegionNode,
    pub directory: Weak<RegionDirectory>,
    pub enquiry: Arc<dyn Enquiry>,
    pub rpc: Rpc,
}

impl Contacts {
    /// Asks one region until the node is gone. Each region has its own task, so one that does not answer delays no other.
    pub async fn keep(self, region: RegionId) {
        let due = Mutex::new(Instant::now());
        let directly = async {
            while let Some(directory) = self.directory.upgrade() {
                if directory.ask(region, &*self.enquiry, &self.node.region()).await {
                    directory.note_heard(region, self.node.env().clock.boot());
                    *due.lock() = Instant::now() + ASK_EVERY;
                } else {
                    directory.note_asked(region, false);
                }
                let has_met = directory.location(region).is_some();
                drop(directory);
                sleep(if has_met { ASK_EVERY } else { ASK_AGAIN_AFTER }).await;
            }
        };
        let through_others = async {
            let mut turn = 0;
            while let Some(directory) =
                self.directory.upgrade().filter(|_| !self.node.env().planted_bugs.has(Bug::NoDetours))
            {
                let is_overdue = due.lock().elapsed() >= OVERDUE;
                if is_overdue && !self.ask_others(&directory, region, turn).await {
                    turn += 1;
                }
                drop(directory);
                sleep(OVERDUE).await;
            }
        };
        join(directly, through_others).await;
    }

    /// Has one node of each third region ask. Returns whether one of them got a valid answer.
    async fn ask_others(&self, directory: &RegionDirectory, region: RegionId, turn: usize) -> bool {
        let others = directory.others().into_iter().filter(|other| *other != region);
        let nodes = others.map(|other| directory.nodes_for(other, Slot::default()));
        let nodes = nodes.filter_map(|nodes| nodes.get(turn % nodes.len().max(1)).copied());
        let ask =
            |node| self.rpc.call(node, Lane::Fast, rpc_messages::LOCATION, &[&encode(&region)], ASK_OTHERS_TIMEOUT);
        let mut answers: FuturesUnordered<_> = nodes.map(ask).collect();
        while let Some(answer) = answers.next().await {
            if let Some(told) = answer.ok().and_then(|bytes| decode_all(&bytes).ok()).flatten()
                && directory.believe(region, "(reported by a third region)", told, &self.node.region())
            {
                directory.note_heard(region, self.node.env().clock.boot());
                return true;
            }
        }
        false
    }

    /// Asks a region now, for a node that cannot: what was heard earlier would make a lost region seem alive.
    pub async fn ask_for_another(&self, region: RegionId) -> Option<RegionLocation> {
        let (directory, ours) = (self.directory.upgrade()?, self.node.region());
        let has_answered = timeout(ASK_OTHERS_TIMEOUT, directory.ask(region, &*self.enquiry, &ours)).await.ok()?;
        directory.location(region).filter(|_| has_answered).map(Arc::unwrap_or_clone)
    }
}
