//! `sojourn cluster ok-to-stop` at a witness, which has no region to ask about, only its vote in the control group.

use super::ok_to_stop::{OkToStopArgs, need_of_control_group, outage_warnings};
use crate::cli::{client::Client, output};
use anyhow::ensure;
use sojourn_admin::{
    IS_WITNESS,
    api::{Regions, Voter},
    operations,
};
use std::time::{Duration, SystemTime};
use tokio::time::sleep;

/// The pause before the witness is asked again.
const PAUSE: Duration = Duration::from_secs(1);

/// Whether a request failed because it reached a witness.
pub fn was_asked(error: &anyhow::Error) -> bool {
    output::first_line(error) == IS_WITNESS
}

/// # Errors
/// The witness is needed, or does not answer.
pub async fn ok_to_stop(client: &Client, args: OkToStopArgs) -> anyhow::Result<()> {
    let mut said = None;
    loop {
        let world = client.call(operations::get_regions()).await?;
        let now = SystemTime::UNIX_EPOCH.elapsed()?.as_secs();
        let Some(need) = need(&world, args.wait.then_some(now)) else {
            output::say(&own_vote(&world).map(|own| outage_warnings(&world, None, own.node)).unwrap_or_default());
            // No clients are sent here, so `--then` has nothing to wait for.
            return output::print(&format!("The witness {} can be stopped.\n", world.here));
        };
        ensure!(
            args.wait,
            "the witness {} is needed: {need}. Use `--wait` to wait until it can be stopped",
            world.here
        );
        if said.as_ref() != Some(&need) {
            output::print(&format!("Waiting: {need}.\n"))?;
        }
        said = Some(need);
        sleep(PAUSE).await;
    }
}

fn need(world: &Regions, now: Option<u64>) -> Option<String> {
    let own = own_vote(world)?;
    need_of_control_group(&world.control.as_ref()?.voters, (&own.region, own.node), now)
}

fn own_vote(world: &Regions) -> Option<&Voter> {
    world.control.as_ref()?.voters.iter().find(|voter| voter.region == world.here)
}
