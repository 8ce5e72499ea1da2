"""The transactions from a moment until now, with their users and the state after each, also across packs."""

from __future__ import annotations

import bisect
import sys
from collections import OrderedDict
from collections.abc import Callable
from typing import Any, NamedTuple

from .item_states import State, States, after, has_history_from, preceding

# More than the states that one batch uses at the same time.
MAX_OPEN_STATES = 200


class Point(NamedTuple):
    """The state after a transaction."""

    tid: bytes
    user: str | None  # None if the state may differ from the previous one by transactions that nobody has kept
    database: Any


class History:
    """Numbers the states: 0 is that of the moment, and n the one after the nth transaction since."""

    def __init__(self, start: State, states: States, live: Any) -> None:
        self._start = start
        self._live = live
        self._open: OrderedDict[int, State] = OrderedDict()
        self._points = self._read_back_to_start(states)
        self._tids = [point.tid for point in self._points]

    def _read_back_to_start(self, states: States) -> list[Point]:
        """A pack leaves only the state after its last transaction. The backups of before the pack have the others."""
        points: list[Point] = []
        database = self._live.db()
        end = database.lastTransaction()
        while True:
            packed, unpacked = _read(database, self._start.before, end)
            points[:0] = unpacked
            if packed is None:
                return points

            earlier = states.last_before(packed.tid)
            if earlier is None:
                return [packed._replace(user=None), *points]

            points.insert(0, packed if earlier.is_exact else packed._replace(user=None))
            database = earlier.connection.db()
            end = min(database.lastTransaction(), preceding(packed.tid))

    def refresh(self) -> None:
        """Adds the site's new transactions."""
        database = self._live.db()
        start = max(after(self._tids[-1]), self._start.before) if self._tids else self._start.before
        _, new = _read(database, start, database.lastTransaction())
        self._points += new
        self._tids += [point.tid for point in new]

    def was_packed(self) -> bool:
        """Reports whether a pack has removed states that were read from the site's database."""
        first = next((point for point in self._points if point.database is self._live.db()), None)
        return first is not None and not has_history_from(first.database, after(first.tid))

    @property
    def last(self) -> int:
        return len(self._points)

    @property
    def users(self) -> set[str]:
        return {point.user for point in self._points if point.user is not None}

    @property
    def has_gap(self) -> bool:
        return any(point.user is None for point in self._points)

    def user(self, number: int) -> str | None:
        """Returns who has made a state, as Zope records it: the path of a user folder, a space, and an id."""
        return self._points[number - 1].user

    def number_of(self, tid: bytes) -> int:
        """Returns the first state that has a transaction."""
        return 0 if tid < self._start.before else bisect.bisect_left(self._tids, tid) + 1

    def state(self, number: int) -> State:
        if number == 0:
            return self._start

        if number not in self._open:
            point = self._points[number - 1]
            self._open[number] = State.open(point.database, after(point.tid), self._live)
        self._open.move_to_end(number)
        if len(self._open) > MAX_OPEN_STATES:
            self._open.popitem(last=False)[1].close()
        return self._open[number]

    def close(self) -> None:
        while self._open:
            self._open.popitem()[1].close()


def first_where(holds: Callable[[int], bool], low: int, high: int) -> int:
    """Returns the first state after low of which a condition holds. It must hold of high, and not of low."""
    while high - low > 1:
        middle = (low + high) // 2
        if holds(middle):
            high = middle
        else:
            low = middle
    return high


def _read(database: Any, start: bytes, end: bytes) -> tuple[Point | None, list[Point]]:
    """Returns the last packed transaction between two tids, if there is one, and the transactions after it."""
    packed = None
    unpacked = []
    for entry in database.storage.iterator(start, end) if start <= end else ():
        point = Point(entry.tid, sys.intern(entry.user.decode(errors="replace")), database)
        if entry.status == " ":
            unpacked.append(point)
        else:
            packed = point
    return packed, unpacked
