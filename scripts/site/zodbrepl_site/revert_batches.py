"""Commits a revert in small transactions, so that editors can go on working and an interruption loses little."""

from __future__ import annotations

import sys
import time
from collections import Counter
from dataclasses import dataclass, field
from typing import Any, Callable

import transaction
from Products.CMFCore.indexing import getQueue, processQueue
from ZODB.POSException import ConflictError

from . import item_session, item_tree
from .earlier import Error
from .item_job import Refusal
from .item_restore import FATAL
from .revert_scope import Everybody, Known

MAX_BATCH = 50
# A run has thousands of commits, and one unlucky item must not end it.
ATTEMPTS_FOR_ONE = 50
PROGRESS_SECONDS = 5

RESTORED = "restored"
REVERTED = "reverted"
NOT_REVERTED = "not reverted"
LEFT = "left"
NOTE = "note"
OF_A_DRY_RUN = {RESTORED: "would restore", REVERTED: "would revert"}


@dataclass
class Outcome:
    """What one batch has done, as lines of the kinds above."""

    lines: list[tuple[str, str]] = field(default_factory=list)
    done: list[Known] = field(default_factory=list)  # the items for which the work has not failed

    @property
    def has_changes(self) -> bool:
        return any(kind in (RESTORED, REVERTED) for kind, _ in self.lines)


# Takes the site and some items. After an exception, it is called again for each item alone.
Work = Callable[[Any, "list[Known]"], Outcome]


class Batches:
    """A dry run is one transaction that is never committed, so that each batch sees the earlier ones."""

    def __init__(self, app: Any, site_path: str, scope: Everybody, comment: str, is_dry_run: bool) -> None:
        self._app = app
        self._site_path = site_path
        self._scope = scope
        self._comment = comment
        self._is_dry_run = is_dry_run
        self._size = MAX_BATCH
        self._next_progress = time.monotonic() + PROGRESS_SECONDS
        self._last_tid_before: bytes = item_tree.at_path(app, site_path)._p_jar.db().lastTransaction()
        self.counts: Counter[str] = Counter()

    def begin(self) -> Any:
        """Returns the site, with the commits that editors have made meanwhile."""
        if not self._is_dry_run:
            transaction.begin()
        self._app._p_jar.cacheGC()
        self._scope.refresh()
        return item_session.enter_site(self._app, self._site_path)

    def progress(self, text: str) -> None:
        if time.monotonic() >= self._next_progress:
            self._next_progress = time.monotonic() + PROGRESS_SECONDS
            print(text, file=sys.stderr, flush=True)

    def run(self, work: Work, items: list[Known], verb: str) -> list[Known]:
        """Does the work for all items, and prints each batch's lines once it is committed. Returns Outcome.done."""
        done: list[Known] = []
        position = 0
        failures = 0
        while position < len(items):
            batch = items[position : position + self._size]
            try:
                outcome = self._attempt(work, batch)
            except ConflictError:
                if self._is_dry_run:
                    raise
                # A smaller batch takes less time, in which fewer editors commit.
                failures += len(batch) == 1
                self._size = max(1, len(batch) // 4)
                item_session.wait_after_conflict(failures, ATTEMPTS_FOR_ONE)
                continue

            self._print(outcome)
            done += outcome.done
            position += len(batch)
            failures = 0
            self._size = min(MAX_BATCH, self._size + 1 + self._size // 4)
            self.progress(f"{verb} {position} of {len(items)} items")
        return done

    def _attempt(self, work: Work, batch: list[Known]) -> Outcome:
        outcome = _isolating_failures(work, self.begin(), batch)
        self.require_history()
        if outcome.has_changes and not self._is_dry_run:
            item_session.commit(self._comment)
        return outcome

    def require_history(self) -> None:
        if self._scope.was_packed():
            raise Error("the site was packed during this run\n  next: run this again; it then reads the backups")

    def _print(self, outcome: Outcome) -> None:
        for kind, text in outcome.lines:
            # This comes first, so that an interrupted run has it too. It also covers the runs that finish that one.
            if kind == REVERTED and not self.counts[kind] and not self._is_dry_run:
                undo = f"--at {self._last_tid_before.hex()} --user {item_session.USER}"
                item_session.say(f"to undo the edits below, repeat this command with: {undo}")

            self.counts[kind] += 1
            if kind in OF_A_DRY_RUN:
                item_session.say(f"{OF_A_DRY_RUN[kind] if self._is_dry_run else kind} {text}")
            else:
                item_session.say(f"{kind}: {text}")


def _isolating_failures(work: Work, site: Any, batch: list[Known]) -> Outcome:
    """Does the work. One item for which it fails is named, and does not keep the others back."""
    savepoint = transaction.savepoint(optimistic=True)
    try:
        outcome = work(site, batch)
        processQueue()
        return outcome
    except Exception as error:
        is_of_an_item = isinstance(error, Refusal) or not isinstance(error, (Error, *FATAL))
        if not is_of_an_item:
            raise
        reason = "; ".join(map(str.strip, str(error).splitlines())) if isinstance(error, Refusal) else repr(error)

    getQueue().clear()
    savepoint.rollback()
    if len(batch) == 1:
        return Outcome([(NOT_REVERTED, f"{batch[0].path}: {reason}")])

    outcomes = [_isolating_failures(work, site, [known]) for known in batch]
    return Outcome([line for o in outcomes for line in o.lines], [known for o in outcomes for known in o.done])
