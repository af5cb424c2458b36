//! A user's sessions: finding, listing, limiting and ending them. `deploy/examples/tests` does the same through real frameworks.

use sojourn_client::{Client, EndCause, MemoryStore, NewSession, SessionId};
use sojourn_test_kit::{
    cluster::{Cluster, eu, na},
    released, until, until_found,
};

/// The Redis port of the third region.
const APAC: u16 = 201;

fn save(id: &str, user: u32) -> String {
    format!("SET {id} device|i:1;user_id|i:{user}; EX 3600")
}

#[track_caller]
fn expect(cluster: &Cluster, port: u16, replies: &[(&str, &str)]) {
    for (command, reply) in replies {
        assert_eq!(cluster.served_at(port, command), *reply, "{command}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn users_are_found_in_values_in_hashes_and_by_name() {
    let cluster = &crate::spec("na", 1).dev();
    expect(cluster, na(0), &[(&save("early", 7), "+OK"), ("HSET early-hash user_id 7", ":1")]);
    let flags = "namespace set default --framework php --label-paths device=device --max-lifetime 10m --compress true";
    cluster.run(&Vec::from_iter(flags.split(' '))).reports(0, &["--fields auto --user-path user_id"]);
    until("older sessions are indexed", || cluster.served_at(na(0), "SOJOURN.SESSIONS 7") == "*2");
    let ciphertext = format!("SET secret {}", "x".repeat(5_000));
    expect(
        cluster,
        na(0),
        &[
            ("HSET hash user_id 7 cart 1", ":2"),
            ("SOJOURN.SESSIONS 7", "*3"),
            ("HDEL hash user_id", ":1"),
            ("SOJOURN.SETUSER secret 7", ":0"),
            (&ciphertext, "+OK"),
            ("SOJOURN.SETUSER secret 7 device phone", ":1"),
            (&ciphertext, "+OK"),
            ("RENAME secret renamed", "+OK"),
        ],
    );
    cluster.run(&["namespace", "show", "default"]).prints(0, &["known user: 3 of 4"]);

    let client = Client::connect(vec![cluster.at(0)]).await.expect("connected");
    let newest = async || {
        client.user_sessions("7").await.expect("listed").into_iter().find(|it| !it.labels.is_empty()).expect("one")
    };
    let (before, backup) = (newest().await, cluster.data_dir.join("backup").display().to_string());
    assert_eq!((&before.handle, &*before.region, before.labels.len()), (&SessionId::new("renamed").handle(), "na", 1));
    cluster.done(&["backup", &backup]);
    expect(cluster, na(0), &[("DEL renamed", ":1"), ("SET renamed late", "$-1")]);
    cluster.done(&["restore", &backup, "--undelete", "--accept-revived"]);
    expect(cluster, na(0), &[("SET renamed again EX 3600", "+OK")]);
    assert_eq!(newest().await.created_at_ms, before.created_at_ms);
    let ends_at: u64 = cluster.served_at(na(0), "PEXPIRETIME renamed")[1..].parse().expect("a time");
    assert!(ends_at <= before.created_at_ms + 600_000, "the lifetime has restarted");
    expect(cluster, na(0), &[("SOJOURN.REVOKE 7", ":3"), (&save("early", 7), "$-1"), (&save("next", 7), "+OK")]);
    for late in ["MSET early user_id|i:7;", "MSETNX early user_id|i:7;", "COPY next early", "RENAME next early"] {
        assert!(cluster.answer_at(na(0), late).starts_with("-ERR"), "{late}");
    }
    expect(cluster, na(0), &[("EXISTS early", ":0"), ("EXISTS next", ":1")]);

    for client in [client, MemoryStore::new().client()] {
        let mut ids = Vec::new();
        for _ in 0..4 {
            ids.push(client.create(NewSession::new().user("ann")).await.expect("created").id);
        }
        assert_eq!(client.end_user_session("bob", &ids[0].handle()).await, Ok(false));
        assert_eq!(client.end_user_session("ann", &ids[0].handle()).await, Ok(true));
        assert_eq!(client.end_other_sessions("ann", &ids[1]).await, Ok(2));
        let labelled = client.create(NewSession::new().user("ann").label("sid", "1")).await.expect("created").id;
        assert_eq!(client.end_sessions_with_label("ann", "sid", "2").await, Ok(0));
        assert_eq!(client.end_sessions_with_label("ann", "sid", "1").await, Ok(1));
        assert_eq!(client.end_cause(&labelled).await, Ok(Some(EndCause::Logout)));
        assert_eq!(client.end_cause(&ids[1]).await, Ok(None));
        let left = client.user_sessions("ann").await.expect("listed");
        assert_eq!(Vec::from_iter(left.into_iter().map(|session| session.handle)), [ids[1].handle()]);
    }
}

#[test]
fn limits_and_logouts_reach_other_regions_and_areas() {
    let cluster = &crate::spec("na,eu,apac", 1).dev();
    cluster.done(&["region", "areas", "set", "west=na,eu", "east=apac"]);
    cluster.set_default(&[
        ("fields", "auto"),
        ("user_path", "user_id"),
        ("stay", "area"),
        ("max_sessions_per_user", "3"),
    ]);
    for (id, port) in [("a", APAC), ("b", eu(0)), ("c", APAC), ("d", na(0))] {
        expect(cluster, port, &[(&save(id, 7), "+OK")]);
    }
    until("the oldest has ended", || cluster.served_at(APAC, "SOJOURN.ENDED a") == "limit");
    for port in [na(0), eu(0), APAC] {
        until_found("the regions agree", || cluster.served_at(port, "SOJOURN.SESSIONS 7"), |listed| listed == "*3");
    }
    assert!(cluster.served_at(na(0), "SOJOURN.LOGOUT 7 EXCEPT d").starts_with(':'));
    for port in [na(0), eu(0), APAC] {
        ["a", "b", "c"].into_iter().for_each(|id| expect(cluster, port, &[(&save(id, 7), "$-1")]));
        expect(cluster, port, &[("EXISTS a b c", ":0"), ("EXISTS d", ":1")]);
    }
    // The browser comes back in another area, and gets a session for the login form.
    expect(cluster, eu(0), &[("SET c token|i:1; EX 3600", "+OK")]);
    expect(cluster, APAC, &[(&save("c", 7), "$-1")]);
}

/// Saves three sessions for each of these serialized values of `user_id`.
fn save_three(cluster: &Cluster, name: &str, values: &[&str]) {
    for value in values {
        cluster.all(na(0), 3, &format!("SET {name}:{value}{{}} user_id|{value} EX 3600"), "+OK");
    }
}

/// Waits until a limit of one session has been applied to a user who logs in now, and so to all who did before.
fn await_limit(cluster: &Cluster, user: u32) {
    save_three(cluster, "user", &[&format!("i:{user};")]);
    until("the limit is applied", || cluster.served_at(na(0), &format!("SOJOURN.SESSIONS {user}")) == "*1");
}

#[test]
fn the_session_limit_leaves_visitors_alone() {
    let cluster = &crate::spec("na", 1).serve();
    cluster.done(&["namespace", "set", "default", "--framework", "php"]);
    save_three(cluster, "indexed", &["i:0;"]);
    cluster.set_default(&[("guest_ids", "0,guest"), ("max_sessions_per_user", "1")]);
    save_three(cluster, "visitor", &["b:0;", "b:1;", "N;", "i:0;"]);
    await_limit(cluster, 7);
    await_limit(cluster, 8);
    expect(cluster, na(0), &[("DBSIZE", ":17"), ("SOJOURN.SESSIONS false", "*0"), ("SOJOURN.SESSIONS 0", "*3")]);

    // A revocation has to find the sessions of an id that turns out to be a user's.
    cluster.set_default(&[("guest_ids", ""), ("max_sessions_per_user", "none")]);
    until("they are indexed", || cluster.served_at(na(0), "SOJOURN.SESSIONS 0") == "*6");
}

#[test]
#[ignore = "the gate has no time left: run by .ci/full"]
fn the_limit_can_spare_a_device_in_use_and_a_label_selects_sessions() {
    let cluster = &crate::spec("na", 1).serve();
    let flags = "--framework php --label-paths sid=sid --session-eviction lru";
    cluster.done(&Vec::from_iter("namespace set default".split(' ').chain(flags.split(' '))));
    for id in ["phone", "abandoned", "laptop"] {
        expect(cluster, na(0), &[(&format!("SET {id} sid|i:{};user_id|i:7; EX 3600", id.len()), "+OK")]);
    }
    // Times are in ms. The limit comes last, so that it does not race with the use.
    std::thread::sleep(std::time::Duration::from_millis(5));
    expect(cluster, na(0), &[("SET phone sid|i:5;user_id|i:7; EX 3600", "+OK")]);
    // Reads are recorded in tenths of a second. A check reads all sessions, but uses none.
    std::thread::sleep(std::time::Duration::from_millis(200));
    cluster.done(&["namespace", "check", "default"]);
    cluster.set_default(&[("max_sessions_per_user", "2")]);
    until("the limit is applied", || cluster.served_at(na(0), "SOJOURN.ENDED abandoned") == "limit");
    expect(
        cluster,
        na(0),
        &[
            ("SOJOURN.LOGOUT 8 LABEL sid=5", ":0"),
            ("SOJOURN.LOGOUT 7 LABEL sid=5", ":1"),
            ("SOJOURN.ENDED phone", "logout"),
            ("EXISTS laptop", ":1"),
            (&save("phone", 7), "$-1"),
        ],
    );
    assert!(cluster.answer_at(na(0), "SOJOURN.LOGOUT 7 LABEL sid").starts_with("-ERR give the label as"));
    assert_eq!(cluster.first().metric("sojourn_resp_dropped_logins_total").expect("a metric"), 1.0);
}

#[test]
fn visitors_whom_an_earlier_release_took_for_a_user_survive_the_upgrade() -> anyhow::Result<()> {
    if !released::are_available() {
        return Ok(());
    }
    let scratch = tempfile::tempdir()?;
    let mut cluster = crate::spec("na", 1).program(released::sojourn(released::SIXTH, scratch.path())?).serve();
    cluster.done(&["namespace", "set", "default", "--framework", "php"]);
    save_three(&cluster, "visitor", &["b:0;"]);
    expect(&cluster, na(0), &[("SOJOURN.SESSIONS false", "*3")]);
    let region = &mut cluster.regions_mut()[0];
    region.shut_down(0)?;
    region.set_program(0, crate::program().as_ref());
    region.start_node(0)?;
    region.wait_ready()?;

    cluster.set_default(&[("max_sessions_per_user", "1")]);
    await_limit(&cluster, 7);
    await_limit(&cluster, 8);
    expect(&cluster, na(0), &[("SOJOURN.SESSIONS false", "*3")]);
    save_three(&cluster, "visitor", &["b:0;"]);
    expect(&cluster, na(0), &[("SOJOURN.SESSIONS false", "*0"), ("DBSIZE", ":5")]);

    // Nodes of that release would show the label of unreadable sessions.
    expect(&cluster, na(0), &[("SET encrypted ciphertext", "+OK"), ("HSET object user_id a:1:{i:0;i:7;}", ":1")]);
    cluster.run(&["namespace", "show", "default"]).prints(0, &["known user: 2 of 7"]);
    assert!(!cluster.done(&["namespace", "show", "default"]).out.contains("unreadable: "));

    for setting in [["--guest-ids", "0"], ["--session-eviction", "lru"], ["--logout-ack", "users"]] {
        cluster.run(&["namespace", "set", "default", setting[0], setting[1]]).reports(1, &["upgrade finalize"]);
    }
    cluster.done(&["cluster", "upgrade", "finalize"]);
    until("they are labelled", || cluster.done(&["namespace", "show", "default"]).out.contains("unreadable: 2"));
    cluster.set_default(&[("guest_ids", "0")]);
    Ok(())
}
