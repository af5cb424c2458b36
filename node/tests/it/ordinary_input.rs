//! Input that operators give in good faith. The cases share one node.

use sojourn_test_kit::cluster::Cluster;
use std::{fs, os::unix::fs::PermissionsExt};

#[test]
fn commands_accept_it_or_say_what_is_wrong() {
    let world = crate::spec("na", 1).dev();
    backups(&world);
    configurations(&world);
    names(&world);
    version(&world);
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

fn configurations(world: &Cluster) {
    let check = |text: &str| {
        sojourn_test_kit::said(crate::sojourn().args(["config", "check", &file(world, "node.toml", text)]))
    };
    check("log.level = 'warning'").done();
    let garbage = file(world, "garbage", "garbage");
    fs::set_permissions(&garbage, fs::Permissions::from_mode(0o600)).expect("set");
    for (keys, cause) in [
        ("geo.database", "not a MaxMind"),
        ("sealing.keys", "not a valid key file"),
        ("tls.certificate tls.key tls.authority", "certificate"),
        ("client_tls.certificate client_tls.key", "certificate"),
    ] {
        check(&String::from_iter(keys.split(' ').map(|key| format!("{key} = '{garbage}'\n"))))
            .reports(1, &[&garbage, cause]);
    }
    let entry = "members.na-7 = { host = '127.0.0.1', grpc = 9000, resp = 9001, http = 9002, peers = 9003 }";
    let joining = check(&format!("join = '127.0.0.1:8003'\n{entry}")).done();
    assert!(joining.contains("na-7 of region") && joining.contains(":9001 for Redis"), "{joining}");
    assert!(
        !check(&format!("join = '127.0.0.1:9003'\n{entry}")).done().contains("na-7"),
        "the entry is the other node"
    );
}

fn names(world: &Cluster) {
    let import = |id: &str, user: &str| {
        let line = serde_json::json!({ "id": id, "value": "1", "user": user });
        world.done(&["import", &file(world, "line.jsonl", &line.to_string())]);
    };
    import("bystander", "CORPA");
    for (user, typed) in [
        (r"CORP\x41", r"CORP\x41"),
        (r"CORP\xbeth", r"CORP\xbeth"),
        (r"\\host", r"\\host"),
        (r"CORP\x42", r"CORP\\x42"),
        ("a\n", r"a\x0a"),
    ] {
        import(user, user);
        assert_eq!([0, 1].map(|_| world.json(&["session", "revoke", typed])["destroyed"].clone()), [1, 0], "{typed}");
    }
    world.done(&["session", "get", "bystander"]);

    let odd = "odd\x1b[2J\u{9b}\u{202e}";
    import(odd, odd);
    for command in [
        &["session", "list", "--show-ids"][..],
        &["session", "get", odd],
        &["session", "get", odd, "-o", "json"],
        &["export"],
    ] {
        let shown = world.done(command).out;
        assert!(shown.contains("odd") && !shown.contains(['\x1b', '\u{9b}', '\u{202e}']), "{command:?}: {shown:?}");
    }
}

fn version(world: &Cluster) {
    let printed = sojourn_test_kit::said(crate::sojourn().arg("--version")).done();
    assert_eq!(printed.trim(), concat!("sojourn ", env!("BUILD_VERSION")));
    assert_eq!(
        printed.split_whitespace().nth(1),
        Some(env!("CARGO_PKG_VERSION")),
        "packages take their version from it"
    );
    assert_eq!(world.get("/v1/status")["members"][0]["version"], env!("BUILD_VERSION"));
}
