"""Which changes a revert undoes: all since the moment, or those of one account.

Both kinds answer three questions: which items a folder has had, whether a deleted item comes back, and which values an
item has had. They number the earlier states; 0 is that of the moment.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any, NamedTuple

from Acquisition import aq_base
from persistent.timestamp import TimeStamp

from . import item_lookup, item_session, item_tree, revert_account
from .item_job import Refusal
from .item_source import Source
from .item_states import State, has_history_from
from .item_tree import path_of, uid_of
from .revert_decision import Change
from .revert_fields import Snapshot
from .revert_history import History, first_where


class Known(NamedTuple):
    """An item, and the path at which it was seen in a state. number is None for the site as it is now."""

    uid: str
    path: str
    is_asset: bool
    number: int | None

    @staticmethod
    def of(item: Any, number: int | None) -> Known:
        return Known(uid_of(item) or "", path_of(item), item_lookup.asset_folder_of(item) is not None, number)

    def in_site(self, site: Any) -> Any:
        """Returns the item in a site of any state, or None."""
        return None if site is None else item_lookup.find(site, self.uid, self.path, self.is_asset)


class Revision(NamedTuple):
    """An item as a transaction has left it."""

    snapshot: Snapshot
    number: int
    is_undone: bool = False
    user: str | None = ""

    def change(self, value: Any) -> Change:
        """Returns one value of the snapshot, with who has left it."""
        return Change(value, self.number, self.is_undone, self.user, is_revert=self.user == item_session.USER)


class Past(NamedTuple):
    """The revisions of an item, from that of the moment or of its creation to the current one."""

    revisions: list[Revision]
    is_new: bool = False  # the changes that are undone have created it


def members_of(folder: Any, number: int | None) -> Iterator[Known]:
    if folder is not None:
        for item in item_tree.in_batches(item_tree.children(folder), folder._p_jar):
            if uid_of(item):
                yield Known.of(item, number)


class Everybody:
    """Undoes all changes since the moment. That needs only the state of the moment."""

    def __init__(self, start: State, site_path: str, live: Any) -> None:
        self._start = start
        self._site_path = site_path
        self._live = live

    def state(self, number: int) -> State:
        return self._start

    def site(self, number: int) -> Any:
        return item_tree.at_path(self.state(number).app, self._site_path)

    def find(self, known: Known, number: int) -> Any:
        return known.in_site(self.site(number))

    def source(self, known: Known, number: int) -> Source:
        return Source(self.state(number), self.find(known, number), self.site(number), may_be_partial=True)

    def refresh(self) -> None:
        """Prepares for a new transaction of the script."""
        self._start.connection.cacheGC()

    def was_packed(self) -> bool:
        """Reports whether a pack has removed states that are in use."""
        database = self._start.connection.db()
        return database is self._live.db() and not has_history_from(database, self._start.before)

    def earlier_members(self, known: Known) -> Iterator[Known]:
        """Yields the items that a folder has had and that may have to come back."""
        return members_of(self.find(known, 0), 0)

    def state_to_restore(self, known: Known) -> int | None:
        """Returns the state from which a deleted item comes back, or None if it stays deleted."""
        return known.number

    def past(self, known: Known, now: Snapshot, read: Callable[[Any], Snapshot]) -> Past:
        old = self.find(known, 0)
        if old is None:
            return Past([Revision(now, 0)], is_new=True)
        return Past([Revision(read(old), 0), Revision(now, 0, is_undone=True)])


class OneAccount(Everybody):
    """Undoes the changes of one account. That needs the user of each transaction since the moment."""

    def __init__(self, history: History, name: str, site: Any) -> None:
        super().__init__(history.state(0), path_of(site), site._p_jar)
        self._history = history
        self._id = revert_account.find_id(name, history, site)

    def _author(self, number: int) -> str | None:
        user = self._history.user(number) if number else ""
        return None if user is None else revert_account.id_in(user, self._site_path)

    def state(self, number: int) -> State:
        return self._history.state(number)

    def refresh(self) -> None:
        super().refresh()
        self._history.refresh()
        self._history.state(self._history.last).connection.cacheGC()

    def was_packed(self) -> bool:
        return super().was_packed() or self._history.was_packed()

    def _last_state_with(self, known: Known, present: int, absent: int) -> int:
        return first_where(lambda number: self.find(known, number) is None, present, absent) - 1

    def _before_absence(self, known: Known, item: Any, absent: int) -> int | None:
        """Returns the last earlier state that has an item which was deleted and restored. None if it is new."""
        if self.find(known, 0) is not None:
            return self._last_state_with(known, 0, absent)
        if known.number is not None and known.number < absent:
            return self._last_state_with(known, known.number, absent)
        if item is None or absent < self._history.last and self._author(absent + 1) != item_session.USER:
            return None

        created = TimeStamp(*item.created().toZone("UTC").parts()[:6]).raw()
        later = range(self._history.number_of(created), absent)
        present = next((number for number in later if self.find(known, number) is not None), None)
        return None if present is None else self._last_state_with(known, present, absent)

    def _walk_back(self, known: Known, last_change: Callable[[Any], bytes]) -> Iterator[tuple[int, Any]]:
        """Yields the revisions of an item, the newest first: the state in which each began, and the item."""
        number: int | None = self._history.last
        item = known.in_site(item_tree.at_path(self._live.root()["Application"], self._site_path))
        while number is not None and number >= 0:
            found = self.find(known, number)
            if found is None:
                number = self._before_absence(known, item, number) if number else None
                continue

            item = found
            number = min(number, self._history.number_of(last_change(item)))
            yield number, item
            number -= 1

    def earlier_members(self, known: Known) -> Iterator[Known]:
        """Also yields what somebody else has added after the moment, and the account may have deleted."""
        yield from super().earlier_members(known)

        later = None  # the state that the next change of the folder's items has made
        for number, folder in self._walk_back(known, _last_change_of_members):
            if later and self._author(later) in (self._id, None) and number and self._author(number) != self._id:
                yield from members_of(folder, number)
            later = number

    def state_to_restore(self, known: Known) -> int | None:
        if known.number is None:  # an editor has deleted it during this run
            return None

        last = self._last_state_with(known, known.number, self._history.last)
        author = self._author(last + 1)
        if author is None:
            raise Refusal("it was deleted in a gap of the history, by an unknown user\n  next: restore it by itself")
        if author != self._id:
            return None

        if known.number:  # the account may have removed its own new item
            created = first_where(lambda number: self.find(known, number) is not None, 0, known.number)
            if self.find(known, 0) is None and self._author(created) == self._id:
                return None
        return last

    def past(self, known: Known, now: Snapshot, read: Callable[[Any], Snapshot]) -> Past:
        snapshots = []

        def last_change(item: Any) -> bytes:
            snapshots.append(read(item))
            return snapshots[-1].serial

        revisions = []
        for number, _ in self._walk_back(known, last_change):
            author = self._author(number)
            revisions.append(Revision(snapshots[-1], number, bool(number) and author == self._id, author))
        if not revisions:  # an editor has deleted it during this run
            return Past([Revision(now, 0)])

        first = revisions.pop()
        if first.is_undone:
            return Past([Revision(now, 0)], is_new=True)
        return Past([first, *reversed(revisions)], is_new=first.user is None)


def _last_change_of_members(folder: Any) -> bytes:
    """A folder counts its items in an object of its own."""
    counter = getattr(aq_base(folder), "_count", None)
    stored = aq_base(folder) if counter is None else counter
    stored._p_activate()
    return bytes(stored._p_serial)
