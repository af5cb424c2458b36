//! Replaces the build of a region's nodes one by one while users visit: `chaos-tests upgrade`.
//!
//! The region begins with an earlier build, by default that of the first release. Its nodes get this build, go back to the
//! earlier one, and get this one again, one at a time. Then the upgrade is finalized, and the earlier build has to refuse.

use crate::figures::tell;
use anyhow::{Context, ensure};
use clap::Parser;
use sojourn_admin::api::Upgrade;
use sojourn_test_kit::{
    client::{
        admin::{self, AGREED_MAX},
        outcome::Wording,
        resp::Reply,
    },
    cluster::{Cluster, Node, Region, Spec, sojourn_binary},
    released, until_done, wait_until,
    workload::{self, LogoutWay, Options, Report, User, Workload},
};
use std::{
    io::{Write, stdout},
    ops::Range,
    path::{Path, PathBuf},
    time::Duration,
};
use tempfile::TempDir;

/// How long an earlier build may take to refuse.
const REFUSE_TIMEOUT: Duration = Duration::from_secs(180);

/// After this time a region has what another one was told.
const SETTLE_TIME: Duration = Duration::from_secs(3);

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

/// Runs it with the build that the arguments name, and prints the table.
///
/// # Errors
/// A node does not start, or a promise was broken.
pub fn run(args: &UpgradeArgs) -> anyhow::Result<()> {
    let of = if args.world { upgrade_world } else { upgrade_region };
    let report = of(args.from.as_deref(), args.visitors, &mut tell)?;
    writeln!(stdout(), "{report}")?;
    report.check()
}

/// Replaces the build `from`, by default that of the first release, by this one in all nodes of a region.
///
/// # Errors
/// See [`run`]; broken promises are in the report.
pub fn upgrade_region(from: Option<&Path>, users: usize, tell: &mut dyn FnMut(&str)) -> anyhow::Result<Report> {
    let builds = Builds::find(from)?;
    let mut region = Region::start(&builds.earlier_region())?;
    let visitors = start_visitors(0..users, &region)?;
    visitors.go_on()?;
    let mut report = Report::default();
    let there_and_back = [(0, true), (1, true), (1, false), (0, false), (0, true), (1, true), (2, true)];
    for (position, is_new) in there_and_back {
        let step = format!("node {} gets the {} build", position + 1, if is_new { "new" } else { "old" });
        tell(&step);
        replace(&mut region, position, if is_new { &builds.new } else { &builds.old })
            .and_then(|()| visitors.go_on())
            .with_context(|| format!("{step}\n{}", region.tails()))?;
        report.rows.push((step, visitors.take_counts()));
    }
    revokes(region.nodes()).context("before the upgrade is finalized")?;
    let is_same_format = is_finalized(&region.nodes()[0])?;
    tell("the upgrade is finalized");
    finalize(region.nodes(), region.nodes())?;
    revokes(region.nodes()).context("after the upgrade was finalized")?;
    visitors.go_on()?;
    report.rows.push(("the upgrade is finalized".to_owned(), visitors.take_counts()));
    if !is_same_format {
        refuses(&mut region, &builds.old)?;
        replace(&mut region, 0, &builds.new)?;
        visitors.go_on()?;
    }
    let counts = visitors.stop_at(region.first())?;
    report.rows.push(("the old build has tried to come back".to_owned(), counts));
    Ok(report)
}

fn start_visitors(numbers: Range<usize>, region: &Region) -> anyhow::Result<Workload> {
    let options = Options { logouts: LogoutWay::PLAIN, wording: Wording::Legacy, ..Options::default() };
    Workload::run(numbers.map(|number| User::new(number, region.nodes(), options)), workload::visit)
}

/// Upgrades a world of three regions, one after the other.
///
/// # Errors
/// See [`run`]; broken promises are in the report.
pub fn upgrade_world(from: Option<&Path>, users: usize, tell: &mut dyn FnMut(&str)) -> anyhow::Result<Report> {
    let builds = Builds::find(from)?;
    let mut world = Cluster::start(&builds.earlier_region().in_three_regions(Duration::ZERO))?;
    let visit = |(region, first): (&Region, usize)| start_visitors(first..first + users, region);
    let visitors: Vec<Workload> =
        world.regions().iter().zip((0..).step_by(users)).map(visit).collect::<anyhow::Result<_>>()?;
    let go_on = || visitors.iter().try_for_each(Workload::go_on);
    let mut report = Report::default();
    let mut note = |step: String| report.rows.push((step, Workload::take_all_counts(&visitors)));
    for region in 0..world.regions().len() {
        for position in 0..world.regions()[region].nodes().len() {
            let step = format!("node {} of {} gets the new build", position + 1, world.regions()[region].name());
            tell(&step);
            replace(&mut world.regions_mut()[region], position, &builds.new)
                .and_then(|()| go_on())
                .with_context(|| format!("{step}\n{}", world.tails()))?;
            note(step);
        }
    }
    has_no_areas_yet(&world.regions()[0])?;
    tell("the upgrade is finalized");
    for region in world.regions() {
        finalize(world.regions()[0].nodes(), region.nodes())?;
    }
    go_on()?;
    note("the upgrade is finalized".to_owned());
    for error in visitors.iter().flat_map(Workload::errors) {
        tell(&format!("failed again: {error}"));
    }
    for (number, visitors) in visitors.into_iter().enumerate() {
        // Each region has what users of the next one were told.
        let next = &world.regions()[(number + 1) % world.regions().len()];
        let (mut client, mut has_settled) = (next.first().connect()?, false);
        let counts = visitors.stop(|session| {
            if !std::mem::replace(&mut has_settled, true) {
                std::thread::sleep(SETTLE_TIME);
            }
            client.get(session)
        })?;
        report.rows.push((format!("looked at from {}", next.name()), counts));
    }
    Ok(report)
}

/// The two binaries.
struct Builds {
    old: PathBuf,
    new: PathBuf,
    _unpacked: TempDir,
}

impl Builds {
    fn find(from: Option<&Path>) -> anyhow::Result<Self> {
        let unpacked = tempfile::tempdir()?;
        let old =
            from.map_or_else(|| released::sojourn(released::FIRST, unpacked.path()), |from| Ok(from.to_owned()))?;
        Ok(Self { old, new: sojourn_binary()?, _unpacked: unpacked })
    }

    fn earlier_region(&self) -> Spec {
        Spec { program: Some(self.old.clone()), ..Spec::default() }
    }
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
