"""Copies objects with all that they refer to from an earlier state into the running transaction, under new oids.

It works like ZODB's exportFile and importFile, with three differences: a reference to an object that the site still
has leads to that object; objects that two copies share stay shared; and no class is imported, so that a version from
the time of a removed add-on is no obstacle.
"""

from __future__ import annotations

import io
import os
import pickletools
import shutil
import tempfile
from collections.abc import Callable
from typing import Any

from ZODB._compat import PersistentUnpickler
from ZODB.POSException import POSKeyError
from ZODB.utils import get_pickle_metadata, maxtid, oid_repr

from .earlier import Error
from .item_states import State

# The disk of the blob cache is usually the site's own.
RESERVE_BYTES = 64 << 20


class Incomplete(Error):
    """The earlier state is missing a part of what was to be copied."""


def _identifiers(record: bytes) -> list[Any]:
    """Returns the references of a record in the forms of ZODB.serialize."""
    found: list[Any] = []
    unpickler = PersistentUnpickler(None, found.append, io.BytesIO(record))
    unpickler.noload()
    unpickler.noload()
    return found


def _as_oid(value: str | bytes) -> bytes:
    return value.encode("ascii") if isinstance(value, str) else value


def foreign_references(record: bytes) -> list[tuple[str, bytes]]:
    """Returns the database and the oid of each object of another database that a record refers to."""
    foreign = [found[1] for found in _identifiers(record) if isinstance(found, list) and found[0] in ("m", "n")]
    return [(reference[0], _as_oid(reference[1])) for reference in foreign]


def references(record: bytes) -> list[bytes]:
    """Returns the oids in a record that are of its own database, also those of weak references."""
    oids = []
    for reference in _identifiers(record):
        if isinstance(reference, list):
            is_local_and_weak = len(reference) == 2 and reference[0] == "w" and len(reference[1]) == 1
            if not is_local_and_weak:
                continue
            reference = reference[1]
        oids.append(_as_oid(reference[0] if isinstance(reference, tuple) else reference))
    return oids


def renumbered(record: bytes, oids: dict[bytes, bytes]) -> bytes:
    """Returns a record with other oids. An oid is pickled as an opcode, the length 8, and its bytes."""
    result = bytearray(record)
    stream = io.BytesIO(record)
    for _ in "class", "state":
        for opcode, _value, position in pickletools.genops(stream):
            if position is not None and opcode.name in ("SHORT_BINBYTES", "SHORT_BINSTRING"):
                start = position + 2
                oid = record[start : start + record[position + 1]]
                if oid in oids:
                    result[position] = ord("C")  # SHORT_BINBYTES, since the new oid need not be ASCII
                    result[start : start + 8] = oids[oid]
    return bytes(result)


class Copier:
    """Copies from one state into one connection.

    in_site is asked about each object that a copy refers to. It returns the oid of the site's own object, or None.
    new_oids has the objects that are copied already; the copiers of one state share it.
    """

    def __init__(
        self,
        state: State,
        connection: Any,
        in_site: Callable[[bytes, bytes], bytes | None],
        new_oids: dict[bytes, bytes],
    ) -> None:
        self.state = state
        self.connection = connection
        self.in_site = in_site
        self.new_oids = new_oids
        self.relations: list[bytes] = []  # the earlier oids of the RelationValues that were copied

    def copy(self, original: Any) -> Any:
        """Returns the copy of an object. It is made only once. After Incomplete, no part of it is stored."""
        if original._p_jar is not self.state.connection:
            raise Incomplete("that is stored in another database than the site")

        top = original._p_oid
        if top not in self.new_oids:
            count = len(self.new_oids)
            try:
                oids = self._collect(top)
            except Incomplete:
                self.forget_after(count)
                raise
            self._store_all(oids)
        return self.connection.get(self.new_oids[top])

    def forget_after(self, count: int) -> None:
        """Forgets all but the first objects. The others were not stored, or have been rolled back."""
        while len(self.new_oids) > count:
            self.new_oids.popitem()
        self.relations = [oid for oid in self.relations if oid in self.new_oids]

    def _collect(self, top: bytes) -> list[bytes]:
        """Returns the objects of a copy, and gives them their new oids. It checks that the state has them whole."""
        self.new_oids[top] = self.connection.new_oid()
        oids = [top]
        for oid in oids:
            record = self._whole_record(oid)
            for target in references(record):
                if target in self.new_oids:
                    continue

                existing = self.in_site(target, self._record(target)[0])
                self.new_oids[target] = existing or self.connection.new_oid()
                if existing is None:
                    oids.append(target)
        return oids

    def _record(self, oid: bytes) -> tuple[bytes, bytes]:
        try:
            return self.state.record(oid)
        except POSKeyError as error:
            raise Incomplete(f"the state of {self.state} is missing the object {oid_repr(oid)}") from error

    def _whole_record(self, oid: bytes) -> bytes:
        record, serial = self._record(oid)
        for database, target in foreign_references(record):  # the copy keeps them as they are
            try:
                self.connection.db().databases[database].storage.loadBefore(target, maxtid)
            except KeyError as error:
                raise Incomplete(f"the database {database} is missing the object {oid_repr(target)}") from error

        if _is_blob(record):
            try:
                file = self.state.blob_file(oid, serial)
            except POSKeyError as error:
                raise Incomplete(f"the state of {self.state} is missing the blob {oid_repr(oid)}") from error
            _require_space(os.path.dirname(file), 0)
        return record

    def _store_all(self, oids: list[bytes]) -> None:
        # After a savepoint, a connection's storage is the temporary one of its transaction, as importFile needs it.
        if self.connection._savepoint_storage is None:
            self.connection._register()
            self.connection.transaction_manager.savepoint(optimistic=True)

        for oid in oids:
            self._store(oid)

    def _store(self, oid: bytes) -> None:
        record, serial = self.state.record(oid)
        targets = references(record)
        if targets:
            record = renumbered(record, {target: self.new_oids[target] for target in targets})
            if references(record) != [self.new_oids[target] for target in targets]:
                raise Error(f"cannot copy the references of oid {oid_repr(oid)}\n  next: use zodbrepl export")

        storage = self.connection._storage
        current = self.connection.transaction_manager.get()
        if _is_blob(record):
            file = _temporary_copy(self.state.blob_file(oid, serial), storage.temporaryDirectory())
            storage.storeBlob(self.new_oids[oid], None, record, file, "", current)
        else:
            storage.store(self.new_oids[oid], None, record, "", current)

        if get_pickle_metadata(record)[1].endswith("RelationValue"):
            self.relations.append(oid)


def _is_blob(record: bytes) -> bool:
    return bool(get_pickle_metadata(record) == ("ZODB.blob", "Blob"))


def _require_space(directory: str, needed: int) -> None:
    if shutil.disk_usage(directory).free < needed + RESERVE_BYTES:
        raise Error(f"{directory} has too little free space for the blobs\n  next: free some space on that disk")


def _temporary_copy(file: str, directory: str) -> str:
    """Returns a copy of a blob's file that ZODB may move away."""
    _require_space(directory, os.path.getsize(file))

    handle, copy = tempfile.mkstemp(dir=directory)
    os.close(handle)
    try:
        shutil.copyfile(file, copy)
    except BaseException:
        os.remove(copy)
        raise
    return copy
