//! `sojourn cluster add-shards`: raises a running region's number of shards.

use crate::cli::{
    client::Client,
    consent::{ConsentArgs, PlanArgs},
    follow::FollowArgs,
    output, slots,
};
use clap::Args;
use sojourn_admin::{api::AddShards, operations};
use std::collections::BTreeSet;

/// The arguments of `add-shards`.
#[derive(Clone, Copy, Debug, Args)]
pub struct AddShardsArgs {
    /// Number of shards afterwards, up to 256
    #[arg(long, value_name = "SHARDS")]
    total: u32,
    #[command(flatten)]
    plan: PlanArgs,
    #[command(flatten)]
    consent: ConsentArgs,
    #[command(flatten)]
    follow: FollowArgs,
}

/// Adds the shards, or shows what that would change.
///
/// # Errors
/// What went wrong, and what to do about it.
pub async fn run(client: &Client, AddShardsArgs { total, plan, consent, follow }: AddShardsArgs) -> anyhow::Result<()> {
    let wanted = AddShards { total };
    let shards = client.call(operations::plan_added_shards(&wanted)).await?;
    let foreseen = slots::foreseen(&shards) + &script_warning(client).await;
    if plan.dry_run {
        return plan.print(&shards, |_| foreseen.clone());
    }
    if shards.shards.iter().all(|shard| shard.now == shard.then) {
        return output::print(&format!("The slots are already spread over {total} shards.\n"));
    }
    consent.ask(&foreseen)?;
    client.call(operations::add_shards(&wanted)).await?;
    output::print(&format!(
        "Spreading the slots over {total} shards. `sojourn cluster status --watch` shows the progress.\n"
    ))?;
    slots::follow_moves(client, follow, |_| true).await
}

async fn script_warning(client: &Client) -> String {
    // The warning holds without examples too.
    let stats = client.call(operations::get_stats()).await.ok();
    let troubles = stats.iter().flat_map(|stats| stats.troubles.values());
    let scripts = troubles.filter_map(|troubles| troubles.cross_slot_script.as_ref());
    let seen =
        scripts.map(|script| format!("Recently seen: script {} in namespace {}.\n", script.sha, script.namespace));
    format!(
        "Warning: scripts and transactions whose keys share a shard only by chance may start to fail with CROSSSLOT. \
         Give their keys a common hash tag first.\n{}",
        String::from_iter(BTreeSet::from_iter(seen))
    )
}
