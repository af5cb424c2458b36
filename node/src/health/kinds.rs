//! All kinds of findings, each with its runbook and its alert. The rules for Prometheus are made of this table.

use sojourn_gateway::health::{Finding, Severity};

/// A kind of finding.
pub struct Kind {
    name: &'static str,
    /// Its page in `docs/runbooks`.
    runbook: &'static str,
}

/// A kind is its name, its runbook, and unless only `doctor` can find it: its alert, how long that waits, and what it says. `@` stands
/// for what the finding is about.
macro_rules! kinds {
    ($($kind:ident: $name:literal, $runbook:literal $(, $alert:literal, $waits:literal, $summary:literal)?;)*) => {
        $(pub const $kind: Kind = Kind { name: $name, runbook: $runbook };)*
        #[cfg(test)]
        pub const ALERTS: &[[&str; 5]] = &[$($([$name, $runbook, $alert, $waits, $summary],)?)*];
    };
}

kinds! {
    REQUESTS_FAIL: "requests_fail", "leaders", "SojournUnavailable", "2m", "requests fail in @";
    NO_LEADER: "no_leader", "leaders", "SojournShardWithoutLeader", "15s", "@ have no leader";
    NO_SYSTEM_LEADER: "no_system_leader", "leaders", "SojournShardWithoutLeader", "15s", "the @ has no leader";
    LEADS: "leads", "leaders", "SojournLeadsUnbalanced", "1h", "the @ should be elsewhere";
    NODE_DOWN: "node_down", "nodes", "SojournNodeDown", "1m", "@ does not answer";
    NODE_STARTING: "node_starting", "nodes", "SojournNotReady", "1m", "@ runs, but cannot serve sessions";
    REPLICA_MISSING: "replica_missing", "replicas", "SojournReplicaMissing", "15m", "one of the @ is missing";
    REPLICA_BEHIND: "replica_behind", "replicas", "SojournReplicaBehind", "5m", "@ does not keep up with its leader";
    REBALANCE_PAUSED: "rebalance_paused", "replicas", "SojournRebalancingPaused", "1h", "the @ is paused";
    DISK_FULL: "disk_full", "disks", "SojournDiskFull", "0s", "@ has no room for its log and refuses writes";
    DISK_FILLS: "disk_fills", "disks", "SojournDiskFillsUp", "5m", "the disk of @ has little room left";
    CLOCK_OFF: "clock_off", "clocks", "SojournClockWrong", "1m", "the clock of @ differs from the others";
    CERTIFICATE: "certificate", "certificates", "SojournCertificateEnds", "5m", "a certificate ends soon: @";
    LAG: "lag", "lag", "SojournCopiesOld", "1m", "the copies of @ are old";
    NOT_IN_WORLD: "not_in_world", "regions", "SojournRegionRefused", "1m", "the world does not take @ in";
    UNGUARDED: "unguarded", "regions", "SojournNoFailover", "15m", "nobody would take over for a lost region: @";
    NO_CONTROL_LEADER: "no_control_leader", "regions", "SojournControlWithoutLeader", "30s", "the @ has no leader that answers";
    NO_LEASE: "no_lease", "regions", "SojournRegionWithoutWriter", "30s", "@ has no valid lease, and refuses requests";
    REGION_CHANGES: "region_changes", "regions", "SojournRegionWithoutWriter", "30s", "nobody writes the sessions of @";
    REGION_SILENT: "region_silent", "regions", "SojournRegionWithoutWriter", "30s", "@ is silent, and a person has to fail it over";
    REGION_UNHEARD: "region_unheard", "regions", "SojournRegionUnheard", "1m", "the control group does not hear @";
    REGION_AWAY: "region_away", "regions", "SojournRegionAway", "0s", "@ is lost; others write its sessions";
    REGION_SETTLES: "region_settles", "regions", "SojournRegionBack", "15m", "@ is back and still settles its last writes";
    REGION_BACK: "region_back", "regions", "SojournRegionBack", "15m", "@ is back and waits for its failback";
    AREA_LOST: "area_lost", "areas", "SojournAreaLost", "30s", "nobody writes the sessions of @ until a region of its area is back";
    AREA_CLOSED: "area_closed", "areas", "SojournAreaLost", "0s", "nobody serves the @ that stay in its area";
    AREA_CHANGE: "area_change", "areas", "SojournAreaChangeStuck", "15m", "the @ are not yet where they may be, and only there";
    AREA_ALONE: "area_alone", "areas";
    SLOW: "slow", "latency", "SojournSlow", "10m", "@ are slow";
    BUSY: "busy", "latency", "SojournBusy", "15m", "@ needs more nodes";
    NAMESPACE_FULL: "namespace_full", "flood", "SojournNamespaceFull", "0s", "@ is full, or nearly";
    FLOOD: "flood", "flood", "SojournSessionFlood", "2m", "the @ multiply";
    GROWTH: "growth", "session-size", "SojournSessionsGrow", "10m", "the @ have grown large";
    SAVES_REFUSED: "saves_refused", "session-size", "SojournSavesRefused", "0s", "saves in @ are refused for their size";
    GUESSING: "guessing", "logins", "SojournLoginsRefused", "5m", "logins from @ are refused";
    MIGRATION_TROUBLE: "migration_trouble", "migrations", "SojournOldStoreBehind", "2m", "the @ has trouble with the old store";
    MIGRATION_PAUSED: "migration_paused", "migrations", "SojournMigrationStuck", "1h", "the @ is paused";
    MIGRATION_STUCK: "migration_stuck", "migrations", "SojournMigrationStuck", "10m", "the @ does not get on";
    CONTRADICTION: "contradiction", "unfinished", "SojournSettingsContradict", "5m", "settings contradict each other: @";
    UPGRADE: "upgrade", "unfinished", "SojournUpgradeUnfinished", "7d", "an upgrade is not ended";
    SECRET: "secret", "unfinished", "SojournFormerSecret", "31d", "a former @ is still accepted";
    BACKUP: "backup", "unfinished";
}

