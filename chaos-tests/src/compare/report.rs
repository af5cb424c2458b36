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
        let head = &[
            "load",
            "store",
            "ops/s",
            "p50 ms",
            "p99 ms",
            "p99.9 ms",
            "server CPU us/op",
            "syncs/op at 64",
            "server RSS MiB",
            "sojourn is",
        ];
        let mut table = table(head, 2);
        for rate in &self.rates {
            let own = self.rates.iter().find(|own| own.store == "sojourn" && own.workload == rate.workload);
            let ratio = own.map_or(f64::NAN, |own| own.operations_per_s / rate.operations_per_s);
            table.add_row([
                rate.workload.clone(),
                rate.store.to_owned(),
                format!("{:.0}", rate.operations_per_s),
                format!("{:.2}", rate.p50_ms),
                format!("{:.2}", rate.p99_ms),
                format!("{:.2}", rate.p999_ms),
                format!("{:.1}", rate.server_cpu_us),
                self.syncs_per_write(rate),
                format!("{:.0}", rate.resident_mib),
                format!("{ratio:.2} x"),
            ]);
        }
        table
    }

    fn regions_table(&self) -> Table {
        let mut table = table(
            &[
                "operation",
                "regions",
                "ops/s",
                "CPU us/op",
                "of it at home",
                "syncs/op",
                "log bytes/op",
                "WAN bytes/op",
            ],
            1,
        );
        for one in &self.regions {
            table.add_row([
                one.operation.to_owned(),
                one.regions.to_string(),
                format!("{:.0}", one.operations_per_s),
                format!("{:.0}", one.cpu_us),
                format!("{:.0}", one.home_cpu_us),
                format!("{:.2}", one.syncs),
                format!("{:.0}", one.log_bytes),
                format!("{:.0}", one.wan_bytes),
            ]);
        }
        table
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
        let head = &[
            "load",
            "node that",
            "user CPU us/op",
            "system CPU us/op",
            "context switches/op",
            "log entries/op",
            "log syncs/op",
        ];
        let mut table = table(head, 2);
        for one in &self.budget {
            table.add_row([
                format!("{}, clients at {}", one.operation, one.clients_at),
                one.node.to_owned(),
                format!("{:.1}", one.cost.user_us),
                format!("{:.1}", one.cost.system_us),
                format!("{:.2}", one.cost.context_switches),
                format!("{:.3}", one.cost.log_entries),
                format!("{:.3}", one.cost.log_syncs),
            ]);
        }
        table
    }

    fn ratios_table(&self) -> Table {
        let mut table = table(&["ratio", "value"], 2);
        for (name, ratio) in &self.ratios {
            table.add_row([name.clone(), format!("{ratio:.2}")]);
        }
        table
    }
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
            self.ratios_table(),
        ] {
            if !table.is_empty() {
                writeln!(out, "{table}\n")?;
            }
        }
        Ok(())
    }
}
