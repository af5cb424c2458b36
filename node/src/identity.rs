//! Who this node is. A node that has run before reads that in its data directory; any other one joins a region or founds it, for
//! which nodes have to reach each other already.

use crate::{config::NodeConfig, rebuild::RebuildNote};
use anyhow::Context;
use sojourn_admin::Endpoint;
use sojourn_cluster::{
    backend::Backend,
    membership::{
        bootstrap::enter_as_founder,
        identity::{DataDirectory, Expected, NodeIdentity},
        join::{self, NotJoinedYet},
        later_members,
    },
    node::{RegionNode, connector::WorldConnector},
    rpc::messages::join::JoinQuestion,
};
use sojourn_consensus::{
    certificates::Certificates,
    peers::{
        ConnectOptions, Identity, PeersServer, Roster, Rpc, RpcOptions, TcpEnquiry, TcpNetwork,
        links::{LinkOptions, Scope},
    },
};
use sojourn_core::{
    NodeId,
    region::{Member, RegionState, SaidKeys},
};
use sojourn_proto::wire::WrittenFormat;
use sojourn_storage::{env::Env, log::Log};
use std::{sync::Arc, time::Duration};
use tokio::{net::TcpListener, task::JoinHandle};

/// The first format that the first release does not open.
const FIRST_AFTER_RELEASE: u8 = 4;

/// How often a node looks whether its region writes that.
const LOOK_EVERY: Duration = Duration::from_millis(200);

/// How long a node may take to hear of another `world.secret`, to which its region has changed while it was away.
const HEARS_WITHIN: Duration = Duration::from_secs(10);

/// A node that knows its identity and accepts connections from other nodes.
pub struct ConnectedNode {
    /// Who it is.
    pub identity: NodeIdentity,
    /// Its calls to other nodes.
    pub rpc: Rpc,
    /// Accepts their connections.
    pub peers: JoinHandle<()>,
}

/// Determines the node's identity: from its data directory, or by joining or founding a region. Other nodes are served until
/// `stopped` completes.
pub async fn identify_and_connect(
    env: &Env,
    config: &NodeConfig,
    directory: &DataDirectory,
    log: &Log,
    (peers, gate, certificates, written): (
        TcpListener,
        Option<&WorldConnector>,
        Option<Arc<Certificates>>,
        WrittenFormat,
    ),
    stopped: impl Future<Output = ()> + Send + 'static,
    endpoint: &Endpoint,
) -> anyhow::Result<ConnectedNode> {
    let calling =
        ConnectOptions { certificates: certificates.clone(), written: written.clone(), ..ConnectOptions::default() };
    let enquiry = TcpEnquiry(calling.clone());
    let region_name = config.region_given.then(|| config.region.1.clone());
    let expected = Expected { world: config.world, region_name: region_name.clone(), node: config.id };
    let known = directory.read(&expected)?;
    directory.check_log(known.as_ref(), log)?;
    let disk = known.as_ref().map_or_else(|| env.random.next_u128(), |identity| identity.disk);
    // A joining node must receive its number before other nodes can connect to it.
    let joined = match (&known, &config.join) {
        (None, Some(address)) => {
            endpoint.set_waiting_for(format!("waiting for {address} to accept its join request"));
            let (name, addresses) = (config.name_of(None), config.addresses_of(None));
            let question = JoinQuestion::Join { region: region_name, name, addresses, disk };
            Some(join::join(&enquiry, address, question, disk).await?)
        }
        (Some(_), _) | (None, None) => None,
    };
    let settled = known.clone().or_else(|| joined.as_ref().map(|(identity, _)| identity.clone()));
    let node = settled.as_ref().map_or_else(|| config.founder_id(), |identity| identity.node);
    let roster = Arc::new(Roster::new(settled.as_ref().map_or(0, |identity| identity.world)));
    let members = joined.as_ref().map_or(&config.founders, |(_, members)| members);
    members.iter().for_each(|member| roster.expect(member.id, member.addresses.peers.clone()));
    for (member, address) in RebuildNote::read(&config.data_dir).members {
        if roster.address(NodeId(member)).is_none() {
            roster.expect(NodeId(member), address);
        }
    }
    let region_name = settled.as_ref().map_or(&config.region.1, |identity| &identity.region_name).clone();
    let caller = Identity { region: region_name, node, disk };
    let network = Arc::new(TcpNetwork::new(caller.clone(), roster.clone(), calling));
    let links = LinkOptions { scope: Scope::Local, may_relay: true, health: roster.links.clone() };
    let rpc = Rpc::over_links(env.clone(), network, RpcOptions::default(), links);
    rpc.serve(Arc::new(NotJoinedYet));
    // Nodes must be able to reach each other while they start.
    let peers_server = PeersServer::new(caller.clone(), roster.clone(), rpc.receiver());
    let peers_server = peers_server.with_certificates(certificates).writing(written);
    let peers_server = match gate {
        Some(gate) => peers_server.with_remote_regions(gate.roster(), gate.receiver()),
        None => peers_server,
    };
    let peers = tokio::spawn({
        let (enquiry, roster, joined) = (TcpEnquiry(enquiry.0.clone()), roster.clone(), config.join.clone());
        async move {
            tokio::select! {
                () = peers_server.serve(peers, stopped) => {}
                () = later_members::discover(&enquiry, &roster, &caller, joined) => {}
            }
        }
    });
    let identity = match settled {
        Some(identity) => identity,
        None => {
            let region = (config.region.0, config.region.1.as_str());
            let founders = &config.founders;
            endpoint.set_waiting_for(founders_wanted(founders));
            let entered = enter_as_founder(&enquiry, founders, region, node, disk).await;
            let later = "this node is starting as an initial member of its region; to add a node to a running region, \
                         set `join`";
            let (identity, members) = entered.context(later)?;
            members.iter().for_each(|member| roster.expect(member.id, member.addresses.peers.clone()));
            identity
        }
    };
    if known.is_none() {
        directory.write(&identity).await?;
        directory.mirror_identity(false).await?;
        tracing::info!(
            node = node.0,
            region = identity.region_name,
            founder = identity.founder,
            "node identity initialized"
        );
    }
    Ok(ConnectedNode { identity, rpc, peers })
}

