//! Replaces the build of a region's nodes one by one while users visit: `chaos-tests upgrade`.
//!
//! The region begins with an earlier build, by default that of the first release. Its nodes get this build, go back to the
//! earlier one, and get this one again, one at a time. Then the upgrade is finalized, and the earlier build has to refuse.

use crate::scenario::{self, Scenario, Stage, Step, Users};
use anyhow::{Context, ensure};
use clap::Parser;
use sojourn_admin::api::Upgrade;
use sojourn_test_kit::{
    client::{
        admin::{self, AGREED_MAX},
        outcome::Wording,
        resp::Reply,
    },
    cluster::{Node, Region, Spec, sojourn_binary},
    released, until_done, wait_until,
    workload::{LogoutWay, Options},
};
use std::{
    path::{Path, PathBuf},
    time::Duration,
};

/// How long an earlier build may take to refuse.
const REFUSE_TIMEOUT: Duration = Duration::from_secs(180);

/// Replaces the build of a region's nodes one by one while users visit.
#[derive(Debug, Parser)]
pub struct UpgradeArgs {
    /// The earlier `sojourn` binary [default: that of the first release, from the directory `SOJOURN_RELEASED`]
    #[arg(long, value_name = "FILE")]
    from: Option<PathBuf>,
    /// A world of three regions, one after the other, and not one region there and back.
    #[arg(long)]
    world: bool,
    /// How many users visit each region at the same time.
    #[arg(long, default_value_t = 8)]
    visitors: usize,
}

/// Runs the scenario that the arguments name. Fails as [`scenario::run`] does.
pub fn run(args: &UpgradeArgs) -> anyhow::Result<()> {
    let unpacked = tempfile::tempdir()?;
    let old = args.from.clone().map_or_else(|| released::sojourn(released::FIRST, unpacked.path()), Ok)?;
    let [old, new] = [std::path::absolute(old)?, std::path::absolute(sojourn_binary()?)?];
    let gets = |region: usize, node: usize, build: &PathBuf| {
        let age = if *build == new { "new" } else { "old" };
        let (name, build) = (format!("node {} of region {} gets the {age} build", node + 1, region + 1), build.clone());
        Step::new(name, move |stage| replace(&mut stage.cluster.regions_mut()[region], node, &build))
    };
    let mut cluster = Spec::default().program(&old);
    let mut steps = Vec::new();
    if args.world {
        cluster = cluster.in_three_regions(Duration::ZERO);
        steps.extend((0..9).map(|node| gets(node / 3, node % 3, &new)));
        steps.push(Step::new("the upgrade is finalized", finalize_regions));
    } else {
        let there_and_back = [(0, &new), (1, &new), (1, &old), (0, &old), (0, &new), (1, &new), (2, &new)];
        steps.extend(there_and_back.map(|(node, build)| gets(0, node, build)));
        steps.push(Step::new("the upgrade is finalized", move |stage| finalize_region(stage, &old, &new)));
    }
    let options = Options { logouts: LogoutWay::PLAIN, wording: Wording::Legacy, ..Options::default() };
    let users = Some(Users::visitors(args.visitors, options));
    scenario::run(vec![Scenario { name: "upgrade".to_owned(), cluster, users, steps, ..Scenario::default() }])
}

/// Revocations work before and after it, and then the old build has to refuse the data.
fn finalize_region(stage: &mut Stage, old: &Path, new: &Path) -> anyhow::Result<()> {
    let nodes = stage.region().nodes();
    revokes(nodes).context("before the upgrade is finalized")?;
    let is_same_format = is_finalized(&nodes[0])?;
    finalize(nodes, nodes)?;
    revokes(nodes).context("after the upgrade was finalized")?;
    if is_same_format {
        return Ok(());
    }
    stage.wait_for_saves(40)?;
    refuses(stage.region(), old)?;
    replace(stage.region(), 0, new)
}

