//! Brings a fault about, and ends it.

use super::{
    balancer::Balancer,
    cluster::Cluster,
    fault::{Fault, Links, Nodes},
    history::Recorder,
    load::Generator,
    network::Impairment,
    operator::{Operator, SETTLE_TIMEOUT, items, poll},
    plan::Step,
    topology::{Host, Place, REGIONS},
};
use anyhow::{Context, ensure};
use futures::future::{FutureExt, join_all, try_join_all};
use rustix::process::Signal;
use serde_json::json;
use std::time::{Duration, Instant};
use tokio::time::sleep;

const DNS_DELAY: Duration = Duration::from_millis(1_200);
const HOUR_MS: i64 = 3_600_000;
const MOVED_SESSIONS: usize = 20;

pub struct Injector<'a> {
    pub cluster: &'a Cluster,
    pub operator: &'a Operator,
    pub balancer: &'a Balancer,
    pub recorder: &'a Recorder,
}

impl Injector<'_> {
    /// Returns when the fault has ended, and no earlier than its length.
    pub async fn inject(&self, Step { fault, at, after, length }: Step) -> anyhow::Result<()> {
        sleep(after).await;
        let end = sleep(length);
        let (cluster, network, host) = (self.cluster, &self.cluster.network, at.host);
        let hosts = |nodes: Nodes| nodes.hosts(host, network.nodes);
        let (region, remote) = (REGIONS[host.region], Host { region: at.other, node: 0 });
        if matches!(fault, Fault::Spike(_) | Fault::FullDisk(_) | Fault::Bulk(100..)) {
            // Real regions share no CPU, so this load must not starve the others. No later drill uses the cluster.
            cluster.lower_priority(host.region);
        }
        match fault {
            Fault::Nothing => {}
            Fault::Impair(links, how) => network.impair(&links.paths(at, network.nodes), how, length).await?,
            Fault::Drop(links, how) => network.disconnect(&links.paths(at, network.nodes), how)?,
            Fault::Flap => self.flap(at).await?,
            Fault::SlowDns => {
                let dns = network.dns.as_ref().context("the run has no name server")?;
                *dns.delay.lock() = DNS_DELAY;
                sleep(length).await;
                *dns.delay.lock() = Duration::ZERO;
            }
            Fault::Kill(nodes) => cluster.kill_during(&hosts(nodes), sleep(length).map(Ok)).await?,
            Fault::KillTwice => {
                for phase in ["returning", "serving"] {
                    let failover = self.operator.wait_for_phase(host.region, &["open"]);
                    cluster.kill_during(&hosts(Nodes::Region), failover).await?;
                    self.operator.wait_for_phase(host.region, &[phase]).await?;
                }
            }
            Fault::Freeze(nodes) => {
                cluster.signal(&hosts(nodes), Signal::STOP)?;
                sleep(length).await;
                // Before the nodes can answer the probes that are waiting.
                self.recorder.lock().fault_ended = self.recorder.now();
                return cluster.signal(&hosts(nodes), Signal::CONT);
            }
            Fault::Restart(nodes) => self.restart(&hosts(nodes), length).await?,
            Fault::Upgrade => self.upgrade().await?,
            Fault::Reload => cluster.signal(&[host], Signal::HUP)?,
            Fault::WrongClock => {
                cluster.set_clock(host, if host.region < at.other { HOUR_MS } else { -HOUR_MS })?;
                sleep(length).await;
                cluster.set_clock(host, 0)?;
            }
            Fault::StalledDisks => {
                let _tracers =
                    try_join_all(hosts(Nodes::Region).into_iter().map(|host| cluster.stall_syncs(host))).await?;
                sleep(length).await;
            }
            Fault::FullDisk(megabytes) => {
                let ballast = cluster.disks.get(&host).context("the node has no disk of its own")?.fill()?;
                let generator = self.generator(Host { node: host.node + 1, ..host });
                let refused = async {
                    while self.recorder.lock().load.refused == 0 {
                        sleep(Duration::from_millis(100)).await;
                    }
                    sleep(length).await;
                };
                tokio::select! {
                    written = generator.bulk(megabytes) => written?,
                    () = refused => {}
                }
                drop(ballast);
                // A node may exit when its disk fails. Its supervisor would restart it.
                cluster.start(&[host])?;
            }
            Fault::Bulk(megabytes) => self.generator(host).bulk(megabytes).await?,
            Fault::Spike(sessions) => self.generator(host).spike(sessions, length).await?,
            Fault::Neighbour(noise) => self.generator(host).noise(noise, length).await?,
            Fault::TransferLeader => self.transfer_leader(host).await?,
            Fault::MoveSessions => self.move_sessions(at).await?,
            Fault::AddShards(total) => self.add_shards(host, total, length).await?,
            Fault::Drain => {
                let body = |draining| json!({ "region": region, "draining": draining });
                self.operator.insist(host, "/v1/regions/drain", &body(true)).await?;
                sleep(length).await;
                self.operator.insist(host, "/v1/regions/drain", &body(false)).await?;
            }
            Fault::PlannedFailover => {
                self.operator.insist(remote, "/v1/regions/failover", &json!({ "region": region })).await?;
                self.operator.wait_for_phase(host.region, &["open", "returning"]).await?;
            }
        }
        end.await;
        self.recorder.lock().fault_ended = self.recorder.now();
        Ok(())
    }

    /// Load for a region, beginning with this node.
    pub fn generator(&self, first: Host) -> Generator<'_> {
        let network = &self.cluster.network;
        Generator { network, nodes: Nodes::Region.hosts(first, network.nodes), recorder: self.recorder }
    }

    async fn flap(&self, at: Place) -> anyhow::Result<()> {
        let (network, began) = (&self.cluster.network, Instant::now());
        while !self.recorder.lock().epochs.iter().any(|seen| seen.region == at.host.region && !seen.is_serving) {
            ensure!(began.elapsed() < 2 * SETTLE_TIMEOUT, "the flapping region was not failed over");
            network.impair(&Links::Region.paths(at, network.nodes), Impairment::Cut, Duration::from_secs(2)).await?;
            sleep(Duration::from_secs(1)).await;
        }
        Ok(())
    }

    async fn restart(&self, hosts: &[Host], downtime: Duration) -> anyhow::Result<()> {
        for &host in hosts {
            self.cluster.stop(host).await?;
            sleep(downtime).await;
            self.cluster.start(&[host])?;
            poll(SETTLE_TIMEOUT, async || {
                ensure!(self.balancer.has_all_nodes(), "the load balancer has not taken {host} back");
                self.operator.check_ready(host).await
            })
            .await?;
        }
        Ok(())
    }

    async fn upgrade(&self) -> anyhow::Result<()> {
        let hosts = self.cluster.hosts();
        for &host in &hosts {
            // As the manual says, since earlier releases fail slow pages when they stop. `rolling-restart` does without.
            *self.balancer.disabled.lock() = Some(host);
            sleep(Duration::from_secs(3)).await;
            self.restart(&[host], Duration::ZERO).await?;
            *self.balancer.disabled.lock() = None;
        }
        self.operator.insist(hosts[0], "/v1/upgrade/finalize", &json!({})).await?;
        poll(SETTLE_TIMEOUT, async || {
            for &host in &hosts {
                ensure!(self.operator.get(host, "/v1/upgrade").await?["finalized"] == true, "{host} is not finalized");
            }
            Ok(())
        })
        .await
    }

    async fn add_shards(&self, victim: Host, total: usize, downtime: Duration) -> anyhow::Result<()> {
        let asked = Host { node: (victim.node + 1) % self.cluster.network.nodes, ..victim };
        let progress = async || {
            let status = self.operator.get(asked, "/v1/status").await?;
            let serving = items(&status["groups"]).iter().filter(|group| group["slots"].as_u64() > Some(0)).count();
            anyhow::Ok((serving, status))
        };
        let (before, _) = progress().await?;
        self.operator.insist(asked, "/v1/shards/add", &json!({ "total": total })).await?;
        poll(4 * SETTLE_TIMEOUT, async || {
            let (serving, status) = progress().await?;
            ensure!(serving > before, "no added shard has slots");
            let leads = items(&status["groups"]).iter().any(|group| group["leader"] == victim.to_string());
            ensure!(leads, "{victim} leads nothing");
            Ok(())
        })
        .await?;
        self.cluster.kill_during(&[victim], sleep(downtime).map(Ok)).await?;
        poll(4 * SETTLE_TIMEOUT, async || {
            let (serving, status) = progress().await?;
            ensure!(serving == total && items(&status["slot_moves"]).is_empty(), "slots are still moving");
            Ok(())
        })
        .await
    }

    async fn transfer_leader(&self, host: Host) -> anyhow::Result<()> {
        let shard = self.operator.largest_shard(host).await?;
        let follower = items(&shard["replicas"]).iter().find(|replica| replica["node"] != shard["leader"]);
        let body = json!({ "group": shard["group"], "to": follower.context("the shard has no follower")?["node"] });
        self.operator.insist(host, "/v1/groups/transfer", &body).await
    }

    async fn move_sessions(&self, at: Place) -> anyhow::Result<()> {
        let sessions = self.recorder.lock().sessions.clone();
        let local = sessions.iter().filter(|session| session.home == at.host.region).take(MOVED_SESSIONS);
        let bodies = Vec::from_iter(local.map(|session| json!({ "id": session.key, "to": REGIONS[at.other] })));
        let moves = join_all(bodies.iter().map(|body| self.operator.post(at.host, "/v1/sessions/move", body))).await;
        // Some users have logged out by now.
        moves.into_iter().reduce(Result::or).context("no session to move")?
    }
}
