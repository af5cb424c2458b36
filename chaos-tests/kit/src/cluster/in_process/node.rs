//! A node in this process. It has a runtime of its own, so that it can die at once with all that it was doing.

use sojourn_cluster::node::RegionNode;
use sojourn_node::{
    config::NodeConfig,
    run::{Listeners, Running},
};
use sojourn_storage::env::Env;
use tokio::runtime::{Builder, Runtime};

/// A running node; it crashes when this is dropped.
pub struct Node {
    running: Running,
    runtime: OwnRuntime,
}

/// A runtime must not be dropped where others run.
struct OwnRuntime(Option<Runtime>);

impl OwnRuntime {
    async fn run<T: Send + 'static>(&self, work: impl Future<Output = T> + Send + 'static) -> T {
        self.0.as_ref().expect("until it is dropped").spawn(work).await.expect("no panic")
    }
}

impl Drop for OwnRuntime {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}

impl Node {
    /// Starts it on the machine that `env` makes in its runtime.
    ///
    /// # Errors
    /// Its ports are taken, or its data does not open.
    pub async fn start(config: NodeConfig, env: fn() -> Env) -> anyhow::Result<Self> {
        let runtime = OwnRuntime(Some(Builder::new_multi_thread().worker_threads(1).enable_all().build()?));
        let starting = runtime.run(async move {
            let listeners = Listeners::bind(&config.listen).await?;
            Running::start_in(env(), config, listeners).await
        });
        Ok(Self { running: starting.await?, runtime })
    }

    /// What it is to its region.
    pub fn node(&self) -> &RegionNode {
        self.running.node()
    }

    /// Runs `work` on its only worker thread, which does nothing else meanwhile.
    pub async fn on_worker<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> T {
        self.runtime.run(async { work() }).await
    }

    /// Stops it as an operator does.
    ///
    /// # Errors
    /// It did not stop in order.
    pub async fn stop(self) -> anyhow::Result<()> {
        self.runtime.run(self.running.stop()).await
    }
}