fn finalize_regions(stage: &mut Stage) -> anyhow::Result<()> {
    let regions = stage.cluster.regions();
    has_no_areas_yet(&regions[0])?;
    regions.iter().try_for_each(|region| finalize(regions[0].nodes(), region.nodes()))
}

fn replace(region: &mut Region, position: usize, build: &Path) -> anyhow::Result<()> {
    if region.is_running(position) {
        region.shut_down(position)?;
    }
    region.set_program(position, build);
    region.start_node(position)?;
    region.wait_ready()
}

/// Logs a user out everywhere.
fn revokes(nodes: &[Node]) -> anyhow::Result<()> {
    admin::set_settings(nodes, &[("fields", "json"), ("user_path", "user")])?;
    let mut clients = nodes.iter().map(Node::connect).collect::<anyhow::Result<Vec<_>>>()?;
    for (id, client) in (0..).zip(&mut clients) {
        let set = client.until_answered(&[b"SET", format!("theirs:{id}").as_bytes(), br#"{"user":"somebody"}"#])?;
        ensure!(set == Reply::Okay, "{set:?}");
    }
    admin::request("POST", "/v1/sessions/revoke", r#"{"user":"somebody"}"#).until_done(nodes[0].http, AGREED_MAX)?;
    for (id, client) in (0..).zip(clients.iter_mut().rev()) {
        let found = client.until_answered(&[b"GET", format!("theirs:{id}").as_bytes()])?;
        ensure!(found == Reply::Nil, "a user who was logged out everywhere has {found:?}");
    }
    Ok(())
}

/// Finalizes the upgrade through the first of `asked`, and waits until all of `nodes` say so.
fn finalize(asked: &[Node], nodes: &[Node]) -> anyhow::Result<()> {
    // It is refused while a node does not say which format it knows.
    admin::insist(asked[0].http, "/v1/upgrade/finalize", &serde_json::json!({}))?;
    let is_done = |node: &Node| admin::get(node.http, "/v1/upgrade").is_ok_and(|upgrade: Upgrade| upgrade.finalized);
    wait_until("all nodes to write the new format", AGREED_MAX, || nodes.iter().all(is_done))
}

/// Whether the newest format is written already, once all nodes have said that they know it.
fn is_finalized(node: &Node) -> anyhow::Result<bool> {
    until_done("all nodes to say which format they know", AGREED_MAX, || {
        let upgrade: Upgrade = admin::get(node.http, "/v1/upgrade")?;
        ensure!(upgrade.blocked_by.is_empty(), "{upgrade:?}");
        Ok(upgrade.finalized)
    })
}

/// The first format with areas.
const AREAS_SINCE: u64 = 11;

/// A node that goes back to the earlier build would keep the sessions of all areas.
fn has_no_areas_yet(region: &Region) -> anyhow::Result<()> {
    let http = region.nodes()[0].http;
    if admin::get::<Upgrade>(http, "/v1/upgrade")?.regions.iter().all(|region| region.written_format >= AREAS_SINCE) {
        return Ok(());
    }
    until_done("areas to be refused", AGREED_MAX, || {
        let named = admin::post(http, "/v1/regions/areas", &serde_json::json!({ "areas": { "one": [region.name()] } }));
        ensure!(named.as_ref().is_err_and(|error| error.to_string().contains("upgrade finalize")), "{named:?}");
        Ok(())
    })
}

/// Starts the earlier build where this one has written: it has to end and to say why.
fn refuses(region: &mut Region, old: &Path) -> anyhow::Result<()> {
    region.shut_down(0)?;
    region.set_program(0, old);
    region.start_node(0)?;
    wait_until("the earlier build to refuse", REFUSE_TIMEOUT, || !region.is_running(0))?;
    let tails = region.tails();
    ensure!(tails.contains("format"), "the earlier build does not say why it ended:\n{tails}");
    Ok(())
}
