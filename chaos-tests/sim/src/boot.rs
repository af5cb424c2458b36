//! How a simulated machine's node comes up from its disk: founders as such, others by asking to be let in, as real ones do.

use super::{seat::Seat, world::Running};
use sojourn_cluster::{
    host::NodeOptions,
    membership::{
        identity::{DataDirectory, Expected, IdentityError, NodeIdentity},
        join::{self, JoinError, NotJoinedYet},
    },
    node::RegionNode,
    rpc::messages::join::JoinQuestion,
};
use sojourn_consensus::peers::{
    Rpc, RpcOptions,
    links::{LinkOptions, Scope},
    simulated::{Living, SimulatedNetwork},
};
use sojourn_core::Bug;
use sojourn_storage::{
    env::{Env, Life},
    log::{Log, LogOptions, OpenError},
};
use std::{io, path::Path, sync::Arc, time::Duration};

/// Where a node keeps its write-ahead log.
pub const LOG_DIRECTORY: &str = "/data/log";

/// A process ended by itself: which machine's, and which of its lives.
pub type Death = (usize, u64);

/// Reports the death of one life, so that its machine is started again.
pub type ReportDeath = Arc<dyn Fn() + Send + Sync>;

/// What a node is started with.
pub(super) struct Parts {
    pub env: Env,
    pub options: NodeOptions,
    pub rpc: RpcOptions,
    pub network: SimulatedNetwork,
    pub seat: Seat,
    pub life: Life,
    pub report_death: ReportDeath,
}

/// Why a node did not start.
#[derive(Debug, thiserror::Error)]
pub(super) enum NotStarted {
    #[error(transparent)]
    Log(#[from] OpenError),
    #[error(transparent)]
    Identity(#[from] IdentityError),
    #[error(transparent)]
    Entrance(#[from] JoinError),
    #[error(transparent)]
    Region(#[from] io::Error),
}

/// How long a node that nobody let in waits before it asks the next member.
const ASK_AGAIN_EVERY: Duration = Duration::from_millis(200);

/// Opens the log, finds the way into the region, starts the node and joins it to the other regions.
pub(super) async fn open(parts: Parts) -> Result<Running, NotStarted> {
    let Parts { env, mut options, rpc, network, seat, life, report_death } = parts;
    let times = if seat.abroad.as_ref().is_some_and(|abroad| abroad.has_large_log) { 8 } else { 1 };
    let log_options = LogOptions {
        segment_bytes: times * (256 << 10),
        cache_bytes_max: 32 << 10,
        log_bytes_max: times * (8 << 20),
        ..LogOptions::new(LOG_DIRECTORY)
    };
    let dying = life.clone();
    let on_fatal = Arc::new(move |_| {
        dying.end();
        report_death();
    });
    let log = Log::open(&env, log_options, on_fatal).await?;
    if !options.founder {
        let identity = enter(&env, &options, &seat, &network, &log).await?;
        (options.node, options.disk) = (identity.node, identity.disk);
    }
    let direct = Arc::new(network.node(options.node));
    // A region must be safe without the link layer too, as it runs until an upgrade is finalized.
    let rpc = if env.planted_bugs.has(Bug::NoDetours) {
        Rpc::new(env.clone(), direct, rpc)
    } else {
        let links = LinkOptions { scope: Scope::Local, may_relay: true, health: Arc::default() };
        Rpc::over_links(env.clone(), direct, rpc, links)
    };
    rpc.serve(Arc::new(NotJoinedYet));
    network.attach(options.node, Some(Arc::new(Living { life: life.clone(), receiver: rpc.receiver() })));
    let gate = options.has_neighbours.then(|| seat.gate(&env, options.node, &life, rpc.receiver())).flatten();
    let node = RegionNode::start(env, log, rpc, options).await?;
    let (control, migrations) = gate.and_then(|gate| seat.join(gate, &node)).unzip();
    Ok(Running { life, node, control, migrations: migrations.flatten() })
}

/// Who a node is that did not found the region: from its data directory, or by joining through one member after the other.
async fn enter(
    env: &Env,
    options: &NodeOptions,
    seat: &Seat,
    network: &SimulatedNetwork,
    log: &Log,
) -> Result<NodeIdentity, NotStarted> {
    let directory = DataDirectory::open(env.disk.clone(), Path::new("/data"))?;
    let known = directory.read(&Expected::default())?;
    directory.check_log(known.as_ref(), log)?;
    if let Some(identity) = known {
        return Ok(identity);
    }
    let asking = network.node(options.node);
    for member in options.founders.iter().cycle() {
        let question = JoinQuestion::Join {
            region: Some(options.region_name.clone()),
            name: seat.name_of(options.node),
            addresses: options.addresses.clone(),
            disk: options.disk,
        };
        match join::join(&asking, &member.addresses.peers, question, options.disk).await {
            Ok((identity, _members)) => {
                directory.write(&identity).await?;
                return Ok(identity);
            }
            Err(error @ JoinError::Refused { .. }) => return Err(error.into()),
            Err(JoinError::NoAnswer(_) | JoinError::Strange { .. } | JoinError::Unfounded { .. }) => {
                tokio::time::sleep(ASK_AGAIN_EVERY).await;
            }
        }
    }
    Err(io::Error::other("a region without founders").into())
}
