"""Decides whether the running site still has an object that a deleted item refers to. Such an object is not copied.

ZODB does not record who refers to an object, and keeps an unused one until a pack. So the only way to know is to
follow all references of the site. That is done once in a run.
"""

from __future__ import annotations

import contextlib
import sys
from array import array
from typing import Any

import transaction
from BTrees.LLBTree import LLBTree
from ZODB.POSException import POSKeyError
from ZODB.serialize import referencesf
from ZODB.utils import get_pickle_metadata, p64, u64

from . import live, records
from .identity import Identity
from .item_states import State, preceding
from .origins import Origin

# These index or archive the content. They are large, and they keep references to deleted items.
NOT_FOLLOWED = {
    ("Products.ZCatalog.Catalog", "Catalog"),
    ("Products.ZCTextIndex.ZCTextIndex", "PLexicon"),
    ("Products.CMFEditions.ZVCStorageTool", "ZVCStorageTool"),
    ("five.intid.intid", "IntIds"),
    ("five.intid.intid", "OFSIntIds"),
    ("plone.app.redirector.storage", "RedirectionStorage"),
    ("z3c.relationfield.index", "RelationCatalog"),
}
PREFETCH = 500
PROGRESS_OBJECTS = 100_000
UID_DIGITS = 32


class SiteObjects:
    """The objects that a site uses. They are read when the first answer needs them."""

    def __init__(self, site: Any) -> None:
        self._site = site
        self._database = site._p_jar.db()
        self._referrers: Any = None  # for each oid in use, one that refers to it
        self._identities: dict[State, Identity] = {}

    def has(self, state: State, oid: bytes) -> bool:
        """Reports whether an object of an earlier state is in use in the site."""
        if self._referrers is None:
            if live.revision_at(self._database.storage, oid, self._database.lastTransaction()) is None:
                return False
            self._referrers = self._follow_references()

        referrer = self._referrers.get(u64(oid))
        if referrer is None:
            return False
        if state.connection.db() is self._database:
            return True

        # After a pack or a rollback, the site may have given the oid to another object.
        if state not in self._identities:
            origin = Origin(state.connection.db().storage, preceding(state.before))
            self._identities[state] = Identity(live.Snapshot(self._database.storage), origin)
        identity = self._identities[state]
        return identity.is_certain(oid) or identity.has_referred(p64(referrer), oid)

    def _follow_references(self) -> Any:
        own = u64(self._site._p_oid)
        uids = {uid[:UID_DIGITS] for uid in self._site.portal_catalog.uniqueValuesFor("UID")}
        referrers = LLBTree({0: 0, own: 0})
        deleted = []
        pending = array("q", referrers)
        count = 0

        with contextlib.closing(self._database.open(transaction.TransactionManager())) as connection:
            while pending:
                numbers = pending[-PREFETCH:]
                del pending[-PREFETCH:]
                connection.prefetch(map(p64, numbers))

                for number in numbers:
                    record = _load(connection, number)
                    uid = records.uid_in(record)
                    if uid is not None and uid not in uids and number != own:
                        deleted.append(number)  # or an item of another site
                    else:
                        pending.extend(to for to in _followed(record) if referrers.insert(to, number))

                    count += 1
                    if count % PROGRESS_OBJECTS == 0:
                        print(f"looking for shared objects: {count} read", file=sys.stderr, flush=True)

        for number in deleted:
            del referrers[number]
        return referrers


def _load(connection: Any, number: int) -> bytes:
    """Returns b"" for an object that the database has lost."""
    try:
        return bytes(connection._storage.load(p64(number))[0])
    except POSKeyError:
        return b""


def _followed(record: bytes) -> list[int]:
    """Returns the references to follow. A damaged record has none, and must not prevent a restoration."""
    try:
        return [] if get_pickle_metadata(record) in NOT_FOLLOWED else [u64(oid) for oid in referencesf(record)]
    except MemoryError:
        raise
    except Exception:
        return []
