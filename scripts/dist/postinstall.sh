#!/bin/sh
# After an installation or an upgrade. Enables and starts nothing: a service that runs continues with the new program.

# The first installation makes the user of the units, with a home for its SSH keys, the directory of its backups, and
# the configuration, which no upgrade changes.
# What is there is the site's own, also an account in LDAP, and stays as it is. dpkg gives "configure" and the version
# before; rpm gives the number of versions.
case $1/$2 in
configure/ | 1/)
	getent passwd zope >/dev/null ||
		useradd --system --user-group --create-home --home-dir /var/lib/zope --shell /usr/sbin/nologin zope
	[ -e /var/backups/zodb ] || install -d -o zope -g "$(id -gn zope)" -m 750 /var/backups/zodb ||
		echo "zodbrepl: make the directory of the backups yourself, for the user that runs ZEO" >&2
	[ -e /etc/zodbrepl/zodbrepl.yaml ] ||
		install -D -m 644 /usr/share/zodbrepl/zodbrepl.yaml /etc/zodbrepl/zodbrepl.yaml
	;;
esac

# The PATH has it first.
if [ -e /usr/local/bin/zodbrepl ] && [ "$(realpath /usr/local/bin/zodbrepl)" != "$(realpath /usr/bin/zodbrepl)" ]; then
	echo "zodbrepl: /usr/local/bin/zodbrepl is used instead of the package's program; run:" \
		"ln -sf /usr/bin/zodbrepl /usr/local/bin/zodbrepl &&" \
		"systemctl try-restart 'zodbrepl@*' 'zodbrepl-watch*' 'zodbrepl-live*' 'zodbrepl-serve*'" >&2
fi

[ -d /run/systemd/system ] || exit 0
systemctl daemon-reload
systemctl try-restart zodbrepl-serve.service 'zodbrepl@*.service' 'zodbrepl-live*.service'
systemctl try-restart 'zodbrepl-watch*.service' || echo "zodbrepl: a watch did not start again; see its status" >&2
exit 0
