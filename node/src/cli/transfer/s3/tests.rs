//! Restrictions of S3 providers that SeaweedFS does not have.

use super::*;
use parking_lot::Mutex;
use std::{
    io::{BufRead, BufReader},
    net::TcpListener,
    sync::Arc,
    thread,
};

/// The status and body from a bucket with Object Lock and without bulk delete, for a request head in lower case.
fn answer(head: &str) -> (u16, &'static str) {
    match head.split(' ').next().unwrap_or_default() {
        _ if !head.contains("credential=key/") => (403, ""),
        "post" if head.contains("?delete") => (405, ""),
        "post" => (200, "<Result><UploadId>1</UploadId><ETag>1</ETag></Result>"),
        "put" if head.contains("x-amz-checksum-sha256:") => (200, ""),
        "put" => (400, "<Error><Message>Object Lock needs Content-MD5 or a checksum</Message></Error>"),
        "delete" => (204, ""),
        _ => (404, ""),
    }
}

/// An object in such a bucket, and the bytes uploaded to it. After `stall`, the first request gets a 503.
fn object(mut stall: Option<Duration>) -> (Place, Arc<Mutex<Vec<u8>>>) {
    let (listener, uploaded) = (TcpListener::bind("127.0.0.1:0").expect("a port"), Arc::<Mutex<Vec<u8>>>::default());
    let (endpoint, stored) = (format!("http://{}\n", listener.local_addr().expect("an address")), uploaded.clone());
    thread::spawn(move || {
        for stream in listener.incoming() {
            let (mut stream, mut head) = (BufReader::new(stream.expect("a connection")), String::new());
            while stream.read_line(&mut head).expect("a line") > 2 {}
            head.make_ascii_lowercase();
            let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
            let mut body = vec![0; length.unwrap_or(0)];
            stream.read_exact(&mut body).expect("a body");
            let (status, text) = stall.take().map(thread::sleep).map_or(answer(&head), |()| (503, ""));
            if status == 200 && head.starts_with("put") {
                stored.lock().extend(body);
            }
            let headers = format!("ETag: 1\r\nConnection: close\r\nContent-Length: {}", text.len());
            stream
                .get_mut()
                .write_all(format!("HTTP/1.1 {status} S3\r\n{headers}\r\n\r\n{text}").as_bytes())
                .expect("sent");
        }
    });
    let variables =
        [("AWS_ENDPOINT_URL", &*endpoint), ("AWS_ACCESS_KEY_ID", "key\n"), ("AWS_SECRET_ACCESS_KEY", "secret\r\n")];
    let builder = configured(variables.map(|(name, value)| (name.to_owned(), value.to_owned()))).expect("valid");
    (Place::with(builder, "bucket/backup").expect("valid"), uploaded)
}

#[test]
fn a_bucket_with_object_lock_takes_a_backup() {
    let ((place, uploaded), cluster) =
        (object(None), ClusterIdentity { world: "1".to_owned(), fingerprints: Vec::new() });
    let mut upload = place.create("cluster", 0, None, OverwriteGuard { cluster, is_forced: false }).expect("begun");
    upload.write_all(b"sessions").expect("written");
    upload.finish().expect("complete");
    assert_eq!(*uploaded.lock(), b"sessions");
}

#[test]
fn deleting_needs_no_bulk_delete() {
    object(None).0.delete().expect("deleted");
}

#[test]
#[ignore = "waits 16 s: run by .ci/full"]
fn a_slow_failure_is_retried() {
    object(Some(Duration::from_secs(16))).0.delete().expect("deleted");
}

#[test]
fn a_line_break_inside_a_credential_is_named() {
    let error = configured([("AWS_SESSION_TOKEN".to_owned(), "a\nb".to_owned())]).expect_err("invalid");
    assert!(error.to_string().starts_with("AWS_SESSION_TOKEN contains a line break"));
}
