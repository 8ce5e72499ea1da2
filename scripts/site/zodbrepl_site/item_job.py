"""What one attempt of restore_item.py works on: the site, and the items that it has put back so far."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any, NoReturn

from Acquisition import aq_base, aq_inner, aq_parent
from Products.CMFCore.interfaces import ISiteRoot

from . import item_lookup, item_tree
from .earlier import Error
from .item_copy import Copier
from .item_shared import SiteObjects
from .item_source import Source

MAX_PROBLEMS = 10
MAX_PATHS = 3


class Refusal(Error):
    """These items cannot be restored into the site as it is. Others may be."""


def refuse(problems: list[str], advice: str) -> NoReturn:
    shown = problems[:MAX_PROBLEMS]
    if len(problems) > MAX_PROBLEMS:
        shown.append(f"and {len(problems) - MAX_PROBLEMS} more")
    raise Refusal("\n  ".join([*shown, "next: " + advice]))


def some_of(paths: list[str]) -> str:
    more = f" and {len(paths) - MAX_PATHS} more" if len(paths) > MAX_PATHS else ""
    return ", ".join(paths[:MAX_PATHS]) + more


@dataclass
class Report:
    restored: list[str] = field(default_factory=list)
    counts: Counter[str] = field(default_factory=Counter)
    notes: list[str] = field(default_factory=list)  # differences that follow from later work in the site
    broken: list[str] = field(default_factory=list)  # relations whose targets are deleted too
    missing: list[str] = field(default_factory=list)  # what the script could not restore


@dataclass(eq=False)
class Restored:
    """An item that was asked for, or one inside it.

    It is no copy if its folder shares it with one that the site still has. Plone has then removed its catalog entries
    and its relations all the same. old is None for such an item if it was added after the earlier state.
    """

    source: Source
    copier: Copier
    old: Any
    new: Any
    is_copy: bool

    @property
    def is_top(self) -> bool:
        return aq_base(self.old) is aq_base(self.source.item)


@dataclass(eq=False)
class Job:
    site: Any
    site_objects: SiteObjects
    items: list[Restored] = field(default_factory=list)
    by_uid: dict[str, Any] = field(default_factory=dict)  # the restored items, which no catalog has at first
    reindex: list[Any] = field(default_factory=list)  # other items whose catalog entries are outdated
    report: Report = field(default_factory=Report)

    def each(self) -> Iterator[Restored]:
        """Yields the restored items in bounded memory."""
        for count, item in enumerate(item_tree.in_batches(self.items, self.site._p_jar)):
            yield item
            if count % 200 == 0:
                item.source.state.connection.cacheGC()

    def copies(self) -> Iterator[Restored]:
        return (item for item in self.each() if item.is_copy)

    def with_past(self) -> Iterator[Restored]:
        """Yields the items that the earlier state has."""
        return (item for item in self.each() if item.old is not None)

    def counterpart(self, old: Any) -> Any:
        """Returns what an object of an earlier state is in the site now, wherever it was moved; None if it is gone.

        It goes by UID, and by name for what has none. An oid says nothing: after a pack it may be another object's.
        """
        if ISiteRoot.providedBy(old):
            return self.site

        uid = item_tree.uid_of(old)
        if uid in self.by_uid:
            return self.by_uid[uid]
        if uid is not None:
            is_asset = item_lookup.asset_folder_of(old) is not None
            return item_lookup.find(self.site, uid, item_tree.path_of(old), is_asset)

        parent = aq_parent(aq_inner(old))
        return None if parent is None else item_tree.child(self.counterpart(parent), old.getId())
