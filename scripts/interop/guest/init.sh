#!/bin/sh
# Process 1 of a guest. NAME, NUMBER and SYSTEMD come from the command line of the kernel.
set -e
export PATH=/usr/sbin:/usr/bin
mount -t proc proc /proc
mount -t sysfs sysfs /sys
mountpoint -q /dev || mount -t devtmpfs dev /dev
hostname "$NAME"
printf '%032x\n' "$NUMBER" >/etc/machine-id
cp /host/hosts /etc/hosts
ip link set lo up
ip link set vec0 address "02:00:00:00:00:0$NUMBER" up
ip addr add "10.77.0.$NUMBER/24" dev vec0
[ "$SYSTEMD" = true ] || exec python3 /host/agent.py
setsid python3 /host/agent.py &
exec /lib/systemd/systemd --show-status=0
