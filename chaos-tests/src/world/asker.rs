//! A connection for Redis commands, one after the other, opened again when it breaks.

use crate::load::connect;
use anyhow::{Context, bail};
use futures::future::try_join_all;
use sojourn_test_kit::client::{
    admin::ASK_TIMEOUT,
    resp::{PAUSE, REFUSED_MAX, Reply, exchange, said, text},
    transient::is_retryable,
};
use std::{net::SocketAddr, time::Instant};
use tokio::{
    net::TcpStream,
    time::{sleep, timeout},
};

/// A connection to one node.
pub(super) struct Asker {
    address: SocketAddr,
    /// None after a question that failed: what is left of it would be taken for the next answer.
    stream: Option<TcpStream>,
}

impl Asker {
    /// One that connects when it asks.
    pub fn new(address: SocketAddr) -> Self {
        Self { address, stream: None }
    }

    /// What the node answers, refusals included.
    ///
    /// # Errors
    /// No answer, or none in time; what was asked may have been done.
    pub async fn ask(&mut self, arguments: &[&[u8]]) -> anyhow::Result<Reply> {
        timeout(ASK_TIMEOUT, self.exchange(arguments))
            .await
            .with_context(|| format!("no answer for {ASK_TIMEOUT:?}"))?
    }

    /// What the node answers once it does not refuse, as it does while a leader is looked for or a way is cut.
    ///
    /// # Errors
    /// The connection fails, the error is not retryable, or it lasts too long.
    pub async fn until_answered(&mut self, arguments: &[&[u8]]) -> anyhow::Result<Reply> {
        let began = Instant::now();
        loop {
            let refusal = match self.ask(arguments).await? {
                Reply::ServerError(refusal) => said(&refusal),
                reply => return Ok(reply),
            };
            if !is_retryable(&refusal) || began.elapsed() > REFUSED_MAX {
                let asked = String::from_utf8_lossy(&arguments.join(&b' ')).into_owned();
                bail!("`{asked}` is refused after {:?}: {refusal}", began.elapsed());
            }
            sleep(PAUSE).await;
        }
    }

    async fn exchange(&mut self, arguments: &[&[u8]]) -> anyhow::Result<Reply> {
        let mut stream = match self.stream.take() {
            Some(stream) => stream,
            None => connect(self.address).await?,
        };
        let reply = exchange(&mut stream, &mut Vec::new(), arguments).await?;
        self.stream = Some(stream);
        Ok(reply)
    }
}

/// What a node finds of each of these sessions, in their order, over so many connections at a time.
pub(super) async fn get_all(
    node: SocketAddr,
    ids: &[String],
    connections: usize,
) -> anyhow::Result<Vec<Option<String>>> {
    let lookers = ids.chunks(ids.len().div_ceil(connections).max(1)).map(|ids| async move {
        let (mut asker, mut found) = (Asker::new(node), Vec::new());
        for id in ids {
            found.push(match asker.until_answered(&[b"GET", id.as_bytes()]).await? {
                Reply::Nil => None,
                reply => Some(text(&reply).with_context(|| format!("{id} cannot be read: {reply:?}"))?),
            });
        }
        anyhow::Ok(found)
    });
    Ok(try_join_all(lookers).await?.concat())
}
