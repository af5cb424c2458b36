//! A Redis with a replica, behind Sentinel.

use anyhow::{Context, ensure};
use sojourn_test_kit::{
    PATIENCE,
    client::resp::{Client, Reply, text},
    servers::{self, Server},
    until_done,
};
use std::fs;

/// The servers end when this is dropped.
pub struct ReplicatedRedis {
    sentinel: Server,
    servers: [Server; 2],
    /// Which of them is the primary.
    primary: usize,
}

impl ReplicatedRedis {
    pub fn start() -> anyhow::Result<Self> {
        let redis = |more: &[&str]| {
            let arguments = [&["--save", "", "--repl-diskless-sync-delay", "0"], more].concat();
            Server::start(|address, directory| servers::redis(address, directory, &arguments))
        };
        let primary = redis(&[])?;
        let port = primary.address.port().to_string();
        let replica = redis(&["--replicaof", "127.0.0.1", &port])?;
        let sentinel = Server::start(|address, directory| {
            let file = directory.join("sentinel.conf");
            fs::write(&file, format!("sentinel monitor main 127.0.0.1 {port} 1\n"))?;
            servers::redis(address, directory, &[file.to_str().context("a path")?, "--sentinel"])
        })?;
        Ok(Self { sentinel, servers: [primary, replica], primary: 0 })
    }

    pub fn url(&self) -> String {
        format!("redis+sentinel://{}/main", self.sentinel.address)
    }

    /// A connection to the primary.
    pub fn connect(&self) -> anyhow::Result<Client> {
        until_done("Redis to answer", PATIENCE, || Client::connect(self.servers[self.primary].address, PATIENCE))
    }

    /// A planned failover. Returns once the former primary has discarded what it accepted meanwhile.
    pub fn fail_over(&mut self) -> anyhow::Result<()> {
        until_done("Sentinel to fail over", PATIENCE, || {
            let answer = Client::connect(self.sentinel.address, PATIENCE)?.say("SENTINEL FAILOVER main")?;
            ensure!(answer == Reply::Okay, "{answer:?}");
            Ok(())
        })?;
        let former = self.servers[self.primary].address;
        self.primary = 1 - self.primary;
        until_done("the former primary to be a replica", PATIENCE, || {
            let info = text(&Client::connect(former, PATIENCE)?.say("INFO replication")?);
            ensure!(info.is_some_and(|info| info.contains("master_link_status:up")), "it is not yet");
            Ok(())
        })
    }
}
