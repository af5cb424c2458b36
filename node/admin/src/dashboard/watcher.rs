//! Looks after the region from this node: keeps the picture that the dashboard shows, and has it judged.
//!
//! What is found goes to the dashboard, `GET /v1/status`, the log and the metrics. The node asks others only what `GET /v1/status` and
//! its like ask, and so seldom that a large region is not kept busy by nodes that look at each other.

use super::{
    breakdown::Breakdown,
    history::{History, STEP_MS, Unwritten, Values},
    patch::{difference, without_nulls},
    picture::{MemoryUse, Picture},
    region_stats::Activity,
    sources::Source,
};
use crate::{
    Judge, Node, Seen, SeenRegion,
    api::{
        Namespace, Status, Upgrade,
        stats::{Stats, StatsHistory, Usual},
    },
    status::rates::Rates,
};
use axum::extract::ws::Utf8Bytes;
use parking_lot::Mutex;
use serde_json::Value;
use sojourn_cluster::{backend::Backend, node::RegionNode};
use sojourn_core::region::RegionState;
use sojourn_gateway::health::{Alert, Alerts, Figures};
use std::{
    collections::BTreeSet,
    path::PathBuf,
    sync::{Arc, Weak},
    time::{Duration, Instant},
};
use tokio::sync::{Notify, broadcast};

/// How many changes a slow viewer may lag behind before it is told everything anew.
const BEHIND_MAX: usize = 32;

/// How many alerts that are over are shown.
const PAST_SHOWN_MAX: usize = 50;

/// See the [module documentation](self).
pub struct Watcher {
    pub(super) node: Node,
    pub(super) region: RegionNode,
    judge: Judge,
    /// Those of the node's own metrics that are judged.
    pub(super) figures: Mutex<Figures>,
    /// The node's own memory, as last measured.
    pub(super) memory: Mutex<Option<MemoryUse>>,
    /// The node's own counters in the last minute.
    pub(super) rates: Mutex<Rates>,
    /// When all other regions last told the names of their nodes.
    pub(super) named_at: Mutex<Option<Instant>>,
    known: Mutex<Known>,
    news: broadcast::Sender<Utf8Bytes>,
    /// Called when somebody begins to look.
    wake: Arc<Notify>,
    /// Where alerts are kept.
    alerts_file: PathBuf,
}

/// What the watcher has found out.
pub(super) struct Known {
    pub picture: Picture,
    /// What the nodes of the region do.
    pub activity: Activity,
    pub history: History,
    pub namespaces: Option<Vec<Namespace>>,
    breakdown: Breakdown,
    usual: Usual,
    /// The region's nodes and groups, once they were asked.
    status: Option<Status>,
    alerts: Alerts,
    /// The step of the last record in the history.
    recorded: u64,
    /// The picture as viewers were last told.
    told: Value,
}

impl Known {
    /// Adds up what the nodes do.
    pub fn add_up(&mut self, region: &RegionState, now: u64) {
        self.picture.stats = Stats { usual: self.usual, ..self.activity.stats(region) };
        self.activity.note_gains(&mut self.picture.stats, now);
        let (mut loads, mut usages) = (self.activity.loads(region), self.activity.usages(region));
        for (name, line) in &mut self.picture.nodes {
            (line.load, line.usage) = (loads.remove(name), usages.remove(name).unwrap_or_default());
        }
    }

    /// Takes over what the region says about its nodes and groups.
    pub fn learn_status(&mut self, status: Status) {
        self.picture.learn_region(status.clone());
        self.status = Some(status);
    }

    /// All that is known, as `sojourn doctor` would have gathered it.
    fn seen(&self, region: &RegionState) -> Seen {
        let picture = &self.picture;
        let asked = picture.nodes.get(&picture.node).map(|line| line.http.clone()).unwrap_or_default();
        let here = self.status.clone().map(|status| SeenRegion {
            asked,
            who: String::new(),
            status,
            world: picture.world.clone(),
            upgrade: picture.upgrade.clone(),
            migrations: Some(picture.migrations.clone()),
            namespaces: self.namespaces.clone(),
            rebalance: picture.rebalance.clone(),
            stats: Some(picture.stats.clone()),
        });
        let (regions, nodes) = (here.into_iter().collect(), self.activity.seen(region));
        Seen { now_ms: picture.at, is_from_within: true, regions, nodes, ..Seen::default() }
    }

