# Alerts about a world. Critical ones are for now: sessions cannot be used, or soon not any more. Warnings are for the next morning.
# `sojourn doctor` finds the same and more, with the commands that mend it. Change the numbers to what is usual with you.
#
# The label `node_region`, which prometheus.yml adds, tells in which region a node is. `region` is that whose sessions are concerned.
groups:
  - name: sojourn-nodes
    rules:
      - alert: SojournNodeDown
        expr: up{job="sojourn"} == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} does not answer; one more node lost may stop writes"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/nodes.md
      - alert: SojournNodeDown
        expr: |
          # A pod without an address is no target, so it is not in `up`.
          max by (node_region) (sojourn_region_nodes) - count by (node_region) (up{job="sojourn"}) > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} nodes of {{ $labels.node_region }} are not among the targets: they have no address, or were never added"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/nodes.md
      - alert: SojournRegionDown
        expr: |
          sum by (node_region) (up{job="sojourn"}) <= 0.5 * count by (node_region) (up{job="sojourn"})
            or count by (node_region) (last_over_time(up{job="sojourn"}[6h])) unless count by (node_region) (up{job="sojourn"})
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "half of the nodes of {{ $labels.node_region }} or more do not answer"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/nodes.md
      - alert: SojournNotReady
        expr: sojourn_ready == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot serve sessions; its /readyz says what is missing"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/nodes.md
      - alert: SojournShardWithoutLeader
        expr: max by (node_region, group) (sojourn_raft_has_leader) == 0
        for: 15s
        labels: { severity: critical }
        annotations:
          summary: "group {{ $labels.group }} of {{ $labels.node_region }} has no leader: do most of its nodes run?"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/leaders.md
      - alert: SojournUnavailable
        expr: |
          # A minute has no two samples where Prometheus asks once a minute, as it does unless it is told otherwise.
          sum by (node_region) (
            increase(sojourn_operations_total{result="unavailable"}[1m])
              or 60 * irate(sojourn_operations_total{result="unavailable"}[5m])
          ) > 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: '{{ $value | printf "%.0f" }} operations a minute fail in {{ $labels.node_region }}, because a shard does not answer'
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/leaders.md
      - alert: SojournReplicaMissing
        expr: |
          # The remainder would hide how many there are.
          count by (node_region, group) (sojourn_raft_term) unless count by (node_region, group) (sojourn_raft_term) % 2 == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "group {{ $labels.group }} of {{ $labels.node_region }} has {{ $value }} replicas: one is missing"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/replicas.md
      - alert: SojournReplicaBehind
        expr: |
          max by (node_region, group) (sojourn_raft_applied_index)
            - on (node_region, group) group_right () sojourn_raft_applied_index > 10000
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is {{ $value }} entries behind in group {{ $labels.group }}"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/replicas.md
      - alert: SojournDiskFull
        expr: sojourn_log_space_refused == 1
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has no room for its log and refuses writes"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/disks.md
      - alert: SojournDiskFillsUp
        expr: |
          # An hour has to be known: a node that starts takes its room at once.
          predict_linear(sojourn_disk_free_bytes[1h], 4 * 3600) < 0 and sojourn_disk_free_bytes offset 1h
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "the disk of {{ $labels.instance }} will be full in four hours"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/disks.md
      - alert: SojournClockWrong
        expr: abs(sojourn_clock_ahead_seconds) > 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "the clock of {{ $labels.instance }} is {{ $value | humanizeDuration }} away from the others; it leads nothing"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/clocks.md
      - alert: SojournCertificateEnds
        expr: |
          sojourn_certificate_expires_seconds - time() < 14 * 86400
            or sojourn_certificate_expires_seconds{certificate=~".*authority"} - time() < 30 * 86400
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "the certificate {{ $labels.certificate }} of {{ $labels.instance }} ends in {{ $value | humanizeDuration }}"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/certificates.md
      - alert: SojournCertificateEnds
        expr: sojourn_certificate_expires_seconds - time() < 3 * 86400
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "the certificate {{ $labels.certificate }} of {{ $labels.instance }} ends in {{ $value | humanizeDuration }}"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/certificates.md
  - name: sojourn-regions
    rules:
      - alert: SojournCopiesOld
        expr: |
          max by (node_region, region) (sojourn_stream_lag_seconds) > 5
            unless on (region) max by (region) (sojourn_region_away) == 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "copies of the sessions of {{ $labels.region }} in {{ $labels.node_region }} are {{ $value | humanizeDuration }} old"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/lag.md
      - alert: SojournRegionWithoutWriter
        expr: min by (region) (sojourn_region_served) == 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "nobody writes to the sessions of {{ $labels.region }}: `sojourn region status` shows what is waited for"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/regions.md
      - alert: SojournRegionAway
        expr: max by (region) (sojourn_region_away) == 1
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.region }} was fenced and has not come back; others write to its sessions"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/regions.md
      - alert: SojournControlWithoutLeader
        expr: |
          # The leader may be in any region, so this needs the nodes of all of them.
          max(sojourn_control_version) > 0 and sum(sojourn_control_is_leader) == 0
            and count(count by (node_region) (up{job="sojourn"})) >= count(count by (region) (sojourn_region_away == 0))
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "the control group has no leader: no failover, and no leases, until more than half of the regions meet"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/regions.md
  - name: sojourn-sessions
    rules:
      - record: namespace:sojourn_session_bytes:mean
        expr: |
          sum by (node_region, namespace) (sojourn_session_bytes) / sum by (node_region, namespace) (sojourn_sessions)
      - alert: SojournSlow
        expr: |
          histogram_quantile(0.99, sum by (node_region, le) (rate(sojourn_operation_seconds_bucket[5m]))) > 0.5
            and on (node_region) sum by (node_region) (rate(sojourn_operation_seconds_count[5m])) > 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "one in a hundred operations in {{ $labels.node_region }} takes longer than {{ $value | humanizeDuration }}"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/latency.md
      - alert: SojournSessionFlood
        expr: |
          sum by (node_region, namespace) (sojourn_sessions)
            > 1.5 * sum by (node_region, namespace) (sojourn_sessions offset 10m)
            and sum by (node_region, namespace) (sojourn_sessions)
            - sum by (node_region, namespace) (sojourn_sessions offset 10m) > 10000
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.namespace }} has {{ $value | humanize }} sessions, half as many again as ten minutes ago"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/flood.md
      - alert: SojournSessionsGrow
        expr: |
          namespace:sojourn_session_bytes:mean > 51200
            or namespace:sojourn_session_bytes:mean > 2 * namespace:sojourn_session_bytes:mean offset 1d
            and namespace:sojourn_session_bytes:mean > 4096
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "sessions of {{ $labels.namespace }} have {{ $value | humanize1024 }}B on average: above 50 KiB, or twice as much as yesterday"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/session-size.md
      - alert: SojournLoginsRefused
        expr: sum by (node_region, protocol) (rate(sojourn_logins_refused_total[5m])) > 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value | humanize }} logins a second are refused over {{ $labels.protocol }} in {{ $labels.node_region }}: `sojourn audit show --all --action login` says from where"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/logins.md
  - name: sojourn-migrations
    rules:
      - alert: SojournOldStoreBehind
        expr: sum by (node_region) (sojourn_migration_behind_sessions) > 1000
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} sessions have not reached the store that they move from: `sojourn migrate status` says what it answers"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/migrations.md
      - alert: SojournMigrationStuck
        expr: |
          sum by (node_region) (sojourn_migration_behind_sessions) > 100
            and sum by (node_region) (sojourn_migration_behind_sessions)
            >= sum by (node_region) (sojourn_migration_behind_sessions offset 30m)
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "a migration has not got on for half an hour: {{ $value }} sessions wait for the other store"
          runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/migrations.md
