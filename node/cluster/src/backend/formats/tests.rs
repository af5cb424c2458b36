use super::{frameworks::FRAMEWORKS, setup::Sample, *};
use sojourn_core::{Fields, Kind, Owner, logins::Unreadable, policy::Policy, session_keys::SessionKeys};
use sojourn_proto::wire::FORMAT_VERSION;

/// Lines of a name and a value in hexadecimal, as Python, PHP, msgspec, Ruby and Java wrote it.
const SAMPLES: &str = include_str!("samples.txt");

fn at(value: &[u8], path: &str) -> Option<Found> {
    find(FieldsFormat::Auto, value, path)
}

#[test]
fn paths_are_found_behind_objects_and_decoys() {
    for (name, value) in SAMPLES.lines().filter_map(|line| line.split_once(' ')) {
        let value = hex::decode(value).expect("hexadecimal");
        for (path, text) in [("user", "änn"), ("auth.id", "5000000000"), ("auth.roles.1", "-300")] {
            assert_eq!(at(&value, path), Some(Found::display(text)), "{path} in {name}");
        }
        assert_eq!(at(&value, "auth.paid"), Some(Found::scalar(true)), "{name}");
        assert_eq!(at(&value, "auth"), Some(Found::Object), "{name}");
        for path in ["none", "user.id", "auth.roles.2"] {
            assert_eq!(at(&value, path), Some(Found::Nothing), "{path} in {name}");
        }
        assert_eq!(find(FieldsFormat::Json, &value, "user").is_some(), name == "json");
        for length in 0..value.len() {
            let user = at(&value[..length], "user").unwrap_or(Found::Nothing);
            assert!(user == Found::Nothing || user == Found::display("änn"), "{length} bytes of {name}");
        }
    }
}

#[test]
fn only_a_string_or_an_integer_that_is_no_guest_id_names_a_user() {
    let mut policy = Policy { fields: FieldsFormat::Auto, user_path: "id".to_owned(), ..Policy::default() };
    policy.label_paths.insert("label".to_owned(), "id".to_owned());
    policy.guest_ids.ids.push("0".to_owned());
    let cases: [(&str, [&[u8]; 4]); 9] = [
        ("7", [b"7", b"i:7;", b"\x07", b"K\x07"]),
        ("false", [b"\"false\"", b"s:5:\"false\";", b"\xa5false", b"\x8c\x05false"]),
        ("", [b"false", b"b:0;", b"\xc2", b"\x89"]),
        ("", [b"true", b"b:1;", b"\xc3", b"\x88"]),
        ("", [b"null", b"N;", b"\xc0", b"N"]),
        ("", [b"\"\"", b"s:0:\"\";", b"\xa0", b"\x8c\x00"]),
        ("", [b"0.5", b"d:0.5;", b"\xca\x3f\0\0\0", b"G\x3f\xe0\0\0\0\0\0\0"]),
        ("", [b"0", b"i:0;", b"\x00", b"K\x00"]),
        ("", [b"\"0\"", b"s:1:\"0\";", b"\xa10", b"\x8c\x010"]),
    ];
    for (user, [json, php, message_pack, pickle]) in cases {
        for value in [
            [b"{\"id\":", json, b"}"].concat(),
            [b"id|", php].concat(),
            [b"\x81\xa2id", message_pack].concat(),
            [b"\x80\x04}\x8c\x02id", pickle, b"s."].concat(),
        ] {
            assert!(at(&value, "id").is_some(), "{} is unreadable", value.escape_ascii());
            assert_eq!(&*owner_of_value(&policy, b"id", &value).user, user.as_bytes(), "{}", value.escape_ascii());
        }
        // A field of a hash has no type, so 0.5 may be a string.
        if json != b"0.5" {
            let fields = Fields::from_slices(vec![(b"id".as_slice(), json)]);
            let (whole, changed) =
                (owner_of(&policy, b"id", Kind::Hash, &fields), hash_changes(&policy, b"id", &fields, FORMAT_VERSION));
            assert_eq!(whole.map(|owner| owner.user).as_deref(), Some(user.as_bytes()));
            assert_eq!(changed.and_then(|(user, _)| user).as_deref(), Some(user.as_bytes()));
        }
    }
    assert_eq!(&*owner_of_value(&policy, b"id", b"id|d:7;").user, b"7");
    for (value, label) in [("id|b:0;", "false"), ("id|i:0;", "0"), ("{\"id\":0.5}", "0.5")] {
        assert_eq!(*owner_of_value(&policy, b"id", value.as_bytes()).labels[b"label".as_slice()], *label.as_bytes());
    }
}

#[test]
fn nesting_does_not_hide_the_user() {
    let formats: [[&[u8]; 5]; 4] = [
        [b"{\"a\":", b"[", b"NaN", b"]", b",\"user\":7}"],
        [b"a|", b"a:1:{i:0;", b"N;", b"}", b"user|i:7;"],
        [b"\x82\xa1a", b"\x91", b"\xc0", b"", b"\xa4user\x07"],
        [b"\x80\x04}(\x8c\x01a", b"]", b"N", b"a", b"\x8c\x04userK\x07u."],
    ];
    for [head, open, inner, close, tail] in formats {
        let value = [head, &open.repeat(50_000), inner, &close.repeat(50_000), tail].concat();
        assert_eq!(at(&value, "user"), Some(Found::display(7)));
    }
}

