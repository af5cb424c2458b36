//! Two regions in two areas, and a namespace whose sessions stay: no client keeps a copy of which it would not hear.

use crate::{
    raw,
    region::{Region, SOON, connect, live},
};
use sojourn_client::{Client, Error, NewSession, Patch, SessionId};
use sojourn_cluster::backend::Backend;
use sojourn_core::{
    control::Stage,
    policy::{Abroad, ConcurrentSaves, FieldsFormat, Policy, Stay},
    region::DEFAULT_NAMESPACE_NAME,
};
use sojourn_proto::sessions::v1;
use sojourn_test_kit::{Request, eventually};
use std::{
    io::{BufRead, BufReader, Write},
    net::TcpStream,
    time::Duration,
};

fn staying() -> Policy {
    Policy { stay: Stay::Area, ..Policy::default() }
}

#[tokio::test(flavor = "multi_thread")]
async fn sessions_that_stay_are_used_from_another_area() {
    let [na, eu] = Region::start_world([("na", 2), ("eu", 2)]).await;
    let areas = r#"{"areas":{"americas":["na"],"europe":["eu"]}}"#;
    let naming = Request { method: "POST", json: areas, ..Request::get("/v1/regions/areas") };
    eventually("the areas are named", async || naming.send(na.http(0)).is_ok_and(|answer| answer.status == 200)).await;
    set(&na, &eu, staying()).await;
    let (in_na, in_eu) = (connect(&na).await, connect(&eu).await);
    a_near_cache_keeps_only_what_it_hears_of(&na, &in_na, &in_eu).await;
    redis_clients_keep_only_what_they_hear_of(&na, &eu, &in_na).await;
    commands_take_no_session_out_of_its_area(&na, &eu);

    let merging = Policy { fields: FieldsFormat::Json, concurrent_saves: ConcurrentSaves::Merge, ..staying() };
    set(&na, &eu, merging).await;
    saves_are_merged(&na, &eu);

    let id = in_eu.create(NewSession::new()).await.expect("created").id;
    set(&na, &eu, Policy { abroad: Abroad::Refuse, ..staying() }).await;
    let refused = in_na.get(&id).await;
    assert!(matches!(&refused, Err(Error::Refused { text, .. }) if text.contains("eu")), "{refused:?}");
    let refused = na.redis(0, &["GET merged"]).concat();
    assert!(refused.starts_with("-READFAILED ") && refused.contains("eu"), "{refused}");
}

/// Changes the default namespace, and waits until both regions keep to that.
async fn set(na: &Region, eu: &Region, policy: Policy) {
    let known = na.state().namespace(DEFAULT_NAMESPACE_NAME).expect("it exists");
    let policy = Policy { database: na.state().namespaces[&known].policy.database, ..policy };
    na.set_namespace(DEFAULT_NAMESPACE_NAME, policy.clone()).await;
    eu.until(|state| state.namespaces[&known].policy == policy).await;
    let nodes = Vec::from_iter([na, eu].into_iter().flat_map(|region| (0..3).map(|at| region.node(at))));
    eventually("all nodes know that it is done", async || {
        let mut worlds = nodes.iter().map(|node| node.store.world().expect("a world"));
        worlds.all(|world| world.residency.stays(known) && world.world_stage() == Stage::Done)
    })
    .await;
}

