//! The links to other nodes. The label `peer` names a node of this region, or another region, whose worst link counts.

use super::{RemoteSources, maker::Maker};
use prometheus::Gauge;
use sojourn_cluster::{backend::Backend, node::RegionNode};
use sojourn_consensus::peers::{RemoteRoster, dns_problems};
use sojourn_core::NodeId;

pub(super) fn measure(make: &Maker<'_>, node: &RegionNode, remote: Option<&RemoteSources>) -> prometheus::Result<()> {
    let round_trip = make.numbers("link_round_trip_seconds", &["peer"], "The round trip on the path in use.")?;
    let help = "For how long an acknowledgement from the peer has been outstanding.";
    let unanswered = make.numbers("link_unanswered_seconds", &["peer"], help)?;
    let help =
        "The share of packets that TCP had to send again in the last whole minute; 0 if they were lost in one burst.";
    let loss = make.numbers("link_packet_loss_ratio", &["peer"], help)?;
    let help = "For how long the link has been relayed. Absent while it is direct.";
    let relayed = make.numbers("link_relayed_seconds", &["peer", "through"], help)?;
    let help = "For how long bulk data has made no progress although the peer answers. Absent otherwise.";
    let stalled = make.numbers("link_stalled_seconds", &["peer"], help)?;
    let help = "For how long the link has used small packets, because its route drops larger ones. Absent otherwise.";
    let small_packets = make.numbers("link_small_packets_seconds", &["peer"], help)?;

    let (own, regions) = (node.store.region(), remote.map(|remote| remote.regions.regions()).unwrap_or_default());
    let name = |peer: NodeId| match RemoteRoster::region_of(peer) {
        Some(id) => regions.iter().find(|region| region.id == id).map(|region| &region.name),
        None => own.members.get(&peer).map(|member| &member.name),
    };
    let raise = |gauge: Gauge, value: f64| gauge.set(gauge.get().max(value));
    let stores = node.host.local_links().into_iter().chain(remote.map(|remote| &*remote.roster.links));
    for (peer, link) in stores.flat_map(|links| links.with(Clone::clone)) {
        let Some(peer) = name(peer) else { continue };
        raise(round_trip.with_label_values(&[peer]), link.round_trip.as_secs_f64());
        raise(
            unanswered.with_label_values(&[peer]),
            link.unanswered_since.map_or(0.0, |at| at.elapsed().as_secs_f64()),
        );
        raise(loss.with_label_values(&[peer]), link.loss.ratio);
        if let Some((relay, since)) = link.relay.and_then(|(relay, since)| Some((name(relay)?, since))) {
            raise(relayed.with_label_values(&[peer, relay]), since.elapsed().as_secs_f64());
        }
        if let Some(since) = link.small_packets_since {
            raise(small_packets.with_label_values(&[peer]), since.elapsed().as_secs_f64());
        }
        if let Some(since) = link.stalled_since {
            raise(stalled.with_label_values(&[peer]), since.elapsed().as_secs_f64());
        }
    }

    let help = "1 if the last DNS lookup of a peer's address failed or took over a second, for up to a minute.";
    let dns = make.gauges("dns_failing", &["address", "error"], help)?;
    dns_problems().into_iter().for_each(|(address, error)| dns.with_label_values(&[address, error]).set(1));
    Ok(())
}
