#!/bin/sh
# For keepalived's vrrp_script: check.sh DATABASE, a name in /etc/zodbrepl/zodbrepl.yaml. The exit code is 0 if this
# node may have the address:
#
#   a standby                      if its watch reports that it is current: GET /healthz, at the setting "http";
#                                  or while notify.sh promotes it
#   a master on which ZEO runs     if ZEO answers, and no other node is known to have been promoted since
#   a master without ZEO           if it may become the master again: no other node was promoted since, and keepalived
#                                  has not made it the master already, for then ZEO is dead
#
# ZEO is asked at 127.0.0.1:8100, or at ZODBREPL_ZEO_ADDRESS in /etc/default/zodbrepl.
set -u

if [ $# -ne 1 ] || [ -z "$1" ]; then
	echo "wrong arguments: $*; usage: $0 DATABASE" >&2
	exit 2
fi
database=$1
defaults=${ZODBREPL_DEFAULTS:-/etc/default/zodbrepl}
# shellcheck source=/dev/null
[ ! -e "$defaults" ] || . "$defaults"
: "${ZODBREPL_BINARY:=zodbrepl}"
run=${ZODBREPL_RUN:-/run/zodbrepl-notify/$database}

# configure sets the paths and the URL from the configuration. A mistake in it stops nothing: the last one without
# counts, here and in notify.sh.
configure() {
	: "${ZODBREPL_ZEO_ADDRESS:=127.0.0.1:8100}"
	config=${ZODBREPL_CONFIG:-/etc/zodbrepl/zodbrepl.yaml}
	export ZODBREPL_CONFIG="$run/zodbrepl.yaml"
	cmp -s "$config" "$ZODBREPL_CONFIG" || {
		cp -p "$config" "$run/new.yaml" && "$ZODBREPL_BINARY" config --config "$run/new.yaml" show >"$run/new" &&
			grep -q "^$database " "$run/new" && mv "$run/new" "$run/settings" && mv "$run/new.yaml" "$ZODBREPL_CONFIG"
	}
	data='' from='' http='' scheme=http
	while read -r of name _ value; do
		case $of/$name in
		"$database/data") data=$value ;;
		"$database/from") from=$value ;;
		"$database/http") http=$value ;;
		"$database/tls-cert") scheme=https ;;
		esac
	done <"$run/settings"
	host=${http%:*}
	healthz=$scheme://${host:-127.0.0.1}:${http##*:}/healthz
}

# as_owner COMMAND... runs a command as the owner of Data.fs: root cannot read a share with root_squash.
as_owner() {
	owner=$(stat -L -c %U "$data") && [ "$owner" != root ] &&
		setpriv --reuid "$owner" --regid "$(id -g "$owner")" --init-groups -- "$@"
}

mkdir -p "$run"
configure

status=$("$ZODBREPL_BINARY" status --json --offline --data "$data") || exit 1
field() { echo "$status" | sed -n "s/^  \"$1\": \"\\{0,1\\}\\([^\",]*\\)\"\\{0,1\\},\$/\\1/p"; }

if [ "$(field role)" = standby ]; then
	# watch has exited for the promotion, which may wait for the repository.
	[ "$(cat "$run/wish" 2>/dev/null)" != MASTER ] || flock -n "$run/lock" true || exit 0
	# -k: the certificate is for the names that other hosts use.
	exec curl -fksS -o /dev/null -m 2 "$healthz"
fi

if [ "$(field locked_by_pid)" != 0 ]; then
	# A ZEO server that still reads its index refuses the connection at once.
	address=/dev/tcp/${ZODBREPL_ZEO_ADDRESS%:*}/${ZODBREPL_ZEO_ADDRESS##*:}
	timeout 1 bash -c "exec 3<>'$address' && printf '\\0\\0\\0\\4ruok' >&3 && head -c 1 <&3" >/dev/null 2>&1
	[ $? != 124 ] || exit 1
	# A repository that is silent is no reason to stop. Its reader may hang, and keeps the lock.
	exec 9>"$run/look" && flock -n 9 || exit 0
	set -- timeout 2 "$ZODBREPL_BINARY" status --json --data "$data" --from "$from"
	status=$("$@" 2>/dev/null)
	case $status in *'"name": "source-unreadable"'*) status=$(as_owner "$@" 2>/dev/null) ;; esac
	! echo "$status" | grep -Eq '^    "name": "(superseded|split-brain)"'
	exit
fi

if [ "$(cat "$run/wish" 2>/dev/null)" = MASTER ] && flock -n "$run/lock" true; then
	exit 1
fi
"$ZODBREPL_BINARY" rejoin --dry-run --storage "$database" >/dev/null 2>&1
code=$?
if [ $code = 1 ]; then
	as_owner "$ZODBREPL_BINARY" rejoin --dry-run --storage "$database" >/dev/null 2>&1
	code=$?
fi
case $code in
3) exit 0 ;; # otherwise another node was promoted, or it is unknown
*) exit 1 ;;
esac
