//! The node that clients of Redis Sentinel are told to use.
//!
//! Any node would do. But some clients ask all Sentinels in turn and follow each answer, and others move on only when they hear
//! `+switch-master`. So all nodes name the leader of the region's system group, and publish when that is another one.

use super::{commands::place, server::Server};
use bytes::Bytes;
use parking_lot::Mutex;
use sojourn_cluster::backend::Topology;
use sojourn_core::region::Member;
use std::collections::BTreeSet;

/// The channel on which Sentinels publish a change.
const SWITCH: Bytes = Bytes::from_static(b"+switch-master");

/// How many names for the primary are remembered, and how long each may be.
const NAMES_MAX: usize = 256;
const NAME_BYTES_MAX: usize = 256;

/// What Sentinel clients of this node were told.
#[derive(Default)]
pub struct Primary(Mutex<Told>);

#[derive(Default)]
struct Told {
    member: Option<Member>,
    /// The names by which clients have asked for it. They heed only news under their own.
    names: BTreeSet<Vec<u8>>,
}

impl Primary {
    /// The primary, for a client that calls it `name`. This node as long as none is known, and the last one during an election.
    pub fn named(&self, server: &Server, name: &[u8]) -> Option<Member> {
        self.look(server);
        let mut told = self.0.lock();
        if told.names.len() < NAMES_MAX && name.len() <= NAME_BYTES_MAX {
            told.names.insert(name.to_vec());
        }
        told.member.clone()
    }

    /// Publishes a change of the primary, if there is one.
    pub fn look(&self, server: &Server) {
        let mut told = self.0.lock();
        let Topology { region, this_node, coordinator, .. } = &*server.topology();
        let before = told.member.as_ref().map(|member| member.id);
        let Some(now) = region.members.get(&coordinator.or(before).unwrap_or(*this_node)) else { return };
        let before = told.member.replace(now.clone());
        let Some(before) = before.filter(|before| before.addresses.resp != now.addresses.resp) else { return };
        let ((old_host, old_port), (host, port)) = (place(&before.addresses.resp), place(&now.addresses.resp));
        let change = format!(" {old_host} {old_port} {host} {port}");
        let listed = server.options.primaries.iter().map(String::as_bytes);
        for name in listed.chain(told.names.iter().map(Vec::as_slice)).collect::<BTreeSet<_>>() {
            let message = Bytes::from([name, change.as_bytes()].concat());
            region.namespaces.keys().for_each(|namespace| server.hub.deliver(*namespace, &SWITCH, &message));
        }
    }
}
