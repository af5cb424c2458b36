//! Calls another region. Any node there can answer; the leader of the shard is asked first, since it answers fastest.

use super::{Call, Deadline, Peers, RpcError, directory::RegionDirectory, encoding::Encoding, remote, time_to_write};
use crate::backend::{Unavailable, region_name};
use bytes::Bytes;
use futures::future::{BoxFuture, TryFutureExt};
use sojourn_consensus::peers::CallError;
use sojourn_core::{
    RegionId, Slot,
    timing::{ATTEMPT, CALL, HICCUP},
};
use sojourn_storage::env::Env;
use std::{sync::Arc, time::Duration};
use tokio::time::{Instant, sleep};

/// The delay that callers are advised to wait when a region does not answer.
const RETRY_AFTER_MS: u64 = 1_000;

/// The pause before all nodes are asked again.
const ROUND_PAUSE: Duration = Duration::from_millis(50);

/// The response of another region, once it comes.
pub type Asked<T> = BoxFuture<'static, Result<T, Unavailable>>;

/// A response, and whether an earlier copy of its request has got none. That one may have been carried out.
pub(crate) struct Responded<T> {
    pub response: T,
    pub is_repeat: bool,
}

/// The client for other regions.
#[derive(Clone)]
pub struct RegionClient {
    pub(crate) peers: Peers,
    pub(crate) directory: Arc<RegionDirectory>,
    env: Env,
}

impl RegionClient {
    pub(crate) fn new(peers: Peers, directory: Arc<RegionDirectory>, env: Env) -> Self {
        Self { peers, directory, env }
    }

    /// Calls any node of a region, even one that has long been silent.
    pub(crate) fn call<Q: Encoding, A: Encoding>(
        &self,
        call: Call<Q, A>,
        region: RegionId,
        request: Q::Value,
    ) -> Asked<A::Value> {
        let client = self.clone();
        Box::pin(async move {
            let (version, body) = client.encode::<Q>(&request)?;
            Ok(client.ask((region, Slot::default()), (call, version, &body), client.new_deadline()).await?.response)
        })
    }

    /// Calls the leader for a slot first, and fails at once if the region has been silent for a whole attempt.
    pub(crate) fn call_guarded<Q: Encoding, A: Encoding>(
        &self,
        call: Call<Q, A>,
        at: (RegionId, Slot),
        request: Q::Value,
    ) -> impl Future<Output = Result<A::Value, Unavailable>> + Send + use<Q, A> {
        self.call_by(call, at, request, self.new_deadline())
    }

    /// The same for a request whose `deadline` the call carries.
    pub(crate) fn call_by<Q: Encoding, A: Encoding>(
        &self,
        call: Call<Q, A>,
        at: (RegionId, Slot),
        request: Q::Value,
        deadline: Deadline,
    ) -> impl Future<Output = Result<A::Value, Unavailable>> + Send + use<Q, A> {
        self.call_to_write(call, at, request, deadline).map_ok(|responded| responded.response)
    }

    /// The same for a caller that has to know whether the request may have been carried out before its response.
    pub(crate) fn call_to_write<Q: Encoding, A: Encoding>(
        &self,
        call: Call<Q, A>,
        at: (RegionId, Slot),
        request: Q::Value,
        deadline: Deadline,
    ) -> impl Future<Output = Result<Responded<A::Value>, Unavailable>> + Send + use<Q, A> {
        let client = self.clone();
        async move {
            let (version, body) = client.encode::<Q>(&request)?;
            let health = &client.directory.health;
            if health.unanswered_for(at.0) >= health.scale(ATTEMPT) {
                return Err(client.away(at.0));
            }
            client.ask(at, (call, version, &body), deadline.next_attempt()).await
        }
    }

    /// Asks the migration executor of any node. The old store has a timeout of its own.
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

    /// The deadline of a call that is part of no client's request.
    fn new_deadline(&self) -> Deadline {
        Deadline::of_attempt(&self.env)
    }

    fn encode<Q: Encoding>(&self, request: &Q::Value) -> Result<(u8, Vec<u8>), Unavailable> {
        let version = self.peers.written.now();
        Ok((version, Q::encode(version, request).map_err(|error| Unavailable::Refused(error.to_string()))?))
    }

    /// Asks the nodes of a region one after the other, the leader for the slot first, until one answers or
    /// the attempt's deadline has passed.
    async fn ask<Q, A: Encoding>(
        &self,
        (region, slot): (RegionId, Slot),
        (call, version, body): (Call<Q, A>, u8, &[u8]),
        deadline: Deadline,
    ) -> Result<Responded<A::Value>, Unavailable> {
        let (began, health) = (Instant::now(), &self.directory.health);
        let (mut has_answered, mut is_first) = (false, true);
        'rounds: loop {
            for node in self.directory.nodes_for(region, slot) {
                // The attempt may have spent its time on other keys.
                let (is_retry, sent) = (!std::mem::take(&mut is_first), Instant::now());
                let left =
                    || if is_retry { deadline.left_at(sent, |limit| health.scale(limit)) } else { Duration::MAX };
                if left().is_zero() || !deadline.allows_write(&self.env) {
                    break 'rounds;
                }
                let timeout = || left().min(health.scale(CALL));
                let (writing, deadline) = (time_to_write(body.len()), deadline.held_for(sent - began));
                let answer = tokio::select! {
                    biased;
                    answer = self.peers.send(version, call, node, (Some(deadline), body), || timeout() + writing) => answer,
                    () = health.until_avoided(node), if writing.is_zero() => continue,
                };
                // A node of an earlier build refuses what it does not know, which is an answer, too.
                has_answered |= matches!(answer, Err(RpcError::Decode(_) | RpcError::Call(CallError::Refused(_))));
                match answer {
                    Ok(response) => return Ok(Responded { response, is_repeat: is_retry }),
                    Err(RpcError::Decode(error)) => {
                        tracing::warn!(region = region.0, %error, "invalid response from a node of another region");
                    }
                    Err(error) => {
                        tracing::debug!(region = region.0, %error, "no response from a node of another region")
                    }
                }
            }
            // All connections of a link may break at once, and a node that has just started has none yet.
            if has_answered || began.elapsed().max(health.unanswered_for(region)) >= HICCUP {
                break;
            }
            sleep(ROUND_PAUSE).await;
        }
        Err(self.away(region))
    }

    pub(crate) fn away(&self, region: RegionId) -> Unavailable {
        let name = region_name(region, self.directory.control_state().as_deref());
        Unavailable::HomeAway { region: region.0, name, retry_after_ms: RETRY_AFTER_MS }
    }
}
