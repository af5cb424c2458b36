//! `sojourn recover`: restarts a region from its surviving nodes.

use super::{consent::ConsentArgs, machine::now_ms, output};
use anyhow::{Context, bail, ensure};
use clap::Args;
use sojourn_cluster::{
    control::read_cached_state,
    membership::{
        identity::{DataDirectory, Expected, NodeIdentity},
        recovery::{Fate, Survivor},
    },
};
use sojourn_core::{NodeId, control::Phase, placement::GroupName, region::RegionState};
use sojourn_gateway::notation::about;
use sojourn_storage::{
    engine::{Engine, FjallEngine},
    env::{Env, RealEnv},
    log::{Log, LogOptions},
};
use std::{
    collections::BTreeSet,
    fs,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};
use tokio::{net::TcpStream, time::timeout};

const EXAMPLES: &str = "\
Examples:
  sudo -u sojourn sojourn recover --data-dir /var/lib/sojourn --lost na-1,na-2 --dry-run
  sudo -u sojourn sojourn recover --data-dir /var/lib/sojourn --lost na-1,na-2";

/// How long a lost node may take to show that it is running.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// Restart a region from its surviving nodes, after a majority of its disks is lost for good
///
/// Stop all of the region's nodes, run this on each survivor with the same --lost, and start the survivors. Writes and
/// logouts that only the lost nodes had are lost. The lost nodes can rejoin only with empty data directories.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct RecoverArgs {
    /// Data directory of the stopped surviving node
    #[arg(long, value_name = "DIRECTORY", env = "SOJOURN_NODE_DATA_DIR", alias = "node-data-dir")]
    data_dir: PathBuf,
    /// Names or numbers of all nodes whose data is lost
    #[arg(long, value_name = "NODES", value_delimiter = ',', num_args = 1.., required = true)]
    lost: Vec<String>,
    /// Print what may be lost without changing anything
    #[arg(long)]
    dry_run: bool,
    /// Go on although a lost node's address accepts connections, or the region has not been failed over
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    consent: ConsentArgs,
}

/// Runs the command.
///
/// # Errors
/// What went wrong, and what to do about it.
pub async fn run(args: RecoverArgs) -> anyhow::Result<()> {
    let (env, path) = (RealEnv::current(), &args.data_dir);
    ensure!(
        Log::exists(&env, &path.join("log"))?,
        "{} has no log: pass a surviving node's data directory",
        path.display()
    );
    ensure!(
        fs::metadata(path.join("log"))?.uid() == rustix::process::geteuid().as_raw(),
        "{} belongs to another user, who could not use the new files: run this as that user, with `sudo -u sojourn`",
        path.display()
    );
    let directory = DataDirectory::open(env.disk.clone(), path)?;
    directory.mirror_identity(true).await?;
    let identity = directory.read(&Expected::default())?.context("the data directory has no identity file")?;
    let options = LogOptions { log_bytes_max: u64::MAX, ..LogOptions::new(path.join("log")) };
    let log = Log::open(&env, options, Arc::new(drop)).await?;
    let engine: Arc<dyn Engine> = Arc::new(FjallEngine::open(&path.join("engine"), env.corruption.clone())?);
    let recovered = recover(&env, &args, &identity, Survivor::read(&log, &engine).await?).await;
    engine.close();
    log.close().await;
    recovered
}

