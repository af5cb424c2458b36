//! The shop of `deploy/examples/express` over each of its stores: how long visitors wait, and what that costs.
//!
//! The shop's own `load.js` sends the requests, lets the shops take turns, and prints the table.

use super::Plan;
use crate::{
    examples::{Shop, name_users, start},
    figures::tell,
    peers::{Running, Servers, Store},
};
use anyhow::Context;
use sojourn_test_kit::{Child, run};
use std::{net::SocketAddr, path::Path};

/// What the shop calls its stores, and what runs for them.
const STORES: [(&str, Option<Store>); 3] =
    [("memory", None), ("redis", Some(Store::RedisAlone)), ("sojourn", Some(Store::Sojourn))];

/// A shop with its store; both end when this is dropped.
struct Open {
    name: &'static str,
    address: SocketAddr,
    process: Child,
    // After the shop, which would complain.
    store: Option<Running>,
}

impl Open {
    fn start(shop: &Shop, name: &'static str, store: Option<Store>, place: &Path) -> anyhow::Result<Self> {
        let store = store.map(|store| store.start(place, false)).transpose()?;
        let mut launch = shop.launch(format!("compared-{name}")).variable("STORE", name);
        if let Some(store) = &store {
            if let Servers::Region(region) = &store.servers {
                name_users(region)?;
            }
            let address = store.target.addresses.first().context("a store has an address")?;
            launch = launch.variable("REDIS_URL", format!("redis://{address}"));
        }
        let (address, process) = start(launch)?;
        Ok(Self { name, address, process, store })
    }

    /// What `load.js` must know: name, address, and the ids of the processes.
    fn argument(&self) -> String {
        let servers = self.store.iter().flat_map(Running::processes).map(|server| server.id().to_string());
        let servers = servers.collect::<Vec<_>>().join("+");
        format!("{}=http://{},{},{servers}", self.name, self.address, self.process.id())
    }

    fn tails(&self) -> String {
        self.process.named_tail() + &self.store.as_ref().map(Running::tails).unwrap_or_default()
    }
}

/// Loads the shop over all stores that are installed; a table in Markdown.
///
/// # Errors
/// Node.js is missing, or a shop does not answer as it should.
pub fn compare_app(plan: &Plan) -> anyhow::Result<String> {
    let shop = Shop::install()?;
    let mut shops = Vec::new();
    for (name, store) in STORES {
        match store.filter(|store| store.program().is_none()) {
            Some(missing) => tell(&format!("{name} is left out: not installed ({})", missing.installation())),
            None => shops.push(Open::start(&shop, name, store, &plan.place)?),
        }
    }
    let sizes = format!("{} rounds with {} sessions of each size", plan.rounds, plan.app_requests);
    tell(&format!("the shop is loaded over {} stores, {sizes}", shops.len()));
    let (rounds, requests) = (plan.rounds.to_string(), plan.app_requests.to_string());
    let seconds = plan.app_measured.as_secs_f64().to_string();
    let mut load = shop.script(&["load.js", "--rounds", &rounds, "--requests", &requests, "--seconds", &seconds]);
    run(load.args(shops.iter().map(Open::argument))).with_context(|| shops.iter().map(Open::tails).collect::<String>())
}
