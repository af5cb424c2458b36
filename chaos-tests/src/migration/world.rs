//! A migration in three regions with WAN delay and users in each: `chaos-tests migrate --world`.
//!
//! The migrating region is lost in phase 3, where not even its last writes may be missing. From phase 4 on, a failover can undo
//! those as in any namespace; the simulation covers that.

use super::{SESSION, SLEEPERS, missing, operator::Operator, sentinel::ReplicatedRedis};
use crate::world::losses::operator::Operator as RegionOperator;
use anyhow::Context;
use sojourn_test_kit::{
    cluster::{Cluster, Spec},
    workload::{Counts, LogoutWay, Report, Workload},
};
use std::time::Duration;

/// One way between two regions.
const DELAY: Duration = Duration::from_millis(80);

/// How many visits each user makes after each step.
const VISITS: u64 = 12;

#[derive(Clone, Copy, Debug)]
enum Step {
    Phase(u8),
    OldStoreFailover,
    RegionLoss,
    Failback,
}

const STEPS: [Step; 12] = {
    use Step::{Failback, OldStoreFailover, Phase, RegionLoss};
    [
        Phase(1),
        Phase(2),
        Phase(3),
        OldStoreFailover,
        RegionLoss,
        Phase(4),
        Failback,
        Phase(5),
        Phase(4),
        OldStoreFailover,
        Phase(3),
        Phase(1),
    ]
};

/// Goes through all steps, with so many nodes and users in each region.
///
/// # Errors
/// A program is missing, or the migration does not go on. Broken promises are in the report.
pub fn migrate(nodes: usize, users: usize, tell: &mut dyn FnMut(&str)) -> anyhow::Result<Report> {
    let mut store = ReplicatedRedis::start()?;
    let mut world = Cluster::start(&Spec { nodes, shards: 2, ..Spec::default() }.in_three_regions(DELAY))?;
    let mut redis = store.connect()?;
    (0..SLEEPERS).try_for_each(|user| redis.say(&format!("SET sess:sleeper-{user} {SESSION} EX 7200")).map(drop))?;
    let [na, eu, _] = world.regions() else { anyhow::bail!("a world has three regions") };
    Operator::new(na).begin(&store.url())?;
    // All later commands go through a region that does not migrate.
    let (operator, about_na) = (Operator::new(eu), RegionOperator::at(eu, na));
    let in_regions = world.regions().iter().enumerate();
    let visitors =
        in_regions.map(|(at, region)| Workload::start(at * users..(at + 1) * users, region.nodes(), LogoutWay::PLAIN));
    let visitors: Vec<Workload> = visitors.collect::<anyhow::Result<_>>()?;
    let (mut report, mut phase) = (Report { rows: Vec::new(), expects_failures: true }, 1);
    for step in STEPS {
        let what = format!("{step:?} in phase {phase}");
        tell(&what);
        let na = &mut world.regions_mut()[0];
        let done = match step {
            Step::Phase(next) => operator.go(std::mem::replace(&mut phase, next), next),
            Step::OldStoreFailover => store.fail_over(),
            Step::RegionLoss => {
                (0..nodes).try_for_each(|node| na.kill(node)).and_then(|()| about_na.until_acted_for().map(drop))
            }
            Step::Failback => (0..nodes).try_for_each(|node| na.start_node(node)).and_then(|()| {
                about_na.until_settled()?;
                about_na.fail_back()
            }),
        };
        let present = &visitors[usize::from(!na.is_running(0))..];
        done.and_then(|()| Workload::all_visit(present, VISITS))
            .with_context(|| format!("{what}\n{}", world.tails()))?;
        report.rows.push((what, Workload::take_all_counts(&visitors)));
    }
    let mut redis = store.connect()?;
    let logged_out = missing(&mut redis, "sleeper", SLEEPERS)? as u64;
    let mut counts = Counts { logged_out, ..Counts::default() };
    for visitors in visitors {
        counts = counts.plus(visitors.stop(|session| redis.get(session))?);
    }
    report.rows.push(("the old store in the end".to_owned(), counts));
    Ok(report)
}
