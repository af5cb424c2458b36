//! etcd: three members. It syncs its log before it answers; that cannot be turned off but by `--unsafe-no-fsync`.

use super::{READY_TIMEOUT, Servers, Site};
use crate::load::{Protocol, Target, etcd_leads, runtime};
use anyhow::Context;
use sojourn_test_kit::{Child, free_addresses, wait_until};
use std::{net::SocketAddr, time::Duration};
use tokio::time::timeout;

const MEMBERS: usize = 3;

const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

/// Enough for a million sessions and their history; the default, 2 GiB, is not.
const QUOTA_BYTES: u64 = 16 << 30;

pub(super) fn start(site: &Site) -> anyhow::Result<(Servers, Target)> {
    let addresses = free_addresses(2 * MEMBERS)?;
    let (clients, peers) = addresses.split_at(MEMBERS);
    let cluster: Vec<String> =
        peers.iter().enumerate().map(|(position, peer)| format!("m{position}=http://{peer}")).collect();
    let cluster = cluster.join(",");
    let mut children = Vec::new();
    for (position, (client, peer)) in clients.iter().zip(peers).enumerate() {
        let directory = site.place.join(format!("member-{position}"));
        let (client, peer) = (format!("http://{client}"), format!("http://{peer}"));
        let launch = site
            .launch(format!("etcd-{position}"), &directory)
            .arguments(["--name", &format!("m{position}"), "--data-dir", &directory.join("data").display().to_string()])
            .arguments(["--listen-client-urls", &client, "--advertise-client-urls", &client])
            .arguments(["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &peer])
            .arguments(["--initial-cluster", &cluster, "--initial-cluster-state", "new"])
            .arguments(["--quota-backend-bytes", &QUOTA_BYTES.to_string()]);
        children.push(Child::start(launch)?);
    }
    wait_ready(clients).with_context(|| children.iter().map(Child::tail).collect::<String>())?;
    Ok((Servers::Processes(children), Target { addresses: clients.to_vec(), protocol: Protocol::Etcd }))
}

/// Waits until every member knows a leader.
pub(super) fn wait_ready(clients: &[SocketAddr]) -> anyhow::Result<()> {
    let runtime = runtime()?;
    let agreed = |client: &SocketAddr| {
        matches!(runtime.block_on(async { timeout(ANSWER_TIMEOUT, etcd_leads(*client)).await }), Ok(Ok(Some(_))))
    };
    wait_until("etcd to have a leader", READY_TIMEOUT, || clients.iter().all(agreed))
}
