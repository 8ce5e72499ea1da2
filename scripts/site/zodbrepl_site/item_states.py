"""Opens the earlier states that restore_item.py was asked for: in the site's own history, or else in the backups."""

from __future__ import annotations

import argparse
import contextlib
import re
import sys
from collections.abc import Iterator
from dataclasses import dataclass, replace
from typing import Any

import transaction
import ZODB
from persistent.timestamp import TimeStamp
from ZODB.POSException import POSKeyError, Unsupported
from ZODB.utils import p64, u64

from . import earlier

EXACT_MOMENT = re.compile(r"(before:)?(?:0x)?([0-9a-f]{16})", re.IGNORECASE)


@dataclass(eq=False)
class State:
    """A database at an earlier moment."""

    connection: Any
    before: bytes  # it has the transactions before this tid
    origin: str
    moment: str = ""  # as it was asked for; "" with --from
    is_exact: bool = True  # no transaction is missing between this state and that moment

    @staticmethod
    def open(database: Any, before: bytes, live: Any) -> State:
        """Opens a state. live is a connection to the site's database."""
        database.setHistoricalTimeout(0)  # else ZODB keeps each closed state for minutes, with its cache
        connection = database.open(transaction.TransactionManager(), before=before)

        # Only this database goes back in time. A mount point or a reference leads to another one as it is now.
        connection.get_connection = live.get_connection
        return State(connection, before, "the site's own history" if database is live.db() else "the backups")

    def close(self) -> None:
        self.connection.transaction_manager.abort()
        self.connection.close()

    def __enter__(self) -> State:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    @property
    def app(self) -> Any:
        return self.connection.root().get("Application")

    @property
    def time(self) -> str:
        return _time_of(preceding(self.before))

    def record(self, oid: bytes) -> tuple[bytes, bytes]:
        """Returns the pickles and the serial of an object."""
        found = self.connection.db().storage.loadBefore(oid, self.before)
        if found is None:
            raise POSKeyError(oid)
        return found[0], found[1]

    def history(self, oid: bytes) -> Iterator[bytes]:
        """Yields the pickles of an object in this state and before it, as far as no pack has removed them."""
        before = self.before
        while found := self.connection.db().storage.loadBefore(oid, before):
            yield found[0]
            before = found[1]

    def blob_file(self, oid: bytes, serial: bytes) -> str:
        return str(self.connection.db().storage.loadBlob(oid, serial))

    def __str__(self) -> str:
        return f"{self.time}, from {self.origin}"


def tid_of(moment: str) -> bytes:
    """Returns the transaction of a moment such as TID or before:TID, and b"" for any other."""
    exact = EXACT_MOMENT.fullmatch(moment)
    return bytes.fromhex(exact[2]) if exact else b""


