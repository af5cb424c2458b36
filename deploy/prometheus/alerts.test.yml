# Which alerts fire when: promtool test rules alerts.test.yml
rule_files: [alerts.yml]
evaluation_interval: 15s
tests:
  - name: a healthy region, in which an election passes
    interval: 15s
    input_series:
      - { series: 'up{job="sojourn", instance="a"}', values: "1x400" }
      - { series: 'sojourn_ready{instance="a"}', values: "1x400" }
      - { series: 'sojourn_disk_free_bytes{instance="a"}', values: "1e12-1e6x400" }
      - { series: 'sojourn_finding{instance="a", kind="requests_fail", severity="critical", about="na"}', values: "_x40 1 stale" }
    promql_expr_test:
      - { eval_time: 90m, expr: 'max_over_time(ALERTS{alertstate="firing"}[90m])' }

  - name: a node is said once, by those who miss it; then the region
    interval: 15s
    input_series:
      - { series: 'up{job="sojourn", node_region="na", instance="a"}', values: "1x80" }
      - { series: 'up{job="sojourn", node_region="na", instance="b"}', values: "1x19 0x60" }
      - { series: 'up{job="sojourn", node_region="na", instance="c"}', values: "1x39 0x40" }
      - { series: 'sojourn_finding{node_region="na", instance="a", kind="node_down", severity="warning", about="na-1"}', values: "_x20 1x60" }
      - { series: 'sojourn_finding{node_region="na", instance="c", kind="node_down", severity="warning", about="na-1"}', values: "_x20 1x19 stale" }
    alert_rule_test:
      - eval_time: 8m
        alertname: SojournNodeDown
        exp_alerts:
          - exp_labels: { node_region: na, kind: node_down, about: na-1, severity: warning }
            exp_annotations:
              summary: na-1 is unreachable
              runbook_url: https://example.invalid/sojourn/blob/main/docs/runbooks/nodes.md
    promql_expr_test:
      - eval_time: 12m
        expr: count by (alertname, node_region) (ALERTS{alertstate="firing", severity="critical"})
        exp_samples:
          - { labels: '{alertname="SojournRegionDown", node_region="na"}', value: 1 }

  - name: a lost zone is one alert, and a lost witness is no lost region
    interval: 15s
    input_series:
      - { series: 'up{job="sojourn", node_region="na", instance="a"}', values: "1x60" }
      - { series: 'up{job="sojourn", node_region="na", instance="b"}', values: "1x60" }
      - { series: 'up{job="sojourn", node_region="na", instance="c"}', values: "1x19 0x40" }
      - { series: 'sojourn_finding{node_region="na", instance="a", kind="zone_down", severity="warning", about="zone c of na"}', values: "_x20 1x40" }
      - { series: 'up{job="sojourn", node_region="tie", instance="w"}', values: "1x29 0x30" }
      - { series: 'sojourn_witness_voting{node_region="tie", instance="w"}', values: "0x29 stale" }
    promql_expr_test:
      - eval_time: 7m
        expr: count by (alertname, node_region) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="SojournZoneDown", node_region="na"}', value: 1 }
          - { labels: '{alertname="SojournWitnessNotVoting", node_region="tie"}', value: 1 }
      - eval_time: 12m
        expr: count by (alertname, node_region) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="SojournZoneDown", node_region="na"}', value: 1 }
          - { labels: '{alertname="SojournNodeDown", node_region="tie"}', value: 1 }

  - name: requests go on failing, and Prometheus asks seldom
    interval: 70s
    input_series:
      - { series: 'sojourn_finding{instance="a", kind="requests_fail", severity="critical", about="na"}', values: "_x4 1x10" }
    promql_expr_test:
      - eval_time: 8m
        expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="SojournUnavailable", severity="critical"}', value: 1 }

  - name: no node finds anything, but one is out of reach, one does not start, and a whole region has no address
    interval: 15s
    input_series:
      - { series: 'up{job="sojourn", node_region="na", instance="a"}', values: "1x40" }
      - { series: 'up{job="sojourn", node_region="na", instance="b"}', values: "1x40" }
      - { series: 'up{job="sojourn", node_region="na", instance="c"}', values: "1x19 0x20" }
      - { series: 'up{job="sojourn", node_region="eu", instance="d"}', values: "1x19 stale" }
      - { series: 'sojourn_ready{node_region="apac", instance="e"}', values: "1x19 0x20" }
    promql_expr_test:
      - { eval_time: 4m, expr: 'ALERTS' }
      - eval_time: 8m
        expr: count by (alertname, node_region) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="SojournNodeDown", node_region="na"}', value: 1 }
          - { labels: '{alertname="SojournRegionDown", node_region="eu"}', value: 1 }
          - { labels: '{alertname="SojournNotReady", node_region="apac"}', value: 1 }

  - name: a disk fills up
    interval: 1m
    input_series:
      - { series: 'sojourn_disk_free_bytes{instance="a"}', values: "300e9-1e9x200" }
    promql_expr_test:
      - { eval_time: 60m, expr: 'max_over_time(ALERTS{alertstate="firing"}[60m])' }
      - eval_time: 100m
        expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="SojournDiskFillsUp", severity="warning"}', value: 1 }