impl Kind {
    /// A finding of this kind.
    pub fn found(&self, severity: Severity, about: &str, problem: String, remedy: String) -> Finding {
        let (kind, about, runbook) =
            (self.name.to_owned(), about.to_owned(), format!("docs/runbooks/{}.md", self.runbook));
        Finding { severity, kind, about, problem, remedy, runbook, is_certain: false }
    }

    /// One that is a warning.
    pub fn warning(&self, about: &str, problem: String, remedy: String) -> Finding {
        self.found(Severity::Warning, about, problem, remedy)
    }

    /// One that is critical.
    pub fn critical(&self, about: &str, problem: String, remedy: String) -> Finding {
        self.found(Severity::Critical, about, problem, remedy)
    }
}

#[cfg(test)]
mod tests {
    use super::ALERTS;
    use std::{env, fs, path::Path};

    /// What comes before this line is written by hand.
    const MADE: &str = "  - name: sojourn-findings\n";

    /// `RECORD=1 cargo test --workspace --lib health::kinds` writes them.
    #[test]
    fn the_rules_for_prometheus_are_those_of_this_table() {
        let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy/prometheus/alerts.yml");
        let kept = fs::read_to_string(&file).expect("the rules");
        let mut rules = format!("{}{MADE}    rules:\n", kept.split_once(MADE).expect("the group").0);
        for [kind, runbook, alert, waits, summary] in ALERTS {
            let summary = summary.replace('@', "{{ $labels.about }}");
            rules += &format!(
                r#"      - alert: {alert}
        expr: max by (node_region, kind, about, severity) (sojourn_finding{{kind="{kind}"}})
        for: {waits}
        annotations:
          summary: "{summary}"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/{runbook}.md
"#
            );
        }
        if env::var_os("RECORD").is_some() {
            fs::write(&file, &rules).expect("written");
        } else {
            assert!(rules == kept, "{} differs from the table: RECORD=1 writes it", file.display());
        }
    }
}
