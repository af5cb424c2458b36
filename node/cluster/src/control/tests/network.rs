//! Complete clusters on slow or faulty links.

use super::{complete::seconds, *};
use crate::{backend::Backend, tests::key};
use sojourn_core::{
    Command, Condition, Expiry, Life, Op, Outcome,
    policy::{Consistency, Policy},
    region::RegionCommand,
};
use tokio::time::sleep;

const BACKLOG: std::ops::Range<u64> = 1..51;

impl World {
    async fn write_in_na(&self, number: u64, op: Op) -> Outcome {
        let rules = Policy::default().rules(true);
        let command = Command { rules, ..Command::internal(key(number), op) };
        self.running[&1].node.store.write(vec![command]).await.remove(0).expect("written")
    }

    /// Writes 20 kB that do not compress.
    async fn save_in_na(&self, number: u64) {
        let random = &self.running[&1].node.host.env().random;
        let value = (0..2_500).flat_map(|_| random.next_u64().to_le_bytes()).collect();
        let set = Op::Set { value, expiry: Expiry::Never, condition: Condition::Always, get: false, owner: None };
        self.write_in_na(number, set).await;
    }

    fn is_live(&self, node: u64, number: u64) -> bool {
        let host = &self.running[&node].node.host;
        let sessions = host.sessions(host.region().slots.shard(key(number).slot())).expect("a shard");
        sessions.audit(|state| state.record(&key(number)).is_some_and(|record| record.life == Life::Live))
    }
}

/// Session 0 is replicated, and the links need 20 s for the others.
async fn with_backlog(seed: u64) -> World {
    let world = World::complete(seed, 1).await;
    let policy = Policy { consistency: Consistency::Local, ..Policy::default() };
    let change = RegionCommand::SetNamespace { name: "default".to_owned(), policy };
    world.running[&1].node.store.change_region(change).await.expect("changed");
    world.save_in_na(0).await;
    sleep(seconds(3)).await;
    world.wan.set_bandwidth(Some(50_000));
    for number in BACKLOG {
        world.save_in_na(number).await;
        sleep(Duration::from_millis(20)).await;
    }
    world
}

#[tokio::test(start_paused = true)]
async fn a_backlog_drains_at_the_rate_of_its_link_and_logouts_overtake_it() {
    let world = with_backlog(71).await;
    let last = BACKLOG.end - 1;
    assert_eq!(world.write_in_na(last, Op::Destroy).await, Outcome::Count(1));
    // Enough at 70 % of that rate.
    let arrived = || [11, 21].map(|node| (0..last).filter(|number| world.is_live(node, *number)).count() as u64);
    let mut progress = Vec::new();
    for look in 0..270 {
        progress.extend((look % 10 == 0).then(arrived));
        assert!(!world.is_live(11, last), "the stream has revived it");
        sleep(Duration::from_millis(100)).await;
    }
    assert_eq!(arrived(), [last; 2], "{progress:?}");
}

#[tokio::test(start_paused = true)]
async fn a_logout_that_overtook_a_backlog_to_one_region_survives_a_failover() {
    for (witness, other) in [(11, 21), (21, 11)] {
        let mut world = with_backlog(72).await;
        for from in [1, witness] {
            world.wan.cut(abroad(from), abroad(other), true);
        }
        assert_eq!(world.write_in_na(0, Op::Destroy).await, Outcome::Count(1));
        world.crash(1).await;
        sleep(seconds(1)).await;
        world.wan.cut(abroad(witness), abroad(other), false);
        assert!(!world.is_live(witness, 0) && world.is_live(other, 0));
        world.until("na is failed over", |world| world.serves(11, 0) || world.serves(21, 0)).await;
        assert!(!world.serves(other, 0) || !world.is_live(other, 0));
        world.until("both have the logout", |world| !world.is_live(other, 0)).await;
        world.crash_each([11, 21]).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_firewall_that_forgets_its_connections_costs_no_lease() {
    let world = World::complete(73, 1).await;
    world.wan.forget_connections(abroad(1));
    for _look in 0..100 {
        assert!(world.serves(1, 0));
        sleep(Duration::from_millis(50)).await;
    }
}
