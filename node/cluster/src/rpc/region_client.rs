//! Calls another region. Any node there can answer; the leader of the shard is asked first, since it answers fastest.

use super::{
    Call, Peers, RpcError, circuit_breaker::CircuitBreaker, directory::RegionDirectory, encoding::Encoding, remote,
    request_age::RequestAge, time_to_write,
};
use crate::backend::{REQUEST_TIMEOUT, Unavailable, region_name};
use bytes::Bytes;
use futures::future::BoxFuture;
use sojourn_consensus::peers::CallError;
use sojourn_core::{RegionId, Slot};
use sojourn_storage::env::Env;
use std::{sync::Arc, time::Duration};
use tokio::time::{Instant, sleep};

/// The delay that callers are advised to wait when a region does not answer.
const RETRY_AFTER_MS: u64 = 1_000;

/// How long one node of another region may take before the next one is asked.
const TRY_TIMEOUT: Duration = Duration::from_secs(2);

/// How long all of them may take together: short enough that the caller gets this error before its own request times
/// out.
const ASK_TIMEOUT: Duration = Duration::from_secs(4);
const _: () = assert!(ASK_TIMEOUT.as_millis() < REQUEST_TIMEOUT.as_millis());

/// For how long a request goes on when no node can be reached. All connections of a link may break at once, and a node that
/// has just started has none yet.
const REOPENED_WITHIN: Duration = Duration::from_secs(1);

/// The pause before all nodes are asked again.
const ROUND_PAUSE: Duration = Duration::from_millis(50);

/// The response of another region, once it comes.
pub type Asked<T> = BoxFuture<'static, Result<T, Unavailable>>;

/// The client for other regions.
#[derive(Clone)]
pub struct RegionClient {
    pub(crate) peers: Peers,
    pub(crate) directory: Arc<RegionDirectory>,
    breaker: Arc<CircuitBreaker>,
    env: Env,
}

impl RegionClient {
    pub(crate) fn new(peers: Peers, directory: Arc<RegionDirectory>, env: Env) -> Self {
        Self { peers, directory, breaker: Arc::default(), env }
    }

    /// Calls any node of a region, even while its circuit breaker is open.
    pub(crate) fn call<Q: Encoding, A: Encoding>(
        &self,
        call: Call<Q, A>,
        region: RegionId,
        request: Q::Value,
    ) -> Asked<A::Value> {
        let client = self.clone();
        Box::pin(async move {
            let (version, body) = client.encode::<Q>(&request)?;
            client.ask((region, Slot::default()), (call, version, &body)).await
        })
    }

    /// Calls the leader for a slot first, and fails at once while the region's circuit breaker is open.
    pub(crate) fn call_guarded<Q: Encoding, A: Encoding>(
        &self,
        call: Call<Q, A>,
        at: (RegionId, Slot),
        request: Q::Value,
    ) -> impl Future<Output = Result<A::Value, Unavailable>> + Send + use<Q, A> {
        let client = self.clone();
        async move {
            let (version, body) = client.encode::<Q>(&request)?;
            if !client.breaker.admit(at.0, Instant::now()) {
                return Err(client.away(at.0));
            }
            client.ask(at, (call, version, &body)).await
        }
    }

    /// Asks the migration executor of any node. A slow old store must not open the circuit breaker.
    pub(crate) async fn ask_mover(
        &self,
        region: RegionId,
        question: Bytes,
        timeout: Duration,
    ) -> Result<Bytes, Unavailable> {
        let deadline = Instant::now() + timeout;
        for node in self.directory.nodes_for(region, Slot::default()) {
            let left = deadline.saturating_duration_since(Instant::now());
            if let Ok(answer) = self.peers.call(remote::MOVER, node, &question, left).await {
                return Ok(answer);
            }
        }
        Err(self.away(region))
    }

    fn encode<Q: Encoding>(&self, request: &Q::Value) -> Result<(u8, Vec<u8>), Unavailable> {
        let version = self.peers.written.now();
        Ok((version, Q::encode(version, request).map_err(|error| Unavailable::Refused(error.to_string()))?))
    }

    /// Asks the nodes of a region one after the other, the leader for the slot first, until one answers or
    /// [`ASK_TIMEOUT`] has passed.
    async fn ask<Q, A: Encoding>(
        &self,
        (region, slot): (RegionId, Slot),
        (call, version, body): (Call<Q, A>, u8, &[u8]),
    ) -> Result<A::Value, Unavailable> {
        let (began, age) = (Instant::now(), RequestAge::new(&self.env));
        let mut has_answered = false;
        'rounds: loop {
            for node in self.directory.nodes_for(region, slot) {
                let (used, scale) = (began.elapsed(), |timeout| self.directory.scale(timeout));
                let left = || scale(ASK_TIMEOUT).saturating_sub(used).min(scale(TRY_TIMEOUT));
                if left().is_zero() || !age.may_be_sent() {
                    break 'rounds;
                }
                let writing = time_to_write(body.len());
                let answer = tokio::select! {
                    biased;
                    answer = self.peers.send(version, call, node, body, || left() + writing) => answer,
                    () = self.directory.silent_nodes.until_silent(node), if writing.is_zero() => continue,
                };
                // A node of an earlier build refuses what it does not know, which is an answer, too.
                if matches!(answer, Ok(_) | Err(RpcError::Decode(_) | RpcError::Call(CallError::Refused(_)))) {
                    has_answered = true;
                    self.breaker.record_success(region, Instant::now());
                    self.directory.note_asked(region, true);
                }
                match answer {
                    Ok(value) => return Ok(value),
                    Err(RpcError::Decode(error)) => {
                        tracing::warn!(region = region.0, %error, "invalid response from a node of another region");
                    }
                    Err(error) => {
                        tracing::debug!(region = region.0, %error, "no response from a node of another region")
                    }
                }
            }
            if has_answered || began.elapsed() >= REOPENED_WITHIN || self.breaker.is_open(region) {
                break;
            }
            sleep(ROUND_PAUSE).await;
        }
        self.breaker.record_failure(region, began, Instant::now());
        self.directory.note_asked(region, false);
        Err(self.away(region))
    }

    fn away(&self, region: RegionId) -> Unavailable {
        let name = region_name(region, self.directory.control_state().as_deref());
        Unavailable::HomeAway { region: region.0, name, retry_after_ms: RETRY_AFTER_MS }
    }
}
