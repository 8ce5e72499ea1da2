"""restore_item.py --revert: first the deleted items come back, and then all items get their earlier fields.

It keeps no record of its progress. A second run finds that the items of the first one need no change.
"""

from __future__ import annotations

import argparse
import contextlib
from collections import deque
from collections.abc import Callable
from typing import Any

from Acquisition import aq_base
from ZODB.POSException import POSKeyError

from . import item_restore, item_session, item_source, item_tree, revert_access, revert_fields
from .earlier import USAGE, Error
from .item_job import Refusal
from .item_shared import SiteObjects
from .item_states import State, States
from .item_tree import path_of, uid_of
from .revert_account import login_of
from .revert_batches import LEFT, MAX_BATCH, NOT_REVERTED, NOTE, RESTORED, REVERTED, Batches, Outcome
from .revert_decision import Change, decide
from .revert_fields import Editor, Snapshot
from .revert_history import History
from .revert_scope import Everybody, Known, OneAccount, Past, members_of

# The walk through the folders takes a new view of the site after so many items, which empties the caches.
WALK_BATCH = 1000


class Revert:
    """One run. Creating it opens the earlier states, and changes nothing."""

    def __init__(self, app: Any, arguments: argparse.Namespace, opened: contextlib.ExitStack) -> None:
        live = item_source.connection_of(app, arguments.items[0] + "/")
        states = States(live, arguments, opened)
        start = states.exactly_at(arguments.at[0])
        self._tops, site_path = _find_tops(app, start, arguments.items)
        site = item_session.enter_site(app, site_path)

        comment = f"Revert to {start.time}"
        self._scope = Everybody(start, site_path, live)
        if arguments.user is not None:
            history = opened.enter_context(contextlib.closing(History(start, states, live)))
            self._scope = OneAccount(history, arguments.user, site)
            comment = f"Undo the changes by {arguments.user} since {start.time}"

        self._comment = comment
        self._is_dry_run: bool = arguments.dry_run
        self._pasts: dict[tuple[str, bytes], Past] = {}
        self._site_objects = SiteObjects(site)
        self.batches = Batches(app, site_path, self._scope, comment, self._is_dry_run)

    def run(self) -> None:
        items = self._restore_deleted()
        self.batches.run(self._revert_fields, items, "compared")

    def _restore_deleted(self) -> list[Known]:
        """Returns the items that the site has afterwards. It also looks for deleted items in each restored folder."""
        seen = {known.uid for known in self._tops}
        present: list[Known] = []
        starts = self._tops
        tried: set[Known] = set()
        while starts:
            deleted = self._walk(starts, seen, present)

            # The last deletion is undone first: that gives back the order of a folder.
            missing = sorted((known for known in deleted if known not in tried), key=deleted.__getitem__, reverse=True)
            tried.update(missing)
            starts = self.batches.run(self._restore, missing, "restored")

        self.batches.require_history()
        return present

    def _walk(self, starts: list[Known], seen: set[str], present: list[Known]) -> dict[Known, int]:
        """Walks through folders as they were and as they are, and adds the items that the site has to present.

        Returns the deleted items that should come back, each with the state to take it from.
        """
        pending = deque(starts)
        deleted = {}
        while pending:
            site = self.batches.begin()
            for _ in range(min(WALK_BATCH, len(pending))):
                known = pending.popleft()
                item = known.in_site(site)
                if item is not None:
                    present.append(known)
                elif (number := self._state_to_restore(known)) is not None:
                    deleted[known] = number
                    continue

                for member in self._members(known, item):
                    if member.uid not in seen:
                        seen.add(member.uid)
                        pending.append(member)
            self.batches.progress(f"items found: {len(present)}, deleted ones: {len(deleted)}")
        return deleted

    def _state_to_restore(self, known: Known) -> int | None:
        try:
            return self._scope.state_to_restore(known)
        except Refusal:
            return 0  # its batch reports the reason

    def _members(self, known: Known, item: Any) -> list[Known]:
        if item is not None and not item_tree.is_container(item):
            return []
        return [*self._scope.earlier_members(known), *members_of(item, None)]

    def _restore(self, site: Any, batch: list[Known]) -> Outcome:
        # An item may have come back with a folder into which it was moved.
        numbers = {known: self._scope.state_to_restore(known) for known in batch if known.in_site(site) is None}

        # The searches above open many states, and so close others. These must stay open.
        sources = [self._scope.source(known, number) for known, number in numbers.items() if number is not None]
        if not sources:
            return Outcome(done=batch)

        report = item_restore.restore(site, sources, self._site_objects)
        for known, number in numbers.items():
            if number and isinstance(self._scope, OneAccount):
                revert_access.take_back(site, known.in_site(site), self._scope, number)

        # report.broken is left out, since a later batch may restore those targets.
        lines = [(RESTORED, line) for line in report.restored]
        lines += [(NOTE, line) for line in report.notes]
        lines += [(NOT_REVERTED, line) for line in report.missing]
        return Outcome(lines, batch)

    def _revert_fields(self, site: Any, batch: list[Known]) -> Outcome:
        outcome = Outcome()
        for known in batch:
            item = known.in_site(site)
            if item is not None:
                try:
                    outcome.lines += self._revert_item(site, known, item)
                except POSKeyError as error:
                    raise Refusal(f"an object or a blob of it is missing: {error}") from error
        return outcome

    def _past(self, known: Known, now: Snapshot, read: Callable[[Any], Snapshot]) -> Past:
        """Keeps the answers for the attempts after a conflict, which must be short to get in between the editors."""
        if not isinstance(self._scope, OneAccount):  # its answer is quick, and contains uncommitted values
            return self._scope.past(known, now, read)

        key = known.uid, now.serial
        if key not in self._pasts:
            self._pasts[key] = self._scope.past(known, now, read)
        if len(self._pasts) > 2 * MAX_BATCH:
            del self._pasts[next(iter(self._pasts))]
        return self._pasts[key]

    def _revert_item(self, site: Any, known: Known, item: Any) -> list[tuple[str, str]]:
        editor = Editor(site)
        fields = revert_fields.fields_of(item)
        now = editor.read(item, fields)
        past = self._past(known, now, lambda old: editor.read(old, fields))
        lines = [(LEFT, f"{now.path}: {text}") for text in _left_to_do(past, now)]

        targets: dict[str, Change] = {}
        for name in fields:
            decision = decide([revision.change(revision.snapshot.fields[name]) for revision in past.revisions])
            if decision.target is not None and decision.target.value != now.fields[name]:
                targets[name] = decision.target
            if decision.obstacle is not None:
                names = ", ".join(field.name for field in fields[name])
                reason = _reason(site, decision.obstacle, is_partly_reverted=name in targets)
                lines.append((NOT_REVERTED, f"{now.path}: {names}: {reason}"))
        if not targets:
            return lines

        changed = [
            field
            for name, target in targets.items()
            for field, earlier, current in zip(fields[name], target.value, now.fields[name])
            if earlier != current
        ]
        lines.insert(0, (REVERTED, f"{now.path}: {', '.join(field.name for field in changed)}"))
        if getattr(aq_base(item), "_dav_writelocks", None) and item.wl_isLocked():
            lines.append((NOTE, f"{now.path} is open in an edit form; saving that form would undo the revert"))
        if not self._is_dry_run:
            with editor.editing(item, changed, self._comment):
                for name, target in targets.items():
                    editor.copy_field(self._scope.find(known, target.number), item, fields[name])
            editor.verify(item, fields, now, {name: target.value for name, target in targets.items()})
        return lines