fn founders_wanted(founders: &[Member]) -> String {
    let all: Vec<String> =
        founders.iter().map(|member| format!("{} at {}", member.name, member.addresses.peers)).collect();
    format!(
        "waiting for a quorum of the initial members ({}): check that a majority of them is running",
        all.join(", ")
    )
}

/// Records the number of the world once the region has been founded, and checks it against the configuration. Keeps
/// the data directory locked while it runs, and returns only errors.
pub async fn remember_world(
    node: RegionNode,
    directory: DataDirectory,
    identity: NodeIdentity,
    (expected, said_name, said_keys): (Option<u128>, Option<String>, Option<SaidKeys>),
) -> anyhow::Result<()> {
    let world = node.host.founded().await;
    if let Some(expected) = expected.filter(|expected| *expected != world) {
        anyhow::bail!(
            "the region belongs to cluster {world:032x}, but the configuration has {expected:032x}: correct \
             `region.world`"
        );
    }
    if let Some(said) = said_name
        && let Some(owner) = other_owner(&node.store.region(), identity.node, &said)
    {
        // It can be that node without harm, as long as no other one is.
        tracing::warn!(
            "the data directory belongs to node {owner}, so this node runs as {owner}; the configured name {said} is \
             another node of the region: correct `node.name`, or choose another `node.data_dir`"
        );
    }
    if let Some(said) = said_keys.filter(|said| !said.fit(&node.store.region())) {
        node.until_ready().await;
        if tokio::time::timeout(HEARS_WITHIN, node.mint_keys.until_keys_fit(&said)).await.is_err() {
            anyhow::bail!(
                "the region uses a different `world.secret`, or was bootstrapped without one: configure the region's \
                 secret or, to rotate it, put it in `world.secret_before`. A region without a secret must be \
                 bootstrapped again with empty data directories, because other regions could not verify its session \
                 ids"
            );
        }
    }
    if identity.world != world {
        directory.write(&NodeIdentity { world, ..identity.clone() }).await?;
    }
    // Until then the build that the node had before can open its directory.
    while node.host.written().now() < FIRST_AFTER_RELEASE {
        tokio::time::sleep(LOOK_EVERY).await;
    }
    directory.upgrade(&NodeIdentity { world, ..identity }).await?;
    directory.mirror_identity(false).await?;
    std::future::pending::<()>().await;
    drop(directory);
    Ok(())
}

/// The name of the node that a data directory belongs to, if `said` is the name of another node of the region. A name that the region
/// does not know is a new one for the same node.
fn other_owner(region: &RegionState, owner: NodeId, said: &str) -> Option<String> {
    let owner = region.members.get(&owner)?;
    let is_other = owner.name != said && region.members.values().any(|member| member.name == said);
    is_other.then(|| owner.name.clone())
}

#[cfg(test)]
mod tests {
    use super::*;
    use sojourn_core::region::Addresses;

    #[test]
    fn a_data_directory_of_another_node_is_noticed() {
        let member = |(id, name): (u64, &str)| {
            let (id, addresses) = (NodeId(id), Addresses::default());
            (id, Member { id, name: name.to_owned(), addresses, draining: false, disk: None })
        };
        let members = [(1, "na-0"), (2, "na-1")].map(member).into();
        let region = RegionState { members, ..RegionState::default() };
        assert_eq!(other_owner(&region, NodeId(2), "na-0").as_deref(), Some("na-1"));
        assert_eq!(other_owner(&region, NodeId(2), "na-1"), None);
        assert_eq!(other_owner(&region, NodeId(2), "web-7"), None, "it has got another name");
    }
}
