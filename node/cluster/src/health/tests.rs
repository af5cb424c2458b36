use super::*;

const EU: RegionId = RegionId(1);
const APAC: RegionId = RegionId(2);
const ALL: [u64; 6] = [11, 12, 13, 21, 22, 23];

/// Node 2 of region 1 is 12.
fn node(number: u64) -> NodeId {
    RemoteRoster::number(RegionId((number / 10) as u16), NodeId(number % 10))
}

async fn healthy() -> Health {
    let health = Health::new(Arc::default());
    health.set_nodes(EU, [11, 12, 13].map(node).into());
    health.set_nodes(APAC, [21, 22, 23].map(node).into());
    probe(&health, 1, &[]).await;
    health
}

/// Probes all nodes so many times. Each round takes 200 ms.
async fn probe(health: &Health, rounds: usize, silent: &[u64]) {
    let (links, round_trip) = (&health.roster.links, Duration::from_millis(200));
    for _ in 0..rounds {
        ALL.into_iter().for_each(|number| links.note_probe(node(number)));
        sleep(round_trip).await;
        ALL.into_iter().filter(|it| !silent.contains(it)).for_each(|it| links.note_answer(node(it), round_trip));
    }
}

#[tokio::test(start_paused = true)]
async fn silence_is_blamed_on_the_smallest_part_that_explains_it() {
    let time = Duration::from_secs(2);
    for (silent, is_avoided, region) in [
        (&ALL[..0], false, RegionHealth::Up),
        (&ALL[..1], true, RegionHealth::Up),
        (&ALL[..2], true, RegionHealth::CannotCommit(time)),
        (&ALL[..3], false, RegionHealth::Silent(time)),
        (&ALL[..], false, RegionHealth::Unknown),
    ] {
        let health = healthy().await;
        probe(&health, 10, silent).await;
        assert_eq!((health.is_avoided(node(11)), health.region(EU)), (is_avoided, region), "{silent:?}");
        probe(&health, 1, &[]).await;
        sleep(Duration::from_secs(60)).await;
        assert_eq!((health.is_avoided(node(11)), health.region(EU)), (false, RegionHealth::Up), "{silent:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_isolated_node_is_avoided_while_it_says_so() {
    let health = healthy().await;
    health.note_problem(node(11), Problem::Isolated);
    assert_eq!((health.is_avoided(node(11)), health.region(EU)), (true, RegionHealth::Up));
    probe(&health, 4, &[]).await;
    assert!(!health.is_avoided(node(11)));
}

#[tokio::test(start_paused = true)]
async fn heartbeats_count_after_a_partition_but_not_from_a_node_that_receives_nothing() {
    let (health, mut accepted) = (healthy().await, Vec::new());
    for rounds in [1, 20, 3, 3, 3] {
        probe(&health, rounds, &[11]).await;
        accepted.push(health.accept_heartbeat(node(11)));
    }
    assert_eq!(accepted, [true, true, true, true, false]);
    probe(&health, 1, &[]).await;
    assert!(health.accept_heartbeat(node(11)));
}

#[tokio::test(start_paused = true)]
async fn a_disk_stays_stalled_while_each_sync_takes_seconds() {
    let (mut detector, step) = (StallDetector::default(), Duration::from_millis(250));
    for tick in 0..80 {
        let sync = if tick < 60 { step * (tick % 20) } else { Duration::ZERO };
        assert_eq!(detector.disk(sync) == DiskHealth::Stalled, (12..64).contains(&tick), "{tick}");
        sleep(step).await;
    }
}
