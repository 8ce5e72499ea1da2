# Alerts for Prometheus: add this file to rule_files. The limits are those of zodbrepl check; see docs/monitoring.md,
# "Prometheus". Test it with: promtool test rules zodbrepl.test.yml
groups:
  - name: zodbrepl
    rules:
      - alert: ZodbreplCritical
        expr: zodbrepl_check_level == 2
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.storage }} on {{ $labels.instance }} is not protected"
          description: Run zodbrepl check on that host to see each problem and the next step.

      - alert: ZodbreplWarning
        expr: zodbrepl_check_level == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.storage }} on {{ $labels.instance }} will soon not be protected"
          description: Run zodbrepl check on that host to see each problem and the next step.

      - alert: ZodbreplUnknown
        expr: zodbrepl_check_level == 3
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
        expr: abs(time() - zodbrepl_success_timestamp_seconds{operation=~"backup|ship"}) > 90000
        labels: {severity: warning}
        annotations:
          summary: "no {{ $labels.operation }} of {{ $labels.storage }} has succeeded on {{ $labels.instance }}"
          description: The last success was {{ $value | humanizeDuration }} ago. Check the job and its log.

      # While they do not reach each other, the hosts cannot know it.
      - alert: ZodbreplTwoMasters
        expr: count by (site, storage) (zodbrepl_master == 1) > 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.storage }} has {{ $value }} masters"
          description: Stop the ZEO server on all masters but one, then see "Split brain" in docs/operations.md.

      # The two below need the job zodbrepl, which reads GET /metrics of watch --http.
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
          description: Start watch. If this host was promoted, there is no standby until another host follows it.
