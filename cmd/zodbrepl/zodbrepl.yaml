# /etc/zodbrepl/zodbrepl.yaml: the databases that zodbrepl looks after. It may be the same on all hosts: which one is the
# master is not written here, but beside each Data.fs.
#
# A setting is the option of the same name, for every command that has it. What the command line or the environment
# (ZODBREPL_CODEC and so on) says comes first. zodbrepl config check tells what is wrong here.

# Settings for all databases; each may have its own.

# How increments are compressed: gzip, zstd (smaller and faster, but repozo cannot read it) or none.
codec: gzip
# level: 6
# jobs: 2
# How many databases a command works on at the same time. This setting is for all of them.
# parallel: 2
# The priority of backups: low, idle or none.
nice: low

# When backup --live makes an increment: after this time, or when so much was committed.
increment:
  every: 5m
  size: 16M
# How long it may leave commits to the memory of a repository's host: 0 makes each durable before the next is sent.
# durable-every: 1s

# When a backup begins a new chain by itself, so that prune can remove the old ones. The options --full-every and so on.
full:
  every: 30d
  # above: 100 # percent of the size of the last full that its deltas take
  at: 02:00-05:00

# Addresses that only the master has: a host without them makes no backup, and one with them is no standby.
# master-address: [10.0.0.5]

# What prune keeps. The options --keep-last, --keep-within and so on in one place.
keep:
  within: 14d
  monthly: 12
  # last: 10
  # hourly: 24
  # daily: 30
  # weekly: 8
  # yearly: 5
# cut-chains: true
# backup runs prune by itself, once a day. Without this, let cron or a timer do so.
# prune: true
# backup and ship also run it on the targets. A target may have its own words, see below.
# prune-targets: true
# What is no part of the history is renamed to *.quarantine, and what a target had before it was begun anew to
# quarantine-TIME. prune removes it after this time; by default never.
# quarantine-age: 90d

# How other hosts are reached.
# limit-rate: 2M
# ssh-command: ssh -F /etc/zodbrepl/ssh_config
# accept-new-host-key: true

# When check is CRITICAL: a repository lacks a transaction of that age, or a disk has less room. max-lag is that of a
# standby.
# max-age: 15m
# min-free: 1G
# WARNING when a disk is full within that time, at the rate of the last days.
# min-free-for: 7d
# CRITICAL, too, when no drill has succeeded for that long, or the repository was not verified.
# max-drill-age: 30d
# max-verify-age: 30d

# Where drill recovers the databases on trial.
# scratch: /var/tmp
# The Python of the site, with which drill also opens them.
# python: /srv/zeo/bin/python

# How and from which level on commands log: text or json; debug, info, warn or error.
# log-format: json
# log-level: info

# Where zodbrepl serve answers, by default on 127.0.0.1 only, and how often it reads the status.
# serve-http: 0.0.0.0:8230
# refresh: 30s
# For serve and for http: TLS, users (htpasswd -B), and names by which clients call this host.
# tls-cert: /etc/zodbrepl/cert.pem
# tls-key: /etc/zodbrepl/key.pem
# http-users: /etc/zodbrepl/htpasswd
# http-names: [bms1.example.com]

# Let ZEO clients read the standby; TLS with the certificates of the clients.
# zeo: 0.0.0.0:8100
# zeo-storage: "1"
# zeo-cert: /etc/zodbrepl/zeo.pem
# zeo-key: /etc/zodbrepl/zeo.key
# zeo-clients: /etc/zodbrepl/zeo-clients.pem

# What a standby does.
# interval: 1s
# blob-grace: 24h
# Where it answers; a live backup does so, too, and is unhealthy when commits do not arrive for that time.
# http: 127.0.0.1:8001
# max-lag: 5m
# accept-handover: true
# The command that starts ZEO when this host becomes the master.
# exec: systemctl start zeo
# drain-limit: 2m

# Commands of your own around those of zodbrepl. If a command before something fails, that is not done.
# before-backup: mountpoint -q /mnt/zodb
# after-backup: curl -fsS --retry 3 https://monitoring.example.com/backup/$ZODBREPL_STORAGE/$ZODBREPL_EXIT_CODE
# before-ship: mountpoint -q /mnt/zodb
# after-ship: logger -t zodbrepl shipped
# before-promote: /usr/local/sbin/fence-the-old-master
# after-promote: systemctl start zodbrepl-backup.timer
# before-handover: systemctl stop zeo
# after-handover: logger -t zodbrepl handover
# before-rejoin: systemctl stop zeo
# after-rejoin: systemctl start zodbrepl-watch@main
# before-recover: systemctl stop zeo
# after-recover: logger -t zodbrepl recovered
# Before a standby applies increments, and when it has.
# before-replay: mountpoint -q /srv/zeo
# after-replay: logger -t zodbrepl "applied $ZODBREPL_RESULT_LAST_TID"
# on-failure: printf '%s\n' "$ZODBREPL_ERROR" | mail -s "zodbrepl $ZODBREPL_OPERATION failed" root
# hook-timeout: 1m

# Who is notified of a trouble, once, and when it is over: a URL that gets JSON, as chat servers take it, and a command.
# This file then has secrets: only the users that run zodbrepl may read it.
# webhook: https://hooks.slack.com/services/T000/B000/XXXX
# notify: printf '%s\n' "$ZODBREPL_RESULT_TEXT" | mail -s "$ZODBREPL_RESULT_SUMMARY" root

storages:
  main:
    data: /srv/zeo/Data.fs
    # The blob directory, or no-blobs if other means keep the blobs.
    blobs: /srv/zeo/blobs
    # blob-link: true
    # no-blobs: true
    # The master backs up into this directory, and ships to the targets.
    repository: /var/backups/zodb
    targets:
      - /mnt/zodb
      # A URL may have a rate of its own, and the time for which a broken connection is tried again. With keep-daily=30
      # and so on it has its own words for prune; keep-last=-1 keeps everything.
      # - sftp://zodbship@bms2/increments?limit-rate=500K&patience=10m
    # Dead man's switches, such as the checks of healthchecks.io: they report that a command does not run any more.
    # ping-backup: https://hc-ping.com/11111111-2222-3333-4444-555555555551
    # ping-ship: https://hc-ping.com/11111111-2222-3333-4444-555555555552
    # ping-verify: https://hc-ping.com/11111111-2222-3333-4444-555555555553
    # ping-drill: https://hc-ping.com/11111111-2222-3333-4444-555555555554
    # ping-prune: https://hc-ping.com/11111111-2222-3333-4444-555555555555
    # ping-watch: https://hc-ping.com/11111111-2222-3333-4444-555555555556
    # A standby follows this repository.
    from: /mnt/zodb
