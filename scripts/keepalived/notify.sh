#!/bin/sh
# keepalived runs this script when its state changes. The node with the address is the master, and ZEO runs there.
#
#   notify.sh DATABASE {GROUP|INSTANCE} NAME {MASTER|BACKUP|FAULT|STOP} [PRIORITY]
#
# DATABASE is a name in /etc/zodbrepl/zodbrepl.yaml, which has the paths. keepalived adds the rest.
#
#   MASTER              applies every increment that has arrived, promotes the standby, starts ZEO and the backups. On
#                       a node that was promoted before, starts ZEO and the backups again. On a former master, refuses
#                       if another node was promoted since.
#   BACKUP FAULT STOP   stops the backups and ZEO. With BACKUP, a standby follows again. A master makes a last backup,
#                       and is then unchanged until a person runs zodbrepl rejoin there. If the other node is promoted
#                       first, the last backup is refused, and the transactions since the one before are only here
#                       until rejoin saves them. So let systemd run this script with STOP before it ends keepalived
#                       (zodbrepl.conf).
#
# keepalived does not wait for the script, so it may run twice at the same time. The runs take turns, and the last
# state counts. A second run changes nothing. Each step is logged (logger -t zodbrepl-notify). The exit code is 0 if
# the node is in the wanted state, 2 for wrong arguments, 3 if the script refuses, 1 otherwise.
#
# ZEO and the rest are started and stopped by the commands below; each may run twice. /etc/default/zodbrepl may have
# other ones.
set -u

say() {
	echo "$*" >&2
	logger -t zodbrepl-notify -- "$*" 2>/dev/null || :
}

# is_state WORD reports whether keepalived has such a state or event.
is_state() {
	case $1 in
	MASTER | BACKUP | FAULT | STOP | DELETED | MASTER_RX_LOWER_PRI | MASTER_PRIORITY | BACKUP_PRIORITY) ;;
	*) return 1 ;;
	esac
}

if [ $# -lt 4 ] || [ $# -gt 5 ] || [ -z "$1" ] || ! is_state "$4"; then
	say "wrong arguments: $*; usage: $0 DATABASE {GROUP|INSTANCE} NAME {MASTER|BACKUP|FAULT|STOP} [PRIORITY]"
	exit 2
fi
database=$1
shift
ZODBREPL_ZEO_START="systemctl start zeo"
ZODBREPL_ZEO_STOP="systemctl stop zeo"
ZODBREPL_WATCH_START="systemctl start zodbrepl-watch@$database"
ZODBREPL_BACKUP_START="systemctl start zodbrepl-backup@$database.timer"
ZODBREPL_BACKUP_STOP="systemctl stop zodbrepl-backup@$database.timer zodbrepl-backup@$database"
# Not by systemd, which starts no unit while the host shuts down.
ZODBREPL_LAST_BACKUP="env -u ZODBREPL_CONFIG runuser zope -s /bin/sh -c 'zodbrepl backup --storage $database'"
# After this time the promotion goes on without a repository that cannot be read: nobody is there to be asked.
ZODBREPL_OUTAGE_LIMIT=2m
defaults=${ZODBREPL_DEFAULTS:-/etc/default/zodbrepl}
# shellcheck source=/dev/null
[ ! -e "$defaults" ] || . "$defaults"
: "${ZODBREPL_BINARY:=zodbrepl}"
run=${ZODBREPL_RUN:-/run/zodbrepl-notify/$database}
[ ! -e "$run/zodbrepl.yaml" ] || export ZODBREPL_CONFIG="$run/zodbrepl.yaml" # see check.sh
rejoin="zodbrepl rejoin --storage $database"

# try COMMAND: runs a command line, and logs its failure.
try() {
	sh -c "$1" </dev/null 9>&- && return
	say "failed ($?): $1"
	return 1
}

# is prints the role of the node: standby, promoted, master (a Data.fs that was never a standby's) or none.
is() {
	role=$("$ZODBREPL_BINARY" status --json --offline --storage="$database" 2>/dev/null |
		sed -n 's/^  "role": "\(.*\)",$/\1/p')
	case $role in
	none) echo master ;;
	*) echo "${role:-none}" ;;
	esac
}

