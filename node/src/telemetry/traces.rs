//! Sends traces to a collector of OpenTelemetry.
//!
//! That takes one message over HTTP, which [`super::otlp`] writes. OpenTelemetry's own crates bring generated code for all of its
//! messages, and a notion of a current span that would be kept beside the node's own. Here the parts of a trace are complete when they
//! come.
//!
//! Nobody waits for the collector. What it does not take in time is lost.

use super::otlp::{self, Moment, Sender};
use anyhow::{Context, bail};
use bytes::Bytes;
use http_body_util::Full;
use hyper::{Request, header};
use hyper_util::rt::TokioIo;
use sojourn_consensus::trace::{Span, Spans};
use std::{str::FromStr, sync::atomic::Ordering::Relaxed, time::Duration};
use tokio::{
    net::TcpStream,
    sync::{mpsc, oneshot},
    task::{JoinHandle, JoinSet},
    time::{sleep, timeout},
};

/// How many parts of traces a message has at most.
const PARTS_MAX: usize = 512;

/// How long further parts are waited for before a message goes out.
const TOGETHER: Duration = Duration::from_millis(500);

/// How long the collector may take for a message, and for all that are left when the node stops.
const SEND_TIMEOUT: Duration = Duration::from_secs(5);
const LAST_TIMEOUT: Duration = Duration::from_secs(1);

/// The port of collectors for OTLP over HTTP.
const PORT: u16 = 4_318;

/// Where traces go.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Collector {
    /// Its host and port.
    address: String,
    /// The path for traces.
    path: String,
}

impl FromStr for Collector {
    type Err = &'static str;

    /// Reads a base such as `http://127.0.0.1:4318`, as OpenTelemetry's tools write it.
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        const MEND: &str = "use an address such as http://127.0.0.1:4318; for TLS, forward traces through a local \
                            collector";
        let uri: hyper::Uri = text.parse().map_err(|_| MEND)?;
        let authority = uri.authority().filter(|_| uri.scheme_str() == Some("http") && uri.query().is_none());
        let authority = authority.filter(|authority| !authority.as_str().contains('@')).ok_or(MEND)?;
        let address = format!("{}:{}", authority.host(), authority.port_u16().unwrap_or(PORT));
        Ok(Self { address, path: format!("{}/v1/traces", uri.path().trim_end_matches('/')) })
    }
}

/// The task that sends traces.
pub struct TraceSender {
    stop: oneshot::Sender<()>,
    task: JoinHandle<()>,
}

impl TraceSender {
    /// Sends the parts of traces to `collector` as they come.
    pub fn start(collector: Collector, spans: Spans, sender: Sender) -> Self {
        let (stop, stopped) = oneshot::channel();
        Self { stop, task: tokio::spawn(run(collector, spans, sender, stopped)) }
    }

    /// Sends what is left, if the collector takes it soon.
    pub async fn stop(mut self) {
        // It runs until it hears this.
        let _heard = self.stop.send(());
        if timeout(LAST_TIMEOUT, &mut self.task).await.is_err() {
            self.task.abort();
        }
    }
}

async fn run(collector: Collector, mut spans: Spans, sender: Sender, mut stopped: oneshot::Receiver<()>) {
    let (mut parts, mut is_failing, mut is_last) = (Vec::new(), false, false);
    while !is_last {
        tokio::select! {
            () = collect(&mut spans.arrived, &mut parts) => {}
            _ = &mut stopped => {
                is_last = true;
                while let Ok(part) = spans.arrived.try_recv() {
                    parts.push(part);
                }
            }
        }
        for some in parts.chunks(PARTS_MAX) {
            let message = otlp::message(&sender, Moment::now(), some).to_string();
            let sent = timeout(SEND_TIMEOUT, send(&collector, message)).await.context("the collector timed out");
            match sent.and_then(|sent| sent) {
                Ok(()) => is_failing = false,
                // One line is enough until it works again.
                Err(error) if !is_failing => {
                    is_failing = true;
                    tracing::warn!(
                        collector = collector.address,
                        error = format!("{error:#}"),
                        "trace export failed; dropping spans"
                    );
                }
                Err(_) => {}
            }
        }
        parts.clear();
        let lost = spans.lost.swap(0, Relaxed);
        if lost > 0 {
            tracing::debug!(lost, "spans dropped: the collector is too slow, or `tracing.share` is too high");
        }
    }
}

/// Waits for parts, and a moment longer for others, unless there are many. Those that have come stay in `parts` if this is dropped.
async fn collect(arrived: &mut mpsc::Receiver<Span>, parts: &mut Vec<Span>) {
    if arrived.recv_many(parts, PARTS_MAX).await < PARTS_MAX {
        sleep(TOGETHER).await;
        while parts.len() < PARTS_MAX
            && let Ok(part) = arrived.try_recv()
        {
            parts.push(part);
        }
    }
}

async fn send(Collector { address, path }: &Collector, message: String) -> anyhow::Result<()> {
    let stream = TcpStream::connect(address).await?;
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    // It ends with this call.
    let mut connections = JoinSet::new();
    connections.spawn(connection);
    let request = Request::post(path).header(header::HOST, address).header(header::CONTENT_TYPE, "application/json");
    let request = request.body(Full::new(Bytes::from(message)))?;
    let status = sender.send_request(request).await?.status();
    if !status.is_success() {
        bail!("the collector returned {status}");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_collector_is_named_as_for_other_tools() {
        let read =
            |text: &str| text.parse::<Collector>().map(|Collector { address, path }| format!("{address} {path}"));
        assert_eq!(read("http://127.0.0.1:4318").as_deref(), Ok("127.0.0.1:4318 /v1/traces"));
        assert_eq!(read("http://collector/otlp/").as_deref(), Ok("collector:4318 /otlp/v1/traces"));
        assert_eq!(read("http://[::1]:9/").as_deref(), Ok("[::1]:9 /v1/traces"));
        for wrong in
            ["https://127.0.0.1:4318", "127.0.0.1:4318", "http://", "", "http://me:secret@host", "http://h?x=1"]
        {
            assert!(read(wrong).is_err(), "{wrong}");
        }
    }
}
