use super::*;
use crate::peers::{
    CallError, RemoteRoster, Reply, Rpc, RpcOptions, Service,
    simulated::{SimulatedNetwork, Weather},
};
use sojourn_core::RegionId;
use sojourn_storage::env::{
    simulate,
    simulated::{SimulatedDisk, VirtualEnv},
};

const PATIENCE: Duration = Duration::from_secs(5);

fn ms(count: u64) -> Duration {
    Duration::from_millis(count)
}

/// Answers requests with their bodies, and writes down all that comes with a service's number.
#[derive(Default)]
struct Echo(Mutex<Vec<Bytes>>);

impl Service for Echo {
    fn handle(&self, _from: NodeId, service: u8, body: Bytes, reply: Reply) {
        if service == 1 {
            self.0.lock().push(body.clone());
            reply.send(&[&body]);
        }
    }
}

struct Node {
    id: NodeId,
    rpc: Rpc,
    roster: Arc<RemoteRoster>,
    echo: Arc<Echo>,
}

/// One node in each of three regions that are 40 ms apart. Those of the regions in `earlier` have no link layer.
async fn world(earlier: &[u16]) -> (SimulatedNetwork, [Node; 3]) {
    start(Scope::Remote, if earlier.is_empty() { PACKETS_SINCE } else { PACKETS_SINCE - 1 }, earlier).await
}

async fn start<const N: usize>(scope: Scope, format: u8, earlier: &[u16]) -> (SimulatedNetwork, [Node; N]) {
    simulate(1);
    let (network, env) = (SimulatedNetwork::far(), VirtualEnv::on(&SimulatedDisk::new(1)));
    if scope == Scope::Remote {
        network.set_weather(Weather { delay_us_min: 38_000, delay_us_max: 42_000, ..Weather::default() });
    }
    let written = WrittenFormat::default();
    written.learn(format);
    let number = |index: usize| match scope {
        Scope::Local => NodeId(index as u64),
        Scope::Remote => RemoteRoster::number(RegionId(index as u16), NodeId(1)),
    };
    let nodes: [Node; N] = std::array::from_fn(|index| {
        let (id, roster, echo) = (number(index), Arc::<RemoteRoster>::default(), Arc::<Echo>::default());
        let (direct, links) =
            (Arc::new(network.node(id)), LinkOptions { scope, may_relay: true, health: roster.links.clone() });
        let rpc = match earlier.contains(&(index as u16)) {
            true => Rpc::new(env.clone(), direct, RpcOptions::default()),
            false => Rpc::over_links(env.clone(), direct, RpcOptions::default(), links),
        };
        rpc.follow_format(&written);
        rpc.serve(echo.clone());
        network.attach(id, Some(rpc.receiver()));
        (0..N).filter(|other| *other != index).for_each(|other| rpc.keep_open(number(other)));
        Node { id, rpc, roster, echo }
    });
    for _probe in 0..20 {
        call(&nodes[0], &nodes[1]).await.expect("nothing is cut");
        sleep(ms(150)).await;
    }
    nodes[1].echo.0.lock().clear();
    (network, nodes)
}

/// How long a call takes.
async fn call(from: &Node, to: &Node) -> Result<Duration, CallError> {
    let began = Instant::now();
    from.rpc.call(to.id, Lane::Fast, 1, &[b"hello"], PATIENCE).await.map(|_| began.elapsed())
}

#[tokio::test(start_paused = true)]
async fn a_silent_link_loses_repeats_and_reorders_nothing() {
    let cuts = [(true, true), (true, false), (false, true)];
    for (format, (there, back)) in [13, 14].into_iter().flat_map(|format| cuts.map(|cut| (format, cut))) {
        let (network, [na, eu, _apac]) = start(Scope::Remote, format, &[]).await;
        let sent: Vec<Bytes> = (0..1_500u32).map(|number| number.to_le_bytes().to_vec().into()).collect();
        for (number, body) in sent.iter().enumerate() {
            // The second cut is so long that connections break.
            let is_cut = (100..200).contains(&number) || (300..1_200).contains(&number);
            network.hush(na.id, eu.id, is_cut && there);
            network.hush(eu.id, na.id, is_cut && back);
            na.rpc.notify(eu.id, Lane::Bulk, 1, &[body]);
            // The heartbeat that any stream has beside it.
            if number % 25 == 0 {
                na.rpc.notify(eu.id, Lane::Fast, 2, &[]);
            }
            sleep(Duration::from_millis(10)).await;
            assert!(eu.echo.0.lock().len() + 80 > number, "nothing takes longer than 0.8 s");
            if number == 1_000 {
                assert_eq!(na.roster.relays(), [(RegionId(1), RegionId(2))].into());
            }
        }
        sleep(PATIENCE).await;
        assert_eq!(*eu.echo.0.lock(), sent);
        assert_eq!(na.roster.relays(), BTreeMap::new());
    }
}

