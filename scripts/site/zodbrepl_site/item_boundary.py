"""Tells a copy where to stop: at the objects that the running site has, or has an equivalent of."""

from __future__ import annotations

from typing import Any

from Acquisition import aq_base
from ZODB.utils import z64
from zope.component.interfaces import ISite

from . import item_lookup, item_tree, records
from .item_job import Job
from .item_source import Source
from .item_tree import path_of, uid_of

# What the asset folders of all languages have in common.
OF_ASSET_FOLDERS = ("_tree", "_count", "_mt_index", "__annotations__")


class Boundary:
    """Knows the objects outside an item that it may refer to: its container, a subsite's main site, a shared tree."""

    def __init__(self, job: Job, source: Source, parent: Any) -> None:
        self._job = job
        self._source = source
        self._connection = parent._p_jar
        self._inside: set[bytes] = set()
        self._uids_inside: set[str | None] = set()

        self._outside: dict[bytes, Any] = {z64: self._connection.get(z64)}
        old_containers = item_tree.containers(source.item)
        above_site = {path_of(c): c for c in item_tree.containers(job.site)}
        for old in old_containers:
            new = parent if old is old_containers[0] else above_site.get(path_of(old), job.counterpart(old))
            self._add_container(old, parent if new is None else new)

        for name in source.site.objectIds():
            if name.startswith("portal_") or name == "acl_users":
                self.keep(item_tree.child(source.site, name), item_tree.child(job.site, name))

    def _add_container(self, old: Any, new: Any) -> None:
        self.keep(old, new)
        if ISite.providedBy(old):
            old_manager = old.getSiteManager()
            new_manager = (new if ISite.providedBy(new) else self._job.site).getSiteManager()
            self.keep(old_manager, new_manager)
            self.keep(old_manager.adapters, new_manager.adapters)
            self.keep(old_manager.utilities, new_manager.utilities)

    def keep(self, old: Any, new: Any) -> None:
        """Makes the references to an object of the earlier state lead to one of the site."""
        if oid := getattr(aq_base(old), "_p_oid", None):
            self._outside[oid] = new

    def include(self, old: Any) -> None:
        """Marks an item as one to copy."""
        self._inside.add(old._p_oid)
        self._uids_inside.add(uid_of(old))

        # The site's asset folders may be copies themselves, so the oids of their objects say nothing.
        if item_lookup.is_asset_folder(old):
            for other in item_lookup.asset_folders(self._job.site)[:1]:
                for name in OF_ASSET_FOLDERS:
                    self.keep(getattr(aq_base(old), name, None), getattr(aq_base(other), name, None))

    def shares_items(self, old: Any) -> bool:
        """Reports whether a folder keeps its items in a tree that the site still has."""
        oid = getattr(getattr(aq_base(old), "_tree", None), "_p_oid", None)
        return oid is not None and self.in_site(oid, b"") is not None

    def in_site(self, oid: bytes, record: bytes) -> bytes | None:
        """Returns the oid that an object of the earlier state has in the site, or None if it must be copied."""
        if oid in self._inside:
            return None

        found = self._outside.get(oid)
        if found is None and (uid := records.uid_in(record)):
            found = self._other_item(oid, uid)
        if found is not None and aq_base(found)._p_jar is self._connection:
            return bytes(aq_base(found)._p_oid)
        return oid if self._job.site_objects.has(self._source.state, oid) else None

    def _other_item(self, oid: bytes, uid: str) -> Any:
        """Returns None also for a version, which has the UID of its item."""
        old = None if uid in self._uids_inside else item_lookup.by_uid(self._source.site, uid)
        return self._job.counterpart(old) if old is not None and old._p_oid == oid else None
