//! Nodes are asked to stop: several at the same time, or one with a busy client.

use super::terminate;
use sojourn_test_kit::{
    Attended,
    client::resp::{Client, Reply},
    cluster::na,
    until,
};
use std::{
    process::Stdio,
    thread::{scope, sleep},
    time::Duration,
};

#[test]
fn only_one_node_is_told_that_it_can_stop_unless_all_wait() {
    let world = crate::spec("na", 3).dev();
    let hook = |node: u16| {
        let mut hook = crate::sojourn();
        hook.args(["cluster", "ok-to-stop", "--wait", "--unless-all-wait", "1s", "--node", &world.at(10 * node + 2)]);
        Attended::start(hook.stdout(Stdio::null()))
    };
    let has_passed =
        |hook: &mut Attended| hook.0.try_wait().expect("a status").inspect(|it| assert!(it.success())).is_some();
    let mut hooks = [hook(0), hook(1)];
    until("one may stop", || hooks.iter_mut().any(has_passed));
    sleep(Duration::from_secs(4));
    assert!(!hooks.iter_mut().all(has_passed));

    let passed = hooks.iter_mut().position(has_passed).expect("one");
    world.dev(&["kill", &format!("na-{passed}")]).done();
    let mut last = hook(2);
    until("all may stop", || has_passed(&mut last) && hooks.iter_mut().all(has_passed));
}

/// A node drains for longer than a long pause lasts, after which it would refuse these saves.
#[test]
#[ignore = "waits for a drain: run by .ci/full"]
fn a_draining_node_accepts_saves_under_keys_that_others_have_deleted() {
    let world = crate::spec("na", 3).dev();
    assert_eq!(world.answer_at(na(0), "SET sess:1 first EX 3600"), "+OK");
    let [mut draining, mut other] = [0, 1].map(|node| {
        let address = ([127, 0, 0, 1], world.base_port + na(node)).into();
        Client::connect(address, Duration::from_secs(30)).expect("connected")
    });
    assert_eq!(draining.get("sess:1").expect("a reply").as_deref(), Some("first"));
    scope(|scope| {
        scope.spawn(move || {
            // Until the node closes the connection.
            while let Ok(reply) = draining.call(&[b"SET", b"sess:1", b"next", b"EX", b"3600"]) {
                assert_eq!(reply, Reply::Okay);
                other.until_answered(&[b"DEL", b"sess:1"]).expect("a reply");
            }
        });
        terminate(&world, 0);
    });
}
