//! What other libraries have left in the stores from which sessions move.

use super::{Corpus, Target};
use sojourn_stores::{
    StoreSettings,
    codec::{Coding, Form, Layout, Parts, open, seal},
    files::contents::{Contents, Rules},
    mongo::object::{from_json, to_json},
    redis::address::Address,
};
use std::{str, time::Duration};

pub const TARGETS: &[Target] = &[
    Target::new("codec", "sessions as serializers write them", coded, decode).taking(256 << 20),
    Target::new("sealed", "sealed sessions, which are taken apart", sealed, take_apart),
    Target::new("file", "files of session-file-store", files, read_file),
    Target::new("object", "sessions as MongoDB has them", objects, read_object),
    Target::new("store", "settings of a store: name=value lines", settings, read_settings),
];

const SESSION: &str = r#"{"cookie":{"originalMaxAge":60000,"expires":"2027-01-01T00:00:00.000Z"},"user":"u7","n":1.0}"#;
const SECRET: Option<&str> = Some("a secret of thirty-two letters..");

fn coded() -> Corpus {
    let codings = [Coding::Json, Coding::Base64, Coding::Deflate, Coding::Gzip, Coding::Aes];
    let forms =
        codings.into_iter().flat_map(|coding| ["", "b64:"].map(|marker| Form { marker: marker.to_owned(), coding }));
    let inputs = forms.map(|form| seal(SESSION.as_bytes(), &form, SECRET).into_owned());
    Corpus { inputs: inputs.collect(), words: &["b64:", ":", "=", "-", "_", "{", "H4sI", "eJ"] }
}

/// Whether the text is one that is understood, and not opaque.
fn decode(input: &[u8]) -> bool {
    let opened = open(input, SECRET);
    let sealed = seal(&opened.text, &opened.form, SECRET);
    assert!(open(&sealed, SECRET) == opened, "a session is not read as it was written");
    opened.form != Form::default() || opened.text.starts_with(b"{")
}

fn sealed() -> Corpus {
    let some = |length: usize| vec![0xe9_u8; length];
    let parts =
        Parts { ciphertext: some(200), mac: some(64), nonce: some(12), salt: some(16), tag: some(16), aad: some(20) };
    let inputs = [Layout::Der, Layout::BinaryDer, Layout::Json].map(|layout| layout.write(&parts).into_bytes());
    Corpus { inputs: inputs.into(), words: &["{", "\"Buffer\"", "256", "hIT/////", "BIQ"] }
}

fn take_apart(input: &[u8]) -> bool {
    let Some((layout, parts)) = str::from_utf8(input).ok().and_then(Layout::parse) else { return false };
    assert!(
        Layout::parse(&layout.write(&parts)) == Some((layout, parts)),
        "a sealed session is not read as it was written"
    );
    true
}

const JSON_WORDS: &[&str] = &[
    "\"__lastAccess\":",
    "\"originalMaxAge\":",
    "\"expires\":",
    "1e308",
    "-1e308",
    "null",
    "{",
    "}",
    "{\"$date\":",
    "{\"$oid\":\"\"}",
    "[",
    "]",
    ",",
];

fn files() -> Corpus {
    let file = SESSION.replacen('{', r#"{"__lastAccess":1800000000000,"#, 1);
    Corpus::of_texts(&[&file, r#"{"__lastAccess":1,"cookie":{"originalMaxAge":null}}"#], JSON_WORDS)
}

fn read_file(input: &[u8]) -> bool {
    let rules = Rules { sealer: None, lifetime: Duration::from_secs(3_600) };
    let Ok(text) = str::from_utf8(input) else { return false };
    let Ok(file) = Contents::read(text, &rules) else { return false };
    let deadline = file.deadline(&rules);
    let written = file.write(deadline, &rules);
    let again = written.ok().and_then(|text| Contents::read(&text, &rules).ok()?.into_json().ok());
    assert!(again.is_some(), "a file is not read as it was written");
    deadline.is_some()
}

fn objects() -> Corpus {
    let typed = r#"{"_id":{"$oid":"65a0000000000000000000ff"},"cookie":{"expires":{"$date":"2027-01-01T00:00:00Z"}},"n":[1,{"$numberLong":"7"}]}"#;
    Corpus::of_texts(&[SESSION, typed], JSON_WORDS)
}

fn read_object(input: &[u8]) -> bool {
    let Ok(text) = str::from_utf8(input) else { return false };
    let Ok(object) = from_json(text, None) else { return false };
    let Ok(json) = to_json(&object) else { return false };
    let again = from_json(&json, Some(&object)).and_then(|again| to_json(&again));
    assert!(again.is_ok_and(|again| again == json), "an object is not read as it was written");
    true
}

fn settings() -> Corpus {
    let settings = [
        "url=redis://user@10.0.0.1:6379/2\nprefix=sess:\ntimeout=500ms",
        "url=redis+sentinel://10.0.0.1,[::1]:26379/primary/1\nconnections=5",
        "url=rediss+cluster://a%40b@h:1,h:2\ntimeout=2s\nstringify=no",
        "url=sojourns://10.0.0.1",
    ];
    Corpus::of_texts(
        &settings,
        &["://", "@", "%", "%4", "%ff", ":", ",", "/", "[", "]", "?", "+sentinel", "d", "ms", "\n", "="],
    )
}

/// Only takes the settings apart. Nothing is connected to, and no file with a secret is read.
fn read_settings(input: &[u8]) -> bool {
    let Ok(text) = str::from_utf8(input) else { return false };
    let lines = text.lines().filter_map(|line| line.split_once('='));
    let values = lines.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
    let Ok(settings) = StoreSettings::new(values) else { return false };
    let read = [
        settings.duration("timeout", Duration::ZERO).is_ok(),
        settings.number("connections", 1).is_ok(),
        settings.flag("stringify", true).is_ok(),
        Address::of(&settings).is_ok(),
    ];
    !read.contains(&false)
}
