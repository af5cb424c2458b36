//! Where a client is, as load balancers, proxies and applications say it, and how long it waits.

use super::{Corpus, Target};
use sojourn_cluster::geo::{
    client_address::{PROXY_HEADER_BYTES_MAX, ProxyHeader, parse_address, read_proxy_header},
    geo_ip::Geo,
};
use sojourn_core::routing::locatable;
use sojourn_grpc::caller::Caller;
use std::{str, sync::Arc};
use tonic::codegen::http::{Extensions, HeaderMap, HeaderName, HeaderValue};

pub const TARGETS: &[Target] = &[
    Target::new("proxy", "PROXY headers of load balancers", headers, read_header),
    Target::new("address", "addresses of clients, which are located", addresses, locate),
    Target::new("metadata", "who calls by gRPC, and until when: lines of names and values", metadata, take_caller),
];

fn headers() -> Corpus {
    let head = b"\r\n\r\n\0\r\nQUIT\n";
    let v4 = [b"\x21\x11\0\x0c".as_slice(), &[81, 2, 69, 142, 10, 0, 0, 1], b"\xc8\x22\x18\xeb"].concat();
    let v6 = [b"\x21\x21\0\x24".as_slice(), &[0x20; 16], &[0xfd; 16], b"\xc8\x22\x18\xeb"].concat();
    let unix = [b"\x21\x31\0\xd8".as_slice(), &[b'/'; 216]].concat();
    let own = b"\x20\0\0\0PING\r\n".to_vec();
    let headers = [v4, v6, unix, own].map(|rest| [&head[..], &rest].concat());
    Corpus { inputs: headers.into(), words: &["PROXY TCP4 ", "\r\n"] }
}

fn read_header(input: &[u8]) -> bool {
    match read_proxy_header(input) {
        Ok(ProxyHeader::Complete { length_bytes, .. }) => {
            assert!(length_bytes <= input.len(), "the header ends after what came");
            true
        }
        Ok(ProxyHeader::Incomplete { bytes_min }) => {
            // Whoever reads waits for so many, and must neither wait for nothing nor for ever.
            assert!((input.len() + 1..=PROXY_HEADER_BYTES_MAX).contains(&bytes_min), "a header of {bytes_min} bytes");
            false
        }
        Err(_) => false,
    }
}

fn addresses() -> Corpus {
    let addresses = [
        "81.2.69.142",
        "[2a00:1450::1]:443",
        "81.2.69.142:80, 10.0.0.1",
        "::ffff:8.8.8.8",
        "64:ff9b::808:808",
        "unknown",
    ];
    Corpus::of_texts(&addresses, &[",", ":", "::", "[", "]", ".", "%eth0", "ffff", " "])
}

thread_local! {
    static GEO: Option<Arc<Geo>> = Geo::built_in().ok();
}

fn locate(input: &[u8]) -> bool {
    let Ok(text) = str::from_utf8(input) else { return false };
    let Ok(address) = parse_address(text) else { return false };
    assert!(parse_address(&address.to_string()) == Ok(address), "an address is not read as it was written");
    if let Ok(address) = locatable(address) {
        let _position = GEO.with(|geo| geo.as_ref()?.place(address).position());
    }
    true
}

fn metadata() -> Corpus {
    let lines = [
        "grpc-timeout 10S\nsojourn-namespace default",
        "grpc-timeout 99999999H",
        "grpc-timeout 5n\nsojourn-client-address 81.2.69.142",
    ];
    Corpus::of_texts(
        &lines,
        &["H", "M", "S", "m", "u", "n", "99999999", "grpc-timeout", "sojourn-password", "sojourn-client-address"],
    )
}

fn take_caller(input: &[u8]) -> bool {
    let lines = input.split(|byte| *byte == b'\n').filter_map(|line| {
        let at = line.iter().position(|byte| *byte == b' ')?;
        Some((HeaderName::from_bytes(&line[..at]).ok()?, HeaderValue::from_bytes(&line[at + 1..]).ok()?))
    });
    let headers: HeaderMap = lines.collect();
    let caller = Caller::of(&headers, &Extensions::default(), |_| false);
    // Calls get another time only if a timeout was understood.
    headers.contains_key("grpc-timeout")
        && caller.time != Caller::of(&HeaderMap::default(), &Extensions::default(), |_| false).time
}
