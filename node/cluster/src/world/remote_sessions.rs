//! Forwards requests for sessions to the region that orders their writes. Any node there can answer; the leader of
//! the shard is asked first, since it answers fastest.

use super::{
    directory::RegionDirectory,
    rpc_messages::{self, WireResult},
    silent_regions::SilentRegions,
};
use crate::{
    pipeline::{
        Results,
        encode::KeyMark,
        route::{request_age::RequestAge, time_to_write},
    },
    region::{
        admin::{
            activity::RegionActivity,
            bulk::{BulkOperation, BulkOutcome},
            reports::{RegionFormats, RegionTrace},
        },
        backend::{REQUEST_TIMEOUT, Unavailable, region_name},
        moving::FENCED_MIGRATION_SINCE,
        remote::{Asked, RemoteRegions},
    },
};
use bytes::Bytes;
use futures::future::{BoxFuture, FutureExt};
use sojourn_consensus::peers::{CallError, Lane, Rpc};
use sojourn_core::{
    Answer, Command, Key, Outcome, Projection, RegionId, Slot,
    key_leases::Intent,
    query::{RevocationPage, RevocationsOf},
};
use sojourn_proto::wire::{Wire, WrittenFormat, decode_in, encode, encode_in};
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

/// From which format on regions answer [`rpc_messages::SESSION_TRACE`].
const TRACE_SINCE: u8 = 7;

/// The client for sessions in other regions.
#[derive(Clone)]
pub(crate) struct RemoteClient {
    rpc: Rpc,
    directory: Arc<RegionDirectory>,
    silence: Arc<SilentRegions>,
    env: Env,
    written: WrittenFormat,
}

impl RemoteClient {
    pub fn new(rpc: Rpc, directory: Arc<RegionDirectory>, env: Env, written: WrittenFormat) -> Self {
        Self { rpc, directory, silence: Arc::default(), env, written }
    }

    /// Asks something that any node of a region can answer.
    fn ask_any<T: Wire + Send + 'static>(&self, region: RegionId, call: u8, body: Vec<u8>) -> Asked<T> {
        let client = self.clone();
        Box::pin(async move { client.ask((region, Slot::default()), (call, client.written.now(), &body)).await })
    }

    /// The same, where the answer may be an error.
    fn try_any<T: Wire + Send + 'static>(&self, region: RegionId, call: u8, body: Vec<u8>) -> Asked<T> {
        Box::pin(self.ask_any::<WireResult<T>>(region, call, body).map(|told| told?.0))
    }

    /// Sends one of the calls that write sessions.
    fn send_writes(&self, home: RegionId, call: u8, commands: Vec<Command>) -> BoxFuture<'static, Results<Outcome>> {
        let client = self.clone();
        Box::pin(async move {
            let Some(slot) = commands.first().map(|command| command.key.slot()) else { return Vec::new() };
            let (version, count) = (client.written.now(), commands.len());
            let told: Result<Vec<WireResult<Outcome>>, _> = match encode_in(version, &commands) {
                Ok(body) => client.ask_soon((home, slot), (call, version, &body)).await,
                Err(error) => Err(Unavailable::Refused(error.to_string())),
            };
            match told {
                Ok(told) if told.len() == count => told.into_iter().map(|WireResult(outcome)| outcome).collect(),
                Ok(_) => vec![Err(Unavailable::Loading); count],
                Err(error) => vec![Err(error); count],
            }
        })
    }

    /// Sends one of the calls that read a session.
    fn ask_for_session(&self, at: (RegionId, Slot), call: u8, body: Vec<u8>) -> Asked<Answer> {
        let client = self.clone();
        Box::pin(async move {
            let WireResult(answer) = client.ask_soon(at, (call, client.written.now(), &body)).await?;
            answer
        })
    }

    /// Like [`RemoteClient::ask`], but fails at once while the region is known to be silent.
    async fn ask_soon<T: Wire>(&self, at: (RegionId, Slot), question: (u8, u8, &[u8])) -> Result<T, Unavailable> {
        if self.silence.admit(at.0, Instant::now()) { self.ask(at, question).await } else { Err(self.away(at.0)) }
    }

    /// Asks the nodes of a region one after the other, the leader for the slot first, until one answers or
    /// [`ASK_TIMEOUT`] has passed.
    async fn ask<T: Wire>(
        &self,
        (region, slot): (RegionId, Slot),
        (service, version, body): (u8, u8, &[u8]),
    ) -> Result<T, Unavailable> {
        let (began, age) = (Instant::now(), RequestAge::new(&self.env));
        let rpc = self.rpc.writing(version);
        let mut has_answered = false;
        'rounds: loop {
            for node in self.directory.nodes_for(region, slot) {
                let left = (began + ASK_TIMEOUT).saturating_duration_since(Instant::now()).min(TRY_TIMEOUT);
                if left.is_zero() || !age.may_be_sent() {
                    break 'rounds;
                }
                let answer: Result<Bytes, CallError> =
                    rpc.call(node, Lane::Fast, service, &[body], left + time_to_write(body.len())).await;
                // A node of an earlier build refuses what it does not know, which is an answer, too.
                if matches!(answer, Ok(_) | Err(CallError::Refused(_))) {
                    has_answered = true;
                    self.silence.end(region, Instant::now());
                    self.directory.note_asked(region, true);
                }
                match answer.map(|bytes| decode_in(version, &bytes)) {
                    Ok(Ok(value)) => return Ok(value),
                    Ok(Err(error)) => {
                        tracing::warn!(region = region.0, %error, "invalid response from a node of another region");
                    }
                    Err(error) => {
                        tracing::debug!(region = region.0, %error, "no response from a node of another region")
                    }
                }
            }
            if has_answered || began.elapsed() >= REOPENED_WITHIN || self.silence.has(region) {
                break;
            }
            sleep(ROUND_PAUSE).await;
        }
        self.silence.note(region, began, Instant::now());
        self.directory.note_asked(region, false);
        Err(self.away(region))
    }

    fn away(&self, region: RegionId) -> Unavailable {
        let name = region_name(region, self.directory.control_state().as_deref());
        Unavailable::HomeAway { region: region.0, name, retry_after_ms: RETRY_AFTER_MS }
    }
}

