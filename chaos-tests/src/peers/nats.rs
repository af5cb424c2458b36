//! NATS with JetStream: a key-value bucket with three replicas, synced always (by default it syncs every two minutes).

use super::{Servers, Site};
use crate::load::{Protocol, Target, create_nats_bucket, runtime};
use anyhow::bail;
use sojourn_test_kit::{Child, free_addresses, until_done};
use std::{fs, net::SocketAddr, thread::sleep, time::Duration};
use tokio::time::timeout;

const SERVERS: usize = 3;

const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

/// Servers that start together at times never agree on a leader of JetStream: then they are founded anew, elsewhere, and have longer, as
/// the machine may only be slow.
const FOUNDINGS_MAX: u32 = 4;
const FOUNDED_WITHIN: Duration = Duration::from_secs(30);

/// Between two askings for the bucket: each is work for the servers that are getting ready.
const ASK_EVERY: Duration = Duration::from_millis(100);

pub(super) fn start(site: &Site) -> anyhow::Result<(Servers, Target)> {
    let runtime = runtime()?;
    let mut refusals = String::new();
    for founding in 0..FOUNDINGS_MAX {
        let (children, clients) = found(site, founding)?;
        let ready = until_done("JetStream to make a bucket", FOUNDED_WITHIN * (founding + 1), || {
            // A server that is not ready keeps silent.
            let made = runtime.block_on(async { timeout(ANSWER_TIMEOUT, create_nats_bucket(clients[0])).await });
            sleep(ASK_EVERY);
            made?
        });
        let Err(error) = ready else {
            return Ok((Servers::Processes(children), Target { addresses: clients, protocol: Protocol::Nats }));
        };
        refusals += &format!("\n{error:#}\n{}", children.iter().map(Child::tail).collect::<String>());
    }
    bail!("NATS was founded {FOUNDINGS_MAX} times:{refusals}")
}

/// Starts servers that know nothing yet.
fn found(site: &Site, founding: u32) -> anyhow::Result<(Vec<Child>, Vec<SocketAddr>)> {
    let addresses = free_addresses(2 * SERVERS)?;
    let (clients, routes) = addresses.split_at(SERVERS);
    let mut children = Vec::new();
    for (position, (client, route)) in clients.iter().zip(routes).enumerate() {
        let directory = site.place.join(format!("founding-{founding}/server-{position}"));
        fs::create_dir_all(&directory)?;
        let file = directory.join("nats.conf");
        let store = directory.join("data");
        fs::write(&file, configuration(position, *client, *route, routes, &store.display().to_string()))?;
        let launch = site.launch(format!("nats-{position}"), &directory);
        children.push(Child::start(launch.arguments(["--config".into(), file.into_os_string()]))?);
    }
    Ok((children, clients.to_vec()))
}

fn configuration(position: usize, client: SocketAddr, route: SocketAddr, routes: &[SocketAddr], store: &str) -> String {
    let routes: Vec<String> = routes.iter().map(|route| format!("\"nats://{route}\"")).collect();
    format!(
        "listen: \"{client}\"\nserver_name: \"s{position}\"\n\
         jetstream {{ store_dir: {store:?}, sync_interval: always, max_file_store: 64GB }}\n\
         cluster {{ name: compare, listen: \"{route}\", routes: [{}] }}\n",
        routes.join(", ")
    )
}
