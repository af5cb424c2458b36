//! How operators write durations, sizes, settings and bytes.

use super::{Corpus, Target};
use sojourn_core::policy::Policy;
use sojourn_gateway::notation::{
    SETTINGS, about, about_bytes, change, escape, parse_duration, parse_size, show_duration, show_size, unescape,
};
use sojourn_resp::codec::integer;
use std::str;

pub const TARGETS: &[Target] = &[
    Target::new("duration", "durations such as 1h30m", durations, |input| {
        comes_back(input, parse_duration, |ms| {
            about(*ms);
            show_duration(*ms)
        })
    }),
    Target::new("size", "sizes such as 100KiB", sizes, |input| {
        comes_back(input, parse_size, |bytes| {
            about_bytes(*bytes);
            show_size(*bytes)
        })
    }),
    Target::new("integer", "whole numbers, as Redis reads them", integers, |input| {
        comes_back(input, |text| integer(text.as_bytes()), |number: &i64| number.to_string())
    }),
    Target::new("setting", "settings of namespaces: name=value", settings, set),
    Target::new("escape", "bytes that are written as text", texts, write_escaped),
];

/// Reads a text, and panics unless the value is the same once it is written and read again.
fn comes_back<T: PartialEq>(input: &[u8], read: fn(&str) -> Option<T>, write: fn(&T) -> String) -> bool {
    let Some(value) = str::from_utf8(input).ok().and_then(read) else { return false };
    let written = write(&value);
    assert!(read(&written) == Some(value), "{written:?} is not read as it was written");
    true
}

fn durations() -> Corpus {
    Corpus::of_texts(&["0", "500ms", "1h30m", "14d", "2w3d4h5m6s7ms"], &["w", "d", "h", "m", "s", "ms", " ", "-"])
}

fn sizes() -> Corpus {
    Corpus::of_texts(&["0", "4096", "100KiB", "1 MiB", "3TiB"], &["B", "KiB", "mib", "GiB", "TiB", " ", "."])
}

fn integers() -> Corpus {
    Corpus::of_texts(&["0", "-1", "65536", "9223372036854775807", "-9223372036854775808"], &["-", "+", "0", " "])
}

fn settings() -> Corpus {
    let policy = Policy { user_path: "passport.user".to_owned(), ..Policy::default() };
    let shown = SETTINGS.iter().map(|setting| format!("{}={}", setting.name, (setting.show)(&policy)));
    let more = [
        "label_paths=role=user.role,plan=plan",
        "redact=password,card.number",
        "touch_interval=30s",
        "max_bytes=10GiB",
    ];
    let texts = shown.chain(more.map(str::to_owned)).map(String::into_bytes);
    Corpus {
        inputs: texts.collect(),
        words: &["none", "auto", "never", "always", "true", "geo", "home", ",", "=", "1d"],
    }
}

fn set(input: &[u8]) -> bool {
    let Some((name, value)) = str::from_utf8(input).ok().and_then(|text| text.split_once('=')) else { return false };
    let (mut policy, mut again) = (Policy::default(), Policy::default());
    if change(&mut policy, name, value).is_err() {
        return false;
    }
    let shown = SETTINGS.iter().find(|setting| setting.name == name).map(|setting| (setting.show)(&policy));
    let read = change(&mut again, name, &shown.unwrap_or_default());
    assert!(read.is_ok() && again == policy, "{name} is not read as it is shown");
    true
}

fn texts() -> Corpus {
    Corpus::of_texts(
        &["sess:1", "a\\x00b", "\\\\x41\u{7f}", "caf\u{e9}"],
        &["\\", "\\x", "\\x+f", "\\\\", "\u{85}", "\u{1f36a}"],
    )
}

/// Whether the text is one that stands for bytes. Any bytes come back from their text.
fn write_escaped(input: &[u8]) -> bool {
    let escaped = escape(input);
    assert!(unescape(&escaped) == input, "bytes are not read as they were written");
    str::from_utf8(input).is_ok_and(|text| escape(&unescape(text)) == text)
}