#[test]
fn only_objects_have_scoped_names() {
    assert_eq!(at(b"me|O:1:\"U\":1:{s:5:\"\0*\0id\";i:7;}", "me.id"), Some(Found::display(7)));
    assert_eq!(at(b"me|a:1:{s:5:\"\0*\0id\";i:7;}", "me.id"), Some(Found::Nothing));
}

#[test]
fn a_write_to_a_hash_changes_the_user_only_by_its_field() {
    let policy = Policy { fields: FieldsFormat::Auto, user_path: "auth.id".to_owned(), ..Policy::default() };
    for (name, value, user) in [
        ("auth.id", "ann", Some("ann")),
        ("auth.id", "\"ann\"", Some("ann")),
        ("auth", "{\"id\":7}", Some("7")),
        ("auth", "", Some("")),
        ("cart", "7", None),
    ] {
        let changes = hash_changes(
            &policy,
            b"id",
            &Fields::from_slices(vec![(name.as_bytes(), value.as_bytes())]),
            FORMAT_VERSION,
        );
        assert_eq!(changes.and_then(|(user, _)| user).as_deref(), user.map(str::as_bytes));
    }
}

#[test]
fn the_first_name_of_a_php_session_does_not_change_its_format() {
    for name in [&b"{id}"[..], b" [", b"{\"user\":8}", b"a:0:{}", b"\xde\x80", b"\x80\x04"] {
        assert_eq!(at(&[name, b"|N;user|i:7;"].concat(), "user"), Some(Found::display(7)), "{name:?}");
    }
    assert_eq!(at(b"\x82\xa4user\x07\xa1q\xac|N;user|i:8;", "user"), Some(Found::display(7)));
}

/// Lines of a name, a path, the user there and a value, as Python, PHP with Symfony, Ruby with Rails, and Java wrote it. The path `-`
/// means a field of a hash. The user `-` is absent, and `?` unreadable.
const USERS: &str = include_str!("users.txt");

/// Lines of a framework, a key, a field and a value: what was stored after user 7 had logged in. `-` is empty.
const APPLICATIONS: &str = include_str!("applications.txt");

fn columns(lines: &str) -> impl Iterator<Item = ([&str; 3], Vec<u8>)> {
    lines.lines().map(|line| {
        let [first, second, third, value] = *Vec::from_iter(line.split(' ')) else { panic!("{line}") };
        ([first, second, third], hex::decode(value.trim_start_matches('-')).expect("hexadecimal"))
    })
}

fn reading(user_path: &str) -> Policy {
    Policy { fields: FieldsFormat::Auto, user_path: user_path.to_owned(), ..Policy::default() }
}

/// The user in the notation of [`USERS`].
fn shown(owner: Option<Owner>) -> String {
    match owner {
        Some(owner) if Unreadable::of(&owner).is_some() => "?".to_owned(),
        Some(owner) if !owner.user.is_empty() => String::from_utf8_lossy(&owner.user).into_owned(),
        _ => "-".to_owned(),
    }
}

fn user_of(path: &str, value: &[u8]) -> String {
    shown(match path {
        "-" => owner_of(&reading("field"), b"id", Kind::Hash, &Fields::from_slices(vec![(b"field".as_slice(), value)])),
        path => Some(owner_of_value(&reading(path), b"id", value)),
    })
}

