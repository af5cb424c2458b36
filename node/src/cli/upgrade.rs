//! `sojourn cluster upgrade` and `restart-plan`: replacing the nodes' build one by one.

use super::{
    client::Client,
    consent::ConsentArgs,
    output::{self, table},
    watch::Shown,
};
use crate::health::migration_at_risk;
use clap::{Args, Subcommand};
use serde::{Deserialize, Serialize};
use sojourn_admin::{
    api::{FinalizeUpgrade, Member, Upgrade},
    operations,
};
use sojourn_proto::wire::FORMAT_VERSION;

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
        Act::Status(shown) => {
            warn_of_migrations(client).await;
            shown.run(client, status, page).await
        }
        Act::Finalize(consent) => {
            if let Some(reason) = outdated_node(&client.call(operations::get_upgrade()).await?) {
                anyhow::bail!("cannot finalize the upgrade: {reason}");
            }
            consent.ask(
                "All regions will switch to the newest data format. After that, no node can be rolled back to an \
                 earlier version.\n",
            )?;
            client.call(operations::finalize_upgrade(&FinalizeUpgrade {})).await?;
            output::print(
                "Upgrade finalized: all regions write the newest data format. Earlier versions can no longer join the \
                 cluster.\n",
            )
        }
    }
}

async fn status(client: &Client) -> anyhow::Result<Upgrade> {
    let mut upgrade = client.call(operations::get_upgrade()).await?;
    if let Some(reason) = outdated_node(&upgrade) {
        upgrade.finalized = false;
        upgrade.blocked_by.push(reason);
    }
    Ok(upgrade)
}

/// A node judges by the newest format that it knows itself, so one that is yet to be upgraded reports success.
fn outdated_node(Upgrade { newest_format, .. }: &Upgrade) -> Option<String> {
    (*newest_format < u64::from(FORMAT_VERSION)).then(|| {
        format!(
            "the contacted node supports data format {newest_format}, and this version has {FORMAT_VERSION}: upgrade all \
             nodes first, or use the `sojourn` command of their version"
        )
    })
}

/// Warns of store migrations that an upgrade would disturb. Nodes that do not say are no reason to fail the command.
pub async fn warn_of_migrations(client: &Client) {
    let Ok(upgrade) = client.call(operations::get_upgrade()).await else { return };
    if !upgrade.endangers_migrations() {
        return;
    }
    let Ok(Namespaces { migrations }) = client.call(operations::list_migrations().decoded_as()).await else { return };
    for Migrating { namespace } in migrations {
        output::say(&format!("Warning: {} Finish or abort it before you upgrade.\n", migration_at_risk(&namespace)));
    }
}

/// `GET /v1/migrations`, as far as all releases agree.
#[derive(Deserialize)]
struct Namespaces {
    migrations: Vec<Migrating>,
}

#[derive(Deserialize)]
struct Migrating {
    namespace: String,
}

fn page(upgrade: &Upgrade) -> String {
    let columns = ["REGION", ">WRITES FORMAT", ">SUPPORTS FORMAT"];
    let rows = upgrade
        .regions
        .iter()
        .map(|region| vec![region.region.clone(), region.written_format.to_string(), region.known_format.to_string()]);
    let next = match (upgrade.finalized, upgrade.blocked_by.as_slice()) {
        (true, _) => "The upgrade is finalized; nothing is left to do.\n".to_owned(),
        (false, []) => {
            "All nodes support the newest data format. To finalize: sojourn cluster upgrade finalize\n".to_owned()
        }
        (false, blocked) => blocked.iter().map(|why| format!("Cannot finalize yet: {why}\n")).collect(),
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
    warn_of_migrations(client).await;
    let ask = async |client: &Client| Ok(turns(client.status().await?.members));
    shown.run(client, ask, |turns: &Vec<Turn>| order(turns)).await
}

fn order(turns: &[Turn]) -> String {
    let columns = ["NODE", ">LEADS"];
    let rows = turns.iter().map(|turn| {
        vec![turn.node.clone(), format!("{}{}", turn.leads, if turn.leads_system { ", system" } else { "" })]
    });
    format!(
        "{}\n\
         Restart one node at a time, in this order. Before each restart, wait until `sojourn cluster members` shows \
         all nodes as ready.\n",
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_node_of_this_version_can_report_the_upgrade_as_finalized() {
        let of =
            |format: u8| Upgrade { newest_format: format.into(), finalized: true, blocked_by: vec![], regions: vec![] };
        assert!(outdated_node(&of(FORMAT_VERSION - 1)).is_some());
        assert_eq!(outdated_node(&of(FORMAT_VERSION)), None);
    }
}
