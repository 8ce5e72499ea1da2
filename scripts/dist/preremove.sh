#!/bin/sh
# Before a removal, and before an upgrade, which changes nothing here. $1 is "remove" (dpkg) or 0 (rpm) for a removal.
# Every Data.fs, blob and repository stays.
case $1 in
remove | 0) ;;
*) exit 0 ;;
esac
rm -rf /usr/share/zodbrepl/__pycache__ /usr/share/zodbrepl/zodbrepl_site/__pycache__
[ -d /run/systemd/system ] || exit 0
systemctl stop 'zodbrepl@*' 'zodbrepl-*'
# A template stands for the units of all databases.
cd /usr/lib/systemd/system && systemctl disable zodbrepl-*.timer zodbrepl-watch@.service zodbrepl-live@.service \
	zodbrepl@.service zodbrepl-serve.service
exit 0
