"""Puts the copies of the items into their containers, unless a path or a UID is taken.

Zope's events are not sent. Their subscribers take an item for a new one: they run content rules, send mail, and
change review states, dates and versions. The steps of item_restore do what is needed of their work.
"""

from __future__ import annotations

from collections import defaultdict
from dataclasses import dataclass, field
from typing import Any

from Acquisition import aq_base, aq_inner, aq_parent
from zExceptions import BadRequest

from . import item_lookup, item_settings, item_tree
from .item_boundary import Boundary
from .item_copy import Copier, Incomplete
from .item_job import Job, Refusal, Restored, refuse
from .item_source import Source
from .item_states import State
from .item_tree import path_of, uid_of


@dataclass
class Members:
    """The items of a source in its earlier state, each after its container."""

    copied: list[Any] = field(default_factory=list)
    sharing: list[Any] = field(default_factory=list)  # the copied folders whose items the site still has
    elsewhere: list[Any] = field(default_factory=list)  # the items that are in another folder of the site now


def place_all(job: Job, sources: list[Source]) -> None:
    # An item may belong into a folder that is restored from another moment.
    coming = {uid_of(old): source for source in sources for old in _walk(source, source.item) if uid_of(old)}
    new_oids: dict[State, dict[bytes, bytes]] = defaultdict(dict)
    waiting = list(sources)
    while waiting:
        ready = (s for s in waiting if coming.get(uid_of(aq_parent(aq_inner(s.item)))) not in waiting)
        source = next(ready, waiting[0])
        waiting.remove(source)
        _place(job, source, new_oids[source.state])


def _walk(source: Source, old: Any) -> Any:
    return item_tree.in_batches(item_tree.walk(old), source.state.connection)


def _place(job: Job, source: Source, new_oids: dict[bytes, bytes]) -> None:
    if uid_of(source.item) and (existing := job.counterpart(source.item)) is not None:
        raise Refusal(
            f"{source.path} is in the site already, at {path_of(existing)}\n"
            "  next: to give it the fields of that moment, add --revert"
        )

    name = source.item.getId()
    parent = _parent(job, source)
    boundary = Boundary(job, source, parent)
    members = _members(job, source, boundary)
    if members.elsewhere and not source.may_be_partial:
        refuse(
            [f"the UID of {path_of(old)} is taken by {path_of(job.counterpart(old))}" for old in members.elsewhere],
            "give a moment after it was moved out, or add --revert, which leaves it where it is",
        )

    path = f"{path_of(parent)}/{name}"
    if item_tree.child(parent, name) is not None:
        raise Refusal(f"the path {path} is taken\n  next: if that is another item, rename it in Plone")

    copier = Copier(source.state, parent._p_jar, boundary.in_site, new_oids)
    _insert(source, copier, parent)
    _record(job, source, copier, members, parent._getOb(name))

    where = source.path if path == source.path else f"{source.path} as {path}"
    job.report.restored.append(f"{where} as of {source.state}")
    job.report.counts["items"] += len(members.copied)


def _members(job: Job, source: Source, boundary: Boundary) -> Members:
    members = Members()

    def is_entered(old: Any) -> bool:
        if old._p_jar is not source.state.connection:
            raise Refusal(
                f"{path_of(old)} is in another database than its site\n"
                "  next: use zodbrepl export for each database, and Zope's import"
            )
        if uid_of(old) and (existing := job.counterpart(old)) is not None:
            members.elsewhere.append(old)
            boundary.keep(old, existing)
            return False

        members.copied.append(old)
        boundary.include(old)
        if boundary.shares_items(old):
            members.sharing.append(old)
            return False
        return True

    for _ in item_tree.in_batches(item_tree.walk(source.item, is_entered), source.state.connection):
        pass
    return members


def _insert(source: Source, copier: Copier, parent: Any) -> None:
    # If a container is deleted meanwhile, the commit must be a conflict.
    for container in map(aq_base, [parent, *item_tree.containers(parent)]):
        container._p_activate()
        container._p_jar.readCurrent(container)

    name = source.item.getId()
    try:
        parent._setObject(name, copier.copy(source.item), set_owner=0, suppress_events=True)
    except Incomplete as error:
        raise Refusal(
            f"cannot restore {source.path}: {error}\n"
            "  next: give an earlier moment or another copy of the backups, or use zodbrepl export"
        ) from error
    except BadRequest as error:
        raise Refusal(f"the path {path_of(parent)}/{name} cannot be used: {error}") from error


def _record(job: Job, source: Source, copier: Copier, members: Members, top: Any) -> None:
    """Adds the items below a copy to the job."""
    depth = len(source.item.getPhysicalPath())

    def copy_of(old: Any) -> Any:
        return item_tree.at_path(top, "/".join(old.getPhysicalPath()[depth:]))

    def add(old: Any, new: Any, is_copy: bool) -> None:
        job.items.append(Restored(source, copier, old, new, is_copy))
        if uid := uid_of(new):
            job.by_uid.setdefault(uid, new)

    for old in members.elsewhere:
        copy_of(aq_parent(aq_inner(old)))._delOb(old.getId())

    for old in item_tree.in_batches(members.copied, top._p_jar):
        add(old, copy_of(old), is_copy=True)
        if item_lookup.is_asset_folder(old):  # the catalog is how the asset folders find each other
            item_settings.index_item(copy_of(old))

    for folder in members.sharing:
        olds = {uid_of(old): old for old in _walk(source, folder) if uid_of(old)}
        for new in item_tree.in_batches(item_tree.walk(copy_of(folder)), top._p_jar):
            if uid_of(new) != uid_of(folder):
                add(olds.get(uid_of(new) or ""), new, is_copy=False)


def _parent(job: Job, source: Source) -> Any:
    """Returns the earlier container wherever it is now, or else a new folder that has its place."""
    old = aq_parent(aq_inner(source.item))
    parent = job.counterpart(old)
    if parent is not None:
        return parent

    parent = item_tree.at_path(job.site.getPhysicalRoot(), path_of(old))
    if parent is None or not item_tree.is_container(parent):
        raise Refusal(
            f"{path_of(old)}, the folder of {source.path}, is gone too\n"
            "  next: restore that folder, before this item or with it, or create a folder at that path"
        )
    job.report.notes.append(f"the earlier {path_of(old)} is gone; {source.path} goes into the folder of that name")
    return parent
