# promtool test rules zodbrepl.test.yml
rule_files: [zodbrepl.rules.yml]
evaluation_interval: 1m
tests:
  - name: all is well
    interval: 1m
    input_series:
      - {series: 'zodbrepl_check_level{storage="main", instance="bms1"}', values: '0x60'}
      - {series: 'zodbrepl_check_timestamp_seconds{storage="main", instance="bms1"}', values: '0+60x60'}
      - {series: 'zodbrepl_master{storage="main", instance="bms1"}', values: '1x60'}
      - {series: 'zodbrepl_master{storage="main", instance="bms2"}', values: '0x60'}
      - {series: 'zodbrepl_master{storage="main", instance="bms2:8001"}', values: '0x60'}
      - {series: 'zodbrepl_master{storage="main", instance="other", site="other"}', values: '1x60'}
      - {series: 'zodbrepl_healthy{storage="main", instance="bms2:8001"}', values: '1x60'}
      - {series: 'up{job="zodbrepl", instance="bms2:8001"}', values: '1x60'}
    promql_expr_test:
      - {expr: 'ALERTS', eval_time: 1h, exp_samples: []}

  - name: the levels of a check
    interval: 1m
    input_series:
      - {series: 'zodbrepl_check_level{storage="main"}', values: '2x20'}
      - {series: 'zodbrepl_check_level{storage="catalog"}', values: '1x20'}
      - {series: 'zodbrepl_check_level{storage="old"}', values: '3x20'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - labels: 'ALERTS{alertname="ZodbreplCritical", alertstate="firing", severity="critical", storage="main"}'
            value: 1
      - expr: count by (alertname, storage) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="ZodbreplCritical", storage="main"}', value: 1}
          - {labels: '{alertname="ZodbreplWarning", storage="catalog"}', value: 1}
          - {labels: '{alertname="ZodbreplUnknown", storage="old"}', value: 1}

  - name: cron has stopped, and the file stays
    interval: 1m
    input_series:
      - {series: 'zodbrepl_check_level{storage="main", instance="bms1"}', values: '0x60'}
      - {series: 'zodbrepl_check_timestamp_seconds{storage="main", instance="bms1"}', values: '0+60x10 600x50'}
    alert_rule_test:
      - {alertname: ZodbreplCheckStopped, eval_time: 25m, exp_alerts: []}
      - alertname: ZodbreplCheckStopped
        eval_time: 26m
        exp_alerts:
          - exp_labels: {severity: critical, storage: main, instance: bms1}
            exp_annotations:
              summary: zodbrepl check of main does not run on bms1
              description: The last result is 16m 0s old. Check that cron runs, and read its mail.

  - name: backups of a quiet database have stopped
    interval: 1h
    input_series:
      - {series: 'zodbrepl_success_timestamp_seconds{storage="main", operation="backup"}', values: '0x30'}
      - {series: 'zodbrepl_success_timestamp_seconds{storage="main", operation="ship"}', values: '0+3600x30'}
      - {series: 'zodbrepl_success_timestamp_seconds{storage="main", operation="drill"}', values: '0x30'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 25h, exp_samples: []}
      - expr: count by (alertname, operation) (ALERTS{alertstate="firing"})
        eval_time: 26h
        exp_samples:
          - {labels: '{alertname="ZodbreplBackupStopped", operation="backup"}', value: 1}

  - name: two masters, and not only while a handover is under way
    interval: 1m
    input_series:
      - {series: 'zodbrepl_master{storage="main", instance="bms1"}', values: '1x20'}
      - {series: 'zodbrepl_master{storage="main", instance="bms2"}', values: '0x9 1x10'}
      - {series: 'zodbrepl_master{storage="catalog", instance="bms1"}', values: '1x10 0x10'}
      - {series: 'zodbrepl_master{storage="catalog", instance="bms2"}', values: '0x8 1x12'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 14m, exp_samples: []}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 16m
        exp_samples:
          - labels: 'ALERTS{alertname="ZodbreplTwoMasters", alertstate="firing", severity="critical", storage="main"}'
            value: 1

  - name: a standby that lags, and one whose watch has ended
    interval: 1m
    input_series:
      - {series: 'zodbrepl_healthy{storage="main", instance="bms2:8001"}', values: '1x5 0x20'}
      - {series: 'up{job="zodbrepl", instance="bms3:8001"}', values: '1x5 0x20'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 10m, exp_samples: []}
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 11m
        exp_samples:
          - {labels: '{alertname="ZodbreplStandbyUnhealthy", instance="bms2:8001"}', value: 1}
          - {labels: '{alertname="ZodbreplWatchDown", instance="bms3:8001"}', value: 1}

  - name: one master with three reports under different names has one alert for each problem
    interval: 1m
    input_series:
      - {series: 'zodbrepl_master{storage="main", job="node", instance="bms1:9100"}', values: '1x20'}
      - {series: 'zodbrepl_check_level{storage="main", job="node", instance="bms1:9100"}', values: '2x20'}
      - {series: 'zodbrepl_node_info{storage="main", job="node", instance="bms1:9100", node_id="a"}', values: '1x20'}
      - {series: 'zodbrepl_master{storage="main", job="zodbrepl", instance="db1:8002"}', values: '1x20'}
      - {series: 'zodbrepl_check_level{storage="main", job="zodbrepl", instance="db1:8002"}', values: '2x20'}
      - series: 'zodbrepl_node_info{storage="main", job="zodbrepl", instance="db1:8002", node_id="a"}'
        values: '1x20'
      - {series: 'zodbrepl_master{storage="main", job="zodbrepl-serve", instance="db:8000"}', values: '1x20'}
      - {series: 'zodbrepl_check_level{storage="main", job="zodbrepl-serve", instance="db:8000"}', values: '2x20'}
      - series: 'zodbrepl_node_info{storage="main", job="zodbrepl-serve", instance="db:8000", node_id="a"}'
        values: '1x20'
      - series: 'zodbrepl_success_timestamp_seconds{storage="main", job="node", instance="bms1:9100", operation="ship"}'
        values: '-90000x20'
      - series: 'zodbrepl_success_timestamp_seconds{storage="main",job="zodbrepl",instance="db1:8002",operation="ship"}'
        values: '-90000x20'
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="ZodbreplCritical", instance="bms1:9100"}', value: 1}
          - {labels: '{alertname="ZodbreplBackupStopped", instance="bms1:9100"}', value: 1}

  - name: a report with another level is not hidden
    interval: 1m
    input_series:
      - {series: 'zodbrepl_master{storage="main", job="node", instance="bms1:9100"}', values: '1x20'}
      - {series: 'zodbrepl_check_level{storage="main", job="node", instance="bms1:9100"}', values: '1x20'}
      - {series: 'zodbrepl_node_info{storage="main", job="node", instance="bms1:9100", node_id="a"}', values: '1x20'}
      - {series: 'zodbrepl_master{storage="main", job="zodbrepl", instance="bms1:8002"}', values: '1x20'}
      - {series: 'zodbrepl_check_level{storage="main", job="zodbrepl", instance="bms1:8002"}', values: '2x20'}
      - series: 'zodbrepl_node_info{storage="main", job="zodbrepl", instance="bms1:8002", node_id="a"}'
        values: '1x20'
      - {series: 'zodbrepl_master{storage="main", job="zodbrepl-serve", instance="bms1:8000"}', values: '1x20'}
      - {series: 'zodbrepl_check_level{storage="main", job="zodbrepl-serve", instance="bms1:8000"}', values: '1x20'}
      - series: 'zodbrepl_node_info{storage="main", job="zodbrepl-serve", instance="bms1:8000", node_id="a"}'
        values: '1x20'
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="ZodbreplWarning", instance="bms1:9100"}', value: 1}
          - {labels: '{alertname="ZodbreplCritical", instance="bms1:8002"}', value: 1}

  - name: one master of release 1.0 with two reports
    interval: 1m
    input_series:
      - {series: 'zodbrepl_master{storage="main", job="node", instance="[fd00::1]:9100"}', values: '1x20'}
      - {series: 'zodbrepl_check_level{storage="main", job="node", instance="[fd00::1]:9100"}', values: '3x20'}
      - {series: 'zodbrepl_master{storage="main", job="zodbrepl", instance="[fd00::1]:8002"}', values: '1x20'}
      - {series: 'zodbrepl_check_level{storage="main", job="zodbrepl", instance="[fd00::1]:8002"}', values: '3x20'}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="ZodbreplUnknown", instance="[fd00::1]:9100"}', value: 1}

  - name: two masters in containers of one host, each with its own problem
    interval: 1m
    input_series:
      - {series: 'zodbrepl_master{storage="main", job="zodbrepl", instance="docker:8002"}', values: '1x20'}
      - {series: 'zodbrepl_check_level{storage="main", job="zodbrepl", instance="docker:8002"}', values: '2x20'}
      - series: 'zodbrepl_node_info{storage="main", job="zodbrepl", instance="docker:8002", node_id="a"}'
        values: '1x20'
      - {series: 'zodbrepl_master{storage="main", job="zodbrepl-serve", instance="docker:8000"}', values: '1x20'}
      - {series: 'zodbrepl_check_level{storage="main", job="zodbrepl-serve", instance="docker:8000"}', values: '2x20'}
      - series: 'zodbrepl_node_info{storage="main", job="zodbrepl-serve", instance="docker:8000", node_id="b"}'
        values: '1x20'
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="ZodbreplTwoMasters"}', value: 1}
          - {labels: '{alertname="ZodbreplCritical", instance="docker:8002"}', value: 1}
          - {labels: '{alertname="ZodbreplCritical", instance="docker:8000"}', value: 1}

  - name: two masters of release 1.0 in containers of one host
    interval: 1m
    input_series:
      - {series: 'zodbrepl_master{storage="main", job="zodbrepl", instance="docker:8002"}', values: '1x20'}
      - {series: 'zodbrepl_check_level{storage="main", job="zodbrepl", instance="docker:8002"}', values: '0x20'}
      - {series: 'zodbrepl_master{storage="main", job="zodbrepl", instance="docker:8003"}', values: '1x20'}
      - {series: 'zodbrepl_check_level{storage="main", job="zodbrepl", instance="docker:8003"}', values: '0x20'}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="ZodbreplTwoMasters"}', value: 1}

  - name: two masters of different releases, in different jobs
    interval: 1m
    input_series:
      - {series: 'zodbrepl_master{storage="main", job="node", instance="bms1:9100"}', values: '1x20'}
      - {series: 'zodbrepl_check_level{storage="main", job="node", instance="bms1:9100"}', values: '0x20'}
      - {series: 'zodbrepl_node_info{storage="main", job="node", instance="bms1:9100", node_id="a"}', values: '1x20'}
      - {series: 'zodbrepl_master{storage="main", job="zodbrepl-serve", instance="bms2:8000"}', values: '1x20'}
      - {series: 'zodbrepl_check_level{storage="main", job="zodbrepl-serve", instance="bms2:8000"}', values: '0x20'}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="ZodbreplTwoMasters"}', value: 1}

  - name: serve and node_exporter have died, and another exporter is none of ours
    interval: 1m
    input_series:
      - {series: 'up{job="zodbrepl-serve", instance="bms1:8000"}', values: '1x5 0x15'}
      - {series: 'up{job="node", instance="bms2:9100"}', values: '1x5 0x15'}
      - {series: 'zodbrepl_check_level{storage="main", job="node", instance="bms2:9100"}', values: '0x5 stale'}
      - {series: 'up{job="node", instance="web:9100"}', values: '1x5 0x15'}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="ZodbreplServeDown", instance="bms1:8000"}', value: 1}
          - {labels: '{alertname="ZodbreplExporterDown", instance="bms2:9100"}', value: 1}