    /// Adds the present figures to the history, unless that was done for the present step. What it returns has to be written.
    pub fn record(&mut self, now: u64) -> Vec<Unwritten> {
        if now / STEP_MS == self.recorded {
            return Vec::new();
        }
        self.recorded = now / STEP_MS;
        let [created_per_s, average_bytes] =
            ["created_per_s", "average_bytes"].map(|figure| self.history.usual(figure, now));
        self.usual = Usual { created_per_s, average_bytes };
        self.breakdown.add(now, &self.picture);
        self.history.add(now, figures(&self.picture))
    }
}

/// The values of [`FIGURES`](super::history::FIGURES), in that order.
fn figures(Picture { stats, lags_ms, disk, alerts, .. }: &Picture) -> Values {
    let unknown = f64::NAN;
    let all = &stats.all;
    let values = [
        stats.sessions.map_or(unknown, |sessions| sessions as f64),
        stats.average_bytes.map_or(unknown, |bytes| bytes as f64),
        stats.turnover.created_per_s,
        stats.turnover.expired_per_s,
        stats.turnover.destroyed_per_s,
        all.reads.per_s,
        all.writes.per_s,
        all.reads.p50_ms.unwrap_or(unknown),
        all.reads.p99_ms.unwrap_or(unknown),
        all.writes.p50_ms.unwrap_or(unknown),
        all.writes.p99_ms.unwrap_or(unknown),
        lags_ms.values().max().map_or(unknown, |ms| *ms as f64),
        disk.map_or(unknown, |disk| disk.used_percent as f64),
        alerts.len() as f64,
        stats.failed_per_s,
    ];
    values.map(|value| value as f32)
}

impl Watcher {
    /// Watches until the returned value is dropped.
    pub fn start(node: Node, judge: Judge) -> Arc<Self> {
        let region = node.admin.clone();
        let directory = region.storage.control_file().with_file_name("dashboard");
        let disk = &region.host.env().disk;
        if let Err(error) = disk.create_directory(&directory) {
            tracing::warn!(%error, "cannot create the dashboard history directory");
        }
        let alerts_file = directory.join("alerts");
        let alerts = disk.read(&alerts_file, 1 << 20).map(|text| Alerts::read(&text)).unwrap_or_default();
        let known = Known {
            picture: Picture::default(),
            activity: Activity::default(),
            history: History::open(&**disk, &directory),
            namespaces: None,
            breakdown: Breakdown::default(),
            usual: Usual::default(),
            status: None,
            alerts,
            recorded: 0,
            told: Value::Null,
        };
        let (news, _) = broadcast::channel(BEHIND_MAX);
        let watcher = Arc::new(Self {
            node,
            region,
            judge,
            figures: Mutex::default(),
            memory: Mutex::default(),
            rates: Mutex::default(),
            named_at: Mutex::default(),
            known: Mutex::new(known),
            news,
            wake: Arc::default(),
            alerts_file,
        });
        let counter = Arc::downgrade(&watcher);
        watcher.region.reporter.set_activity_counter(counter);
        for source in Source::ALL {
            drop(tokio::spawn(run(Arc::downgrade(&watcher), watcher.wake.clone(), source)));
        }
        watcher
    }

    /// The whole picture as JSON, and from then on what changes in it, as JSON merge patches.
    pub fn view(&self) -> (Utf8Bytes, broadcast::Receiver<Utf8Bytes>) {
        let mut known = self.known.lock();
        // Those who look already are told up to the same point.
        self.tell(&mut known);
        let view = (known.told.to_string().into(), self.news.subscribe());
        drop(known);
        self.wake.notify_waiters();
        view
    }

    /// The figures of the region and of each of its nodes, as they are now.
    pub async fn stats(&self) -> Stats {
        let activity = self.region.reporter.activity().await;
        self.known.lock().activity.take(activity, &self.held());
        self.count();
        let region = self.region.store.region();
        let known = self.known.lock();
        Stats { nodes: known.activity.nodes(&region), ..known.picture.stats.clone() }
    }

