use super::{
    cluster::Current,
    export,
    file::SettingsFile,
    plan::{Options, compare},
    secret::Source,
    step::Plan,
};
use crate::cli::residency::tests::staying;
use sojourn_admin::api::{Areas, Namespace, PasswordHashes, Regions, User};
use sojourn_cluster::api::user_secrets::hash_token;
use sojourn_core::RegionId;
use sojourn_gateway::notation::SETTINGS;

const PRUNE: Options = Options { prune: true, leave_area: false, skip_passwords: false };

/// Three regions in two areas; the namespaces `default` and `shop`, which is pinned; the users `ada.l` and `web`.
fn cluster() -> Current {
    let view = staying();
    let state = view.state.as_deref().expect("a world");
    let user = |name: &str, role: &str, grants: &[(&str, &str)]| User {
        user: name.to_owned(),
        role: role.to_owned(),
        grants: grants.iter().map(|(namespace, right)| ((*namespace).to_owned(), (*right).to_owned())).collect(),
        passwords: 1,
        tokens: [("ci".to_owned(), 1)].into(),
        requests_per_s_max: 0,
        connections_max: 7,
    };
    Current {
        regions: Regions::new("eu", RegionId(1), Some(&view)),
        areas: Areas::of(state),
        namespaces: state.namespaces.values().map(|known| Namespace::from(&known.local())).collect(),
        users: vec![user("ada.l", "admin", &[("*", "read")]), user("web", "application", &[("shop", "write")])],
        // The fastest scheme that the comparison knows.
        hashes: PasswordHashes { users: [("web".to_owned(), hash_token(b"old"))].into(), ..PasswordHashes::default() },
        caller: None,
    }
}

fn parse(text: &str) -> anyhow::Result<SettingsFile> {
    SettingsFile::parse("s.toml", text.as_bytes())
}

fn planned(file: &SettingsFile, current: &Current, options: Options) -> anyhow::Result<Plan> {
    let (plan, mistakes) = compare(file, current, options);
    file.check(mistakes).map(|()| plan)
}

fn page(text: &str, options: Options) -> String {
    let plan = parse(text).and_then(|file| planned(&file, &cluster(), options));
    plan.map_or_else(|error| error.to_string(), |plan| plan.page())
}

fn steps(text: &str, options: Options) -> Vec<String> {
    let plan = planned(&parse(text).expect("valid"), &cluster(), options).expect("valid");
    plan.changes.iter().map(|step| format!("{} {}", step.verb, step.object)).collect()
}

#[test]
fn an_export_has_every_setting_and_matches_its_cluster() {
    let mut current = cluster();
    let odd = [("user_path", "a\"b\\c'\nü"), ("guest_ids", "007"), ("max_sessions", "18446744073709551615")];
    current.namespaces[1].settings.extend(odd.map(|(name, value)| (name.to_owned(), value.to_owned())));
    let text = export::text(&current);
    let file = parse(&text).expect("valid");
    assert_eq!(file.namespaces[1].wanted, current.namespaces[1].settings);
    assert_eq!(file.namespaces[1].wanted.len(), SETTINGS.len());
    let plan = planned(&file, &current, PRUNE).expect("valid");
    assert!(plan.changes.is_empty(), "{}", plan.page());
    assert!(text.contains("[users.\"ada.l\"]\npassword = { env = \"USER_ADA_L_PASSWORD\" }\n"), "{text}");
}

#[test]
fn similar_names_get_different_variables() {
    let mut current = cluster();
    current.users[1].user = "ada-l".to_owned();
    assert!(export::text(&current).contains("\"USER_ADA_L_PASSWORD_2\""));
}

#[test]
fn files_saved_on_windows_give_the_same_plan() {
    let text = "[namespaces.blog]\nredact = \"straße\"\n";
    let windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    for bytes in [windows.clone().into_bytes(), windows.encode_utf16().flat_map(u16::to_le_bytes).collect()] {
        let file = SettingsFile::parse("s.toml", &bytes).expect("valid");
        assert_eq!(file.namespaces[0].wanted["redact"], "straße");
    }
    let directory = tempfile::tempdir().expect("a directory");
    std::fs::write(directory.path().join("password"), "\u{feff} secret \r\n").expect("written");
    assert_eq!(Source::File("password".into()).read(directory.path()).as_deref(), Ok(" secret "));
}

#[test]
fn other_spellings_of_a_value_are_no_drift() {
    let text = "[namespaces.shop]\nabsolute-timeout = \"720h\"\nsize_max = 1_048_576\nresidency = \"area\"\nredact = []\n\
                [areas]\neurope = [\"uk\", \"eu\"]\namericas = \"na\"\n";
    assert_eq!(steps(text, Options::default()), [""; 0]);
    let file = parse("[namespaces.a]\nguest_ids = [0, \"x\"]\nlabel_paths = { role = \"user.role\" }").expect("valid");
    assert_eq!(Vec::from_iter(file.namespaces[0].wanted.values()), ["0,x", "role=user.role"]);
}

