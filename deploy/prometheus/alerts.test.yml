# Which alerts fire when: promtool test rules *.test.yml
rule_files: [alerts.yml]
evaluation_interval: 15s
tests:
  - name: a healthy world of one region
    interval: 15s
    input_series:
      - { series: 'up{job="sojourn", instance="a"}', values: "1x400" }
      - { series: 'up{job="sojourn", instance="b"}', values: "1x400" }
      - { series: 'up{job="sojourn", instance="c"}', values: "1x400" }
      - { series: 'sojourn_ready{instance="a"}', values: "1x400" }
      - { series: 'sojourn_raft_has_leader{instance="a", group="0"}', values: "1x400" }
      - { series: 'sojourn_raft_term{instance="a", group="0"}', values: "3x400" }
      - { series: 'sojourn_raft_term{instance="b", group="0"}', values: "3x400" }
      - { series: 'sojourn_raft_term{instance="c", group="0"}', values: "3x400" }
      - { series: 'sojourn_raft_applied_index{instance="a", group="0"}', values: "0+90x400" }
      - { series: 'sojourn_raft_applied_index{instance="b", group="0"}', values: "0+80x100 8090+90x300" }
      - { series: 'sojourn_log_space_refused{instance="a"}', values: "0x400" }
      - { series: 'sojourn_disk_free_bytes{instance="a"}', values: "1e12-1e6x400" }
      - { series: 'sojourn_clock_ahead_seconds{instance="a"}', values: "-0.02x400" }
      - { series: 'sojourn_certificate_expires_seconds{instance="a", certificate="tls"}', values: "1300000x400" }
      - { series: 'sojourn_operations_total{instance="a", result="ok"}', values: "0+900x400" }
      - { series: 'sojourn_operations_total{instance="a", result="unavailable"}', values: "0x100 3x300" }
      - { series: 'sojourn_operation_seconds_bucket{instance="a", le="0.5"}', values: "0+999x400" }
      - { series: 'sojourn_operation_seconds_bucket{instance="a", le="+Inf"}', values: "0+1000x400" }
      - { series: 'sojourn_operation_seconds_count{instance="a"}', values: "0+1000x400" }
      - { series: 'sojourn_sessions{instance="a", namespace="shop", shard="0"}', values: "90000+100x400" }
      - { series: 'sojourn_session_bytes{instance="a", namespace="shop", shard="0"}', values: "90000000+100000x400" }
      - { series: 'sojourn_logins_refused_total{instance="a", protocol="redis"}', values: "0+1x400" }
    promql_expr_test:
      - { eval_time: 90m, expr: 'max_over_time(ALERTS{alertstate="firing"}[90m])' }

  - name: a region of which one node, then another is down
    interval: 15s
    input_series:
      - { series: 'up{job="sojourn", node_region="na", instance="a"}', values: "1x80" }
      - { series: 'up{job="sojourn", node_region="na", instance="b"}', values: "1x19 0x60" }
      - { series: 'up{job="sojourn", node_region="na", instance="c"}', values: "1x39 0x40" }
      - { series: 'up{job="sojourn", node_region="eu", instance="d"}', values: "1x80" }
      - { series: 'sojourn_raft_has_leader{node_region="na", instance="a", group="0"}', values: "1x39 0x40" }
      - { series: 'sojourn_raft_has_leader{node_region="eu", instance="d", group="0"}', values: "1x80" }
      - { series: 'sojourn_ready{node_region="na", instance="a"}', values: "1x39 0x40" }
    alert_rule_test:
      - eval_time: 8m
        alertname: SojournNodeDown
        exp_alerts:
          - exp_labels: { job: sojourn, node_region: na, instance: b, severity: warning }
            exp_annotations:
              summary: b does not answer; one more node lost may stop writes
              runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/nodes.md
    promql_expr_test:
      - eval_time: 8m
        expr: count by (alertname, severity, node_region) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="SojournNodeDown", severity="warning", node_region="na"}', value: 1 }
      - eval_time: 12m
        expr: count by (alertname, severity, node_region) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="SojournNodeDown", severity="warning", node_region="na"}', value: 2 }
          - { labels: '{alertname="SojournNotReady", severity="warning", node_region="na"}', value: 1 }
          - { labels: '{alertname="SojournRegionDown", severity="critical", node_region="na"}', value: 1 }
          - { labels: '{alertname="SojournShardWithoutLeader", severity="critical", node_region="na"}', value: 1 }

  - name: requests fail for a moment, then go on failing
    interval: 15s
    input_series:
      - { series: 'sojourn_operations_total{instance="a", result="unavailable"}', values: "0x20 9x20 10+1x40" }
    alert_rule_test:
      - eval_time: 15m
        alertname: SojournUnavailable
        exp_alerts:
          - exp_labels: { severity: critical }
            exp_annotations:
              summary: "4 operations a minute fail in , because a shard does not answer"
              runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/leaders.md
    promql_expr_test:
      - { eval_time: 10m, expr: 'max_over_time(ALERTS{alertstate="firing"}[10m])' }
      - eval_time: 15m
        expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="SojournUnavailable", severity="critical"}', value: 1 }

  - name: requests fail, and Prometheus asks seldom
    interval: 70s
    input_series:
      - { series: 'sojourn_operations_total{instance="a", result="unavailable"}', values: "0x4 9x4 10+7x10" }
    promql_expr_test:
      - { eval_time: 10m, expr: 'max_over_time(ALERTS{alertstate="firing"}[10m])' }
      - eval_time: 15m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="SojournUnavailable"}', value: 1 }

  - name: a pod has no address, and a whole region has none
    interval: 15s
    input_series:
      - { series: 'up{job="sojourn", node_region="na", instance="a"}', values: "1x40" }
      - { series: 'up{job="sojourn", node_region="na", instance="b"}', values: "1x40" }
      - { series: 'up{job="sojourn", node_region="na", instance="c"}', values: "1x19 stale" }
      - { series: 'sojourn_region_nodes{node_region="na", instance="a"}', values: "3x40" }
      - { series: 'up{job="sojourn", node_region="eu", instance="d"}', values: "1x19 stale" }
    promql_expr_test:
      - { eval_time: 4m, expr: 'ALERTS' }
      - eval_time: 8m
        expr: count by (alertname, node_region) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="SojournNodeDown", node_region="na"}', value: 1 }
          - { labels: '{alertname="SojournRegionDown", node_region="eu"}', value: 1 }

  - name: a replica is gone, another one does not keep up
    interval: 1m
    input_series:
      - { series: 'sojourn_raft_term{instance="a", group="0"}', values: "3x40" }
      - { series: 'sojourn_raft_term{instance="b", group="0"}', values: "3x40" }
      - { series: 'sojourn_raft_applied_index{instance="a", group="0"}', values: "0+9000x40" }
      - { series: 'sojourn_raft_applied_index{instance="b", group="0"}', values: "0+8000x40" }
    alert_rule_test:
      - eval_time: 30m
        alertname: SojournReplicaMissing
        exp_alerts:
          - exp_labels: { group: "0", severity: warning }
            exp_annotations:
              summary: "group 0 of  has 2 replicas: one is missing"
              runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/replicas.md
    promql_expr_test:
      - eval_time: 30m
        expr: count by (alertname, severity, instance) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="SojournReplicaMissing", severity="warning"}', value: 1 }
          - { labels: '{alertname="SojournReplicaBehind", severity="warning", instance="b"}', value: 1 }

  - name: a disk fills up and is full in the end
    interval: 1m
    input_series:
      - { series: 'sojourn_disk_free_bytes{instance="a"}', values: "300e9-1e9x200" }
      - { series: 'sojourn_log_space_refused{instance="a"}', values: "0x180 1x20" }
    promql_expr_test:
      - { eval_time: 60m, expr: 'max_over_time(ALERTS{alertstate="firing"}[60m])' }
      - eval_time: 100m
        expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="SojournDiskFillsUp", severity="warning"}', value: 1 }
      - eval_time: 190m
        expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="SojournDiskFillsUp", severity="warning"}', value: 1 }
          - { labels: '{alertname="SojournDiskFull", severity="critical"}', value: 1 }

  - name: clocks that are wrong and certificates that end
    interval: 1m
    input_series:
      - { series: 'sojourn_clock_ahead_seconds{instance="a"}', values: "-7x20" }
      - { series: 'sojourn_certificate_expires_seconds{instance="a", certificate="tls"}', values: "864000x20" }
      - { series: 'sojourn_certificate_expires_seconds{instance="b", certificate="tls"}', values: "86400x20" }
      - { series: 'sojourn_certificate_expires_seconds{instance="c", certificate="authority"}', values: "2500000x20" }
    alert_rule_test:
      - eval_time: 10m
        alertname: SojournClockWrong
        exp_alerts:
          - exp_labels: { instance: a, severity: warning }
            exp_annotations:
              summary: the clock of a is 7s away from the others; it leads nothing
              runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/clocks.md
    promql_expr_test:
      - eval_time: 10m
        expr: count by (alertname, severity, instance) (ALERTS{alertstate="firing", alertname="SojournCertificateEnds"})
        exp_samples:
          - { labels: '{alertname="SojournCertificateEnds", severity="warning", instance="a"}', value: 1 }
          - { labels: '{alertname="SojournCertificateEnds", severity="warning", instance="b"}', value: 1 }
          - { labels: '{alertname="SojournCertificateEnds", severity="critical", instance="b"}', value: 1 }
          - { labels: '{alertname="SojournCertificateEnds", severity="warning", instance="c"}', value: 1 }

  - name: a region is lost, fenced, and written by another one
    interval: 15s
    input_series:
      - { series: 'up{job="sojourn", node_region="na", instance="a"}', values: "0x60" }
      - { series: 'up{job="sojourn", node_region="eu", instance="b"}', values: "1x60" }
      - { series: 'up{job="sojourn", node_region="apac", instance="c"}', values: "1x60" }
      - { series: 'sojourn_control_version{node_region="eu", instance="b"}', values: "9x60" }
      - { series: 'sojourn_control_is_leader{node_region="eu", instance="b"}', values: "1x60" }
      - { series: 'sojourn_stream_lag_seconds{node_region="eu", region="na", shard="0"}', values: "0+15x60" }
      - { series: 'sojourn_region_served{node_region="eu", region="na"}', values: "1x4 0x6 1x50" }
      - { series: 'sojourn_region_away{node_region="eu", region="na"}', values: "0x4 1x56" }
      - { series: 'sojourn_region_away{node_region="eu", region="eu"}', values: "0x60" }
      - { series: 'sojourn_region_away{node_region="eu", region="apac"}', values: "0x60" }
    promql_expr_test:
      - eval_time: 2m
        expr: count by (alertname, severity, region) (ALERTS{alertstate="firing", region="na"})
        exp_samples:
          - { labels: '{alertname="SojournRegionWithoutWriter", severity="critical", region="na"}', value: 1 }
          - { labels: '{alertname="SojournRegionAway", severity="critical", region="na"}', value: 1 }
      - eval_time: 10m
        expr: count by (alertname, severity, region) (ALERTS{alertstate="firing", region="na"})
        exp_samples:
          - { labels: '{alertname="SojournRegionAway", severity="critical", region="na"}', value: 1 }

  - name: copies are old though their region is there
    interval: 15s
    input_series:
      - { series: 'sojourn_stream_lag_seconds{node_region="eu", region="na", shard="0"}', values: "7x60" }
      - { series: 'sojourn_stream_lag_seconds{node_region="eu", region="na", shard="1"}', values: "0.1x60" }
      - { series: 'sojourn_region_away{node_region="eu", region="na"}', values: "0x60" }
    promql_expr_test:
      - eval_time: 5m
        expr: count by (alertname, severity, region, node_region) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="SojournCopiesOld", severity="warning", region="na", node_region="eu"}', value: 1 }

  - name: the control group has no leader, as far as all regions are seen
    interval: 15s
    input_series:
      - { series: 'up{job="sojourn", node_region="na", instance="a"}', values: "1x60" }
      - { series: 'up{job="sojourn", node_region="eu", instance="b"}', values: "_x30 1x30" }
      - { series: 'sojourn_control_version{instance="a"}', values: "9x60" }
      - { series: 'sojourn_control_is_leader{instance="a"}', values: "0x60" }
      - { series: 'sojourn_region_away{region="na"}', values: "0x60" }
      - { series: 'sojourn_region_away{region="eu"}', values: "0x60" }
    promql_expr_test:
      - { eval_time: 7m, expr: 'ALERTS{alertstate="firing"}' }
      - eval_time: 12m
        expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="SojournControlWithoutLeader", severity="critical"}', value: 1 }

  - name: a flood of sessions, which are large, slow, and not let in
    interval: 1m
    input_series:
      - { series: 'sojourn_sessions{namespace="shop", shard="0"}', values: "9000x20 9000+3000x40" }
      - { series: 'sojourn_session_bytes{namespace="shop", shard="0"}', values: "9e8x20 9e8+3e8x40" }
      - { series: 'sojourn_operation_seconds_bucket{le="0.5"}', values: "0+900x60" }
      - { series: 'sojourn_operation_seconds_bucket{le="2"}', values: "0+1000x60" }
      - { series: 'sojourn_operation_seconds_bucket{le="+Inf"}', values: "0+1000x60" }
      - { series: 'sojourn_operation_seconds_count', values: "0+1000x60" }
      - { series: 'sojourn_logins_refused_total{protocol="redis", node_region="na"}', values: "0+600x60" }
    alert_rule_test:
      - eval_time: 30m
        alertname: SojournLoginsRefused
        exp_alerts:
          - exp_labels: { protocol: redis, node_region: na, severity: warning }
            exp_annotations:
              summary: "10 logins a second are refused over redis in na: `sojourn audit show --all --action login` says from where"
              runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/logins.md
    promql_expr_test:
      - eval_time: 30m
        expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="SojournSessionFlood", severity="warning"}', value: 1 }
          - { labels: '{alertname="SojournSessionsGrow", severity="warning"}', value: 1 }
          - { labels: '{alertname="SojournSlow", severity="warning"}', value: 1 }
          - { labels: '{alertname="SojournLoginsRefused", severity="warning"}', value: 1 }

  - name: the old store does not get what it lacks
    interval: 1m
    input_series:
      - { series: 'sojourn_migration_behind_sessions{instance="a", shard="0"}', values: "900x90" }
      - { series: 'sojourn_migration_behind_sessions{instance="a", shard="1"}', values: "0+10x90" }
    promql_expr_test:
      - { eval_time: 20m, expr: 'count by (alertname) (ALERTS{alertstate="firing", alertname="SojournMigrationStuck"})' }
      - eval_time: 60m
        expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="SojournOldStoreBehind", severity="warning"}', value: 1 }
          - { labels: '{alertname="SojournMigrationStuck", severity="warning"}', value: 1 }
