"""Compares the values of fields across states of the database, and copies one from an earlier state into the site."""

from __future__ import annotations

import filecmp
import io
import pickle
import shutil
from types import BuiltinFunctionType, FunctionType
from typing import Any, Callable

from Acquisition import aq_base
from DateTime import DateTime
from persistent import Persistent
from persistent.list import PersistentList
from persistent.mapping import PersistentMapping
from plone.namedfile.interfaces import IFile
from z3c.relationfield import RelationValue
from z3c.relationfield.interfaces import IRelationValue
from ZODB.blob import Blob
from ZODB.utils import z64
from zope.component import getUtility
from zope.interface.interface import InterfaceClass
from zope.intid.interfaces import IIntIds

from .item_tree import uid_of

ATOMS = (str, bytes, int, float, type(None), type, FunctionType, BuiltinFunctionType, InterfaceClass)

# Takes a relation or an item of any state. Returns that item, or the relation's target, in the site now; or None.
InSite = Callable[[Any], Any]


class BlobContent:
    """Compares a blob with another one. It downloads them only if they are different revisions."""

    def __init__(self, blob: Any) -> None:
        self._storage = blob._p_jar._storage
        self._oid = blob._p_oid
        self.serial: bytes = self._storage.load(self._oid)[1]  # activating the object would download it

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, BlobContent):
            return False
        if (self._oid, self.serial) == (other._oid, other.serial):
            return True
        return filecmp.cmp(self._file(), other._file(), shallow=False)

    def _file(self) -> str:
        return str(self._storage.loadBlob(self._oid, self.serial))


class Reader:
    """Turns values into plain data that is equal if an editor would see no difference.

    serial is the last transaction that has written one of the objects that were read.
    """

    def __init__(self, in_site: InSite) -> None:
        self._in_site = in_site
        self.serial: bytes = z64

    def touch(self, stored: Any) -> None:
        if isinstance(stored, Persistent):
            stored._p_activate()
            self.serial = max(self.serial, stored._p_serial)

    def read(self, value: Any) -> Any:
        """A form stores "" or an empty list for a field that was never set, so all empty values are equal."""
        plain = self._plain(value)
        return None if plain in ("", [], {}) else plain

    def _plain(self, value: Any) -> Any:
        value = aq_base(value)
        if isinstance(value, ATOMS):
            return value
        if isinstance(value, Blob):
            content = BlobContent(value)
            self.serial = max(self.serial, content.serial)
            return content
        if _is_item(value):
            return uid_of(self._in_site(value))

        self.touch(value)
        if IRelationValue.providedBy(value):
            return uid_of(self._in_site(value))
        if IFile.providedBy(value):  # its other attributes are caches
            return value.filename, value.contentType, self._plain(getattr(value, "_blob", None) or value.data)
        if isinstance(value, (dict, PersistentMapping)):
            return {key: self._plain(inner) for key, inner in value.items()}
        if isinstance(value, (list, tuple, PersistentList)):
            pairs = [(inner, self._plain(inner)) for inner in value]
            return [plain for inner, plain in pairs if plain is not None or not IRelationValue.providedBy(inner)]
        if isinstance(value, (set, frozenset)):
            return set(value) or None

        reduced = value.__reduce_ex__(2)
        return reduced if isinstance(reduced, str) else self._plain([*reduced[:3], *map(_listed, reduced[3:5])])


def _listed(items: Any) -> list[Any]:
    return list(items or ())


def _is_item(value: Any) -> bool:
    return isinstance(value, Persistent) and uid_of(value) is not None


def copy(value: Any, in_site: InSite) -> Any:
    """Returns a value of an earlier state, made of new objects. It has no relation whose target is gone."""
    if isinstance(value, (list, tuple, PersistentList)) and any(map(IRelationValue.providedBy, value)):
        value = [inner for inner in value if not IRelationValue.providedBy(inner) or in_site(inner) is not None]

    replacements: list[Any] = []

    class Pickler(pickle.Pickler):
        def persistent_id(self, part: Any) -> int | None:
            if not isinstance(part, (Blob, RelationValue)) and not _is_item(part):
                return None
            replacements.append(_replacement(part, in_site))
            return len(replacements) - 1

    class Unpickler(pickle.Unpickler):
        def persistent_load(self, number: int) -> Any:
            return replacements[number]

    stream = io.BytesIO()
    Pickler(stream).dump(aq_base(value))
    stream.seek(0)
    result = Unpickler(stream).load()

    if IFile.providedBy(result) and hasattr(result, "_modified"):
        result._modified = DateTime().millis()  # else browsers and the image scales would keep the replaced file
    return result


def _replacement(part: Any, in_site: InSite) -> Any:
    if isinstance(part, Blob):
        blob = Blob()
        with part.open("r") as old, blob.open("w") as new:
            shutil.copyfileobj(old, new)
        return blob

    target = in_site(part)
    if target is None or not isinstance(part, RelationValue):
        return aq_base(target)
    return RelationValue(getUtility(IIntIds).register(target))
