//! Failures of a part of a region, and failovers that take longer than usual.

use super::*;

/// A user of the faulty region arrives elsewhere every half second, and so does a new one. None gets an error.
async fn others_serve_everybody(run: &Arc<Run>) {
    let (home, visited) = (run.scenario.victim.region, run.scenario.healthy_region());
    let user = async |number: u32| {
        Connection::new(run, home).send(Operation::Login, Home::In(home), &format!("SET {number} 1")).await?;
        run.until(run.scenario.fault_at + number * Duration::from_millis(500)).await;
        let [traveller, visitor] = [(); 2].map(|()| Connection::new(run, visited));
        let read = traveller.send(Operation::Read, Home::In(home), &format!("GET {number}"));
        visitor.send(Operation::Create, Home::In(visited), &format!("SET new{number} 1 NX")).await?;
        read.await.map(|reply| reply.concat())
    };
    assert_eq!(join_all((0..24).map(user)).await, vec![Some("1".to_owned()); 24]);
}

#[test]
fn requests_wait_for_the_failover_of_a_region_that_cannot_receive() {
    play_script(Fault::CannotReceive, briefly, others_serve_everybody);
}

#[test]
fn requests_wait_through_a_long_lease() {
    let configure = |scenario: &mut Scenario| (scenario.lasts, scenario.lease) = (Some(seconds(15)), seconds(10));
    play_script(Fault::RegionKilled, configure, others_serve_everybody);
}

#[test]
fn a_long_lease_does_not_hold_up_shared_connections_for_longer() {
    let blocked_for = async |run: &Arc<Run>, node: Node| {
        let shared = Connection::to(run, node).into_multiplexed();
        run.until(run.scenario.fault_at).await;
        let first = shared.send(Operation::Lookup, Home::Anywhere, "GET a");
        sleep(Duration::from_millis(100)).await;
        futures::join!(shared.send(Operation::Lookup, Home::Anywhere, "GET b"), first);
        run.now() - run.scenario.fault_at
    };
    let configure =
        |scenario: &mut Scenario| (scenario.lease, scenario.delay) = (seconds(10), Duration::from_millis(80));
    play_script(Fault::BriefPartition, configure, async |run| {
        let others = Node::all().filter(|node| node.region != run.scenario.victim.region);
        let times = join_all(others.map(|node| blocked_for(run, node))).await;
        assert!(times.iter().all(|time| *time < Duration::from_millis(1_400)), "{times:?}");
    });
}

#[test]
fn an_isolated_node_leaves_service_until_it_has_peers_again() {
    let readiness = async |run: &Run| {
        for (second, isolated) in [(2, vec![run.scenario.victim]), (14, vec![run.scenario.victim]), (18, vec![])] {
            run.until(run.scenario.fault_at + seconds(second)).await;
            let is_isolated = |node: &Node| up(run, *node).node.host.health.is_isolated();
            assert_eq!(Vec::from_iter(Node::all().filter(is_isolated)), isolated, "after {second} s");
        }
    };
    // Each node leads one shard. As the control group's leader, it must not fence its own region.
    let configure = |scenario: &mut Scenario| {
        briefly(scenario);
        (scenario.shards, scenario.hits_control_leader) = (3, true);
    };
    play_script(Fault::NodeIsolated, configure, async |run| {
        futures::join!(readiness(run), others_serve_everybody(run));
    });
}
