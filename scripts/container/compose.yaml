# A ZEO server with a live backup, and a recovery if its volume is lost. See docs/containers.md.
#
#   docker load -i dist/zodbrepl-linux-amd64.oci.tar
#   docker volume create zodb-backup
#   docker compose up -d
name: zodb

x-zodbrepl: &zodbrepl
  image: localhost/zodbrepl:latest
  pull_policy: never
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  environment:
    # Identifies the writer of the repository, because each new container has another host name.
    ZODBREPL_NODE_NAME: zeo
    ZODBREPL_DATA: /data/filestorage/Data.fs
    ZODBREPL_BLOBS: /data/blobstorage
    ZODBREPL_REPOSITORY: /backup
    # A copy on another host. It also needs the mount of .ssh below.
    # ZODBREPL_TARGETS: sftp://zodbship@bms2/increments
    ZODBREPL_FULL_EVERY: 7d
    ZODBREPL_FULL_AT: "02:00-05:00"
    ZODBREPL_PRUNE: "true"
    ZODBREPL_KEEP_WITHIN: 14d
    ZODBREPL_KEEP_MONTHLY: "6"
    TZ: UTC
  volumes:
    - data:/data
    - backup:/backup
    - scratch:/var/tmp
    # - ./ssh:/home/zodbrepl/.ssh:ro
  tmpfs: [/tmp]

services:
  recover:
    <<: *zodbrepl
    command: [recover, --if-missing]

  backup:
    <<: *zodbrepl
    command: [run]
    restart: unless-stopped
    stop_grace_period: 1m
    depends_on:
      recover: {condition: service_completed_successfully}
    # Only a report: no service depends on it, and Compose does not restart an unhealthy container.
    healthcheck:
      test: [CMD, zodbrepl, check]
      interval: 1m
      timeout: 1m
      start_period: 5m

  zeo:
    image: plone/plone-zeo:6.0.0
    restart: unless-stopped
    volumes:
      - data:/data
    depends_on:
      recover: {condition: service_completed_successfully}
      # Services stop in the reverse order, so the backup saves the last commits.
      backup: {condition: service_started}

volumes:
  data:
  # For the temporary copies of the weekly drill, and of export.
  scratch:
  # External, so that "docker compose down --volumes" does not delete the backups.
  backup:
    name: zodb-backup
    external: true
