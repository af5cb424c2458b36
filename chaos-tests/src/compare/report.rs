//! What was measured, as tables for people and as JSON for programs.

use super::{
    Participant,
    budget::Budget,
    churn::Churn,
    failover::Failover,
    join::Join,
    memory::Memory,
    rates::Rate,
    ratios::Ratios,
    regions::{IdleCost, RegionsCost},
    restart::Restart,
    secured::Secured,
    verify::Syncs,
    web::Web,
};
use crate::{figures::table, load::Delays};
use comfy_table::Table;
use serde::Serialize;
use std::fmt;

/// All that was measured.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Report {
    /// How Sojourn was built, where cargo built it.
    pub profile: Option<&'static str>,
    /// Who took part.
    pub stores: Vec<Participant>,
    /// How each syncs.
    pub syncs: Vec<Syncs>,
    /// Rates and latencies.
    pub rates: Vec<Rate>,
    /// Costs in one region and in three.
    pub regions: Vec<RegionsCost>,
    /// Three regions without requests.
    pub idle: Vec<IdleCost>,
    /// How long writes stood still.
    pub failover: Vec<Failover>,
    /// Memory per session.
    pub memory: Vec<Memory>,
    /// The restart of a full node.
    pub restart: Option<Restart>,
    /// The joining of a node.
    pub join: Option<Join>,
    /// Steady creation and expiry.
    pub churn: Option<Churn>,
    /// The web application.
    pub web: Vec<Web>,
    /// Reads with TLS and a login, and without.
    pub secured: Option<Secured>,
    /// What one operation costs each node.
    pub budget: Vec<Budget>,
    /// Sojourn beside the others.
    pub ratios: Ratios,
}

impl Report {
    /// Syncs of all servers of a store per write, with 64 connections.
    fn syncs_per_write(&self, rate: &Rate) -> String {
        let is_single_write = rate.pipeline == 1 && !matches!(rate.operation, "get" | "view");
        let syncs = self.syncs.iter().find(|syncs| syncs.store == rate.store && is_single_write);
        syncs.map_or_else(String::new, |syncs| format!("{:.2}", syncs.syncs_per_write_at_64))
    }

    fn rates_table(&self) -> Table {
        table_of(&self.rates, 2, |rate| {
            let own = self.rates.iter().find(|own| own.store == "sojourn" && own.workload == rate.workload);
            let ratio = own.map_or(f64::NAN, |own| own.operations_per_s / rate.operations_per_s);
            [
                ("load", rate.workload.clone()),
                ("store", rate.store.to_owned()),
                ("ops/s", format!("{:.0}", rate.operations_per_s)),
                ("p50 ms", format!("{:.2}", rate.p50_ms)),
                ("p99 ms", format!("{:.2}", rate.p99_ms)),
                ("p99.9 ms", format!("{:.2}", rate.p999_ms)),
                ("server CPU us/op", format!("{:.1}", rate.server_cpu_us)),
                ("syncs/op at 64", self.syncs_per_write(rate)),
                ("server RSS MiB", format!("{:.0}", rate.resident_mib)),
                ("sojourn is", format!("{ratio:.2} x")),
                ("refused", rate.refused.to_string()),
            ]
        })
    }

    fn regions_table(&self) -> Table {
        table_of(&self.regions, 1, |one| {
            [
                ("operation", one.operation.to_owned()),
                ("regions", one.regions.to_string()),
                ("ops/s", format!("{:.0}", one.operations_per_s)),
                ("CPU us/op", format!("{:.0}", one.cpu_us)),
                ("of it at home", format!("{:.0}", one.home_cpu_us)),
                ("syncs/op", format!("{:.2}", one.syncs)),
                ("log bytes/op", format!("{:.0}", one.log_bytes)),
                ("WAN bytes/op", format!("{:.0}", one.wan_bytes)),
            ]
        })
    }