async fn recover(env: &Env, args: &RecoverArgs, identity: &NodeIdentity, survivor: Survivor) -> anyhow::Result<()> {
    let region = survivor.region.clone();
    let mut lost = lost_nodes(&region, &args.lost)?;
    ensure!(!lost.contains(&identity.node), "--lost names this node; name the others, whose data is gone");
    lost.extend(survivor.former_members());
    let fates = survivor.fates(&lost);
    ensure!(
        fates.values().any(|fate| *fate != Fate::Unaffected),
        "every group has a quorum without these nodes, so nothing was changed: use `sojourn cluster remove-node --force`"
    );
    let plan = plan(&survivor, identity.node, &lost);
    if args.dry_run {
        return output::print(&plan);
    }
    if !args.force {
        check_stopped(&region, &lost).await?;
        check_failed_over(env, &args.data_dir, &region).await?;
    }
    args.consent.ask_for_name(&region.name, &plan)?;
    survivor.recover(identity.node, &lost).await.context("cannot write to the data directory; repeat the command")?;
    let others = names(&region, region.members.keys().filter(|node| **node != identity.node && !lost.contains(node)));
    let first = if others.is_empty() {
        "Start this node".to_owned()
    } else {
        format!("Run the same command on {others}, then start all survivors")
    };
    let remove = match fates.get(&GroupName::System) {
        Some(Fate::Unaffected) => " Remove the lost nodes with `sojourn cluster remove-node --force`.",
        _ => "",
    };
    output::print(&format!("Recovered. {first}.{remove} Add new nodes with empty data directories and `--join`.\n"))
}

fn lost_nodes(region: &RegionState, given: &[String]) -> anyhow::Result<BTreeSet<NodeId>> {
    let find = |name: &str| {
        let found = region.members.values().find(|member| member.name == name || member.id.0.to_string() == name);
        found.map(|member| member.id).with_context(|| {
            format!(
                "{name} is not a member of region {}; its nodes are {}",
                region.name,
                names(region, region.members.keys())
            )
        })
    };
    given.iter().map(|name| name.trim()).filter(|name| !name.is_empty()).map(find).collect()
}

fn names<'a>(region: &RegionState, nodes: impl IntoIterator<Item = &'a NodeId>) -> String {
    Vec::from_iter(nodes.into_iter().map(|node| region.node_name(*node))).join(", ")
}

/// What becomes of each group.
fn plan(survivor: &Survivor, this: NodeId, lost: &BTreeSet<NodeId>) -> String {
    let region = &survivor.region;
    let rows = survivor.fates(lost).into_iter().map(|(group, fate)| {
        let last_write = match group {
            GroupName::Shard(shard) => survivor.last_write(shard),
            GroupName::System => None,
        };
        let fate = match fate {
            Fate::Unaffected => "has a quorum; loses nothing",
            Fate::RecoveredHere => "continues from this node",
            Fate::RecoveredElsewhere => "continues from another survivor",
            Fate::Lost => "no replica is left; stays unavailable",
        };
        let ago = last_write.map(|stamp| format!("{} ago", about(now_ms().saturating_sub(stamp))));
        vec![group.to_string(), output::or_dash(ago), fate.to_owned()]
    });
    format!(
        "Region {} will continue without {}.\n\n{}\nWrites that had not reached {} or another survivor are lost, even if they \
         were acknowledged. That includes logouts and revocations: repeat those since the last write here.\n",
        region.name,
        names(region, lost),
        output::table(&["GROUP", "LAST WRITE HERE", "RESULT"], rows),
        region.node_name(this),
    )
}

async fn check_stopped(region: &RegionState, lost: &BTreeSet<NodeId>) -> anyhow::Result<()> {
    for member in lost.iter().filter_map(|node| region.members.get(node)) {
        if let Ok(Ok(_)) = timeout(CONNECT_TIMEOUT, TcpStream::connect(&member.addresses.peers)).await {
            bail!(
                "{} accepts connections at {}. If it has its data, start this node instead; otherwise stop it first, or add --force",
                member.name,
                member.addresses.peers
            );
        }
    }
    Ok(())
}

/// Other regions may have writes of this region that the survivor lacks. Only after a failover does it take them back, and not
/// use their versions again.
async fn check_failed_over(env: &Env, data_dir: &Path, region: &RegionState) -> anyhow::Result<()> {
    if region.delegate.is_none() {
        return Ok(());
    }
    let cluster = read_cached_state(env, data_dir.join("control"), region.world).await;
    let own = cluster.as_ref().and_then(|cluster| cluster.regions.get(&region.region));
    ensure!(
        own.is_some_and(|own| own.phase != Phase::Serving),
        "other regions may have later writes than this node, which has not heard of a failover. Run `sojourn region failover {}` \
         in another region, then add --force",
        region.name
    );
    Ok(())
}