#[tokio::test(start_paused = true)]
async fn calls_go_around_a_cut_and_directly_again_after_it() {
    for cut in [SimulatedNetwork::hush, SimulatedNetwork::cut] {
        let (network, [na, eu, _apac]) = world(&[]).await;
        cut(&network, na.id, eu.id, true);
        cut(&network, eu.id, na.id, true);
        let began = Instant::now();
        while call(&na, &eu).await.is_err() {
            sleep(Duration::from_millis(10)).await;
        }
        assert!(began.elapsed() < Duration::from_secs(1), "{:?}", began.elapsed());
        for _call in 0..100 {
            assert_eq!(call(&na, &eu).await.map(|took| (took.as_millis() + 20) / 40), Ok(4));
        }
        network.heal();
        sleep(Duration::from_secs(6)).await;
        assert_eq!(call(&eu, &na).await.map(|took| (took.as_millis() + 20) / 40), Ok(2));
    }
}

#[tokio::test(start_paused = true)]
async fn a_flapping_link_stalls_calls_only_once() {
    let (network, [na, eu, _apac]) = world(&[]).await;
    let calls = (0..300).map(async |number| {
        sleep(Duration::from_millis(100) * number).await;
        let is_cut = number % 25 < 17;
        network.hush(na.id, eu.id, is_cut);
        network.hush(eu.id, na.id, is_cut);
        call(&na, &eu).await.expect("an answer")
    });
    let longest = futures::future::join_all(calls).await.into_iter().skip(10).max();
    assert!(longest < Some(Duration::from_millis(200)), "{longest:?}");
}

#[test]
fn a_relay_is_not_left_for_a_link_that_is_too_slow_for_calls() {
    let (began, relay) = (Instant::now(), Path::Relay(NodeId(3)));
    let mut choice = path::PathChoice::new(began);
    let answers = [(relay, 0, 160), (Path::Direct, 0, 4_000), (Path::Direct, 4_000, 4_300)];
    let chosen = answers.map(|(path, sent_ms, now_ms)| {
        choice.on_answer(path, began + ms(sent_ms), ms(400), began + ms(now_ms));
        choice.path
    });
    assert_eq!(chosen, [relay, relay, Path::Direct]);
}

