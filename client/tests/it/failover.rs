//! Retries are applied once, whatever dies meanwhile.

use crate::{
    raw::{self, bytes, request},
    region::{Region, SOON, connect_hasty, live},
};
use sojourn_client::{Client, Error, Filter, NewSession, Put, SessionId};
use sojourn_core::policy::Policy;
use sojourn_proto::sessions::{detail_of, v1};
use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};
use tonic::{Response, Status};

/// Counts in one session until told to stop, alone, so that there is never a conflict unless a write was applied twice; answers
/// how often it was acknowledged.
async fn count_up(client: Client, id: SessionId, stop: Arc<AtomicBool>) -> u64 {
    let mut count = 0;
    let mut version = live(&client, &id).await.version;
    while !stop.load(Ordering::Relaxed) {
        let next = Put::new().field("count", (count + 1).to_string()).if_version(version);
        version = client.put(&id, next).await.expect("acknowledged in time and applied once").version;
        count += 1;
    }
    count
}

#[tokio::test]
async fn every_acknowledged_count_is_found_while_nodes_die_and_return() {
    let mut region = Region::start_sharded(4).await;
    region.create_namespace("c", Policy::default()).await;
    let client = region.builder("c").deadline(SOON).connect().await.expect("connected");
    let stop = Arc::new(AtomicBool::new(false));
    let mut counters = Vec::new();
    for _ in 0..8 {
        let id = client.create(NewSession::new().field("count", "0")).await.expect("created").id;
        counters.push((id.clone(), tokio::spawn(count_up(client.clone(), id, stop.clone()))));
    }
    for shard in 0..3 {
        tokio::time::sleep(Duration::from_millis(300)).await;
        let leader = region.leader(shard);
        region.kill(leader);
        tokio::time::sleep(Duration::from_millis(700)).await;
        region.start_node(leader).await;
    }
    stop.store(true, Ordering::Relaxed);
    for (id, counter) in counters {
        let count = counter.await.expect("no conflict");
        let session = live(&client, &id).await;
        assert_eq!(session.text("count"), Some(&*count.to_string()));
        assert!(count > 0);
    }
}

/// Sends the same again as long as that is the advice.
async fn until_answered<T>(ask: impl AsyncFn() -> Result<Response<T>, Status>) -> T {
    let deadline = Instant::now() + SOON;
    loop {
        match ask().await {
            Ok(answer) => return answer.into_inner(),
            Err(status) => {
                let advice = detail_of(&status).expect("a detail");
                assert!(advice.retryable && Instant::now() < deadline, "{status}");
                tokio::time::sleep(Duration::from_millis(advice.retry_after_ms)).await;
            }
        }
    }
}

async fn created(region: &Region, node: usize, create: &v1::CreateRequest) -> v1::CreateResponse {
    let node = raw::client(region, node).await;
    until_answered(async || node.clone().create(request("r", create.clone())).await).await
}

#[tokio::test]
async fn a_repeated_create_is_the_same_session_through_every_node_and_leader() {
    let mut region = Region::start_sharded(1).await;
    region.create_namespace("r", Policy::default()).await;
    let client = region.builder("r").connect().await.expect("connected");
    let topology = raw::client(&region, 0).await.topology(request("r", v1::TopologyRequest {})).await;
    let create = v1::CreateRequest {
        request: Some(v1::RequestId { origin: 5, sequence: 1, settled: 1 }),
        fields: vec![v1::Field { name: bytes("a"), value: bytes("1") }],
        made_at_ms: Some(topology.expect("a map").into_inner().now_ms),
        ..Default::default()
    };
    let mut answers = Vec::new();
    for node in 0..3 {
        answers.push(created(&region, node, &create).await);
    }
    let leader = region.leader(0);
    region.kill(leader);
    let living = (leader + 1) % 3;
    answers.push(created(&region, living, &create).await);
    let first = answers[0].clone();
    assert!(answers.iter().all(|answer| *answer == first));
    assert_eq!(client.count(Filter::all()).await.expect("counted").sessions, 1);

    // Renaming once and again is the same too.
    let rename = v1::RenameRequest {
        request: Some(v1::RequestId { origin: 5, sequence: 2, settled: 2 }),
        id: first.id,
        ..Default::default()
    };
    let node = raw::client(&region, living).await;
    let rename = async || node.clone().rename(request("r", rename.clone())).await;
    assert_eq!(until_answered(&rename).await, until_answered(&rename).await);
    // What was settled is not applied late.
    let late = node.clone().create(request("r", create)).await;
    assert!(late.is_err() || client.count(Filter::all()).await.expect("counted").sessions == 1);
}

#[tokio::test]
async fn without_a_quorum_calls_end_by_their_deadline_and_go_on_when_it_is_back() {
    let mut region = Region::start_sharded(1).await;
    region.create_namespace("q", Policy::default()).await;
    let hasty = connect_hasty(region.builder("q").deadline(Duration::from_secs(1))).await;
    let patient = region.builder("q").connect().await.expect("connected");
    let id = patient.create(NewSession::new().field("a", "1")).await.expect("created").id;
    let leader = region.leader(0);
    let (one, other) = ((leader + 1) % 3, (leader + 2) % 3);
    region.kill(one);
    region.kill(other);
    // `timeout` polls the call first, so the call's own deadline wins even if this process was paused beyond both.
    let ended = tokio::time::timeout(Duration::from_secs(3), hasty.put(&id, Put::new().field("a", "2"))).await;
    assert!(matches!(ended, Ok(Err(Error::Unavailable { .. }))), "{ended:?}");

    let begun = Instant::now();
    let mut caller = raw::client(&region, leader).await;
    // On a busy machine an answer may come too late now and then: the caller has given up by itself.
    let (status, detail) = loop {
        let mut message = request("q", v1::TouchRequest { request: None, id: bytes("any") });
        message.set_timeout(Duration::from_millis(600));
        let status = caller.touch(message).await.expect_err("no quorum");
        assert!(begun.elapsed() < SOON, "no detail comes in time: {status}");
        if let Some(detail) = detail_of(&status) {
            break (status, detail);
        }
    };
    assert!(detail.retryable && detail.reason() == v1::Reason::Deadline, "{status}");

    region.revive(one).await;
    patient.put(&id, Put::new().field("a", "3")).await.expect("written");
    assert_eq!(live(&patient, &id).await.text("a"), Some("3"));
}