#[test]
fn each_mistake_is_reported_with_its_line_and_fix() {
    for (text, expected) in [
        (
            "[namespaces.a]\nidle_timout = \"1h\"",
            "s.toml:2: unknown setting `idle_timout`; did you mean `idle_timeout`?",
        ),
        (
            "[namespaces.a]\n\nidle_timeout = 30",
            "s.toml:3: invalid value \"30\" for `idle_timeout`: expected a duration",
        ),
        ("[namespaces.a]\nidle_timeout = 30m", "s.toml:2: a string needs quotes"),
        ("[namespaces.a]\nuser_path = [\"a\", \"b\"]", "s.toml:2: invalid array for `user_path`: expected a path"),
        (
            "[namespaces.a]\nseal = true\nencrypt = false",
            "s.toml:3: `encrypt` is the same setting as the one in line 2",
        ),
        ("[namespaces.\"a b\"]", "s.toml:1: \"a b\" is not a valid namespace name"),
        ("[namespace.a]", "s.toml:1: unknown key `namespace`; use [policy], [areas], [namespaces.NAME]"),
        ("[[namespaces]]\nname = \"a\"", "s.toml:1: `namespaces` must be a table, as in [namespaces.shop]"),
        ("[users.ada.l]\nrole = \"admin\"", "quote a name with a dot"),
        ("[users.a]\nrole = \"root\"", "s.toml:2: invalid value \"root\" for `role`: expected one of application,"),
        ("[users.a]\n[users.a.grants]\nblog = \"read\"", "s.toml:3: the file has no namespace blog"),
        ("[policy]\nlease = \"1h\"", "s.toml:2: invalid value \"1h\" for `lease`: expected a duration from 1s to 10m"),
        ("# nothing\n", "s.toml has no settings"),
    ] {
        let said = page(text, Options::default());
        assert!(said.contains(expected), "{text}\n{said}");
    }
    let said = page("[users.a]\npassword = \"hunter2\"\nconnections = -1", Options::default());
    assert!(said.contains(":2: a password must be a reference") && said.contains(":3: ") && !said.contains("hunter2"));
}

#[test]
fn nothing_is_removed_without_the_flag() {
    let text = "[users.web]\n";
    let kept = "Not in the file, and kept without --prune: the grant of user web for shop, user ada.l, namespace shop, \
                the areas.\nNo changes.\n";
    assert_eq!(page(text, Options::default()), kept);
    assert_eq!(steps(text, PRUNE), ["change user web", "remove user ada.l", "remove namespace shop", "remove areas"]);
    let own = planned(&parse(text).expect("valid"), &Current { caller: Some("ada.l".to_owned()), ..cluster() }, PRUNE);
    assert!(own.is_err_and(|error| error.to_string().contains("would remove ada.l, who runs this command")));
}

#[test]
fn changes_come_in_an_order_that_the_cluster_accepts() {
    let text = "[users.root]\nrole = \"admin\"\n[users.blog]\ngrants = { blog = \"write\" }\n\
                [namespaces.blog]\nstay = \"area\"\ndb = 0\n[namespaces.default]\ndb = 1\n\
                [areas]\nall = [\"na\", \"eu\", \"uk\"]\n[policy]\nkeep_serving = true\n";
    let expected = [
        "change policy",
        "change namespace default",
        "change namespace default",
        "change areas",
        "create namespace blog",
        "create user blog",
        "create user root",
    ];
    assert_eq!(steps(text, Options::default()), expected);
}

#[test]
fn a_password_is_changed_only_if_it_differs() {
    let with = |password: Option<&str>, options| {
        let mut file =
            parse("[users.web]\npassword = { env = \"P\" }\ngrants = { shop = \"write\" }\n[namespaces.shop]");
        let file = file.as_mut().expect("valid");
        file.users[0].password.as_mut().expect("a reference").value = password.map(str::to_owned);
        planned(file, &cluster(), options).expect("valid").page()
    };
    assert!([Some("old"), None].iter().all(|password| with(*password, Options::default()).ends_with("No changes.\n")));
    let rotated = with(Some("hunter2"), Options::default());
    assert!(rotated.contains("password: (hidden) -> (new)\n") && rotated.contains("the previous password of user web"));
    assert!(
        !rotated.contains("hunter2")
            && with(Some("hunter2"), PRUNE).contains("previous password: (valid) -> (removed)")
    );
}

#[test]
fn settings_that_the_cluster_cannot_meet_are_warned_of() {
    let said = page("[namespaces.default]\nack = 3", Options::default());
    assert!(
        said.contains("Warning: namespace default: writes fail because ack requires more remote regions"),
        "{said}"
    );
    let (file, mut two) = (parse("[policy]\nfailover = \"automatic\"").expect("valid"), cluster());
    assert!(planned(&file, &two, Options::default()).expect("valid").warnings.is_empty());
    two.regions.regions.truncate(2);
    assert!(planned(&file, &two, Options::default()).expect("valid").warnings[0].ends_with("this cluster has 2"));
}
