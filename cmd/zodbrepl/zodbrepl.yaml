# /etc/zodbrepl/zodbrepl.yaml: the databases that zodbrepl manages. The file may be the same on all hosts: the role of a
# host is not recorded here, but beside each Data.fs.
#
# A setting is the option of the same name, for every command that has it. The command line and the environment
# (ZODBREPL_CODEC and so on) take precedence. zodbrepl config check reports errors in this file.

# This node's name in the history, in place of the host name: for containers, whose host names change. It must differ
# between hosts, so it does not belong in a file that hosts share. A database cannot override this setting.
# node-name: zeo-0

# The zone of times that are given without one, and of the status page: an IANA name. Without it they are UTC.
# A database cannot override this setting.
# time-zone: Europe/Berlin

# Settings for all databases; each database may override them.

# How increments are compressed: gzip, zstd (smaller and faster, but repozo cannot read it) or none.
codec: gzip
# level: 6
# jobs: 2
# How many databases a command works on at the same time. A database cannot override this setting.
# parallel: 2
# The priority of backups: low, idle or none.
nice: low

# When backup --live writes an increment: after this time, or when this much data was committed.
increment:
  every: 5m
  size: 16M
# How often it syncs commits to the disk of each repository; 0 syncs each commit before the next is sent.
# durable-every: 1s

# When backup starts a new chain with a full backup, so that prune can remove the old ones (--full-every and so on).
full:
  every: 30d
  # above: 100 # the size of the deltas, in percent of the last full backup
  at: 02:00-05:00

# Send packs to all targets as patches, which repozo cannot read. For one target, add patches=yes to its URL.
# patches: true

# Addresses that only the master has: backup refuses to run on a host without them, and watch on a host with them.
# master-address: [10.0.0.5]

# The retention policy of prune (--keep-last, --keep-within and so on).
keep:
  within: 14d
  monthly: 12
  # last: 10
  # hourly: 24
  # daily: 30
  # weekly: 8
  # yearly: 5
# cut-chains: true
# backup runs prune by itself, once a day. Without this, run prune from cron or a timer.
# prune: true
# backup and ship also prune the targets. A target may have its own retention policy, see below.
# prune-targets: true
# Files that are not part of the history are renamed to *.quarantine, and ship --anew moves the old contents of a
# target to quarantine-TIME. prune removes them after this time; by default never.
# quarantine-age: 90d

# Encrypt all targets with this key of zodbrepl keygen. The master's own repository stays plain. A standby needs
# recovery.key. A target may have its own key, or none: s3://bucket/prefix?key=none
# key: /etc/zodbrepl/writer.key

# How other hosts are reached.
# limit-rate: 2M
# ssh-command: ssh -F /etc/zodbrepl/ssh_config
# accept-new-host-key: true

# When check is CRITICAL: a transaction of this age is missing from a repository, or a disk has less free space. The
# limit for a standby is max-lag. Healing, ship --all and scheduled drills also leave min-free.
# max-age: 15m
# min-free: 1G
# WARNING when a disk will be full within this time, at the growth rate of the last days.
# min-free-for: 7d
# CRITICAL, too, when no drill has succeeded within this time, or the repository was not verified within it.
# max-drill-age: 30d
# max-verify-age: 30d
# WARNING when the repository or a target was not audited within this time, or verify has made no progress there.
# max-audit-age: 3d
# max-copy-verify-age: 30d

# The directory for the trial recoveries of drill.
# scratch: /var/tmp
# The Python of the site, with which drill also opens the databases.
# python: /srv/zeo/bin/python
# How much one run of verify reads from each bucket or SFTP target, also on a standby.
# max-download: 10GiB

# The log format (text or json) and the lowest level to log (debug, info, warn or error).
# log-format: json
# log-level: info

# Where zodbrepl serve listens, by default on 127.0.0.1 only, and how often it reads the status.
# serve-http: 0.0.0.0:8230
# refresh: 30s
# For serve and for http: TLS, users (htpasswd -B), and further host names that clients use.
# tls-cert: /etc/zodbrepl/cert.pem
# tls-key: /etc/zodbrepl/key.pem
# http-users: /etc/zodbrepl/htpasswd
# http-names: [bms1.example.com]
# The listeners that anyone may read without a login: http, zeo.
# public: [http]