impl RemoteRegions for RemoteClient {
    fn write(&self, home: RegionId, commands: Vec<Command>) -> BoxFuture<'static, Results<Outcome>> {
        self.send_writes(home, rpc_messages::WRITE, commands)
    }

    fn write_migrating(&self, primary: RegionId, commands: Vec<Command>) -> BoxFuture<'static, Results<Outcome>> {
        let is_known = self.written.now() >= FENCED_MIGRATION_SINCE;
        self.send_writes(primary, if is_known { rpc_messages::MIGRATING_WRITE } else { rpc_messages::WRITE }, commands)
    }

    fn read(&self, home: RegionId, key: Key, projection: Projection) -> Asked<Answer> {
        self.ask_for_session((home, key.slot()), rpc_messages::READ, encode(&(key, projection)))
    }

    fn read_migrating(&self, primary: RegionId, key: Key, projection: Projection) -> Asked<Answer> {
        let is_known = self.written.now() >= FENCED_MIGRATION_SINCE;
        let call = if is_known { rpc_messages::MIGRATING_READ } else { rpc_messages::READ };
        self.ask_for_session((primary, key.slot()), call, encode(&(key, projection)))
    }

    fn lease(&self, region: RegionId, key: Key, projection: Projection, intent: Intent) -> Asked<Answer> {
        self.ask_for_session((region, key.slot()), rpc_messages::LEASE, encode(&((key, projection), intent)))
    }

    fn recall(&self, region: RegionId, key: Option<Key>) -> Asked<()> {
        let client = self.clone();
        Box::pin(async move {
            let (slot, version) = (key.as_ref().map(Key::slot).unwrap_or_default(), client.written.now());
            let WireResult::<bool>(done) =
                client.ask_soon((region, slot), (rpc_messages::RECALL, version, &encode(&key))).await?;
            done.map(drop)
        })
    }

    fn run_bulk(&self, region: RegionId, operation: BulkOperation) -> Asked<BulkOutcome> {
        let client = self.clone();
        Box::pin(async move {
            // Any node can run it.
            let version = client.written.now();
            let body = encode_in(version, &operation).map_err(|error| Unavailable::Refused(error.to_string()))?;
            let WireResult(done) = client.ask((region, Slot::default()), (rpc_messages::BULK, version, &body)).await?;
            done
        })
    }

    fn settled(&self, region: RegionId, origins: Vec<u64>) -> BoxFuture<'static, Vec<(u64, u64)>> {
        Box::pin(
            self.ask_any::<Vec<(u64, u64)>>(region, rpc_messages::SETTLED, encode(&origins))
                .map(Result::unwrap_or_default),
        )
    }

    fn revocations(&self, region: RegionId, of: RevocationsOf) -> Asked<Vec<RevocationPage>> {
        self.try_any(region, rpc_messages::REVOCATIONS, encode(&of))
    }

    fn formats(&self, region: RegionId) -> Asked<RegionFormats> {
        self.try_any(region, rpc_messages::FORMATS, Vec::new())
    }

    fn adopt_format(&self, region: RegionId, version: u64) -> Asked<()> {
        Box::pin(self.try_any::<bool>(region, rpc_messages::ADOPT_FORMAT, encode(&version)).map(|told| told.map(drop)))
    }

    fn sealing_keys(&self, region: RegionId) -> Asked<Vec<KeyMark>> {
        self.try_any(region, rpc_messages::SEALING_KEYS, Vec::new())
    }

    fn mint_keys(&self, region: RegionId) -> Asked<Vec<u64>> {
        self.ask_any(region, rpc_messages::MINT_KEYS, Vec::new())
    }

    fn trace(&self, region: RegionId, key: Key) -> Asked<RegionTrace> {
        if self.written.now() < TRACE_SINCE {
            let reason = "other regions can be asked after `sojourn cluster upgrade finalize`";
            return Box::pin(std::future::ready(Err(Unavailable::Refused(reason.to_owned()))));
        }
        self.try_any(region, rpc_messages::SESSION_TRACE, encode(&key))
    }

    fn ask_mover(&self, region: RegionId, question: Vec<u8>, patience: Duration) -> Asked<Bytes> {
        let client = self.clone();
        Box::pin(async move {
            // Not by `ask`: a slow old store must not make the region count as silent.
            let deadline = Instant::now() + patience;
            for node in client.directory.nodes_for(region, Slot::default()) {
                let left = deadline.saturating_duration_since(Instant::now());
                if let Ok(answer) = client.rpc.call(node, Lane::Fast, rpc_messages::MOVER, &[&question], left).await {
                    return Ok(answer);
                }
            }
            Err(client.away(region))
        })
    }

    fn activity(&self, region: RegionId) -> Asked<RegionActivity> {
        let client = self.clone();
        Box::pin(async move {
            // Any node can answer. Nobody waits for this, so a region that is known to be silent is left alone.
            client.ask_soon((region, Slot::default()), (rpc_messages::ACTIVITY, client.written.now(), &[])).await
        })
    }

    fn unanswered_for(&self, region: RegionId) -> Duration {
        self.directory.unanswered_for(region)
    }

    fn note_unanswered(&self, region: RegionId) {
        self.directory.note_asked(region, false);
    }

    fn regions(&self) -> Vec<RegionId> {
        self.directory.others()
    }
}
