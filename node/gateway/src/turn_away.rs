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

/// Closes a new connection, with a reason if that costs little.
pub fn turn_away(stream: TcpStream, peer: SocketAddr, (protocol, tls): (Protocol, Option<&PortTls>), reason: &str) {
    let message = message(protocol, reason);
    if protocol == Protocol::Redis && tls.is_none() {
        // The client may wait for it in silence. A new socket takes these few bytes at once.
        let _told = stream.into_std().and_then(|mut stream| stream.write_all(&message));
        return;
    }
    let Ok(turn) = TURNS.try_acquire() else { return };
    let mut stream = ClientStream::new(stream, peer, tls);
    tokio::spawn(async move {
        let telling = async {
            // Clients of HTTP understand no answer before they have asked.
            let _asked = stream.read(&mut [0; 1_024]).await?;
            stream.write_all(&message).await?;
            stream.shutdown().await
        };
        // The client may be gone.
        let _told = timeout(TOLD_WITHIN, telling).await;
        drop(turn);
    });
}

fn message(protocol: Protocol, reason: &str) -> Vec<u8> {
    match protocol {
        Protocol::Redis => format!("-ERR {reason}\r\n").into_bytes(),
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
    fn each_protocol_has_a_way_to_say_it() {
        assert_eq!(message(Protocol::Redis, "why"), b"-ERR why\r\n");
        let http = String::from_utf8(message(Protocol::Http, "why")).expect("text");
        let (head, body) = http.split_once("\r\n\r\n").expect("a head and a body");
        assert!(
            head.ends_with(&format!("content-length: {}", body.len())) && body.contains(r#""error":"why""#),
            "{http}"
        );
        assert_eq!(message(Protocol::Grpc, "why"), b"\0\0\0\x04\0\0\0\0\0\0\0\x0b\x07\0\0\0\0\0\0\0\0\0\0\0\0\x0bwhy");
    }
}
