//! Runs drills on one binary: users arrive, the fault happens, the cluster recovers, and every session is audited.

use super::{
    apps::SESSION_KEYS,
    balancer::Balancer,
    cluster::Cluster,
    fault::Fault,
    history::{Epoch, History, Recorder},
    inject::Injector,
    machine::{Machine, Meter},
    mounts,
    network::Network,
    operator::{Operator, SETTLE_TIMEOUT, items, poll},
    plan::{Drill, Step},
    rows::Target,
    topology::{Host, Place, Sizes, next_region},
    users::Users,
};
use crate::figures::save;
use anyhow::{Context, ensure};
use futures::future::{join_all, try_join_all};
use sojourn_test_kit::client::outcome::Wording;
use std::{path::Path, process::Command, sync::Arc, time::Duration};
use tokio::{
    task::JoinSet,
    time::{sleep, timeout},
};

/// Lets the first logins replicate, and their key leases end.
const WARM_UP: Duration = Duration::from_secs(2);

/// How long users go on at least after a fault, and after a failback.
const AFTERMATH: Duration = Duration::from_secs(2);

const DRILL_TIMEOUT: Duration = Duration::from_secs(600);

pub struct Stage<'a> {
    pub network: Arc<Network>,
    pub mounts: Option<mounts::Private>,
    pub program: &'a Path,
    pub old_release: Option<&'a Path>,
    pub rate: usize,
    /// That of the last drill, if it is fit for another one.
    pub cluster: Option<Cluster>,
}

impl Stage<'_> {
    /// Has the next drills run on a cluster of these sizes.
    pub fn resize(&mut self, sizes: Sizes) {
        if self.network.sizes() != sizes {
            self.cluster = None;
            self.network = Arc::new(self.network.resized(sizes));
        }
    }

    /// Runs a drill, and saves its history and the nodes' logs in `logs`.
    pub async fn run(&mut self, drill: &Drill, logs: Option<&Path>) -> anyhow::Result<(History, Machine)> {
        let old_release = self.old_release.filter(|_| drill.has(Fault::Upgrade));
        // Earlier failovers would prolong the wait for an automatic failback.
        let needs_new = old_release.is_some() || drill.has(Fault::KillTwice);
        let first_program = old_release.unwrap_or(self.program);
        let wording = Wording::of_version(&sojourn_test_kit::run(Command::new(first_program).arg("--version"))?);
        let mut cluster = match self.cluster.take().filter(|used| !needs_new && used.is_grown == drill.is_grown) {
            Some(used) => used,
            None => self.launch(first_program, drill.is_grown).await?,
        };
        cluster.program = self.program.to_owned();
        let played = timeout(DRILL_TIMEOUT, self.play(&cluster, drill, wording)).await;
        logs.map(|logs| cluster.copy_logs(logs)).transpose()?;
        let (history, machine) = played.context("the drill did not end")??;
        save(logs.map(|logs| logs.join("history.json")).as_deref(), &serde_json::to_string(&history)?)?;
        if history.unrecovered.is_none() && !drill.steps.iter().any(|step| step.fault.taints_cluster()) {
            self.cluster = Some(cluster);
        }
        Ok((history, machine))
    }

    async fn launch(&self, program: &Path, is_grown: bool) -> anyhow::Result<Cluster> {
        let mut cluster = Cluster::prepare(self.network.clone(), program, self.mounts)?;
        if is_grown {
            cluster.grow().await.context("the cluster did not grow from one region")?;
        } else {
            cluster.start(&cluster.hosts())?;
        }
        Ok(cluster)
    }

    async fn play(&self, cluster: &Cluster, drill: &Drill, wording: Wording) -> anyhow::Result<(History, Machine)> {
        let operator = Operator(self.network.clone());
        wait_until_healthy(cluster, &operator).await.context("the cluster was not healthy before the fault")?;
        // Earlier releases lack the setting.
        if wording != Wording::Legacy {
            cluster.configure("--session-keys", SESSION_KEYS)?;
        }
        let steps = poll(SETTLE_TIMEOUT, async || aim(drill, &operator).await).await?;
        let (recorder, balancer) = (Recorder::start(), Arc::new(Balancer::new(operator.clone())));
        recorder.lock().troubled = steps.iter().flat_map(|step| step.fault.troubled(step.at)).collect();
        recorder.lock().has_witness = self.network.witness().is_some();
        recorder.lock().victims =
            steps.iter().flat_map(|step| step.fault.victims(step.at.host, self.network.nodes)).collect();
        let injector = Injector { cluster, operator: &operator, balancer: &balancer, recorder: &recorder };
        let Step { fault, at: Place { host, .. }, length, .. } = steps[0];
        if let Fault::Neighbour(noise) = fault {
            injector.generator(host).prepare(noise).await?;
            wait_until_healthy(cluster, &operator).await?;
        }

        let rate = if drill.has_few_users { self.rate.div_ceil(5) } else { self.rate };
        let users = Arc::new(Users::new(balancer.clone(), recorder.clone(), wording, drill.apps, rate));
        users.populate(host.region, drill.contract.served_within_s.map_or(Duration::ZERO, |_| length)).await?;
        record_epochs(&operator, Host { region: 0, node: 0 }, &recorder).await?;
        let _watchers = watch(&operator, &balancer, &recorder);
        let mut visits = JoinSet::new();
        visits.spawn(users.clone().arrive(drill.seed));
        let warm_up = Meter::start();
        sleep(WARM_UP).await;
        let busy_percent_before = warm_up.read().busy_percent;

        let terms = if drill.contract.normal_within_s.is_some() { Some(operator.terms(host).await?) } else { None };
        let meter = Meter::start();
        recorder.lock().fault_began = recorder.now();
        visits.spawn(users.clone().leave(host.region));
        try_join_all(steps.iter().map(|step| injector.inject(*step))).await?;
        sleep(AFTERMATH + Duration::from_secs_f64(drill.contract.normal_within_s.unwrap_or(0.0))).await;
        let recovered = recover(&injector).await;
        users.stop();
        visits.join_all().await;
        let mut machine = meter.read();
        // What counts is whether the machine had CPU to spare: a load takes all of it, and an outage idles those who wait for it.
        if steps.iter().any(|step| step.fault.saturates_cpu()) || machine.busy_percent < busy_percent_before {
            machine.busy_percent = busy_percent_before;
        }

        users.audit().await;
        let mut history = recorder.lock().clone();
        history.unrecovered = cluster.check_running().and(recovered).err().map(|error| format!("{error:#}"));
        if let Some(before) = terms.filter(|_| history.unrecovered.is_none()) {
            history.elections = operator.terms(host).await?.saturating_sub(before);
        }
        Ok((history, machine))
    }
}

