//! A region of one node and one shard in memory, as gateways see it. Nothing is replicated, so everything is answered at once.

use futures::future::{BoxFuture, ready};
use parking_lot::Mutex;
use sojourn_cluster::backend::{
    Backend, Read, ShardPlace, Topology, Unavailable,
    admit::Admission,
    bulk::{BulkOperation, BulkOutcome},
    subscribers::Subscribers,
};
use sojourn_consensus::shard::Notice;
use sojourn_core::{
    Answer, Command, Effect, NamespaceId, NodeId, Outcome, RegionId, ShardId, Stamp, State,
    minted_ids::MintKey,
    policy::{ConcurrentSaves, FieldsFormat, Policy},
    region::{Addresses, Member, RegionCommand, RegionOutcome, RegionState},
};
use sojourn_proto::wire::FORMAT_VERSION;
use std::sync::{Arc, LazyLock};
use tokio::sync::broadcast;

/// The node's time, which does not pass.
const NOW: Stamp = 1_800_000_000_000;

const NODE: NodeId = NodeId(1);
const SHARD: ShardId = ShardId(0);

/// The largest session.
const SIZE_BYTES_MAX: u64 = 16 << 10;

/// The hash of `passwd`, of one round.
const PASSWORD: &str = "pbkdf2-sha256$1$73616c74$55ac046e56e3089fec1691c22544b605f94185216dde0465e68b9d57c20dacbc";

static TOPOLOGY: LazyLock<Arc<Topology>> = LazyLock::new(|| {
    let place = ShardPlace { leader: Some(NODE), term: 1, voters: vec![NODE], learners: Vec::new(), applied: Some(1) };
    let (region, shards) = (Arc::new(region()), [(SHARD, place)].into());
    Arc::new(Topology { region, this_node: NODE, coordinator: Some(NODE), shards, elsewhere: Default::default() })
});

/// A region with a namespace of opaque values, one of JSON, and one with a password.
fn region() -> RegionState {
    let mut region = RegionState::default();
    let addresses = Addresses { resp: "127.0.0.1:7401".to_owned(), ..Addresses::default() };
    let member = Member { id: NODE, name: "na-1".to_owned(), addresses, draining: false, disk: Some(1) };
    let opaque = Policy { size_bytes_max: SIZE_BYTES_MAX, database: Some(0), ..Policy::default() };
    let json = Policy {
        database: Some(1),
        fields: FieldsFormat::Json,
        user_path: "user".to_owned(),
        label_paths: [("role".to_owned(), "roles.0".to_owned())].into(),
        redact: vec!["password".to_owned()],
        concurrent_saves: ConcurrentSaves::Merge,
        ..opaque.clone()
    };
    let locked = Policy { database: Some(2), password_hash: PASSWORD.to_owned(), ..opaque.clone() };
    let commands = [
        RegionCommand::Found {
            world: 1,
            region: RegionId(0),
            name: "na".to_owned(),
            mint_key: MintKey::new([7; 32]),
            shard_count: 1,
            spread: 1,
            replicas: 1,
            members: vec![member],
            defaults: Default::default(),
        },
        RegionCommand::SetNamespace { name: "default".to_owned(), policy: opaque },
        RegionCommand::CreateNamespace { name: "json".to_owned(), policy: json },
        RegionCommand::CreateNamespace { name: "locked".to_owned(), policy: locked },
    ];
    commands.into_iter().for_each(|command| drop(region.apply(command)));
    region
}

/// See the module's documentation.
pub struct OneShard {
    state: Mutex<State>,
    admission: Admission,
    notices: broadcast::Sender<Arc<Notice>>,
}

impl Default for OneShard {
    fn default() -> Self {
        Self {
            state: Mutex::new(State::new(RegionId(0), 1)),
            admission: Admission::default(),
            notices: broadcast::Sender::new(NOTICES_MAX),
        }
    }
}

const NOTICES_MAX: usize = 16;

fn answered<T: Send + 'static>(answer: T) -> BoxFuture<'static, T> {
    Box::pin(ready(answer))
}

impl Backend for OneShard {
    fn write(&self, commands: Vec<Command>) -> BoxFuture<'static, Vec<Result<Outcome, Unavailable>>> {
        let (mut state, mut effects) = (self.state.lock(), Vec::new());
        let outcomes = commands.into_iter().map(|command| Ok(state.apply(NOW, command, &mut effects))).collect();
        for (ordinal, effect) in (0..).zip(effects) {
            let Effect { key, event, record, created, .. } = effect;
            self.tell(Notice::Changed {
                key,
                event,
                shard: SHARD,
                index: 1,
                ordinal,
                record: record.to_arc(),
                created,
            });
        }
        answered(outcomes)
    }

    fn read(&self, reads: Vec<Read>) -> BoxFuture<'static, Vec<Result<Answer, Unavailable>>> {
        let state = self.state.lock();
        answered(reads.iter().map(|read| Ok(state.query(NOW, &|_, _| None, &read.query).0)).collect())
    }

    fn admission(&self) -> &Admission {
        &self.admission
    }

    fn written_format(&self) -> u8 {
        FORMAT_VERSION
    }

    fn other_regions(&self) -> Vec<RegionId> {
        Vec::new()
    }

    fn run_bulk_at(&self, _: RegionId, _: BulkOperation) -> BoxFuture<'static, Result<BulkOutcome, Unavailable>> {
        answered(Ok(BulkOutcome::Ended(0)))
    }

    fn silent_within_ms(&self, _: &[RegionId]) -> Option<u64> {
        Some(0)
    }

    fn change_region(&self, _: RegionCommand) -> BoxFuture<'static, Result<RegionOutcome, Unavailable>> {
        answered(Err(Unavailable::Loading))
    }

    fn topology(&self) -> Arc<Topology> {
        TOPOLOGY.clone()
    }

    fn region(&self) -> Arc<RegionState> {
        TOPOLOGY.region.clone()
    }

    fn subscribe(&self) -> broadcast::Receiver<Arc<Notice>> {
        self.notices.subscribe()
    }

    fn publish(&self, namespace: NamespaceId, channel: bytes::Bytes, message: bytes::Bytes) {
        self.tell(Notice::Published { namespace, channel, message });
    }

    fn subscribers(&self) -> Arc<Subscribers> {
        Arc::default()
    }

    fn count_subscribers(&self, _namespace: NamespaceId, channels: Vec<Box<[u8]>>) -> BoxFuture<'static, Vec<u64>> {
        Box::pin(ready(vec![0; channels.len()]))
    }

    fn now_ms(&self) -> Stamp {
        NOW
    }

    fn random_u64(&self) -> u64 {
        7
    }
}

impl OneShard {
    fn tell(&self, notice: Notice) {
        // Often nobody listens.
        let _listeners = self.notices.send(Arc::new(notice));
    }
}
