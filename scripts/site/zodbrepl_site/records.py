"""Reads the two pickles of a record without the site's classes, and without loading the objects that it refers to."""

from __future__ import annotations

import functools
import importlib
import io
import re
from typing import Any, Callable, NamedTuple

from ZODB.serialize import referencesf
from ZODB.utils import u64
from zodbpickle import pickle

# The attribute's name, a few opcodes, and its value.
UID = re.compile(rb"_plone\.uuid.{1,10}?\x20\x00\x00\x00([0-9a-f]{32})", re.DOTALL)


class Reference(NamedTuple):
    """A persistent reference. class_name is "" if it states none, and database is "" for the same database."""

    oid: bytes
    class_name: str = ""
    database: str = ""
    is_weak: bool = False


class Link:
    """Takes the place of a persistent object in a state. Unlike a tuple, it has no order."""

    def __init__(self, reference: Reference) -> None:
        self.reference = reference


class Record(NamedTuple):
    class_name: str
    state: Any
    references: list[Reference]


class Stub:
    """Takes the place of any class or function, and accepts whatever a pickle does with an instance."""

    dotted_name = ""

    def __init__(self, *args: Any, **options: Any) -> None:
        pass

    def _ignore(self, *args: Any) -> None:
        pass

    __setstate__ = __setitem__ = append = extend = add = _ignore

    def __call__(self, *args: Any) -> Stub:
        return Stub()


def name_of(oid: bytes) -> str:
    """Returns an oid or a tid as zodbrepl prints it."""
    return f"{u64(oid):016x}"


def uid_in(data: bytes) -> str | None:
    """Returns the UID in the record of a Plone item, and None for any other record."""
    found = UID.search(data)
    return found[1].decode() if found else None


def is_transformed(data: bytes) -> bool:
    """Reports whether a storage wrapper has encrypted or encoded a record."""
    return data[:1] == b"." and data[1:2].isalpha()


def is_damaged(data: bytes) -> bool:
    """Reports whether ZODB itself cannot walk the pickles. A record for which only parse fails may be sound."""
    if is_transformed(data):
        return False
    try:
        referencesf(data)
    except MemoryError:
        raise
    except Exception:
        return True
    return False


@functools.lru_cache(maxsize=None)
def stub_class(module: str, name: str) -> Any:
    printable = "".join(c if c.isprintable() else "?" for c in f"{module}.{name}")
    return type("Stub", (Stub,), {"dotted_name": printable})


def real_class(module: str, name: str) -> Any:
    try:
        return getattr(importlib.import_module(module), name)
    except Exception:
        return stub_class(module, name)


def parse(data: bytes, find_class: Callable[[str, str], Any] = stub_class) -> Record | None:
    """Returns the contents of a record, or None if they cannot be read. Class names are known only with stubs."""
    references: list[Reference] = []

    class Unpickler(pickle.Unpickler):
        def find_class(self, module: str, name: str) -> Any:
            return find_class(module, name)

        def persistent_load(self, identifier: Any) -> Link:
            references.append(_reference(identifier))
            return Link(references[-1])

    try:
        unpickler = Unpickler(io.BytesIO(data), encoding="ASCII", errors="bytes")
        described = unpickler.load()
        class_name = _class_name(described[0] if isinstance(described, tuple) else described)
        return Record(class_name, unpickler.load(), references)
    except MemoryError:
        raise
    except Exception:
        return None


def _class_name(described: Any) -> str:
    if isinstance(described, tuple):
        described = stub_class(*described)
    return getattr(described, "dotted_name", "")


def _oid(value: str | bytes) -> bytes:
    # An oid of Python 2 is a str if all its bytes are ASCII.
    return value.encode("ascii") if isinstance(value, str) else value


def _reference(identifier: Any) -> Reference:
    """Reads the forms of ZODB.serialize."""
    if isinstance(identifier, tuple):
        return Reference(_oid(identifier[0]), _class_name(identifier[1]))
    if not isinstance(identifier, list):
        return Reference(_oid(identifier))
    if len(identifier) == 1:
        return Reference(_oid(identifier[0]), is_weak=True)

    form, values = identifier
    if form == "w":
        return Reference(_oid(values[0]), is_weak=True)
    return Reference(_oid(values[1]), database=values[0])
