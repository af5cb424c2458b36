# Alerts about a world. Critical ones are for now: sessions cannot be used, or soon not any more. Warnings are for the next morning.
# The label `node_region`, which prometheus.yml adds, tells in which region a node is.
#
# The first group is what only Prometheus can see. The second has an alert for each kind of thing that the nodes find, with their severity:
# `sojourn doctor` says the same in a sentence, with the command that mends it.
groups:
  - name: sojourn-targets
    rules:
      - alert: SojournNodeDown
        expr: up{job="sojourn"} == 0 unless on (node_region) sojourn_finding{kind="node_down"}
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} does not answer Prometheus"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/nodes.md
      - alert: SojournRegionDown
        expr: |
          # A pod without an address is no target, so it is not in `up`.
          sum by (node_region) (up{job="sojourn"}) <= 0.5 * count by (node_region) (up{job="sojourn"})
            or count by (node_region) (last_over_time(up{job="sojourn"}[6h])) unless count by (node_region) (up{job="sojourn"})
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "half of the nodes of {{ $labels.node_region }} or more do not answer"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/nodes.md
      - alert: SojournNotReady
        expr: sojourn_ready == 0 unless on (node_region) sojourn_finding{kind=~"node_down|node_starting"}
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot serve sessions; its /readyz says what is missing"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/nodes.md
      - alert: SojournDiskFillsUp
        expr: |
          # An hour has to be known: a node that starts takes its room at once.
          predict_linear(sojourn_disk_free_bytes[1h], 4 * 3600) < 0 and sojourn_disk_free_bytes offset 1h
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "the disk of {{ $labels.instance }} will be full in four hours"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/disks.md
  - name: sojourn-findings
    rules:
      - alert: SojournUnavailable
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="requests_fail"})
        for: 2m
        annotations:
          summary: "requests fail in {{ $labels.about }}"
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
          summary: "the {{ $labels.about }} should be elsewhere"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/leaders.md
      - alert: SojournNodeDown
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="node_down"})
        for: 1m
        annotations:
          summary: "{{ $labels.about }} does not answer"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/nodes.md
      - alert: SojournNotReady
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="node_starting"})
        for: 1m
        annotations:
          summary: "{{ $labels.about }} runs, but cannot serve sessions"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/nodes.md
      - alert: SojournReplicaMissing
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="replica_missing"})
        for: 15m
        annotations:
          summary: "one of the {{ $labels.about }} is missing"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/replicas.md
      - alert: SojournReplicaBehind
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="replica_behind"})
        for: 5m
        annotations:
          summary: "{{ $labels.about }} does not keep up with its leader"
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
          summary: "{{ $labels.about }} has no room for its log and refuses writes"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/disks.md
      - alert: SojournDiskFillsUp
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="disk_fills"})
        for: 5m
        annotations:
          summary: "the disk of {{ $labels.about }} has little room left"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/disks.md
      - alert: SojournClockWrong
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="clock_off"})
        for: 1m
        annotations:
          summary: "the clock of {{ $labels.about }} differs from the others"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/clocks.md
      - alert: SojournCertificateEnds
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="certificate"})
        for: 5m
        annotations:
          summary: "a certificate ends soon: {{ $labels.about }}"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/certificates.md
      - alert: SojournCopiesOld
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="lag"})
        for: 1m
        annotations:
          summary: "the copies of {{ $labels.about }} are old"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/lag.md
      - alert: SojournRegionRefused
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="not_in_world"})
        for: 1m
        annotations:
          summary: "the world does not take {{ $labels.about }} in"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/regions.md
      - alert: SojournNoFailover
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="unguarded"})
        for: 15m
        annotations:
          summary: "nobody would take over for a lost region: {{ $labels.about }}"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/regions.md
      - alert: SojournControlWithoutLeader
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="no_control_leader"})
        for: 30s
        annotations:
          summary: "the {{ $labels.about }} has no leader that answers"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/regions.md
      - alert: SojournRegionWithoutWriter
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="no_lease"})
        for: 30s
        annotations:
          summary: "{{ $labels.about }} has no valid lease, and refuses requests"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/regions.md
      - alert: SojournRegionWithoutWriter
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="region_changes"})
        for: 30s
        annotations:
          summary: "nobody writes the sessions of {{ $labels.about }}"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/regions.md
      - alert: SojournRegionWithoutWriter
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="region_silent"})
        for: 30s
        annotations:
          summary: "{{ $labels.about }} is silent, and a person has to fail it over"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/regions.md
      - alert: SojournRegionUnheard
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="region_unheard"})
        for: 1m
        annotations:
          summary: "the control group does not hear {{ $labels.about }}"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/regions.md
      - alert: SojournRegionAway
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="region_away"})
        for: 0s
        annotations:
          summary: "{{ $labels.about }} is lost; others write its sessions"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/regions.md
      - alert: SojournRegionBack
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="region_settles"})
        for: 15m
        annotations:
          summary: "{{ $labels.about }} is back and still settles its last writes"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/regions.md
      - alert: SojournRegionBack
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="region_back"})
        for: 15m
        annotations:
          summary: "{{ $labels.about }} is back and waits for its failback"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/regions.md
      - alert: SojournAreaLost
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="area_lost"})
        for: 30s
        annotations:
          summary: "nobody writes the sessions of {{ $labels.about }} until a region of its area is back"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/areas.md
      - alert: SojournAreaLost
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="area_closed"})
        for: 0s
        annotations:
          summary: "nobody serves the {{ $labels.about }} that stay in its area"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/areas.md
      - alert: SojournAreaChangeStuck
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="area_change"})
        for: 15m
        annotations:
          summary: "the {{ $labels.about }} are not yet where they may be, and only there"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/areas.md
      - alert: SojournSlow
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="slow"})
        for: 10m
        annotations:
          summary: "{{ $labels.about }} are slow"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/latency.md
      - alert: SojournBusy
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="busy"})
        for: 15m
        annotations:
          summary: "{{ $labels.about }} needs more nodes"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/latency.md
      - alert: SojournNamespaceFull
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="namespace_full"})
        for: 0s
        annotations:
          summary: "{{ $labels.about }} is full, or nearly"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/flood.md
      - alert: SojournSessionFlood
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="flood"})
        for: 2m
        annotations:
          summary: "the {{ $labels.about }} multiply"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/flood.md
      - alert: SojournSessionsGrow
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="growth"})
        for: 10m
        annotations:
          summary: "the {{ $labels.about }} have grown large"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/session-size.md
      - alert: SojournSavesRefused
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="saves_refused"})
        for: 0s
        annotations:
          summary: "saves in {{ $labels.about }} are refused for their size"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/session-size.md
      - alert: SojournLoginsRefused
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="guessing"})
        for: 5m
        annotations:
          summary: "logins from {{ $labels.about }} are refused"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/logins.md
      - alert: SojournOldStoreBehind
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="migration_trouble"})
        for: 2m
        annotations:
          summary: "the {{ $labels.about }} has trouble with the old store"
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
          summary: "the {{ $labels.about }} does not get on"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/migrations.md
      - alert: SojournSettingsContradict
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="contradiction"})
        for: 5m
        annotations:
          summary: "settings contradict each other: {{ $labels.about }}"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/unfinished.md
      - alert: SojournUpgradeUnfinished
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="upgrade"})
        for: 7d
        annotations:
          summary: "an upgrade is not ended"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/unfinished.md
      - alert: SojournFormerSecret
        expr: max by (node_region, kind, about, severity) (sojourn_finding{kind="secret"})
        for: 31d
        annotations:
          summary: "a former {{ $labels.about }} is still accepted"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/unfinished.md
