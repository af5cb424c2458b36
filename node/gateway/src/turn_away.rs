//! Tells clients why they are not served: in the words of the port, and in TLS if they speak that.

use crate::client_stream::{ClientStream, PortTls};
use sojourn_consensus::certificates::Protocol;
use std::{io::Write, net::SocketAddr, time::Duration};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    sync::Semaphore,
    time::timeout,
};

/// How many are told at a time. Others only find that the connection ends: turning a crowd away must not keep a node busy.
static TURNS: Semaphore = Semaphore::const_new(16);

/// How long being told may take.
const TOLD_WITHIN: Duration = Duration::from_secs(5);

/// The same for Redis clients without TLS, which wait only for [`ASKS_WITHIN`].
static REDIS_TURNS: Semaphore = Semaphore::const_new(16);

/// A Redis client that has sent nothing by then may be waiting for the reason.
const ASKS_WITHIN: Duration = Duration::from_millis(200);

/// Closes a new connection, with a reason if that costs little.
pub fn turn_away(stream: TcpStream, peer: SocketAddr, (protocol, tls): (Protocol, Option<&PortTls>), reason: &str) {
    let is_plain_redis = protocol == Protocol::Redis && tls.is_none();
    let Ok(turn) = if is_plain_redis { &REDIS_TURNS } else { &TURNS }.try_acquire() else {
        if is_plain_redis {
            // A new socket takes these few bytes at once.
            let _told = stream.into_std().and_then(|mut stream| stream.write_all(&message(protocol, reason, false)));
        }
        return;
    };
    let (mut stream, reason) = (ClientStream::new(stream, peer, tls), reason.to_owned());
    tokio::spawn(async move {
        let telling = async {
            // Clients of HTTP understand no answer before they have asked.
            let (mut request, patience) = ([0; 1_024], if is_plain_redis { ASKS_WITHIN } else { TOLD_WITHIN });
            let bytes = timeout(patience, stream.read(&mut request)).await.unwrap_or(Ok(0))?;
            stream.write_all(&message(protocol, &reason, is_handshake(&request[..bytes]))).await?;
            stream.shutdown().await
        };
        // The client may be gone.
        let _told = timeout(TOLD_WITHIN, telling).await;
        drop(turn);
    });
}

/// Whether a Redis client has begun with anything but a command for data.
fn is_handshake(request: &[u8]) -> bool {
    const COMMANDS: [&[u8]; 6] = [b"hello", b"auth", b"client", b"select", b"ping", b"info"];
    let name = request.split(u8::is_ascii_whitespace).find(|word| word.first().is_some_and(u8::is_ascii_alphabetic));
    name.is_none_or(|name| COMMANDS.iter().any(|command| name.eq_ignore_ascii_case(command)))
}

fn message(protocol: Protocol, reason: &str, is_handshake: bool) -> Vec<u8> {
    match protocol {
        // go-redis and redis-py connect again after this exact text. phpredis would take it for a missing key.
        Protocol::Redis if is_handshake => format!("-ERR {reason}\r\n").into_bytes(),
        Protocol::Redis => format!("-TRYAGAIN {reason}\r\n").into_bytes(),
        Protocol::Http => {
            let body = serde_json::json!({ "error": reason, "mend": "close some connections, or raise the limit" })
                .to_string();
            let head = "HTTP/1.1 429 Too Many Requests\r\nconnection: close\r\ncontent-type: application/json\r\n";
            format!("{head}content-length: {}\r\n\r\n{body}", body.len()).into_bytes()
        }
        Protocol::Grpc => farewell(reason),
    }
}

/// The first and last words of a server that has enough of a client: an empty `SETTINGS` frame, then `GOAWAY` with the error
/// `ENHANCE_YOUR_CALM` (RFC 9113, sections 3.4 and 6.8).
fn farewell(reason: &str) -> Vec<u8> {
    const SETTINGS: [u8; 9] = [0, 0, 0, 4, 0, 0, 0, 0, 0];
    const GOAWAY: [u8; 6] = [7, 0, 0, 0, 0, 0];
    const CALM: [u8; 8] = [0, 0, 0, 0, 0, 0, 0, 0xb];
    let length = u32::try_from(CALM.len() + reason.len()).unwrap_or(u32::MAX).to_be_bytes();
    [&SETTINGS[..], &length[1..], &GOAWAY, &CALM, reason.as_bytes()].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_for_data_is_not_refused_with_err() {
        let requests = ["", "*2\r\n$5\r\nHELLO\r\n$1\r\n3\r\n", "auth ada pw\r\n", "*2\r\n$3\r\nGET\r\n$4\r\nping\r\n"];
        assert_eq!(requests.map(|request| is_handshake(request.as_bytes())), [true, true, true, false]);
        assert_eq!(message(Protocol::Redis, "why", false), b"-TRYAGAIN why\r\n");
    }

    #[test]
    fn each_protocol_has_a_way_to_say_it() {
        assert_eq!(message(Protocol::Redis, "why", true), b"-ERR why\r\n");
        let http = String::from_utf8(message(Protocol::Http, "why", true)).expect("text");
        let (head, body) = http.split_once("\r\n\r\n").expect("a head and a body");
        assert!(
            head.ends_with(&format!("content-length: {}", body.len())) && body.contains(r#""error":"why""#),
            "{http}"
        );
        assert_eq!(
            message(Protocol::Grpc, "why", true),
            b"\0\0\0\x04\0\0\0\0\0\0\0\x0b\x07\0\0\0\0\0\0\0\0\0\0\0\0\x0bwhy"
        );
    }
}
