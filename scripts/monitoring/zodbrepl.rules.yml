# Alerts for Prometheus: add this file to rule_files. The limits are those of zodbrepl check; see docs/monitoring.md,
# "Prometheus". Test it with: promtool test rules zodbrepl.test.yml
groups:
  - name: zodbrepl
    rules:
      # One node may report through a textfile, serve and a live backup, under different names and ports. This has the
      # node of each report. Release 1.0 has no zodbrepl_node_info, so the host in the label instance stands for it.
      - record: zodbrepl:node
        expr: |
          zodbrepl_node_info
          or ignoring (node_id)
          label_replace(zodbrepl_check_level * 0 + 1, "node_id", "$1", "instance", "(.*?)(?::[0-9]+)?")

      # Of the reports of a node that have the same level, only that of the highest rank raises an alert.
      - record: zodbrepl:check_rank
        expr: |
          count_values without () ("level", zodbrepl_check_level)
          * ignoring (level, node_id) group_left (node_id)
          (zodbrepl:node{job="zodbrepl"} or zodbrepl:node{job="zodbrepl-serve"} * 2 or zodbrepl:node * 3)

      - record: zodbrepl:repeated_check
        expr: |
          zodbrepl:check_rank
          < on (site, storage, node_id, level) group_left
          max by (site, storage, node_id, level) (zodbrepl:check_rank)

      - alert: ZodbreplCritical
        expr: zodbrepl_check_level == 2 unless on (site, job, instance, storage) zodbrepl:repeated_check
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.storage }} on {{ $labels.instance }} is not protected"
          description: Run zodbrepl check on that host to see each problem and the next step.

      - alert: ZodbreplWarning
        expr: zodbrepl_check_level == 1 unless on (site, job, instance, storage) zodbrepl:repeated_check
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.storage }} on {{ $labels.instance }} will soon not be protected"
          description: Run zodbrepl check on that host to see each problem and the next step.

      - alert: ZodbreplUnknown
        expr: zodbrepl_check_level == 3 unless on (site, job, instance, storage) zodbrepl:repeated_check
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "it is not known whether {{ $labels.storage }} on {{ $labels.instance }} is protected"
          description: Run zodbrepl check on that host to see which file or repository cannot be read.

      - alert: ZodbreplCheckStopped
        expr: abs(time() - zodbrepl_check_timestamp_seconds) > 900
        labels: {severity: critical}
        annotations:
          summary: "zodbrepl check of {{ $labels.storage }} does not run on {{ $labels.instance }}"
          description: The last result is {{ $value | humanizeDuration }} old. Check that cron runs, and read its mail.

      # Of a database that is quiet, nothing is missing, so check does not notice it. Give more than the longest pause.
      # After a clock was ahead, the time may be in the future.
      - alert: ZodbreplBackupStopped
        expr: |
          abs(time() - zodbrepl_success_timestamp_seconds{operation=~"backup|ship"}) > 90000
          unless on (site, job, instance, storage) zodbrepl:repeated_check
        labels: {severity: warning}
        annotations:
          summary: "no {{ $labels.operation }} of {{ $labels.storage }} has succeeded on {{ $labels.instance }}"
          description: The last success was {{ $value | humanizeDuration }} ago. Check the job and its log.

      # While they do not reach each other, the hosts cannot know it. Masters without zodbrepl_node_info differ if
      # their hosts do, or if one job has both.
      - alert: ZodbreplTwoMasters
        expr: |
          count by (site, storage) (
            group by (site, storage, node_id) (zodbrepl_node_info and ignoring (node_id) zodbrepl_master == 1)
          ) > 1
          or
          count by (site, storage) (
            group by (site, storage, host) (
              label_replace(zodbrepl_master == 1, "host", "$1", "instance", "(.*?)(?::[0-9]+)?")
            )
          ) > 1 and on (site, storage) (zodbrepl_master == 1 unless ignoring (node_id) zodbrepl_node_info)
          or
          max by (site, storage) (
            count by (site, storage, job) (zodbrepl_master == 1 unless ignoring (node_id) zodbrepl_node_info)
          ) > 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.storage }} has {{ $value }} masters"
          description: >-
            Stop the ZEO server on all masters but one, then see
            "Split brain: both were promoted" in docs/troubleshooting-hosts.md.

      # The two below need the job zodbrepl, which reads GET /metrics of watch --http and backup --live --http.
      - alert: ZodbreplStandbyUnhealthy
        expr: zodbrepl_healthy == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "the standby of {{ $labels.storage }} on {{ $labels.instance }} is behind"
          description: GET /healthz on that host returns the reason and the next step.

      - alert: ZodbreplWatchDown
        expr: up{job="zodbrepl"} == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "zodbrepl watch is down or unreachable on {{ $labels.instance }}"
          description: >-
            Start watch, or on a master the live backup. If this host was promoted, there is no standby until another
            host follows it.

      # Without its metrics, no alert about a node can fire.
      - alert: ZodbreplServeDown
        expr: up{job="zodbrepl-serve"} == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "zodbrepl serve is down or unreachable on {{ $labels.instance }}"
          description: Start serve, and check its log messages.

      # The same for any other job that had the result of a check within a day, such as that of node_exporter.
      - alert: ZodbreplExporterDown
        expr: |
          up{job!~"zodbrepl|zodbrepl-serve"} == 0
          and on (site, job, instance) last_over_time(zodbrepl_check_level[1d])
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "the result of zodbrepl check cannot be read from {{ $labels.instance }}"
          description: Start the exporter of the job {{ $labels.job }}, or check whether the host is up.