async fn wait_until_healthy(cluster: &Cluster, operator: &Operator) -> anyhow::Result<()> {
    let balancer = Balancer::new(operator.clone());
    poll(SETTLE_TIMEOUT, async || {
        // Waiting does not help a node that has exited.
        if cluster.check_running().is_ok() {
            operator.check_bootstrapped().await?;
            operator.check_placed().await?;
            operator.check_returned().await?;
            operator.fail_back().await?;
            // A miss needs every region's answer.
            let balancer = &balancer;
            let look_up = |region| async move { balancer.connect(region).await?.call(&[b"GET", b"absent"]).await };
            join_all((0..operator.0.regions).map(look_up)).await.into_iter().try_for_each(|reply| reply.map(drop))?;
        }
        Ok(())
    })
    .await?;
    cluster.check_running()
}

/// The drill's steps, moved to its target.
async fn aim(drill: &Drill, operator: &Operator) -> anyhow::Result<Vec<Step>> {
    let drawn = drill.steps[0].at;
    let host = match drill.target {
        Target::Drawn => return Ok(drill.steps.clone()),
        Target::ControlLeader => operator.control_leader().await?,
        Target::ShardLeader => {
            let shard = operator.largest_shard(drawn.host).await?;
            let leads = |host: &Host| shard["leader"] == host.to_string();
            Host::all(operator.0.nodes).find(leads).context("a shard has no leader")?
        }
    };
    let other = if drawn.other == host.region { next_region(host.region, 1) } else { drawn.other };
    Ok(drill.steps.iter().map(|step| Step { at: Place { host, other }, ..*step }).collect())
}

async fn recover(Injector { operator, balancer, recorder, .. }: &Injector<'_>) -> anyhow::Result<()> {
    poll(SETTLE_TIMEOUT, async || {
        ensure!(balancer.has_all_nodes(), "a node is not ready");
        operator.check_returned().await
    })
    .await?;
    recorder.lock().returned = Some(recorder.now());
    if operator.fail_back().await? {
        sleep(AFTERMATH).await;
    }
    Ok(())
}

/// Records readiness and epochs until the result is dropped.
fn watch(operator: &Operator, balancer: &Arc<Balancer>, recorder: &Recorder) -> JoinSet<()> {
    let mut tasks = JoinSet::new();
    for host in operator.0.hosts() {
        tasks.spawn(balancer.clone().watch(host, recorder.clone()));
    }
    for region in 0..operator.0.regions {
        let (operator, recorder) = (operator.clone(), recorder.clone());
        tasks.spawn(async move {
            for node in (0..operator.0.hosts_of(region).count()).cycle() {
                let _node_is_down = record_epochs(&operator, Host { region, node }, &recorder).await;
                sleep(Duration::from_secs(1)).await;
            }
        });
    }
    tasks
}

async fn record_epochs(operator: &Operator, host: Host, recorder: &Recorder) -> anyhow::Result<()> {
    let status = operator.get(host, "/v1/regions").await?;
    for (region, state) in items(&status["regions"]).iter().enumerate() {
        let epoch = state["epoch"].as_u64().context("a region has no epoch")?;
        let is_serving = state["phase"] == "serving";
        recorder.lock().epochs.push(Epoch { at: recorder.now(), region, epoch, is_serving });
    }
    Ok(())
}
