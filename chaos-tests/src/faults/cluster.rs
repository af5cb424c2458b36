//! The node processes of a drill: any `sojourn` binary, with a new cluster's defaults and mutual TLS between nodes.

use super::{
    balancer::Balancer,
    mounts::{self, Disk},
    network::{Network, Port, Transport},
    operator::{Operator, SETTLE_TIMEOUT, poll},
    topology::{Host, REGIONS},
};
use anyhow::{Context, Result, ensure};
use futures::future::try_join_all;
use parking_lot::Mutex;
use rustix::process::{Pid, Signal, setpriority_pgrp};
use serde_json::json;
use sojourn_node::config::environment_name;
use sojourn_test_kit::{Child, Launch, run};
use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    process::Command,
    sync::Arc,
    time::Duration,
};
use tempfile::TempDir;

const STOP_TIMEOUT: Duration = Duration::from_secs(60);

pub struct Cluster {
    pub network: Arc<Network>,
    /// What nodes run from their next start on.
    pub program: PathBuf,
    /// Whether the first region once ran alone.
    pub is_grown: bool,
    /// Whether it still does.
    is_single_region: bool,
    id: u128,
    // In the order in which they end.
    processes: Mutex<BTreeMap<Host, Child>>,
    pub disks: BTreeMap<Host, Disk>,
    directory: TempDir,
}

impl Cluster {
    /// Creates the certificates and disks. No node runs yet.
    pub fn prepare(network: Arc<Network>, program: &Path, mounts: Option<mounts::Private>) -> Result<Self> {
        network.reset()?;
        let mut cluster = Self {
            network,
            program: program.to_owned(),
            is_grown: false,
            is_single_region: false,
            id: rand::random_range(1..=u128::MAX),
            processes: Mutex::default(),
            disks: BTreeMap::new(),
            directory: tempfile::Builder::new().prefix("sojourn-drill-").tempdir()?,
        };
        let certificates = cluster.file("tls");
        let certs =
            |words: &[&str]| run(Command::new(program).arg("certs").args(words).arg("--dir").arg(&certificates));
        certs(&["init"])?;
        for host in cluster.hosts() {
            certs(&["node", &host.to_string()])?;
            if let Some(mounts) = mounts {
                cluster.disks.insert(host, mounts.disk(cluster.file(&host.to_string()))?);
            }
        }
        Ok(cluster)
    }

    /// Starts the first region alone and uses it. Then adds the others as `docs/operate/regions.md` says, and makes failover automatic.
    pub async fn grow(&mut self) -> Result<()> {
        let (operator, first) = (Operator(self.network.clone()), Vec::from_iter(self.network.hosts_of(0)));
        self.is_single_region = true;
        self.start(&first)?;
        let balancer = Balancer::new(operator.clone());
        let log_in = async || balancer.connect(0).await?.call(&[b"SET", b"early", b"user", b"EX", b"3600"]).await;
        poll(SETTLE_TIMEOUT, log_in).await.or_else(|error| self.check_running().and(Err(error)))?;
        drop(balancer);
        // Operators configure their namespace, and one that nobody has touched would get the defaults of the larger cluster anyway.
        self.configure("--idle-timeout", "2h")?;
        try_join_all(first.iter().map(|host| self.stop(*host))).await?;
        (self.is_single_region, self.is_grown) = (false, true);
        self.start(&self.hosts())?;
        operator.insist(first[0], "/v1/regions/policy", &json!({ "failover": "automatic" })).await
    }

    /// Changes a setting of the users' namespace.
    pub fn configure(&self, flag: &str, value: &str) -> Result<()> {
        let node = self.network.address(Host { region: 0, node: 0 }, Port::Http).to_string();
        run(Command::new(&self.program).args(["namespace", "set", "default", flag, value, "--node", &node])).map(drop)
    }

    pub fn hosts(&self) -> Vec<Host> {
        self.network.hosts().chain(self.network.witness()).collect()
    }

    pub fn is_running(&self, host: Host) -> bool {
        self.processes.lock().get_mut(&host).is_some_and(Child::is_running)
    }

    /// Starts those that are down.
    pub fn start(&self, hosts: &[Host]) -> Result<()> {
        for &host in hosts.iter().filter(|host| self.hosts().contains(host) && !self.is_running(**host)) {
            // With a session of its own, a node gets its own share of the CPU where the kernel groups processes by session.
            let mut launch = Launch::new(host.to_string(), "setsid", self.directory.path())
                .arguments([&self.program])
                .arguments(["serve", "--clock", &format!("{host}.clock")]);
            let settings = self.settings(host).into_iter().map(|(key, value)| (environment_name(key), value));
            launch.environment.extend(settings);
            let child = self.network.start_on(host, launch)?;
            self.processes.lock().insert(host, child);
        }
        Ok(())
    }

    /// Kills nodes, and starts them again after the `outage`.
    pub async fn kill_during(&self, hosts: &[Host], outage: impl Future<Output = Result<()>>) -> Result<()> {
        // All at once, before any is waited for.
        self.signal(hosts, Signal::KILL)?;
        self.processes.lock().retain(|host, _| !hosts.contains(host));
        outage.await.and_then(|()| self.start(hosts))
    }

