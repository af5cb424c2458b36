//! Several nodes are asked to stop at the same time.

use sojourn_test_kit::{Attended, until};
use std::{process::Stdio, thread::sleep, time::Duration};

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
