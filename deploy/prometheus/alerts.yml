# Alerts for a Sojourn cluster. Critical: sessions are unavailable, or will be soon. Warnings can wait for working hours.
# The label `node_region`, which prometheus.yml adds, is the node's region.
#
# The first group covers what only Prometheus can see. The second has one rule for each health check that the nodes run, with the
# severity that they report. `sojourn doctor` prints the same problems in more detail, each with a fix.
groups:
  - name: sojourn-targets
    rules:
      - alert: SojournNodeDown
        expr: up{job="sojourn"} == 0 unless on (node_region) sojourn_finding{kind=~"node_down|zone_down"}
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "Prometheus cannot scrape {{ $labels.instance }}"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/nodes.md
      - alert: SojournRegionDown
        expr: |
          # A pod without an address is no target, so it is not in `up`.
          (
            sum by (node_region) (up{job="sojourn"}) <= 0.5 * count by (node_region) (up{job="sojourn"})
              or count by (node_region) (last_over_time(up{job="sojourn"}[6h])) unless count by (node_region) (up{job="sojourn"})
          )
            # A witness serves no sessions.
            unless on (node_region) last_over_time(sojourn_witness_voting[7d])
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "at least half of the nodes in {{ $labels.node_region }} are unreachable"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/nodes.md
      - alert: SojournNotReady
        expr: sojourn_ready == 0 unless on (node_region) sojourn_finding{kind=~"node_down|zone_down|node_starting"}
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is not ready to serve sessions; its /readyz shows why"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/nodes.md
      - alert: SojournWitnessNotVoting
        expr: sojourn_witness_voting == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "the witness {{ $labels.node_region }} is not voting; its /readyz shows why"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/regions.md
      - alert: SojournDiskFillsUp
        expr: |
          # Needs an hour of history, because a node preallocates disk space when it starts.
          predict_linear(sojourn_disk_free_bytes[1h], 4 * 3600) < 0 and sojourn_disk_free_bytes offset 1h
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "the disk of {{ $labels.instance }} is predicted to fill up within four hours"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/disks.md
  - name: sojourn-findings
    rules:
      - alert: SojournUnavailable
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="requests_fail"})
        for: 2m
        annotations:
          summary: "requests are failing in {{ $labels.about }}"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/leaders.md
      - alert: SojournShardWithoutLeader
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="no_leader"})
        for: 15s
        annotations:
          summary: "{{ $labels.about }} have no leader"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/leaders.md
      - alert: SojournShardWithoutLeader
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="no_system_leader"})
        for: 15s
        annotations:
          summary: "the {{ $labels.about }} has no leader"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/leaders.md
      - alert: SojournLeadsUnbalanced
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="leads"})
        for: 1h
        annotations:
          summary: "leadership is unbalanced ({{ $labels.about }})"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/leaders.md
      - alert: SojournNodeDown
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="node_down"})
        for: 1m
        annotations:
          summary: "{{ $labels.about }} is unreachable"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/nodes.md
      - alert: SojournZoneDown
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="zone_down"})
        for: 1m
        annotations:
          summary: "all nodes in {{ $labels.about }} are unreachable"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/nodes.md
      - alert: SojournNotReady
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="node_starting"})
        for: 1m
        annotations:
          summary: "{{ $labels.about }} is running but not ready to serve sessions"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/nodes.md
      - alert: SojournReplicaMissing
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="replica_missing"})
        for: 15m
        annotations:
          summary: "under-replicated: one of the {{ $labels.about }} is missing"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/replicas.md
      - alert: SojournReplicaBehind
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="replica_behind"})
        for: 5m
        annotations:
          summary: "{{ $labels.about }} is lagging behind its Raft leader"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/replicas.md
      - alert: SojournZoneRisk
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="zones"})
        for: 1h
        annotations:
          summary: "replicas are not spread over the {{ $labels.about }}"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/replicas.md
      - alert: SojournRebalancingPaused
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="rebalance_paused"})
        for: 1h
        annotations:
          summary: "the {{ $labels.about }} is paused"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/replicas.md
      - alert: SojournDiskFull
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="disk_full"})
        for: 0s
        annotations:
          summary: "{{ $labels.about }} has no space for its log and is rejecting writes"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/disks.md
      - alert: SojournDiskFillsUp
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="disk_fills"})
        for: 5m
        annotations:
          summary: "{{ $labels.about }} is low on disk space"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/disks.md
      - alert: SojournDataCorrupt
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="corrupt"})
        for: 0s
        annotations:
          summary: "{{ $labels.about }} has corrupt files and is not rebuilt yet"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/corruption.md
      - alert: SojournNodeRebuilt
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="rebuilt"})
        for: 0s
        annotations:
          summary: "{{ $labels.about }} has replaced corrupt files from its peers"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/corruption.md
      - alert: SojournMemoryFull
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="memory_full"})
        for: 0s
        annotations:
          summary: "{{ $labels.about }} is out of memory for new sessions"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/memory.md
      - alert: SojournMemoryLow
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="memory_low"})
        for: 5m
        annotations:
          summary: "{{ $labels.about }} is low on memory"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/memory.md
      - alert: SojournControllerUnhealthy
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="controller"})
        for: 5m
        annotations:
          summary: "the {{ $labels.about }} keeps failing or is stuck"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/controllers.md
      - alert: SojournClockWrong
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="clock_off"})
        for: 1m
        annotations:
          summary: "clock skew on {{ $labels.about }}"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/clocks.md
      - alert: SojournCertificateEnds
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="certificate"})
        for: 5m
        annotations:
          summary: "a certificate expires soon or has expired: {{ $labels.about }}"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/certificates.md
      - alert: SojournLinkStalled
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="link_stalled"})
        for: 1m
        annotations:
          summary: "the {{ $labels.about }} is stalled"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/links.md
      - alert: SojournLinkRelayed
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="link_relayed"})
        for: 5m
        annotations:
          summary: "the {{ $labels.about }} is relayed"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/links.md
      - alert: SojournLinkDropsLargePackets
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="link_mtu"})
        for: 5m
        annotations:
          summary: "the {{ $labels.about }} drops large packets"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/links.md
      - alert: SojournLinkLossy
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="link_lossy"})
        for: 15m
        annotations:
          summary: "the {{ $labels.about }} loses packets"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/links.md
      - alert: SojournDnsFailing
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="dns"})
        for: 5m
        annotations:
          summary: "{{ $labels.about }} is failing or slow"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/links.md
      - alert: SojournCopiesOld
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="lag"})
        for: 1m
        annotations:
          summary: "high replication lag for the sessions of {{ $labels.about }}"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/lag.md
      - alert: SojournRegionRefused
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="not_in_world"})
        for: 1m
        annotations:
          summary: "region {{ $labels.about }} cannot join the cluster"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/regions.md
      - alert: SojournNoFailover
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="unguarded"})
        for: 15m
        annotations:
          summary: "automatic failover is unavailable ({{ $labels.about }})"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/regions.md
      - alert: SojournControlWithoutLeader
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="no_control_leader"})
        for: 30s
        annotations:
          summary: "the {{ $labels.about }} has no reachable leader"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/regions.md
      - alert: SojournRegionWithoutWriter
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="no_lease"})
        for: 30s
        annotations:
          summary: "{{ $labels.about }} has no valid lease and is rejecting requests"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/regions.md
      - alert: SojournServingInIsolation
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="serving_isolated"})
        for: 30s
        annotations:
          summary: "{{ $labels.about }} is cut off and serving without a lease"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/regions.md
      - alert: SojournRegionWithoutWriter
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="region_changes"})
        for: 30s
        annotations:
          summary: "the sessions of {{ $labels.about }} have no primary"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/regions.md
      - alert: SojournRegionWithoutWriter
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="region_silent"})
        for: 30s
        annotations:
          summary: "{{ $labels.about }} is unreachable and needs a manual failover"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/regions.md
      - alert: SojournRegionUnheard
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="region_unheard"})
        for: 1m
        annotations:
          summary: "the control group cannot reach {{ $labels.about }}"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/regions.md
      - alert: SojournRegionAway
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="region_away"})
        for: 0s
        annotations:
          summary: "{{ $labels.about }} is down or unreachable and has been failed over"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/regions.md
      - alert: SojournRegionBack
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="region_settles"})
        for: 15m
        annotations:
          summary: "{{ $labels.about }} is back and still reconciling its unreplicated writes"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/regions.md
      - alert: SojournRegionBack
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="region_back"})
        for: 15m
        annotations:
          summary: "{{ $labels.about }} is back and waiting for failback"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/regions.md
      - alert: SojournAreaLost
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="area_lost"})
        for: 30s
        annotations:
          summary: "the sessions of {{ $labels.about }} have no primary until a region in its area is back"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/areas.md
      - alert: SojournAreaLost
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="area_closed"})
        for: 0s
        annotations:
          summary: "the pinned {{ $labels.about }} are unavailable"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/areas.md
      - alert: SojournAreaChangeStuck
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="area_change"})
        for: 15m
        annotations:
          summary: "the data residency change for the {{ $labels.about }} has not completed"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/areas.md
      - alert: SojournSlow
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="slow"})
        for: 10m
        annotations:
          summary: "high p99 latency for {{ $labels.about }}"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/latency.md
      - alert: SojournBusy
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="busy"})
        for: 15m
        annotations:
          summary: "{{ $labels.about }} has high CPU usage and needs more nodes"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/latency.md
      - alert: SojournOverloaded
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="overload"})
        for: 30s
        annotations:
          summary: "requests are refused because of overload ({{ $labels.about }})"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/overload.md
      - alert: SojournNamespaceFull
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="namespace_full"})
        for: 0s
        annotations:
          summary: "namespace {{ $labels.about }} is full or almost full"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/flood.md
      - alert: SojournSessionFlood
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="flood"})
        for: 2m
        annotations:
          summary: "the number of {{ $labels.about }} is growing rapidly"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/flood.md
      - alert: SojournSessionsGrow
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="growth"})
        for: 10m
        annotations:
          summary: "the average size of the {{ $labels.about }} is unusually large"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/session-size.md
      - alert: SojournSavesRefused
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="saves_refused"})
        for: 0s
        annotations:
          summary: "oversized saves are being rejected in namespace {{ $labels.about }}"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/session-size.md
      - alert: SojournLoginsRefused
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="guessing"})
        for: 5m
        annotations:
          summary: "repeated authentication failures from {{ $labels.about }}"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/logins.md
      - alert: SojournOldStoreBehind
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="migration_trouble"})
        for: 2m
        annotations:
          summary: "the {{ $labels.about }} has old store errors or a write backlog"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/migrations.md
      - alert: SojournMigrationStuck
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="migration_paused"})
        for: 1h
        annotations:
          summary: "the {{ $labels.about }} is paused"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/migrations.md
      - alert: SojournMigrationStuck
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="migration_stuck"})
        for: 10m
        annotations:
          summary: "the {{ $labels.about }} is making no progress"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/migrations.md
      - alert: SojournSettingsContradict
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="contradiction"})
        for: 5m
        annotations:
          summary: "conflicting settings: {{ $labels.about }}"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/unfinished.md
      - alert: SojournUpgradeUnfinished
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="upgrade"})
        for: 7d
        annotations:
          summary: "a rolling upgrade is not finalized"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/unfinished.md
      - alert: SojournFormerSecret
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="secret"})
        for: 31d
        annotations:
          summary: "an old {{ $labels.about }} is still accepted"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/unfinished.md
