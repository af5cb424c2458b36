# The alerts that only the Helm chart has. kubernetes.sh renders the rules and runs this.
rule_files: [chart-alerts.yml]
evaluation_interval: 5m
tests:
  - name: the last backup succeeded after ten hours
    interval: 5m
    input_series:
      - { series: 'kube_cronjob_created{namespace="sojourn", cronjob="sojourn-na-backup"}', values: "0x600" }
      - { series: 'kube_cronjob_status_last_successful_time{namespace="sojourn", cronjob="sojourn-na-backup"}', values: "_x120 36000x480" }
    promql_expr_test:
      - { eval_time: 45h, expr: 'max_over_time(ALERTS[45h])' }
      - { eval_time: 47h, expr: &firing 'count(ALERTS{alertname="SojournBackupOld", alertstate="firing"})', exp_samples: [{ value: 1 }] }

  - name: no backup has ever succeeded
    interval: 5m
    input_series:
      - { series: 'kube_cronjob_created{namespace="sojourn", cronjob="sojourn-na-backup"}', values: "0x600" }
    promql_expr_test:
      - { eval_time: 35h, expr: *firing }
      - { eval_time: 37h, expr: *firing, exp_samples: [{ value: 1 }] }

  - name: nothing is known about the job
    promql_expr_test:
      - { eval_time: 1h, expr: *firing, exp_samples: [{ value: 1 }] }