    fn others_table(&self) -> Table {
        let mut table = table(&["figure", "store", "value"], 2);
        for one in &self.failover {
            let value = format!("{:.3} s, longest {:.3} s", one.median_s, one.max_s);
            table.add_row(["write gap after SIGKILL of a leader, median", one.store, &value]);
        }
        for one in &self.idle {
            let value =
                format!("{:.1}% of a core, {:.0} kB/s over the WAN", one.core_percent, one.wan_bytes_per_s / 1e3);
            table.add_row([format!("nine idle nodes with {} sessions", one.sessions), "sojourn".to_owned(), value]);
        }
        for one in &self.memory {
            let value = format!("{:.0} bytes", one.bytes_per_session);
            let figure = format!("memory per session at {}, {} bytes each", one.sessions, one.value_bytes);
            table.add_row([figure, one.store.to_owned(), value]);
        }
        if let Some(one) = &self.restart {
            let figure = format!("restart of a node with {} sessions", one.sessions);
            table.add_row([figure, "sojourn".to_owned(), format!("{:.2} s", one.seconds)]);
        }
        if let Some(one) = &self.join {
            let figure = format!("a 4th node joins 3 with {} sessions", one.sessions);
            let mib = one.stored_bytes as f64 / f64::from(1 << 20);
            table.add_row([figure, "sojourn".to_owned(), format!("{:.1} s, {mib:.0} MiB", one.seconds)]);
            for (when, took) in [("before it", one.before), ("meanwhile", one.joining)] {
                let figure = format!("write p99 {when}, {:.0}/s", one.writes_per_s);
                let value = format!("{:.2} ms, longest {:.2} ms", took.p99_ms, took.max_ms);
                table.add_row([figure, "sojourn".to_owned(), value]);
            }
        }
        for one in &self.web {
            let value = format!("{:.0}/s, p50 {:.2} ms", one.requests_per_s, one.p50_ms);
            table.add_row([&format!("requests of a web application that {} visits", one.request), one.store, &value]);
        }
        if let Some(Secured { plain_per_s, secured_per_s }) = self.secured {
            for (how, per_s) in [("without TLS or a login", plain_per_s), ("by a user over TLS", secured_per_s)] {
                table.add_row([format!("reads a second {how}"), "sojourn".to_owned(), format!("{per_s:.0}")]);
            }
        }
        table
    }

    fn churn_table(&self) -> Table {
        let mut table = table(&["steady creation and expiry", "value"], 1);
        let Some(churn) = &self.churn else { return table };
        let took = |delays: Delays| format!("{:.1} / {:.1} / {:.0}", delays.p50_ms, delays.p99_ms, delays.max_ms);
        let peaks = |peaks: Vec<u64>| Vec::from_iter(peaks.iter().map(|bytes| (bytes >> 20).to_string())).join(", ");
        for (figure, value) in [
            ("sessions; created, read and expired per second", format!("{}; {}", churn.sessions, churn.per_s)),
            ("write p50 / p99 / max, ms", took(churn.writes)),
            ("read p50 / p99 / max, ms", took(churn.reads)),
            ("memory, peak MiB in each third", peaks(churn.peaks(|sample| sample.resident_bytes))),
            ("engine on disk, the same", peaks(churn.peaks(|sample| sample.engine_bytes))),
            ("all on disk, the same", peaks(churn.peaks(|sample| sample.disk_bytes))),
            ("restart, s", format!("{:.1}", churn.restart_s)),
            ("join, s", format!("{:.0}", churn.join_s)),
            ("write p50 / p99 / max meanwhile, ms", took(churn.writes_joining)),
        ] {
            table.add_row([figure, &value]);
        }
        table
    }

    fn budget_table(&self) -> Table {
        table_of(&self.budget, 2, |one| {
            [
                ("load", format!("{}, clients at {}", one.operation, one.clients_at)),
                ("node that", one.node.to_owned()),
                ("user CPU us/op", format!("{:.1}", one.user_us)),
                ("system CPU us/op", format!("{:.1}", one.system_us)),
                ("context switches/op", format!("{:.2}", one.context_switches)),
                ("log entries/op", format!("{:.3}", one.log_entries)),
                ("log syncs/op", format!("{:.3}", one.log_syncs)),
            ]
        })
    }
}

/// A table with a line for each row. `cells` gives each cell with the head of its column.
fn table_of<T, const N: usize>(
    rows: impl IntoIterator<Item = T>,
    first_figure: usize,
    cells: impl Fn(T) -> [(&'static str, String); N],
) -> Table {
    let lines = Vec::from_iter(rows.into_iter().map(cells));
    let mut table = table(&Vec::from_iter(lines.iter().take(1).flatten().map(|(head, _)| *head)), first_figure);
    table.add_rows(lines.into_iter().map(|line| line.map(|(_, cell)| cell)));
    table
}

impl fmt::Display for Report {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(out, "Sojourn was built in the profile {}.\n", self.profile.unwrap_or("of an unknown builder"))?;
        for table in [
            self.rates_table(),
            self.regions_table(),
            self.others_table(),
            self.churn_table(),
            self.budget_table(),
            table_of(&self.ratios, 2, |(name, ratio)| [("ratio", name.clone()), ("value", format!("{ratio:.2}"))]),
        ] {
            if !table.is_empty() {
                writeln!(out, "{table}\n")?;
            }
        }
        Ok(())
    }
}