# as_owner COMMAND... runs a command as the owner of Data.fs: root cannot read a share with root_squash.
as_owner() {
	data=$("$ZODBREPL_BINARY" status --json --offline --storage="$database" | sed -n 's/^  "data": "\(.*\)",$/\1/p')
	owner=$(stat -L -c %U "$data") && [ "$owner" != root ] &&
		setpriv --reuid "$owner" --regid "$(id -g "$owner")" --init-groups -- "$@"
}

master() {
	case $(is) in
	standby)
		if ! told=$("$ZODBREPL_BINARY" promote --storage="$database" --exec '' --skip-missing-blobs \
			--outage-limit "$ZODBREPL_OUTAGE_LIMIT" 2>&1 9>&-); then
			say "not promoted: $told"
			return 1
		fi
		say "$told"
		;;
	promoted | master)
		# Another node may have been promoted meanwhile. If a server runs here already, rejoin refuses too, because of
		# the lock; then this was checked when the server was started.
		set -- "$ZODBREPL_BINARY" rejoin --dry-run --storage="$database"
		told=$("$@" 2>&1 9>&-)
		code=$?
		if [ $code = 1 ]; then
			as_owner "$@" >/dev/null 2>&1 9>&-
			code=$?
		fi
		case $code in
		3) ;; # no newer master is known
		0)
			say "ZEO is not started: another node was promoted since this one. Give the address to that node." \
				"Here, run: $rejoin"
			return 3
			;;
		*)
			say "ZEO is not started: it is unknown whether another node was promoted since this one. $told
If none was, run: $ZODBREPL_ZEO_START; $ZODBREPL_BACKUP_START"
			return 3
			;;
		esac
		;;
	*)
		say "there is no Data.fs of $database, see zodbrepl status: nothing can be promoted"
		return 1
		;;
	esac
	: >"$run/master"
	try "$ZODBREPL_ZEO_START" && try "$ZODBREPL_BACKUP_START" && say "master: ZEO and the backups run"
}

# backup STATE
backup() {
	bad=0
	role=$(is)
	try "$ZODBREPL_BACKUP_STOP" || bad=1
	try "$ZODBREPL_ZEO_STOP" || bad=1
	say "$1: ZEO and the backups are stopped"
	was=
	rm "$run/master" 2>/dev/null && was=master
	case $role in
	standby | none)
		[ "$1" != BACKUP ] || try "$ZODBREPL_WATCH_START" || bad=1
		return $bad
		;;
	esac
	if [ -n "$was" ] && [ -n "$ZODBREPL_LAST_BACKUP" ]; then
		exec 9>&- # the next state does not wait for the backup
		if try "$ZODBREPL_LAST_BACKUP"; then
			say "the last backup is made"
		else
			say "the last backup failed; its transactions are only on this node"
		fi
	fi
	say "this is a former master; when the other node was promoted, run: $rejoin && $ZODBREPL_WATCH_START"
	return $bad
}

case $3 in
MASTER | BACKUP | FAULT | STOP) ;;
*)
	say "$2: nothing to do at $3"
	exit 0
	;;
esac

# keepalived sends SIGTERM to its scripts when it ends, a second after STOP.
[ "$3" != STOP ] || trap '' TERM
mkdir -p "$run" || exit 1
# The last state from keepalived counts, whichever of two scripts is faster.
{ echo "$3" >"$run/wish.$$" && mv "$run/wish.$$" "$run/wish"; } || exit 1
exec 9>"$run/lock" || exit 1
flock 9
wish=$(cat "$run/wish")
if [ "$wish" != "$3" ]; then
	say "$2: $3 is over, the state is $wish now"
	exit 0
fi
say "$2: $wish"
case $wish in
MASTER) master ;;
*) backup "$wish" ;;
esac