#[tokio::test(start_paused = true)]
async fn a_peer_that_has_ended_is_reported_at_once() {
    let (network, [na, eu, _apac]) = world(&[]).await;
    network.attach(eu.id, None);
    for _call in 0..50 {
        let began = Instant::now();
        assert_eq!(call(&na, &eu).await, Err(CallError::Unreachable(eu.id.0)));
        assert!(began.elapsed() < Duration::from_millis(50));
        sleep(Duration::from_millis(100)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn earlier_builds_are_reached_directly_and_take_no_frames_of_others_for_their_own() {
    for earlier in [1, 2] {
        let (network, [na, eu, apac]) = world(&[earlier]).await;
        assert!(call(&na, &eu).await.is_ok() && call(&eu, &na).await.is_ok());
        network.hush(na.id, eu.id, true);
        assert_eq!(call(&na, &eu).await, Err(CallError::TimedOut(eu.id.0)));
        assert_eq!(*apac.echo.0.lock(), Vec::<Bytes>::new());
    }
}

#[tokio::test(start_paused = true)]
async fn a_jump_in_delay_costs_no_relay() {
    let (network, [na, eu, _apac]) = world(&[]).await;
    network.set_weather(Weather { delay_us_min: 400_000, delay_us_max: 400_000, ..Weather::default() });
    let calls = (0..40).map(async |number| {
        sleep(Duration::from_millis(50) * number).await;
        call(&na, &eu).await.expect("an answer")
    });
    let longest = futures::future::join_all(calls).await.into_iter().max();
    assert!(longest < Some(Duration::from_millis(850)), "{longest:?}");
}

#[tokio::test(start_paused = true)]
async fn forgotten_connections_are_redialled_and_fail_no_call() {
    for scope in [Scope::Local, Scope::Remote] {
        let (network, [na, eu]) = start(scope, 14, &[]).await;
        network.forget_connections(na.id);
        let calls = (0..40_u8).map(async |number| {
            sleep(ms(50) * number.into()).await;
            let answers = [(&na, &eu, Lane::Fast), (&eu, &na, Lane::Bulk)]
                .map(|(from, to, lane)| from.rpc.call(to.id, lane, 1, &[&[number]], ms(2_500)));
            futures::future::try_join_all(answers).await.expect("answers");
        });
        futures::future::join_all(calls).await;
        for node in [na, eu] {
            assert_eq!(node.echo.0.lock().concat(), Vec::from_iter(0..40));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_link_that_drops_large_packets_stays_relayed_until_it_is_repaired() {
    for lane in Lane::ALL {
        let (network, [na, eu, _apac]) = world(&[]).await;
        network.drop_large_packets(na.id, eu.id);
        for limit in [ms(3_000)].into_iter().chain([ms(200); 100]) {
            let began = Instant::now();
            assert!(na.rpc.call(eu.id, lane, 1, &[&[7; 40_000]], limit).await == Ok(vec![7; 40_000].into()));
            assert!(began.elapsed() <= limit);
        }
        assert_eq!(na.roster.relays(), [(RegionId(1), RegionId(2))].into());
        network.heal();
        sleep(ms(15_000)).await;
        assert_eq!(na.roster.relays(), BTreeMap::new());
    }
}

#[tokio::test(start_paused = true)]
async fn without_a_relay_such_a_link_is_reported_as_stalled() {
    let (network, [na, eu]) = start(Scope::Remote, 14, &[]).await;
    network.drop_large_packets(na.id, eu.id);
    assert!(na.rpc.call(eu.id, Lane::Bulk, 1, &[&[7; 40_000]], PATIENCE).await.is_err());
    assert!(na.rpc.link(eu.id).is_some_and(|link| link.stalled_since.is_some()));
    assert!(call(&na, &eu).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn a_bulk_call_outlasts_its_timeout_while_bytes_arrive_and_resumes_on_a_new_connection() {
    let (network, [na, eu]) = start(Scope::Remote, 14, &[]).await;
    network.set_bandwidth(Some(100_000));
    let (body, began) = (Vec::from_iter((0..1_000_000_u32).map(|at| (at % 251) as u8)), Instant::now());
    let fault = async {
        sleep(ms(8_000)).await;
        network.forget_connections(na.id);
    };
    let (answer, ()) = tokio::join!(na.rpc.call(eu.id, Lane::Bulk, 1, &[&body], PATIENCE), fault);
    assert!(answer == Ok(body.into()));
    assert!(began.elapsed() < ms(26_000), "{:?}", began.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_broken_link_inside_a_region_is_relayed() {
    let (network, [one, two, three]) = start(Scope::Local, 14, &[]).await;
    network.hush(one.id, two.id, true);
    network.hush(two.id, one.id, true);
    for limit in [ms(1_000)].into_iter().chain([ms(20); 100]) {
        let took = call(&one, &two).await.expect("an answer");
        assert!(took < limit, "{took:?}");
        sleep(ms(100)).await;
    }
    assert_eq!(one.rpc.link(two.id).and_then(|link| link.relay).map(|(relay, _)| relay), Some(three.id));
}

#[tokio::test(start_paused = true)]
async fn silence_is_recorded_soon_and_only_while_it_lasts() {
    for format in [13, 14] {
        let (network, [na, eu]) = start(Scope::Remote, format, &[]).await;
        let unanswered = || na.rpc.link(eu.id).expect("a link").unanswered_since.map(|since| since.elapsed());
        for (is_idle, noticed_within) in [(true, ms(2_000)), (false, ms(150))] {
            network.hush(eu.id, na.id, true);
            if !is_idle {
                na.rpc.notify(eu.id, Lane::Fast, 2, &[]);
            }
            sleep(noticed_within + ms(1_000)).await;
            assert!(unanswered() >= Some(ms(1_000)));
            network.heal();
            sleep(ms(500)).await;
            for _look in 0..100 {
                assert!(unanswered() < Some(ms(280)));
                sleep(ms(30)).await;
            }
        }
    }
}