class States:
    """Opens each state once, and keeps it open until the stack is closed.

    Ask for the newest moment first: the Data.fs that is recovered for it has the earlier ones of its chain too.
    """

    def __init__(self, live: Any, arguments: argparse.Namespace, opened: contextlib.ExitStack) -> None:
        self._live = live  # a connection to the site's database
        self._arguments = arguments
        self._opened = opened
        self._databases = [live.db()]
        self._states: dict[str, State] = {}

    def at(self, moment: str) -> State:
        if moment not in self._states:
            self._states[moment] = self._open(moment)
        return self._states[moment]

    def exactly_at(self, moment: str) -> State:
        """Is like at, but never returns an older state because the backups end before the moment."""
        if not moment:
            return self.at(moment)
        if not tid_of(moment):
            return self._exactly_at_time(moment)

        tid = tid_of(moment)
        before = tid if moment.lower().startswith("before:") else after(tid)
        if self._site_has(tid, before):
            return self._state(self._live.db(), before, moment, is_exact=True)

        state = self.at(moment)
        if not state.is_exact:
            raise _not_kept(state.connection.db().lastTransaction(), moment)
        return state

    def _exactly_at_time(self, moment: str) -> State:
        """Only zodbrepl understands a time or a name. The plan of a recovery shows which tid it means."""
        with earlier.scratch_directory(self._arguments) as scratch:
            words = ["recover", "--dry-run", "--no-blobs", f"--at={moment}", f"--output={scratch}/Data.fs"]
            plan = earlier.ask(self._arguments, words, f"cannot use --at {moment}")
        backed_up = bytes.fromhex(plan["last_tid"])
        tid = max(backed_up, bytes.fromhex(plan["at"]["tid"]))

        before = after(min(tid, self._live.db().lastTransaction()))
        if self._site_has(backed_up, before):
            return self._state(self._live.db(), before, moment, is_exact=True)
        if plan["is_newest"] and backed_up < tid:
            raise _not_kept(backed_up, moment)
        return self.at(backed_up.hex())

    def _site_has(self, tid: bytes, before: bytes) -> bool:
        """Reports whether the site has a state whole, and no rollback has undone a transaction up to that state."""
        first = first_transaction(self._live.db(), tid)
        is_undone = first is None or first.tid != tid and first.status == " "
        return not is_undone and has_history_from(self._live.db(), before)

    def last_before(self, tid: bytes) -> State | None:
        """Returns the state before a packed transaction, or else an older one that is not exact, or else None."""
        with contextlib.suppress(earlier.Error):  # zodbrepl has printed the reason
            state = self.at("before:" + tid.hex())
            return state if state.before <= tid else None

        print("so the history has a gap; going on: only a revert without --user undoes its changes", file=sys.stderr)
        with contextlib.suppress(earlier.Error):
            chains = earlier.ask(self._arguments, ["list"], "cannot list the backups")["chains"]
            ends = [entry.get("last_tid") for chain in chains for entry in chain["increments"]]
            earlier_ends = [end for end in ends if end and end < tid.hex()]
            return replace(self.at(max(earlier_ends)), is_exact=False) if earlier_ends else None
        return None

    def _open(self, moment: str) -> State:
        tid = tid_of(moment)
        if not tid:
            return self._last_state(self._backups(moment), moment, is_exact=False)

        # Only the transaction itself shows that the backups have all before it.
        database = next((d for d in self._databases if _has_unpacked(d, tid)), None) or self._backups(tid.hex())
        is_before = moment.lower().startswith("before:")
        if _has_unpacked(database, tid):
            return self._state(database, tid if is_before else after(tid), moment, is_exact=True)

        has_tid = database.lastTransaction() == tid
        if has_tid and is_before:  # it is packed; zodbrepl finds an earlier chain that has this moment, or refuses
            database = self._backups(moment)
        return self._last_state(database, moment, is_exact=has_tid)

    def _backups(self, moment: str) -> Any:
        database = ZODB.DB(self._opened.enter_context(earlier.open_storage(self._arguments, moment)))
        database.classFactory = self._live.db().classFactory
        self._databases.append(database)
        return database

    def _last_state(self, database: Any, moment: str, is_exact: bool) -> State:
        return self._state(database, after(database.lastTransaction()), moment, is_exact)

    def _state(self, database: Any, before: bytes, moment: str, is_exact: bool) -> State:
        state = self._opened.enter_context(State.open(database, before, self._live))
        state.moment = moment
        state.is_exact = is_exact
        if self._arguments.server and database is not self._live.db():
            state.origin = self._arguments.server
        return state


def _not_kept(last: bytes, moment: str) -> earlier.Error:
    return earlier.Error(
        f"neither the site nor the backups have the history from {_time_of(last)} to {moment}\n"
        f"  next: to go back to that earlier time, give --at {last.hex()}"
    )


def _time_of(tid: bytes) -> str:
    return f"{str(TimeStamp(tid))[:19]} UTC"


def preceding(tid: bytes) -> bytes:
    """Returns the previous possible tid."""
    return bytes(p64(u64(tid) - 1))


def after(tid: bytes) -> bytes:
    """Returns the next possible tid."""
    return bytes(p64(u64(tid) + 1))


def first_transaction(database: Any, start: bytes) -> Any:
    """Returns the first transaction from a tid on, or None."""
    return next(iter(database.storage.iterator(start)), None) if start <= database.lastTransaction() else None


def has_history_from(database: Any, before: bytes) -> bool:
    """Reports whether no pack has touched the state before a tid, or a later one."""
    first = first_transaction(database, before)
    return first is None or first.status == " "


def _has_unpacked(database: Any, tid: bytes) -> bool:
    """Reports whether a database has the whole states before and after a transaction.

    After a pack it has only parts of them. After a rollback it has other states, and not that transaction.
    """
    if tid > database.lastTransaction():
        return False
    try:
        return [(t.tid, t.status) for t in database.storage.iterator(tid, tid)] == [(tid, " ")]
    except (AttributeError, Unsupported):  # a storage need not have a history
        return False
