//! `sojourn session stats`: how many sessions each namespace of the region has, how large they are, and what is asked of them.

use super::{client::Client, output::table, watch::Shown};
use anyhow::ensure;
use serde::Serialize;
use sojourn_admin::{
    api::stats::{NamespaceStats, Stats},
    operations,
};
use sojourn_gateway::notation::about_bytes;

/// The sessions of a namespace.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
struct Line {
    namespace: String,
    sessions: u64,
    bytes: u64,
    average_bytes: u64,
}

/// Lines as programs get them; people also read what is asked of the region.
#[derive(Clone, Debug, Serialize)]
#[serde(transparent)]
struct Shares {
    lines: Vec<Line>,
    #[serde(skip)]
    operations: String,
}

/// Shows the sessions of all namespaces.
///
/// # Errors
/// Nobody tells how many sessions a shard has, so the sums would be wrong.
pub async fn run(client: &Client, shown: Shown) -> anyhow::Result<()> {
    let ask = async |client: &Client| {
        let stats = client.call(operations::get_stats()).await?;
        let (told, all) = (stats.turnover.shards, stats.turnover.shards_of);
        ensure!(
            stats.sessions.is_some(),
            "only {told} of {all} shards reported their session count\n  `sojourn cluster status` shows which have no \
             leader"
        );
        Ok(Shares { lines: lines(&stats), operations: operations(&stats) })
    };
    shown.run(client, ask, page).await
}

fn lines(stats: &Stats) -> Vec<Line> {
    let line = |(namespace, figures): (&String, &NamespaceStats)| {
        let NamespaceStats { sessions, bytes, average_bytes, .. } = *figures;
        Line { namespace: namespace.clone(), sessions, bytes, average_bytes: average_bytes.unwrap_or(0) }
    };
    stats.namespaces.iter().map(line).collect()
}

/// What clients ask of the region, and which nodes are not counted in it.
fn operations(Stats { all, silent, .. }: &Stats) -> String {
    let latency = |ms: Option<f64>| ms.map_or_else(String::new, |ms| format!(", p99 {ms:.1} ms"));
    let [reads, writes] = [all.reads, all.writes].map(|one| format!("{:.0}/s{}", one.per_s, latency(one.p99_ms)));
    let without = if silent.is_empty() { String::new() } else { format!("No data from {}.\n", silent.join(", ")) };
    format!("Reads: {reads}. Writes: {writes}.\n{without}")
}

fn page(Shares { lines, operations }: &Shares) -> String {
    if lines.is_empty() {
        return format!("No namespace has sessions.\n{operations}");
    }
    let columns = ["NAMESPACE", ">SESSIONS", ">SIZE", ">AVERAGE"];
    let rows = lines.iter().map(|Line { namespace, sessions, bytes, average_bytes }| {
        vec![namespace.clone(), sessions.to_string(), about_bytes(*bytes), about_bytes(*average_bytes)]
    });
    format!("{}\n{operations}", table(&columns, rows))
}

#[cfg(test)]
mod tests {
    use super::*;
    use sojourn_admin::api::stats::{NodeStats, OperationStats};

    #[test]
    fn people_read_what_is_asked_of_the_region_and_programs_the_sessions() {
        let figures =
            NamespaceStats { sessions: 4, bytes: 4_096, average_bytes: Some(1_024), ..NamespaceStats::default() };
        let reads = OperationStats { per_s: 1_240.4, p99_ms: Some(2.13), ..OperationStats::default() };
        let stats = Stats {
            namespaces: [("shop".to_owned(), figures)].into(),
            all: NodeStats { reads, ..NodeStats::default() },
            silent: vec!["na-2".to_owned()],
            ..Stats::default()
        };
        let shares = Shares { lines: lines(&stats), operations: operations(&stats) };
        let expected = "\
NAMESPACE  SESSIONS     SIZE  AVERAGE
shop              4  4.0 KiB  1.0 KiB

Reads: 1240/s, p99 2.1 ms. Writes: 0/s.
No data from na-2.
";
        assert_eq!(page(&shares), expected);
        let json = serde_json::to_value(&shares).expect("JSON");
        assert_eq!(
            json,
            serde_json::json!([{"namespace": "shop", "sessions": 4, "bytes": 4_096, "average_bytes": 1_024}])
        );
    }
}
