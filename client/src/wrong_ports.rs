//! Finds out why connecting takes long. A node has four ports, and the first that people try is often the one for Redis clients.

use crate::{Client, Error, error::Tried};
use futures_util::future::join_all;
use sojourn_proto::sessions::{WRONG_PORT, v1};
use std::time::Duration;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    time::{sleep, timeout},
};

/// A node that is well has answered by then, so nothing here happens.
const LOOK_AFTER: Duration = Duration::from_millis(250);

const LOOK_FOR: Duration = Duration::from_secs(1);

/// How HTTP/2 begins: RFC 9113, section 3.4.
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

const USUAL: &str = "use the node's `listen.grpc` port, usually 7400";

impl Client {
    /// An error if something else than a node's port for gRPC answers at each of the addresses. Of those where nothing does, the
    /// log is told: a node may be about to start there.
    pub(crate) async fn wrong_ports(&self, addresses: &[String]) -> Option<Error> {
        sleep(LOOK_AFTER).await;
        let found = join_all(addresses.iter().map(|address| self.wrong_port(address))).await;
        let text = found.into_iter().collect::<Option<Vec<String>>>()?.into_iter().next()?;
        Some(Error::malformed(text))
    }

    async fn wrong_port(&self, address: &str) -> Option<String> {
        let Err(Tried::Trouble(_, cause)) = self.try_at(address, &v1::TopologyRequest {}, LOOK_FOR).await else {
            return None;
        };
        if cause.starts_with(WRONG_PORT) {
            return Some(format!("{address}: {cause}"));
        }
        let answer = timeout(LOOK_FOR, first_answer(address)).await.ok().flatten();
        let wrong = answer.and_then(|answer| self.meaning(&answer));
        if wrong.is_none() {
            tracing::warn!(address, cause, "no Sojourn node is responding at this address; retrying");
        }
        wrong.map(|wrong| format!("{address}: {wrong}"))
    }

    fn meaning(&self, answer: &[u8]) -> Option<String> {
        let text = String::from_utf8_lossy(answer);
        let line = text.lines().next()?;
        match line.strip_prefix("-ERR ") {
            Some(told) if told.starts_with(WRONG_PORT) => Some(told.to_owned()),
            Some(_) => Some(format!("{WRONG_PORT}, but for Redis clients: {USUAL}")),
            // Servers of TLS may say so to whoever speaks none, as this look does.
            None if line.starts_with("HTTP/1") && self.inner.options.tls.is_none() => {
                Some(format!("{WRONG_PORT}, but for HTTP: {USUAL}"))
            }
            None => None,
        }
    }
}

async fn first_answer(address: &str) -> Option<Vec<u8>> {
    let (mut stream, mut answer) = (TcpStream::connect(address).await.ok()?, Vec::with_capacity(256));
    stream.write_all(PREFACE).await.ok()?;
    stream.read_buf(&mut answer).await.ok()?;
    Some(answer)
}
