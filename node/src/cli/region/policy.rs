//! `sojourn region policy`: who decides that a region is lost, and what is kept for one that is away.

use crate::cli::{
    client::Client,
    consent::{ConsentArgs, PlanArgs, or_why_not},
    output, settings,
};
use anyhow::ensure;
use clap::{Args, builder::BoolishValueParser};
use sojourn_admin::{
    api::{LossPolicy, Regions},
    operations,
};
use sojourn_core::{
    control::FailoverMode,
    forecast::{Cluster, Event, Outage, predict},
};
use sojourn_gateway::notation::{parse_duration, show_duration};
use std::collections::BTreeSet;

/// The arguments of `policy`.
#[derive(Debug, Args)]
pub struct PolicyArgs {
    /// Failover mode: `automatic` (when a lease expires) or `operator` (manual)
    #[arg(long, value_parser = ["automatic", "operator"])]
    failover: Option<String>,
    /// Failback after an automatic failover: `automatic` (once the region is healthy and has caught up) or `operator`
    #[arg(long, value_parser = ["automatic", "operator"])]
    failback: Option<String>,
    /// Lease duration: how long a region may accept writes without contact with the others, such as 10s
    #[arg(long, value_name = "DURATION", value_parser = lease_ms)]
    lease: Option<u64>,
    /// Maximum number of tombstones that a region retains for an absent region; beyond it, that region needs a full
    /// resync
    #[arg(long, value_name = "COUNT")]
    tombstones: Option<u64>,
    /// Whether a region that is cut off keeps serving its own sessions and new logins
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true", value_parser = BoolishValueParser::new())]
    keep_serving: Option<bool>,
    #[command(flatten)]
    plan: PlanArgs,
    #[command(flatten)]
    consent: ConsentArgs,
}

fn lease_ms(text: &str) -> Result<u64, String> {
    parse_duration(text).ok_or_else(|| "use a duration such as 10s".to_owned())
}

/// Changes the policy.
///
/// # Errors
/// What went wrong, and what to do about it.
pub async fn run(client: &Client, args: PolicyArgs) -> anyhow::Result<()> {
    let PolicyArgs { failover, failback, lease, tombstones, keep_serving, plan, consent } = args;
    ensure!(
        failover.is_some() || failback.is_some() || lease.is_some() || tombstones.is_some() || keep_serving.is_some(),
        "nothing to change\n  pass --failover or --failback with automatic or operator, --lease DURATION, --keep-serving BOOL, or --tombstones COUNT"
    );
    let policy = LossPolicy { failover, failback, lease_ms: lease, tombstones_max: tombstones, keep_serving };
    let now = client.call(operations::get_regions()).await;
    if plan.dry_run {
        return plan.print(&settings::preview_policy(&now?, &policy)?, settings::Plan::page);
    }
    consent.ask(&or_why_not(now.map(|now| foreseen(&now, &policy)))?)?;
    client.call(operations::set_failover_policy(&policy)).await?;
    output::print("Policy changed; `sojourn region status` shows it\n")
}

/// What the change means, in sentences.
pub fn foreseen(
    now: &Regions,
    LossPolicy { failover, failback, lease_ms, tombstones_max, keep_serving }: &LossPolicy,
) -> String {
    let (decides, lease_ms) = (failover.as_ref().unwrap_or(&now.failover), lease_ms.unwrap_or(now.lease_ms));
    let (lease, before) = (show_duration(lease_ms), show_duration(now.lease_ms));
    let mut text = match (decides.as_str(), now.failover == *decides) {
        ("automatic", true) if lease_ms == now.lease_ms => String::new(),
        ("automatic", true) => format!(
            "A partitioned region will keep accepting writes for {lease}, instead of {before}; a lost region fails \
             over after that time.\n"
        ),
        ("automatic", false) => format!(
            "{} A partitioned region stops serving after {lease}, including reads.\n",
            automatic_failover(now, keep_serving.unwrap_or(now.keep_serving))
        ),
        (_, true) => String::new(),
        (_, false) => "A partitioned region will keep serving. A lost region does not fail over until an operator \
                       runs `sojourn region failover`.\n"
            .to_owned(),
    };
    text.push_str(match (failback.as_deref(), now.automatic_failback) {
        (Some("automatic"), false) => "After an automatic failover, a region will fail back once it is healthy.\n",
        (Some("operator"), true) => "A region will not fail back until an operator runs `sojourn region failback`.\n",
        _ => "",
    });
    match (keep_serving, now.keep_serving) {
        (Some(true), false) => text.extend([
            "A region without a lease will keep serving, also after others have failed it over.\n",
            super::keep_serving::COST,
        ]),
        (Some(false), true) => text.push_str("A region without a lease will stop serving.\n"),
        _ => {}
    }
    if let Some(count) = tombstones_max {
        let before = now.tombstones_max;
        text.push_str(&format!("The tombstone limit for an absent region will be {count}, instead of {before}.\n"));
    }
    if text.is_empty() { "These settings are already in effect.\n".to_owned() } else { text }
}

/// What the loss of a region would do under automatic failover.
fn automatic_failover(now: &Regions, keeps_serving: bool) -> &'static str {
    let mut cluster = Cluster::of(now.to_cluster().metadata).with_failover(FailoverMode::Automatic);
    cluster.metadata.failover.serves_in_isolation = keeps_serving;
    let losses = cluster.metadata.members().map(|region| predict(&cluster, &Event::SiteLost(region.id)));
    let outages = BTreeSet::from_iter(losses.flat_map(|it| Vec::from_iter(it.outages().map(|(_, why)| why))));
    match (outages.contains(&Outage::TooFewSites), outages.contains(&Outage::NoLease)) {
        (true, true) => {
            "Warning: automatic failover needs three regions or a witness. With two regions, the loss of either stops \
             both. Add a witness with `sojourn region add --witness` instead."
        }
        (true, false) => {
            "Warning: automatic failover needs three regions or a witness, so a lost region will not fail over."
        }
        (false, _) if outages.is_empty() => "A lost region will fail over automatically.",
        (false, _) => "Once all regions are back and have caught up, a lost region will fail over automatically.",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sojourn_core::RegionId;

    #[test]
    fn automatic_failover_is_promised_only_to_three_sites() {
        let mut now = crate::health::healthy::world().regions.remove(0).world.expect("known");
        now.failover = "operator".to_owned();
        let automatic = LossPolicy { failover: Some("automatic".to_owned()), ..LossPolicy::default() };
        assert!(foreseen(&now, &automatic).starts_with("A lost region will fail over automatically."));
        now.regions.truncate(2);
        assert!(foreseen(&now, &automatic).contains("the loss of either stops both"));
    }

    #[test]
    fn a_change_is_said_with_what_it_means() {
        let now = Regions { failover: "automatic".to_owned(), ..Regions::new("na", RegionId(0), None) };
        let text = |policy: LossPolicy| foreseen(&now, &policy);
        let by_hand = text(LossPolicy { failover: Some("operator".to_owned()), ..LossPolicy::default() });
        assert!(by_hand.contains("until an operator runs"), "{by_hand}");
        let shorter = text(LossPolicy { lease_ms: Some(4_000), ..LossPolicy::default() });
        assert!(shorter.contains("accepting writes for 4s, instead of 10s"), "{shorter}");
        assert_eq!(text(LossPolicy::default()), "These settings are already in effect.\n");
        let kept = text(LossPolicy { tombstones_max: Some(7), ..LossPolicy::default() });
        assert!(kept.starts_with("The tombstone limit for an absent region will be 7,"), "{kept}");
    }
}