    /// Signals those that run.
    pub fn signal(&self, hosts: &[Host], signal: Signal) -> Result<()> {
        let mut running = hosts.iter().filter(|host| self.is_running(**host));
        running.try_for_each(|host| self.processes.lock()[host].signal(signal))
    }

    /// Gives a region's running nodes a third of the CPU weight of others. The kernel heeds one of the two settings: see sched(7).
    pub fn lower_priority(&self, region: usize) {
        for (_, child) in self.processes.lock().iter().filter(|(host, _)| host.region == region) {
            let _no_autogroups = fs::write(format!("/proc/{}/autogroup", child.id()), "5");
            let _has_exited = Pid::from_raw(child.id().cast_signed()).map(|group| setpriority_pgrp(Some(group), 5));
        }
    }

    /// Sends SIGTERM, and waits for a clean exit.
    pub async fn stop(&self, host: Host) -> Result<()> {
        let mut child = self.processes.lock().remove(&host).with_context(|| format!("node {host} is down"))?;
        tokio::task::spawn_blocking(move || child.terminate(STOP_TIMEOUT)).await?
    }

    pub fn set_clock(&self, host: Host, ahead_ms: i64) -> Result<()> {
        Ok(fs::write(self.file(&format!("{host}.clock")), ahead_ms.to_string())?)
    }

    /// Delays each sync of a node by 5 s, until the result is dropped.
    pub async fn stall_syncs(&self, host: Host) -> Result<Child> {
        let id = self.processes.lock().get(&host).with_context(|| format!("node {host} is down"))?.id();
        let words = format!("-f -o /dev/null -e trace=fsync,fdatasync -e inject=fsync,fdatasync:delay_exit=5s -p {id}");
        let launch = Launch::new(format!("strace-{host}"), "strace", self.directory.path());
        let tracer = Child::start(launch.arguments(words.split(' ')))?;
        poll(Duration::from_secs(10), async || {
            let status = fs::read_to_string(format!("/proc/{id}/status"))?;
            ensure!(!status.contains("TracerPid:\t0"), "strace did not attach to {host}: {}", tracer.tail());
            Ok(())
        })
        .await?;
        Ok(tracer)
    }

    /// Fails with the end of its log if a node has exited by itself.
    pub fn check_running(&self) -> Result<()> {
        for (host, child) in self.processes.lock().iter_mut() {
            ensure!(child.is_running(), "node {host} exited:\n{}", child.tail());
        }
        Ok(())
    }

    pub fn copy_logs(&self, directory: &Path) -> Result<()> {
        fs::create_dir_all(directory).with_context(|| format!("cannot create {}", directory.display()))?;
        for name in self.hosts().iter().map(|host| format!("{host}.log")) {
            fs::copy(self.file(&name), directory.join(&name))?;
        }
        Ok(())
    }

    fn file(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// In the spelling that earlier releases know too.
    fn settings(&self, host: Host) -> Vec<(&'static str, String)> {
        let network = &self.network;
        let members = self.hosts().into_iter().filter(|member| member.region == host.region).map(|member| {
            let [resp, grpc, http] = [Port::Resp, Port::Grpc, Port::Http].map(|port| network.address(member, port));
            format!("{}:{member}={}/{resp}/{grpc}/{http}", member.node + 1, network.peer_address(member))
        });
        let regions = REGIONS[..network.regions].iter().enumerate().map(|(region, name)| {
            let peers = Vec::from_iter(network.hosts_of(region).map(|peer| network.peer_address(peer)));
            format!("{region}:{name}={}", peers.join("/"))
        });
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let path = |name: &str| self.file(name).display().to_string();
        let listen = |port| network.address(host, port).to_string();
        let mut settings = vec![
            ("node.name", host.to_string()),
            ("node.id", (host.node + 1).to_string()),
            // Earlier releases ignore these two.
            ("region.witness", (network.witness() == Some(host)).to_string()),
            ("node.zone", format!("zone-{}", host.zone(network.hosts_of(host.region).count()))),
            ("node.data_dir", path(&format!("{host}/data"))),
            ("node.threads", (cores / self.hosts().len()).max(1).to_string()),
            ("listen.grpc", listen(Port::Grpc)),
            ("listen.resp", network.local_resp_address(host).to_string()),
            ("listen.http", listen(Port::Http)),
            ("listen.peers", listen(Port::Peers)),
            ("region.id", host.region.to_string()),
            ("region.name", REGIONS[host.region].to_owned()),
            ("region.founders", Vec::from_iter(members).join(",")),
            ("region.world", format!("{:x}", self.id)),
            ("world.secret", format!("{:032x}", self.id)),
            ("world.regions", Vec::from_iter(regions).join(",")),
            ("geo.default", "asked".to_owned()),
            ("tls.authority", path("tls/authority.pem")),
            ("tls.certificate", path(&format!("tls/{host}.pem"))),
            ("tls.key", path(&format!("tls/{host}.key"))),
            match &*network.transport {
                // Only the run can reach these addresses.
                Transport::Real(_) => ("insecure", "true".to_owned()),
                Transport::Emulated(proxies) => ("world.proxy", proxies.proxy(host.region).to_string()),
            },
        ];
        settings.retain(|(key, _)| !self.is_single_region || !matches!(*key, "world.regions" | "world.proxy"));
        settings
    }
}