def _find_tops(app: Any, start: State, names: list[str]) -> tuple[list[Known], str]:
    """Returns the items that had the paths at the moment or have them now, and the path of their site."""
    tops: dict[str, Known] = {}
    sites = set()
    for name in names:
        now = item_source.at_typed_path(app, name)
        old = item_source.at_typed_path(start.app, name) if now is not None else item_source.find(start, name)
        for item, number in (now, None), (old, 0):
            site = None if item is None else item_tree.site_of(item, or_itself=True)
            if item is not None and (site is None or not uid_of(item)):
                raise Error(f"{name} is neither a Plone site nor an item of one\n  next: give a path such as /Plone")
            if item is not None:
                sites.add(path_of(site))
                tops[uid_of(item) or ""] = Known.of(item, number)

    site_path = item_source.only_site(sites)
    if item_tree.at_path(start.app, site_path) is None:
        raise Error(f"there was no site {site_path} at {start}\n  next: give a later moment", USAGE)
    return list(tops.values()), site_path


def _reason(site: Any, obstacle: Change, is_partly_reverted: bool) -> str:
    if obstacle.user is None:
        return "it changed in a gap of the history, so the user is unknown"

    other = login_of(site, obstacle.user) or "a script"
    if is_partly_reverted:
        return f"the value that {other} has saved is back, and may contain an earlier change by that account"
    return f"{other} has changed it since"


def _left_to_do(past: Past, now: Snapshot) -> list[str]:
    """Returns what the changes that are undone have done to an item, other than to its fields."""
    texts = ["it is new"] if past.is_new else []
    for name, value in now.settings.items():
        pairs = zip(past.revisions, past.revisions[1:])
        undone = ((a.snapshot, b.snapshot) for a, b in pairs if b.is_undone or b.user is None)
        changes = [(a, b) for a, b in undone if a.settings[name] != b.settings[name]]
        if not changes or changes[0][0].settings[name] == value:
            continue

        # Others may have changed the sharing for other people.
        if name != revert_fields.SHARING or any(value.keeps(a.settings[name], b.settings[name]) for a, b in changes):
            texts.append(revert_fields.describe(name, changes[0][0], now))
    return texts