#[test]
fn a_user_is_known_absent_or_unreadable() {
    for ([name, path, user], value) in columns(USERS) {
        assert_eq!(user_of(path, &value), user, "{name}");
    }
    let (longest, too_long) = ("x".repeat(512), format!(r#"{{"id":"{}"}}"#, "x".repeat(513)));
    for (path, value, user) in [
        (
            "id",
            r#"{"id":268169767373285577026247515079068139146,"odd":NaN}"#,
            "268169767373285577026247515079068139146",
        ),
        ("warden.user.user.key.0.0", r#"{"warden":1,"warden.user.user.key":[[7],"salt"]}"#, "7"),
        ("a.b", r#"{"a.b":8,"a":{"b":7}}"#, "7"),
        ("a.b", r#"{"a":"{\"b\":7}"}"#, "7"),
        ("id", &format!(r#"{{"id":"{longest}"}}"#), &longest),
        ("id", &too_long, "?"),
        ("id", r#"{"id":[7]}"#, "?"),
        ("id", r#"{"id":7.5}"#, "?"),
        ("id", r#"{"id":{ }}"#, "-"),
        ("id", "id|R:2;", "?"),
        ("me.id", "me|r:2;", "?"),
        ("id", "[not JSON", "?"),
        ("id", "42", "-"),
        ("id", "", "-"),
        ("-", r#"{"id":7}"#, "?"),
        ("-", "i:7;", "7"),
    ] {
        assert_eq!(user_of(path, value.as_bytes()), user, "{value}");
    }
}

#[test]
fn what_is_nested_too_deeply_to_read_is_not_taken_for_anonymous() {
    let marshal = [b"\x04\x08{\x06:\x06a".as_slice(), &b"[\x06".repeat(50_000), b"0"].concat();
    let array = b"\x75\x72\x00\x02[L\0\0\0\0\0\0\0\0\x02\0\0\x78\x70\0\0\0\x01".as_slice();
    let java = [java::MAGIC, array, &b"\x75\x71\x00\x7e\0\0\0\0\0\x01".repeat(50_000), b"\x70"].concat();
    let own_parent = [java::MAGIC, b"\x73\x72\x00\x01A\0\0\0\0\0\0\0\0\x02\0\0\x78\x71\x00\x7e\0\0"].concat();
    assert_eq!(user_of("user", &[java::MAGIC, array, b"\x70"].concat()), "-");
    for value in [marshal, java, own_parent] {
        assert_eq!(user_of("user", &value), "?");
    }
}

#[test]
fn a_long_label_is_cut_between_characters() {
    let policy = Policy { label_paths: [("name".to_owned(), "name".to_owned())].into(), ..reading("id") };
    let owner = owner_of_value(&policy, b"id", format!(r#"{{"name":"x{}"}}"#, "ä".repeat(300)).as_bytes());
    assert_eq!(*owner.labels[b"name".as_slice()], *format!("x{}", "ä".repeat(255)).as_bytes());
}

#[test]
fn a_write_of_the_users_field_sets_and_removes_the_label() {
    for (value, label) in [(java::MAGIC, "value"), (b"{\"id\":7}", "user"), (b"ann", ""), (b"", "")] {
        let changes = hash_changes(
            &reading("user"),
            b"id",
            &Fields::from_slices(vec![(b"user".as_slice(), value)]),
            FORMAT_VERSION,
        );
        assert_eq!(changes.expect("changed").1.get(Unreadable::LABEL), Some(label.as_bytes()));
    }
}

fn samples_of(framework: &str) -> Vec<Sample> {
    let sample = |id: &str, field: &str, value: &[u8]| {
        let (kind, field) = if field == "-" { (Kind::String, "") } else { (Kind::Hash, field) };
        Sample { id: id.as_bytes().into(), kind, fields: Some(Fields::from_slices(vec![(field.as_bytes(), value)])) }
    };
    let stored = columns(APPLICATIONS).filter(|([name, ..], _)| *name == framework);
    let stored = stored.map(|([_, id, field], value)| sample(id, field, &value));
    let row = br#"{"user_id":7,"userId":7}"#;
    stored.chain([sample("order:1", "-", row), sample("order:2", "-", row), sample("page:/", "-", b"<html>")]).collect()
}

#[test]
fn the_check_and_the_presets_find_each_frameworks_login_and_nothing_else() {
    for framework in FRAMEWORKS {
        let (name, samples) = (framework.name, samples_of(framework.name));
        let suggestion = setup::suggest(&Policy::default(), &samples).expect(name);
        assert_eq!((suggestion.framework, &*suggestion.user_path), (Some(framework), framework.user_path));
        let preset = SessionKeys::parse(&[framework.session_keys, framework.excluded_keys].concat());
        for session_keys in preset.filter(SessionKeys::is_set).into_iter().chain([suggestion.session_keys.clone()]) {
            let policy = Policy { session_keys, ..reading(framework.user_path) };
            let user = |it: &Sample| shown(owner_of(&policy, &it.id, it.kind, it.fields.as_ref().expect("read")));
            assert_eq!(Vec::from_iter(samples.iter().map(user).filter(|user| user != "-")), ["7"], "{name}");
        }
        let printed = Vec::from_iter(setup::groups(Some(&suggestion), &samples).into_keys()).join(" ");
        for Sample { id, .. } in samples.iter().filter(|sample| suggestion.session_keys.matches(&sample.id)) {
            assert!(!printed.contains(&*String::from_utf8_lossy(&id[id.len() - 8..])), "{printed}");
        }
    }
    assert_eq!(setup::suggest(&Policy::default(), &samples_of("only a cache")), None);
}

#[test]
fn the_check_extends_a_path_to_an_id_and_keeps_one_that_works() {
    let fields = Some(Fields::value(br#"{"passport":{"user":{"id":7,"name":"ann"}}}"#.as_slice().into()));
    let samples = [Sample { id: b"sess:1".as_slice().into(), kind: Kind::String, fields }];
    for (present, suggested) in
        [("", "passport.user.id"), ("typo", "passport.user.id"), ("passport.user.name", "passport.user.name")]
    {
        assert_eq!(setup::suggest(&reading(present), &samples).expect("a login").user_path, suggested);
    }
}

proptest::proptest! {
    #[test]
    fn integers_of_any_size_are_printed_in_decimal(number: i128) {
        proptest::prop_assert_eq!(ids::signed_integer(&number.to_le_bytes()), Found::display(number));
    }
}
