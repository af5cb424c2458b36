//! What people are told who move sessions from another store.

use crate::dev::World;

#[test]
fn a_dry_run_names_what_speaks_against_a_migration() {
    let files = tempfile::tempdir().expect("a directory");
    let world = World::start(100, &["--regions", "na", "--nodes", "1"]);
    let url = format!("file:{}", files.path().display());
    let tried = |namespace: &str| world.done(&["migrate", "start", namespace, "--url", &url, "--dry-run"]).out;

    let empty = tried("default");
    assert!(
        empty.contains("check the directory and --extension") && !empty.contains("Cannot start a migration"),
        "{empty}"
    );
    assert!(tried("nobody").contains("no namespace nobody"));
    assert_eq!(world.answer_at(1, "SET own v"), "+OK");
    assert!(tried("default").contains("namespace default is not empty: it has 1 sessions"));

    world.done(&["namespace", "create", "shop"]);
    world.done(&["migrate", "start", "shop", "--url", &url]);
    let back = world.run(&["migrate", "rollback", "shop", "--to", "1"]);
    back.reports(1, &["can only roll back to an earlier phase"]);
    assert!(!back.err.contains("from phase"), "nothing is foretold that does not happen: {back:?}");
}
