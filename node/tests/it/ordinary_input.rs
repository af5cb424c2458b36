//! Input that operators give in good faith. The cases share one node.

use sojourn_test_kit::cluster::Cluster;
use std::fs;

#[test]
fn commands_accept_it_or_say_what_is_wrong() {
    let world = crate::spec("na", 1).dev();
    backups(&world);
}

fn file(world: &Cluster, name: &str, contents: &str) -> String {
    let path = world.data_dir.join(name);
    fs::write(&path, contents).expect("written");
    path.display().to_string()
}

fn backups(world: &Cluster) {
    world.run(&["backup", "gs://b/x/"]).reports(1, &["gs:// is not supported", "s3://"]);
    let dump = file(world, "dump.rdb", "REDIS0011");
    world.run(&["restore", &dump]).reports(1, &["Redis dump", "sojourn migrate"]);
    let [one, two] = ["1.sojourn", "2.sojourn"].map(|name| file(world, name, ""));
    for backup in [&one, &two] {
        world.done(&["backup", backup]);
    }
    let verify = |files: [&str; 2]| sojourn_test_kit::said(crate::sojourn().args(["backup", "verify"]).args(files));
    assert_eq!(verify([&one, &two]).done().matches("is complete").count(), 2);
    let mixed = verify([&dump, &two]);
    assert!(mixed.code == 1 && mixed.out.contains("2.sojourn is complete"), "{mixed:?}");
}