    /// What is unwell, the worst first.
    pub fn alerts(&self) -> Vec<Alert> {
        self.known.lock().alerts.now().to_vec()
    }

    /// The upgrade, if all regions are known to write the format of this build.
    pub(super) fn finalized_upgrade(&self) -> Option<Upgrade> {
        let known = self.known.lock();
        let Picture { upgrade, world, .. } = &known.picture;
        let regions = world.iter().map(|world| world.sites()).sum::<usize>();
        upgrade.clone().filter(|upgrade| upgrade.finalized && upgrade.regions.len() == regions)
    }

    /// How many live sessions the region holds, if that is known.
    pub fn sessions(&self) -> Option<u64> {
        self.known.lock().picture.stats.sessions
    }

    /// The history of the region and of those `nodes` that are members; `None` if there is no span of this name.
    pub fn history(&self, span: &str, nodes: &BTreeSet<&str>) -> Option<StatsHistory> {
        let (now, known) = (self.node.backend.now_ms(), self.known.lock());
        let nodes = nodes.iter().filter_map(|&name| Some((name.to_owned(), known.breakdown.node(name, span, now)?)));
        let lags_ms = known.breakdown.lags_ms(span, now);
        Some(StatsHistory { nodes: nodes.collect(), lags_ms, ..known.history.read(span, now)? })
    }

    /// Whether somebody looks.
    pub(super) fn is_viewed(&self) -> bool {
        self.news.receiver_count() > 0
    }

    /// Changes what is known, and tells viewers.
    pub(super) fn learn(&self, change: impl FnOnce(&mut Known)) {
        let mut known = self.known.lock();
        change(&mut known);
        let now = self.node.backend.now_ms();
        known.picture.at = now;
        let seen = known.seen(&self.region.store.region());
        known.picture.lags_ms = seen.lags_ms().into_iter().map(|((_, of), ms)| (of.to_owned(), ms)).collect();
        let text = known.alerts.note((self.judge)(&seen), now).then(|| known.alerts.text());
        known.picture.alerts = known.alerts.now().to_vec();
        self.node.metrics.tell(known.alerts.now());
        known.picture.past = known.alerts.past(PAST_SHOWN_MAX);
        if self.is_viewed() {
            self.tell(&mut known);
        }
        drop(known);
        if let Some(text) = text {
            self.keep_alerts(text);
        }
    }

    fn tell(&self, known: &mut Known) {
        let now = without_nulls(serde_json::to_value(&known.picture).unwrap_or_default());
        if let Some(patch) = difference(&known.told, &now) {
            known.told = now;
            // There may be no viewers.
            let _viewers = self.news.send(patch.to_string().into());
        }
    }

    /// Replaces the file with the alerts. It is not waited for: what a crash loses are old alerts.
    fn keep_alerts(&self, text: Vec<u8>) {
        let (disk, file) = (self.region.host.env().disk.clone(), self.alerts_file.clone());
        drop(tokio::task::spawn_blocking(move || {
            let draft = file.with_extension("draft");
            let written = disk.open(&draft, true).and_then(|open| {
                open.set_length(0)?;
                open.write_at(0, &text)?;
                disk.rename(&draft, &file)
            });
            if let Err(error) = written {
                tracing::debug!(%error, "failed to write the alert history");
            }
        }));
    }
}

/// Writes records of the history where that holds nobody up.
pub(super) fn write(records: Vec<Unwritten>) {
    if records.is_empty() {
        return;
    }
    drop(tokio::task::spawn_blocking(|| records.into_iter().for_each(Unwritten::write)));
}

async fn run(watcher: Weak<Watcher>, wake: Arc<Notify>, source: Source) {
    loop {
        let Some(watching) = watcher.upgrade() else { return };
        source.ask(&watching).await;
        let pause: Duration = source.pause(&watching);
        drop(watching);
        tokio::select! {
            () = tokio::time::sleep_until(sojourn_storage::env::end_of_pause(pause)) => {}
            () = wake.notified() => {}
        }
    }
}