async fn a_near_cache_keeps_only_what_it_hears_of(na: &Region, in_na: &Client, in_eu: &Client) {
    let near = na.builder("default").deadline(SOON).near_cache(1 << 20, 10 * SOON).connect().await.expect("connected");
    let own = in_na.create(NewSession::new().field("n", "0")).await.expect("created").id;
    eventually("one of its own area is kept", async || live(&near, &own).await.age_ms > 0).await;
    let abroad = in_eu.create(NewSession::new()).await.expect("created").id;
    is_never_kept(&near, in_eu, &abroad).await;
    assert!(near.token(&abroad).is_some(), "what it has seen is known all the same");
    // Earlier releases keep whatever comes with a token.
    let get = v1::GetRequest { id: abroad.expose().to_vec().into(), ..Default::default() };
    let got = raw::client(na, 0).await.get(raw::request("default", get)).await.expect("read").into_inner();
    assert!(got.session.is_some() && got.token.is_empty(), "{got:?}");

    let refused = in_na.move_session(&own, "eu").await;
    assert!(
        matches!(&refused, Err(Error::Refused { text, .. }) if text.contains("pins the session to its area")),
        "{refused:?}"
    );
    let refused = in_na.move_out_of_area(&own, "mars").await;
    assert!(matches!(&refused, Err(Error::Refused { text, .. }) if text.contains("na, eu")), "{refused:?}");
    // Whoever has written last may move it at once.
    assert_eq!(in_na.move_session(&own, "na").await, Ok(false));
    assert_eq!(in_na.move_out_of_area(&own, "eu").await, Ok(true));
    assert_eq!(live(in_na, &own).await.text("n"), Some("0"));
    eventually("that it has left is told", async || live(&near, &own).await.version.home_epoch > 0).await;
    is_never_kept(&near, in_eu, &own).await;
    na.until_audited(|line| ["session.move", "leave_area", r#""eu""#].iter().all(|word| line.contains(word))).await;
}

async fn is_never_kept(near: &Client, in_eu: &Client, id: &SessionId) {
    for count in ["1", "2", "3"] {
        live(near, id).await;
        in_eu.patch(id, Patch::new().set("n", count)).await.expect("patched");
        assert_eq!(live(near, id).await.text("n"), Some(count));
    }
}

/// A connection in RESP3.
struct Connection(BufReader<TcpStream>);

impl Connection {
    fn to(region: &Region) -> Self {
        let stream = TcpStream::connect(region.resp(0)).expect("connected");
        stream.set_read_timeout(Some(SOON)).expect("set");
        let mut connection = Self(BufReader::new(stream));
        connection.ask("HELLO 3");
        connection
    }

    /// The words of the reply, and of what is pushed right after it.
    fn ask(&mut self, line: &str) -> String {
        self.until_echo(&format!("{line}\r\n")) + &self.until_echo("")
    }

    fn until_echo(&mut self, lines: &str) -> String {
        self.0.get_mut().write_all(format!("{lines}ECHO end\r\n").as_bytes()).expect("written");
        let lines = (&mut self.0).lines().map(|line| line.expect("answered"));
        lines
            .take_while(|line| line != "end")
            .filter(|line| !line.starts_with(['$', '*', '>']))
            .map(|line| line + " ")
            .collect()
    }
}

async fn redis_clients_keep_only_what_they_hear_of(na: &Region, eu: &Region, in_na: &Client) {
    assert_eq!([na.redis(0, &["SET own 1"]), eu.redis(0, &["SET abroad 2"])], [["+OK"], ["+OK"]]);
    let mut tracking = Connection::to(na);
    assert!(tracking.ask("CLIENT TRACKING ON BCAST").contains("uses data residency"));
    assert_eq!(tracking.ask("CLIENT TRACKING ON"), "+OK ");
    assert_eq!(tracking.ask("GET abroad"), "2 invalidate abroad ");
    assert_eq!(tracking.ask("GET nowhere"), "_ invalidate nowhere ", "another area may create it");
    // The node may hear of the first write only now.
    eventually("one of its own area is kept", async || tracking.ask("GET own") == "1 ").await;
    // The node settles its write of `own` with the next one in that shard.
    eventually("it leaves", async || {
        na.redis(0, &["SET a 1", "SET b 1", "SET c 1", "SET d 1"]);
        let (hasty, id) = (Duration::from_secs(2), SessionId::from("own"));
        matches!(tokio::time::timeout(hasty, in_na.move_out_of_area(&id, "eu")).await, Ok(Ok(_)))
    })
    .await;
    eventually("that it has left is told", async || tracking.ask("PING").contains("invalidate own")).await;

    let mut watching = Connection::to(na);
    for (meanwhile, ends) in [("SET abroad 3", "_ "), ("GET abroad", "+OK ")] {
        assert_eq!(watching.ask("WATCH abroad"), "+OK ");
        eu.redis(0, &[meanwhile]);
        assert_eq!(watching.ask("MULTI\r\nSET abroad 4\r\nEXEC"), format!("+OK +QUEUED {ends}"));
    }
    assert_eq!(eu.redis(0, &["GET abroad"]), ["4"]);
}

fn commands_take_no_session_out_of_its_area(na: &Region, eu: &Region) {
    assert_eq!(eu.redis(0, &["SET source 5", "RPUSH list a"]), ["+OK", ":1"]);
    let script = r#"EVAL "return redis.call('RPUSH', KEYS[1], ARGV[1])" 1 list b"#;
    assert_eq!(na.redis(0, &[script, "RPOP list"]), [":2", "b"]);
    // Some of these ids are in the shard of the source, and some are not.
    for number in 0..8 {
        let (new, taken) = (format!("new{number}"), format!("taken{number}"));
        assert_eq!(na.redis(0, &[&format!("COPY source {new}"), &format!("SET {taken} 6")]), [":1", "+OK"]);
        assert!(!na.has_copy(new.as_bytes()), "{new}");
        for command in [format!("COPY source {taken} REPLACE"), format!("RENAME source {taken}")] {
            let refused = na.redis(0, &[&command]).concat();
            assert!(refused.starts_with("-ERR ") && refused.contains("area"), "{command}: {refused}");
        }
    }
    assert!(na.redis(0, &["COPY source other DB 1"]).concat().contains("pinned to its area"));
}

fn saves_are_merged(na: &Region, eu: &Region) {
    assert_eq!(eu.redis(0, &[r#"SET merged '{"a":1}'"#]), ["+OK"]);
    let read = na.redis(0, &["GET merged", "GET merged"]);
    for (read, field) in read.iter().zip(["b", "c"]) {
        let changed = read.replacen('{', &format!(r#"{{"{field}":2,"#), 1);
        assert_eq!(na.redis(0, &[&format!("SET merged '{changed}'")]), ["+OK"]);
    }
    let merged = eu.redis(0, &["GET merged"]).concat();
    assert!([r#""a":1"#, r#""b":2"#, r#""c":2"#].iter().all(|field| merged.contains(field)), "{merged}");
    assert!(!na.has_copy(b"merged"));
}
