//! `sojourn region keep-serving`: lets a region that is already isolated serve again.

use crate::cli::{client::Client, consent::ConsentArgs, output};
use clap::Args;
use sojourn_admin::{api::KeepServing, operations};

/// What serving in isolation gives up.
pub const COST: &str = "Logouts and revocations cross a partition only when it heals, and a session that both sides save loses one \
                        of the saves.\n";

#[derive(Debug, Args)]
pub struct KeepServingArgs {
    /// Require a lease again
    #[arg(long)]
    undo: bool,
    #[command(flatten)]
    consent: ConsentArgs,
}

pub async fn run(client: &Client, KeepServingArgs { undo, consent }: KeepServingArgs) -> anyhow::Result<()> {
    if !undo {
        consent.ask(&format!(
            "The region of the contacted node will serve its own sessions and new logins without a lease.\n{COST}"
        ))?;
    }
    client.call(operations::keep_serving(&KeepServing { enabled: !undo })).await?;
    output::print(match undo {
        true => "This region follows the cluster's policy again\n",
        false => "This region may serve without a lease, until it has been connected again for a minute\n",
    })
}
