use super::*;

/// Lines of a name and a value in hexadecimal, as Python, PHP and msgspec wrote it.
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
            let user = at(&value[..length], "user").map(Found::into_label).unwrap_or_default();
            assert!(user.is_empty() || *user == *"änn".as_bytes(), "{length} bytes of {name}");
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
            assert_eq!(&*owner_of_value(&policy, &value).user, user.as_bytes(), "{}", value.escape_ascii());
        }
        // A field of a hash has no type, so 0.5 may be a string.
        if json != b"0.5" {
            let fields = Fields::from_slices(vec![(b"id".as_slice(), json)]);
            let (whole, changed) = (owner_of(&policy, Kind::Hash, &fields), hash_changes(&policy, &fields));
            assert_eq!(whole.map(|owner| owner.user).as_deref(), Some(user.as_bytes()));
            assert_eq!(changed.and_then(|(user, _)| user).as_deref(), Some(user.as_bytes()));
        }
    }
    assert_eq!(&*owner_of_value(&policy, b"id|d:7;").user, b"7");
    for (value, label) in [("id|b:0;", "false"), ("id|i:0;", "0"), ("{\"id\":0.5}", "0.5")] {
        assert_eq!(*owner_of_value(&policy, value.as_bytes()).labels[b"label".as_slice()], *label.as_bytes());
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
        let changes = hash_changes(&policy, &Fields::from_slices(vec![(name.as_bytes(), value.as_bytes())]));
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