# Let ZEO clients read the standby; TLS with the certificates of the clients.
# zeo: 0.0.0.0:8100
# zeo-storage: "1"
# zeo-cert: /etc/zodbrepl/zeo.pem
# zeo-key: /etc/zodbrepl/zeo.key
# zeo-clients: /etc/zodbrepl/zeo-clients.pem
# With no-blobs: the blob directory that the hosts share, from which the clients get their blobs.
# zeo-blobs: /mnt/blobs

# Settings of a standby.
# interval: 1s
# blob-grace: 24h
# Where watch or a live backup serves its status, and the lag at which it reports unhealthy.
# http: 127.0.0.1:8001
# max-lag: 5m
# accept-handover: true
# The command that starts ZEO when this host becomes the master.
# exec: systemctl start zeo
# drain-limit: 2m
# As in zeo.conf, if it is above 100 there.
# invalidation-queue-size: 1000

# Hooks: your own shell commands before and after an operation. If a before hook fails, the operation does not run.
# before-backup: mountpoint -q /mnt/zodb
# after-backup: curl -fsS --retry 3 https://monitoring.example.com/backup/$ZODBREPL_STORAGE/$ZODBREPL_EXIT_CODE
# before-ship: mountpoint -q /mnt/zodb
# after-ship: logger -t zodbrepl shipped
# before-promote: /usr/local/sbin/fence-the-old-master
# after-promote: logger -t zodbrepl promoted
# before-handover: systemctl stop zeo
# after-handover: logger -t zodbrepl handover
# before-rejoin: systemctl stop zeo
# after-rejoin: logger -t zodbrepl rejoined
# before-recover: systemctl stop zeo
# after-recover: logger -t zodbrepl recovered
# Before and after a standby applies increments.
# before-replay: mountpoint -q /srv/zeo
# after-replay: logger -t zodbrepl "applied $ZODBREPL_RESULT_LAST_TID"
# on-failure: printf '%s\n' "$ZODBREPL_ERROR" | mail -s "zodbrepl $ZODBREPL_OPERATION failed" root
# hook-timeout: 1m

# Notifications when a problem begins and when it is resolved: a webhook that receives JSON, and a command.
# This file then has secrets: only the users that run zodbrepl may read it.
# webhook: https://hooks.slack.com/services/T000/B000/XXXX
# notify: printf '%s\n' "$ZODBREPL_RESULT_TEXT" | mail -s "$ZODBREPL_RESULT_SUMMARY" root

storages:
  main:
    data: /srv/zeo/Data.fs
    # The blob directory, or no-blobs if another tool backs up the blobs.
    blobs: /srv/zeo/blobs
    # blob-link: true
    # no-blobs: true
    # The master backs up into this directory, and ships to the targets.
    repository: /var/backups/zodb
    targets:
      - /mnt/zodb
      # A URL may have its own rate limit, and the time for which a broken connection is retried. With keep-daily=30
      # and so on it has its own retention policy; keep-last=-1 keeps everything.
      # - sftp://zodbship@bms2/increments?limit-rate=500K&patience=10m
    # Dead man's switches, such as the checks of healthchecks.io: they report that a command does not run any more.
    # ping-run is that of the service, in either role; the databases of a host may share it.
    # ping-run: https://hc-ping.com/11111111-2222-3333-4444-555555555557
    # ping-backup: https://hc-ping.com/11111111-2222-3333-4444-555555555551
    # ping-ship: https://hc-ping.com/11111111-2222-3333-4444-555555555552
    # ping-verify: https://hc-ping.com/11111111-2222-3333-4444-555555555553
    # ping-drill: https://hc-ping.com/11111111-2222-3333-4444-555555555554
    # ping-prune: https://hc-ping.com/11111111-2222-3333-4444-555555555555
    # ping-watch: https://hc-ping.com/11111111-2222-3333-4444-555555555556
    # A standby follows this repository.
    from: /mnt/zodb
