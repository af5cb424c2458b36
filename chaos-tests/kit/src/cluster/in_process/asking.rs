//! What tests ask of a region and do to it behind the back of its clients.

use super::{NODES, Region};
use crate::{
    PATIENCE,
    client::{inline::next_answer, transient::until_available},
    eventually,
};
use sojourn_cluster::{
    admin::session_move::{Moved, NotMoved},
    backend::{
        Backend, Read, Unavailable,
        bulk::{BulkOperation, BulkOutcome},
    },
};
use sojourn_core::{
    Answer, Command, Condition, Expiry, Key, Life, NamespaceId, Op, Outcome, Projection, Query, RegionId, Rules,
    ShardId, Slot, SlotSet,
    change_stream::{Absorbed, Piece, Source, Span},
    policy::Policy,
    region::{DEFAULT_NAMESPACE, RegionCommand, RegionOutcome, RegionRefusal, RegionState},
    state::HomeEpochs,
};
use std::{
    collections::BTreeMap,
    fs,
    io::{BufRead, BufReader, Write},
    net::TcpStream,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

impl Region {
    /// What a node answers to queries, once somebody leads the shards.
    pub async fn read(&self, at: usize, queries: &[Read]) -> Vec<Answer> {
        until_available(async || self.node(at).store.read(queries.to_vec()).await.into_iter().collect::<Result<_, _>>())
            .await
    }

    /// Loses this region's copies of the slot of `id`, which `home` orders, as a bug would; says how many copies the region has
    /// mended before.
    pub async fn lose_copies(&self, home: RegionId, id: &[u8]) -> u64 {
        let slot = Slot::of(id);
        let mended = self.mended();
        let deadline = Instant::now() + PATIENCE;
        loop {
            let led = self.alive().flat_map(|node| node.host.led());
            for led in led.filter(|led| led.sessions().record(&key(id)).is_some_and(|copy| copy.home == home)) {
                let shards = (0..16).map(|shard| Source { region: home, shard: ShardId(shard) });
                let followed = shards.filter_map(|source| Some((source, led.sessions().progress(source).cursor?)));
                for (source, begin) in followed.collect::<Vec<_>>() {
                    let span = Span { after: None, until: None, slots: SlotSet::of_slots([slot]) };
                    let homes = HomeEpochs::from([(home, u32::MAX)]);
                    let (asked, believed, replaces) = (u64::MAX, homes.clone(), false);
                    let (records, elsewhere, held) = (Vec::new(), Vec::new(), BTreeMap::new());
                    let piece = Piece::Page { asked, begin, span, homes, replaces, records, elsewhere, held };
                    let (unreconciled, receipts) = ([].into(), Vec::new());
                    let absorbed = Absorbed { source, as_of: 1, believed, unreconciled, piece, receipts };
                    // Who leads no more has lost nothing; whoever leads by then is asked anew.
                    let _lost = led.absorb(absorbed, Duration::ZERO).await;
                }
                if led.sessions().record(&key(id)).is_none() {
                    return mended;
                }
            }
            assert!(Instant::now() < deadline, "the copy comes in time");
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }

    /// Begins a session under an id of the application's own and ends it; its tombstone stands for so long at least.
    pub async fn end_one(&self, id: &[u8], tombstone_ms: u64) {
        let rules = Rules { tombstone_ms, ..Policy::default().rules(false) };
        let (expiry, condition) = (Expiry::Default, Condition::Always);
        let set = Op::Set { value: Box::from(&b"v"[..]), expiry, condition, get: false, owner: None };
        for op in [set, Op::Destroy] {
            let command = Command::new(key(id), rules, op);
            let write = async || self.any().store.write(vec![command.clone()]).await.pop().expect("one");
            let outcome = until_available(write).await;
            assert!(!matches!(outcome, Outcome::Refused(_)), "{outcome:?}");
        }
    }

    /// How many tombstones the region holds; `None` while a shard has no leader that could say it.
    pub async fn tombstones(&self) -> Option<u64> {
        let reports = self.alive().next()?.store.shard_reports().await.ok()?;
        Some(reports.into_values().map(|report| report.tombs.count).sum())
    }

    /// How often the region's nodes have found out which tombstones are known everywhere, and how often in vain.
    pub fn sweeps(&self) -> (u64, u64) {
        let of = self.alive().map(|node| node.reporter.tombstone_check_counts());
        let load = |count: &AtomicU64| count.load(Ordering::Relaxed);
        of.fold((0, 0), |(ended, left), sweeps| (ended + load(&sweeps.ended), left + load(&sweeps.left)))
    }

    /// Whether a leader of this region has a living copy of the session.
    pub fn has_copy(&self, id: &[u8]) -> bool {
        let mut led = self.alive().flat_map(|node| node.host.led());
        led.any(|led| led.sessions().record(&key(id)).is_some_and(|copy| copy.life == Life::Live))
    }

    /// How many copies the region's nodes have mended.
    pub fn mended(&self) -> u64 {
        self.alive().map(|node| node.reporter.repaired_copies().load(Ordering::Relaxed)).sum()
    }

    /// Changes what the region agrees on.
    pub async fn change(&self, command: RegionCommand) -> RegionOutcome {
        until_available(async || self.wish(command.clone()).await).await
    }

    /// Creates a namespace, and waits until every node knows it.
    pub async fn create_namespace(&self, name: &str, policy: Policy) {
        let created = self.change(RegionCommand::CreateNamespace { name: name.to_owned(), policy }).await;
        // Asked again after an unknown outcome, it may exist.
        let exists = RegionOutcome::Refused(RegionRefusal::NamespaceExists(name.to_owned()));
        assert!(matches!(created, RegionOutcome::Namespace(_)) || created == exists, "{created:?}");
        self.until(|state| state.namespace(name).is_ok()).await;
    }

    /// Changes a namespace's policy.
    pub async fn change_namespace(&self, name: &str, policy: Policy) {
        self.change(RegionCommand::SetNamespace { name: name.to_owned(), policy }).await;
    }

    /// The same, and waits until every node knows.
    pub async fn set_namespace(&self, name: &str, policy: Policy) {
        self.change_namespace(name, policy.clone()).await;
        self.until(|state| state.namespaces[&state.namespace(name).expect("it exists")].policy == policy).await;
    }

    /// Waits until what the region agrees on is so, as all its nodes know it.
    pub async fn until(&self, holds: impl Fn(&RegionState) -> bool) {
        eventually("all nodes know it", async || self.alive().all(|node| holds(&node.store.topology().region))).await;
    }

    /// Waits until the audit log of some node has such a line.
    pub async fn until_audited(&self, is_it: impl Fn(&str) -> bool) {
        eventually("a node has recorded it", async || {
            let files = (0..NODES).flat_map(|at| fs::read_dir(self.data_dir(at).join("audit"))).flatten();
            files.flat_map(|file| fs::read_to_string(file?.path())).any(|text| text.lines().any(&is_it))
        })
        .await;
    }

    /// What the region agrees on, as one of its nodes knows it.
    pub fn state(&self) -> Arc<RegionState> {
        self.any().store.region()
    }

    /// Asks once for a change of what the region agrees on.
    pub async fn wish(&self, command: RegionCommand) -> Result<RegionOutcome, Unavailable> {
        self.any().store.change_region(command).await
    }

    /// How many sessions of a namespace the region holds, copies of others' included.
    pub fn sessions(&self, namespace: NamespaceId) -> u64 {
        let led = self.alive().flat_map(|node| node.host.led());
        let usages = led.flat_map(|led| led.sessions().usages());
        usages.filter(|(of, _)| *of == namespace).map(|(_, usage)| usage.sessions).sum()
    }

    /// Sends inline commands over a connection to a node as a Redis client would; the first line of each answer. Sends all again
    /// while nobody leads: they have to be such that this changes nothing.
    pub fn redis(&self, node: usize, lines: &[&str]) -> Vec<String> {
        let deadline = Instant::now() + PATIENCE;
        loop {
            let answers = self.redis_once(node, lines);
            if Instant::now() > deadline || answers.iter().all(|answer| !answer.starts_with("-CLUSTERDOWN")) {
                return answers;
            }
        }
    }

    fn redis_once(&self, node: usize, lines: &[&str]) -> Vec<String> {
        let mut stream = TcpStream::connect(self.resp(node)).expect("connected");
        let mut answers =
            BufReader::new(stream.try_clone().expect("twice")).lines().map(|line| line.expect("answered"));
        let mut ask = |line: &&str| {
            stream.write_all(format!("{line}\r\n").as_bytes()).expect("written");
            next_answer(&mut answers)
        };
        lines.iter().map(&mut ask).collect()
    }

    /// Whether this region orders the session under `id` of the default namespace.
    pub async fn orders(&self, id: &[u8]) -> bool {
        let query = Query::GetAtHome { key: key(id), projection: Projection::Summary };
        let read =
            async || self.any().store.read(vec![Read { shard: None, query: query.clone() }]).await.pop().expect("one");
        matches!(until_available(read).await, Answer::Seen { view: Some(_), .. })
    }

    /// Has a node of this region move the session under `id` of the default namespace to another home.
    pub async fn move_session(&self, id: &[u8], to: RegionId) -> Result<Moved, NotMoved> {
        self.any().operator.move_session(key(id), to, false).await
    }

    /// What becomes of a revocation that another region asks for with this epoch.
    pub async fn revoke_at(&self, user: &str, epoch: u64) -> BulkOutcome {
        let op = Op::Revoke { user: user.as_bytes().into(), epoch, count_max: u64::MAX };
        let sweep = BulkOperation { namespace: DEFAULT_NAMESPACE, rules: Policy::default().rules(true), op };
        until_available(async || self.any().store.run_bulk(sweep.clone()).await).await
    }
}

/// The key of an id in the default namespace.
fn key(id: &[u8]) -> Key {
    Key::new(DEFAULT_NAMESPACE, id).expect("a good id")
}
