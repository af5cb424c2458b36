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
    REQUESTS_FAIL: "requests_fail", "leaders", "SojournUnavailable", "2m", "requests are failing in @";
    NO_LEADER: "no_leader", "leaders", "SojournShardWithoutLeader", "15s", "@ have no leader";
    NO_SYSTEM_LEADER: "no_system_leader", "leaders", "SojournShardWithoutLeader", "15s", "the @ has no leader";
    LEADS: "leads", "leaders", "SojournLeadsUnbalanced", "1h", "leadership is unbalanced (@)";
    NODE_DOWN: "node_down", "nodes", "SojournNodeDown", "1m", "@ is unreachable";
    ZONE_DOWN: "zone_down", "nodes", "SojournZoneDown", "1m", "all nodes in @ are unreachable";
    NODE_STARTING: "node_starting", "nodes", "SojournNotReady", "1m", "@ is running but not ready to serve sessions";
    REPLICA_MISSING: "replica_missing", "replicas", "SojournReplicaMissing", "15m", "under-replicated: one of the @ is missing";
    REPLICA_BEHIND: "replica_behind", "replicas", "SojournReplicaBehind", "5m", "@ is lagging behind its Raft leader";
    ZONES: "zones", "replicas", "SojournZoneRisk", "1h", "replicas are not spread over the @";
    REBALANCE_PAUSED: "rebalance_paused", "replicas", "SojournRebalancingPaused", "1h", "the @ is paused";
    DISK_FULL: "disk_full", "disks", "SojournDiskFull", "0s", "@ has no space for its log and is rejecting writes";
    DISK_FILLS: "disk_fills", "disks", "SojournDiskFillsUp", "5m", "@ is low on disk space";
    CORRUPT: "corrupt", "corruption", "SojournDataCorrupt", "0s", "@ has corrupt files and is not rebuilt yet";
    REBUILT: "rebuilt", "corruption", "SojournNodeRebuilt", "0s", "@ has replaced corrupt files from its peers";
    MEMORY_FULL: "memory_full", "memory", "SojournMemoryFull", "0s", "@ is out of memory for new sessions";
    MEMORY_LOW: "memory_low", "memory", "SojournMemoryLow", "5m", "@ is low on memory";
    CONTROLLER: "controller", "controllers", "SojournControllerUnhealthy", "5m", "the @ keeps failing or is stuck";
    CLOCK_OFF: "clock_off", "clocks", "SojournClockWrong", "1m", "clock skew on @";
    CERTIFICATE: "certificate", "certificates", "SojournCertificateEnds", "5m", "a certificate expires soon or has expired: @";
    LINK_STALLED: "link_stalled", "links", "SojournLinkStalled", "1m", "the @ is stalled";
    LINK_RELAYED: "link_relayed", "links", "SojournLinkRelayed", "5m", "the @ is relayed";
    LINK_MTU: "link_mtu", "links", "SojournLinkDropsLargePackets", "5m", "the @ drops large packets";
    LINK_LOSSY: "link_lossy", "links", "SojournLinkLossy", "15m", "the @ loses packets";
    DNS: "dns", "links", "SojournDnsFailing", "5m", "@ is failing or slow";
    LAG: "lag", "lag", "SojournCopiesOld", "1m", "high replication lag for the sessions of @";
    NOT_IN_WORLD: "not_in_world", "regions", "SojournRegionRefused", "1m", "region @ cannot join the cluster";
    UNGUARDED: "unguarded", "regions", "SojournNoFailover", "15m", "automatic failover is unavailable (@)";
    NO_CONTROL_LEADER: "no_control_leader", "regions", "SojournControlWithoutLeader", "30s", "the @ has no reachable leader";
    NO_LEASE: "no_lease", "regions", "SojournRegionWithoutWriter", "30s", "@ has no valid lease and is rejecting requests";
    SERVING_ISOLATED: "serving_isolated", "regions", "SojournServingInIsolation", "30s", "@ is cut off and serving without a lease";
    REGION_CHANGES: "region_changes", "regions", "SojournRegionWithoutWriter", "30s", "the sessions of @ have no primary";
    REGION_SILENT: "region_silent", "regions", "SojournRegionWithoutWriter", "30s", "@ is unreachable and needs a manual failover";
    REGION_UNHEARD: "region_unheard", "regions", "SojournRegionUnheard", "1m", "the control group cannot reach @";
    REGION_AWAY: "region_away", "regions", "SojournRegionAway", "0s", "@ is down or unreachable and has been failed over";
    REGION_SETTLES: "region_settles", "regions", "SojournRegionBack", "15m", "@ is back and still reconciling its unreplicated writes";
    REGION_BACK: "region_back", "regions", "SojournRegionBack", "15m", "@ is back and waiting for failback";
    AREA_LOST: "area_lost", "areas", "SojournAreaLost", "30s", "the sessions of @ have no primary until a region in its area is back";
    AREA_CLOSED: "area_closed", "areas", "SojournAreaLost", "0s", "the pinned @ are unavailable";
    AREA_CHANGE: "area_change", "areas", "SojournAreaChangeStuck", "15m", "the data residency change for the @ has not completed";
    AREA_ALONE: "area_alone", "areas";
    SLOW: "slow", "latency", "SojournSlow", "10m", "high p99 latency for @";
    REGION_WAITS: "region_waits", "latency";
    SHARED_CONNECTION: "shared_connection", "clients";
    CROSS_SLOT_SCRIPT: "cross_slot_script", "clients";
    LOGINS_DROPPED: "logins_dropped", "clients";
    BUSY: "busy", "latency", "SojournBusy", "15m", "@ has high CPU usage and needs more nodes";
    OVERLOAD: "overload", "overload", "SojournOverloaded", "30s", "requests are refused because of overload (@)";
    NAMESPACE_FULL: "namespace_full", "flood", "SojournNamespaceFull", "0s", "namespace @ is full or almost full";
    FLOOD: "flood", "flood", "SojournSessionFlood", "2m", "the number of @ is growing rapidly";
    GROWTH: "growth", "session-size", "SojournSessionsGrow", "10m", "the average size of the @ is unusually large";
    SAVES_REFUSED: "saves_refused", "session-size", "SojournSavesRefused", "0s", "oversized saves are being rejected in namespace @";
    GUESSING: "guessing", "logins", "SojournLoginsRefused", "5m", "repeated authentication failures from @";
    MIGRATION_TROUBLE: "migration_trouble", "migrations", "SojournOldStoreBehind", "2m", "the @ has old store errors or a write backlog";
    MIGRATION_PAUSED: "migration_paused", "migrations", "SojournMigrationStuck", "1h", "the @ is paused";
    MIGRATION_STUCK: "migration_stuck", "migrations", "SojournMigrationStuck", "10m", "the @ is making no progress";
    CONTRADICTION: "contradiction", "unfinished", "SojournSettingsContradict", "5m", "conflicting settings: @";
    UPGRADE: "upgrade", "unfinished", "SojournUpgradeUnfinished", "7d", "a rolling upgrade is not finalized";
    SECRET: "secret", "unfinished", "SojournFormerSecret", "31d", "an old @ is still accepted";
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
