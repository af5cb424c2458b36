//! `sojourn cluster upgrade` and `restart-plan`: replacing the nodes' build one by one.

use super::{
    client::Client,
    consent::ConsentArgs,
    output::{self, table},
    watch::Shown,
};
use clap::{Args, Subcommand};
use serde::Serialize;
use sojourn_admin::api::{Done, FinalizeUpgrade, Member, Upgrade};

/// Looks at an upgrade, or ends it.
#[derive(Debug, Args)]
pub struct UpgradeArgs {
    #[command(subcommand)]
    act: Act,
}

#[derive(Debug, Subcommand)]
enum Act {
    /// Show the data format that each region writes, and what blocks the newest format
    Status(Shown),
    /// Finalize the upgrade: switch all regions to the newest data format, once all nodes run the new version
    ///
    /// Until you finalize, any node can be rolled back to its previous version. Afterwards none can.
    Finalize(ConsentArgs),
}

/// Runs `sojourn cluster upgrade`.
pub async fn run(client: &Client, args: UpgradeArgs) -> anyhow::Result<()> {
    match args.act {
        Act::Status(shown) => shown.run(client, async |client: &Client| client.get("/v1/upgrade").await, page).await,
        Act::Finalize(consent) => {
            consent.ask(
                "All regions will write the newest format. No node can go back to an earlier build after that.\n",
            )?;
            let Done { .. } = client.post("/v1/upgrade/finalize", &FinalizeUpgrade {}).await?;
            output::print("All regions write the newest format now. Earlier builds cannot take part any more.\n")
        }
    }
}

fn page(upgrade: &Upgrade) -> String {
    let columns = ["REGION", ">WRITES FORMAT", ">NODES KNOW"];
    let rows = upgrade
        .regions
        .iter()
        .map(|region| vec![region.region.clone(), region.written_format.to_string(), region.known_format.to_string()]);
    let next = match (upgrade.finalized, upgrade.blocked_by.as_slice()) {
        (true, _) => "Nothing is left to do.\n".to_owned(),
        (false, []) => "All nodes know the newest format: sojourn cluster upgrade finalize\n".to_owned(),
        (false, blocked) => blocked.iter().map(|why| format!("Before it can be finalized: {why}\n")).collect(),
    };
    format!("{}\n{next}", table(&columns, rows))
}

/// A node in the order in which to restart them.
#[derive(Debug, Serialize)]
struct Turn {
    node: String,
    leads: usize,
    leads_system: bool,
}

/// Runs `sojourn cluster restart-plan`.
pub async fn plan(client: &Client, shown: Shown) -> anyhow::Result<()> {
    let ask = async |client: &Client| Ok(turns(client.status().await?.members));
    shown.run(client, ask, |turns: &Vec<Turn>| order(turns)).await
}

fn order(turns: &[Turn]) -> String {
    let columns = ["NODE", ">LEADS"];
    let rows = turns.iter().map(|turn| {
        vec![turn.node.clone(), format!("{}{}", turn.leads, if turn.leads_system { ", system" } else { "" })]
    });
    format!(
        "{}\nRestart one node at a time, in this order, each once `sojourn cluster members` shows all of them as ready.\n",
        table(&columns, rows)
    )
}

/// Those that lead least come first, the leader of the system group last: each lead changes hands as seldom as possible.
fn turns(members: Vec<Member>) -> Vec<Turn> {
    let turn = |Member { node, leads, .. }| {
        let leads_system = leads.iter().any(|group| group == "system");
        Turn { node, leads: leads.len() - usize::from(leads_system), leads_system }
    };
    let mut turns: Vec<Turn> = members.into_iter().map(turn).collect();
    turns.sort_by_key(|turn| (turn.leads_system, turn.leads));
    turns
}
