//! `sojourn region history`: the recent failovers.

use crate::cli::{
    client::Client,
    output::{joined, or_dash, table},
};
use sojourn_admin::{api::Incident, operations};
use sojourn_gateway::{audit::rfc3339, notation::about};

pub async fn fetch(client: &Client) -> anyhow::Result<Vec<Incident>> {
    Ok(client.call(operations::get_regions()).await?.history)
}

pub fn page(history: &[Incident]) -> String {
    if history.is_empty() {
        return "No failover is on record.\n".to_owned();
    }
    let columns =
        ["FAILED OVER", "REGION", "CAUSE", "SUCCESSOR", ">LOSS WINDOW", ">RECOVERED", ">CONFLICTS", "FAILED BACK"];
    let has_conflicts = history.iter().filter_map(|incident| incident.reconciled).any(|counts| counts.journaled > 0);
    let hint = if has_conflicts { "\n`sojourn region conflicts` lists the sessions in conflict.\n" } else { "" };
    table(&columns, history.iter().map(row)) + hint
}

fn row(incident: &Incident) -> Vec<String> {
    let window = |ms: u64| if ms == 0 { "none".to_owned() } else { about(ms.next_multiple_of(1_000)) };
    vec![
        rfc3339(incident.at_ms),
        incident.region.clone(),
        incident.cause.clone(),
        joined(&incident.successors, ", "),
        or_dash(incident.loss_window_ms.map(window)),
        or_dash(incident.reconciled.map(|counts| counts.merged + counts.fast_forwarded)),
        or_dash(incident.reconciled.map(|counts| counts.journaled)),
        incident.failback_at_ms.map_or_else(|| if incident.over { "yes" } else { "no" }.to_owned(), rfc3339),
    ]
}
