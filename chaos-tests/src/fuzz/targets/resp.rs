//! What Redis clients send: requests and payloads of `RESTORE`. Patterns, too, which come in requests and queries.

use super::{Corpus, Target};
use sojourn_core::{
    Fields, Kind, glob,
    ids::ID_BYTES_MAX,
    state::{encode_score, list_of},
};
use sojourn_resp::{
    codec::{INLINE_BYTES_MAX, Parsed, Parser},
    rdb::{dump, restore},
};
use sojourn_test_kit::client::resp::{encode, encoded};

pub const TARGETS: &[Target] = &[
    Target::new("resp", "requests of Redis clients", requests, parse),
    Target::new("inline", "requests that people type", lines, parse),
    // A compressed string says how long it is.
    Target::new("restore", "payloads of RESTORE", payloads, read_payload).taking(4 << 20),
    Target::new("glob", "a pattern, a zero byte, and a text to match", patterns, match_pattern),
];

const WORDS: &[&str] =
    &["*", "$", "\r\n", "*0\r\n", "*-1\r\n", "$-1\r\n", "$0\r\n\r\n", "\"", "'", "\\x0g", "\\\"", " ", "\n", "\0"];

fn requests() -> Corpus {
    let requests: [&[&[u8]]; 5] = [
        &[b"PING"],
        &[b"GET", b"sess:1"],
        &[b"SET", b"sess:1", b"", b"EX", b"60"],
        &[b"HSET", b"h", b"a", b"1", b"b", b"\r\n\0\xff"],
        &[b"MGET", b"a", b"b", b"c", b"d", b"e", b"f", b"g", b"h", b"i", b"j", b"k"],
    ];
    let mut inputs: Vec<Vec<u8>> = requests.iter().map(|request| encoded(request)).collect();
    inputs.push(inputs.concat());
    Corpus { inputs, words: WORDS }
}

fn lines() -> Corpus {
    let lines =
        ["PING\r\n", "  set sess:1 \"a \\\"b\\\" \\x00\\n\" EX 60\n", "get 'it\\'s'\r\n\r\nget b\n", "\n", "a b c\n"];
    Corpus::of_texts(&lines, WORDS)
}

/// Whether everything was a request. They are the same requests if they arrive in two pieces.
fn parse(input: &[u8]) -> bool {
    let (requests, rest) = parse_all(input, input.len());
    // Only a line that is whole may be longer.
    if input.len() <= INLINE_BYTES_MAX {
        assert!(parse_all(input, input.len() / 2) == (requests.clone(), rest), "requests depend on how they arrive");
    }
    let again = parse_all(&requests, requests.len());
    assert!(again == (requests, Some(0)), "a request is not read as it was written");
    // Those who have not given a password may send less.
    let _requests_of_strangers = Parser::default().parse(input, false);
    rest == Some(0)
}

/// Parses requests of which the bytes up to `until` arrive before the others. Returns them as a client would write them, and how many
/// bytes remain if there was no error.
fn parse_all(input: &[u8], mut until: usize) -> (Vec<u8>, Option<usize>) {
    let (mut parser, mut requests, mut from) = (Parser::default(), Vec::new(), 0);
    loop {
        match parser.parse(&input[from..until], true) {
            Ok(Parsed::Request(bytes)) => {
                let args = parser.args(&input[from..until]);
                if !args.is_empty() {
                    encode(&args.iter().collect::<Vec<_>>(), &mut requests);
                }
                from += bytes;
            }
            Ok(Parsed::Skipped(bytes) | Parsed::Refused(bytes, _)) => from += bytes,
            Ok(Parsed::Partial) if until < input.len() => until = input.len(),
            Ok(Parsed::Partial) => return (requests, Some(input.len() - from)),
            Err(_) => return (requests, None),
        }
    }
}

/// Payloads of Redis 7.0.15 in its compact forms, without their checksums.
const REDIS: [&str; 7] = [
    "00c3094064016161e057000161610a00",
    "10c34040404e154e0000000e008161020101816202d060028163029478e00a000c15816402f2a0860104816502f4203401f40120040f09816602f2403095048167\
     02c12c02ff0a00",
    "12010212120000000400816102dffb028161028001ff0a00",
    "0b0e0200000003000000fdff010002000a00",
    "0b1808000000020000000100000000000000ffe30b54020000000a00",
    "111d1d0000000600816202842d696e660581610283312e35048163020301ff0a00",
    "05020162000000000000f07fc3094046016161e03900016161000000000000f83f0a00",
];

/// The sum that Redis writes if checksums are switched off: so a payload stays whole while it is broken.
const NO_CHECKSUM: [u8; 8] = [0; 8];

fn payloads() -> Corpus {
    let long = [b'x'; 70];
    let fields = |pairs: &[(&[u8], &[u8])]| Fields::from_slices(pairs.to_vec());
    let sessions = [
        (Kind::String, fields(&[(b"", b"12345")])),
        (Kind::Hash, fields(&[(b"a", b"-70000"), (b"b", &long)])),
        (Kind::Set, fields(&[(b"a", b""), (b"-5", b"")])),
        (Kind::List, list_of([&long[..], b"-5", b""])),
        (Kind::SortedSet, fields(&[(b"a", &encode_score(1.5)), (b"b", &encode_score(f64::INFINITY))])),
    ];
    let own = sessions.iter().map(|(kind, fields)| {
        let payload = dump(*kind, fields);
        [&payload[..payload.len() - NO_CHECKSUM.len()], &NO_CHECKSUM].concat()
    });
    let of_redis = REDIS.iter().filter_map(|payload| Some([&hex::decode(payload).ok()?[..], &NO_CHECKSUM].concat()));
    Corpus { inputs: own.chain(of_redis).collect(), words: &["1.5", "-inf", "nan"] }
}

fn read_payload(input: &[u8]) -> bool {
    let Ok((kind, fields)) = restore(input) else { return false };
    let again = restore(&dump(kind, &fields));
    assert!(again == Ok((kind, fields)), "a payload is not read as it was written");
    true
}

fn patterns() -> Corpus {
    let inputs = ["sess:*\0sess:1", "[^a-c]?\\*\0dx*", "*a*b*c\0aabbcc", "h[ae]llo\0hallo", "[z-a\0m"];
    Corpus::of_texts(&inputs, &["*", "?", "[", "]", "^", "-", "\\", "**", "[^", "[]"])
}

fn match_pattern(input: &[u8]) -> bool {
    let Some(at) = input.iter().position(|byte| *byte == 0) else { return false };
    let (pattern, text) = (&input[..at], &input[at + 1..]);
    glob::matches(pattern, &text[..text.len().min(ID_BYTES_MAX)])
}
