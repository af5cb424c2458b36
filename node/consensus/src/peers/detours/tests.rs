use super::*;
use crate::peers::{
    CallError, Reply, Rpc, RpcOptions, Service,
    simulated::{SimulatedNetwork, Weather},
};
use sojourn_storage::env::{
    simulate,
    simulated::{SimulatedDisk, VirtualEnv},
};
use tokio::time::Instant;

const PATIENCE: Duration = Duration::from_secs(5);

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

/// One node in each of three regions that are 40 ms apart. Those of the regions in `earlier` know no detours.
async fn world(earlier: &[u16]) -> (SimulatedNetwork, [Node; 3]) {
    simulate(1);
    let (network, env) = (SimulatedNetwork::far(), VirtualEnv::on(&SimulatedDisk::new(1)));
    network.set_weather(Weather { delay_us_min: 38_000, delay_us_max: 42_000, ..Weather::default() });
    let number = |region| RemoteRoster::number(RegionId(region), NodeId(1));
    let nodes = [0, 1, 2].map(|region| {
        let (id, roster, echo) = (number(region), Arc::<RemoteRoster>::default(), Arc::<Echo>::default());
        let direct: Arc<dyn Network> = Arc::new(network.node(id));
        let detours = (!earlier.contains(&region)).then(|| Detours::new(env.clone(), direct.clone(), roster.clone()));
        let rpc =
            Rpc::new(env.clone(), detours.clone().map_or(direct, |detours| Arc::new(detours)), RpcOptions::default());
        rpc.serve(echo.clone());
        network.attach(id, Some(detours.map_or(rpc.receiver(), |detours| detours.receiver(rpc.receiver()))));
        (0..3).filter(|other| *other != region).for_each(|other| rpc.keep_open(number(other)));
        Node { id, rpc, roster, echo }
    });
    for _probe in 0..20 {
        call(&nodes[0], &nodes[1]).await.expect("nothing is cut");
        sleep(PROBE_PAUSE).await;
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
    for (there, back) in [(true, true), (true, false), (false, true)] {
        let (network, [na, eu, _apac]) = world(&[]).await;
        let sent: Vec<Bytes> = (0..1_500u32).map(|number| number.to_le_bytes().to_vec().into()).collect();
        for (number, body) in sent.iter().enumerate() {
            // The second cut is so long that connections break.
            let is_cut = (100..200).contains(&number) || (300..1_200).contains(&number);
            network.hush(na.id, eu.id, is_cut && there);
            network.hush(eu.id, na.id, is_cut && back);
            na.rpc.notify(eu.id, Lane::Bulk, 1, &[body]);
            sleep(Duration::from_millis(10)).await;
            assert!(eu.echo.0.lock().len() + 80 > number, "nothing takes longer than 0.8 s");
            if number == 1_000 {
                assert_eq!(na.roster.detours(), [(RegionId(1), RegionId(2))].into());
            }
        }
        sleep(PATIENCE).await;
        assert_eq!(*eu.echo.0.lock(), sent);
        assert_eq!(na.roster.detours(), BTreeMap::new());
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
fn a_detour_is_not_left_for_a_link_that_is_too_slow_for_calls() {
    let (mut route, detour) = (Route::new(1), Way::Through(NodeId(3)));
    route.hear(detour, [0; 2], (0, 160));
    route.hear(Way::Direct, [0; 2], (0, 4_000));
    assert_eq!(route.way, detour);
    route.hear(Way::Direct, [0; 2], (4_000, 4_300));
    assert_eq!(route.way, Way::Direct);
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
async fn a_jump_in_delay_costs_no_detour() {
    let (network, [na, eu, _apac]) = world(&[]).await;
    network.set_weather(Weather { delay_us_min: 400_000, delay_us_max: 400_000, ..Weather::default() });
    let calls = (0..40).map(async |number| {
        sleep(Duration::from_millis(50) * number).await;
        call(&na, &eu).await.expect("an answer")
    });
    let longest = futures::future::join_all(calls).await.into_iter().max();
    assert!(longest < Some(Duration::from_millis(850)), "{longest:?}");
}
