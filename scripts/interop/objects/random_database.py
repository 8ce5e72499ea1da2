"""Writes a random database to DIRECTORY/Data.fs and DIRECTORY/blobs, and prints its records as records.py does.

Usage: random_database.py DIRECTORY SEED TRANSACTIONS PROTOCOL plain|zlib
"""

import collections
import datetime
import decimal
import enum
import fractions
import pickle
import random
import sys
import uuid
from collections.abc import Callable
from typing import IO, Any, NamedTuple

import records
import transaction
import ZODB
import ZODB.serialize
from BTrees.IIBTree import IITreeSet
from BTrees.Length import Length
from BTrees.OOBTree import OOBTree
from persistent import Persistent
from persistent.list import PersistentList
from persistent.mapping import PersistentMapping
from persistent.wref import WeakRef
from zc.zlibstorage import ZlibStorage
from ZODB.blob import Blob
from ZODB.FileStorage import FileStorage
from ZODB.persistentclass import PersistentMetaClass


class Item(Persistent):
    pass


class WithArguments(Persistent):
    """Its record has (class, arguments), and a reference to it has no class."""

    def __new__(cls, *arguments: object) -> Any:
        return super().__new__(cls)

    def __getnewargs__(self) -> tuple[object, ...]:
        return ("module", b"name", 3)


class Plain:
    def __init__(self, *values: object) -> None:
        self.values = values


class WithKeywords(Plain):
    def __new__(cls, *values: object, **keywords: object) -> Any:
        return super().__new__(cls)

    def __getnewargs_ex__(self) -> tuple[tuple[object, ...], dict[str, object]]:
        return (1,), {"key": 2}


class Pair(NamedTuple):
    first: object
    second: object


class Reduced(Plain):
    """The arguments of its call are themselves the result of a call."""

    def __reduce__(self) -> tuple[type, Pair]:
        return Reduced, Pair(self.values, None)


class Dictionary(dict[object, object]):
    pass


class Sequence(list[object]):
    pass


class Colour(enum.Enum):
    RED = 1


SCALARS = [
    None, True, False, 0, -1, 255, 65535, 2**31, -(2**63), 10**700, 1.5, float("inf"), 2j, Colour.RED, Plain, len,
    "", "text", "Grüße\n世界😀", "\ud800 \udfff", "long " * 100, b"", b"\0" * 8, bytes(range(256)),
    (), range(3), decimal.Decimal("1.10"), fractions.Fraction(1, 3), uuid.UUID(int=7), datetime.date(2020, 2, 29),
    datetime.datetime(2020, 1, 2, 3, 4, 5, 6, datetime.timezone.utc), datetime.timedelta(1, 2, 3),
    bytearray(b"\xff."),
    (b"\0" * 8, Item), ["w", (b"\0" * 8,)],  # they only look like references
]  # fmt: skip


def recursive(values: list[object]) -> object:
    cycle = (values, *values)
    values += [cycle, values]
    return cycle


def with_attribute(container: Any) -> object:
    container.itself = container
    return container


CONTAINERS: list[Callable[[list[object]], object]] = [
    list, tuple, recursive, collections.deque,
    lambda v: dict(enumerate(v)),
    lambda v: collections.OrderedDict(enumerate(v)),
    lambda v: collections.defaultdict(list, enumerate(v)),
    lambda v: with_attribute(Dictionary(enumerate(v))),
    lambda v: with_attribute(Sequence(v)),
    lambda v: {Plain(x) for x in v[:1]},  # the order of more would follow their addresses
    lambda v: frozenset({1, 2, Pair(3, 4)}),
    lambda v: Plain(*v),
    lambda v: WithKeywords(*v),
    lambda v: Reduced(*v),
    lambda v: [v, v],
]  # fmt: skip


class Writer:
    def __init__(self, seed: int, connection: Any) -> None:
        self.random = random.Random(seed)
        self.root = connection.root()
        self.foreign = [Item(), WithArguments()]
        connection.get_connection("other").root()["objects"] = self.foreign
        # The record of an instance of a class in the database has ((module, name), arguments).
        self.stored_class = self.root["class"] = PersistentMetaClass("Stored", (Persistent,), {"__module__": "stored"})
        self.objects: list[Any] = [Item()]
        self.root["first"] = self.objects[0]
        transaction.commit()

    def value(self, depth: int) -> object:
        kind = self.random.randrange(10 if depth else 6)
        if kind < 3:
            return self.random.choice(SCALARS)
        if kind < 5:
            return self.random.choice(self.objects)
        if kind == 5:
            target = self.random.choice(self.foreign)
            return self.random.choice([target, WeakRef(target), WeakRef(self.random.choice(self.objects))])
        return self.random.choice(CONTAINERS)([self.value(depth - 1) for _ in range(self.random.randrange(6))])

    def new_objects(self) -> list[Any]:
        instances = [Item(), WithArguments(), self.stored_class()]
        for instance in instances:
            instance.value = [self.value(3) for _ in range(4)]
        return [
            *instances,
            PersistentList(self.value(2) for _ in range(5)),
            PersistentMapping(key=self.value(4)),
            OOBTree({f"key {n}": self.value(1) for n in range(self.random.choice([0, 3, 100]))}),
            IITreeSet(range(self.random.randrange(300))),
            Length(self.random.randrange(10)),
            Blob(b"content"),
        ]

    def commit(self, number: int) -> None:
        self.root[number] = new = self.new_objects()
        self.objects[0].value = self.value(3)
        transaction.commit()
        self.objects += new

    def commit_everything(self) -> None:
        """Each kind of value whatever the seed, and more of them than fit a batch, a frame or a short memo."""
        references = [*self.objects[:10], *self.foreign, *map(WeakRef, [self.objects[0], *self.foreign])]
        self.root["everything"] = PersistentList(make([*references, *SCALARS]) for make in CONTAINERS)
        self.root["many"] = PersistentList((f"{n:70}", self.random.choice(self.objects)) for n in range(1100))
        transaction.commit()


def use_protocol(protocol: int) -> None:
    """ZODB writes protocol 3. Its zodbpickle knows no later one, and cannot walk the oids that Python 3 writes with
    an earlier one. So for the others ZODB gets the standard library's pickle, which loads in place of walking."""

    class Unpickler(pickle.Unpickler):
        noload = pickle.Unpickler.load

    def pickler(persistent_id: Any, file: IO[bytes], _: int) -> Any:
        return type("Pickler", (pickle.Pickler,), {"persistent_id": staticmethod(persistent_id)})(file, protocol)

    def unpickler(find_class: Any, load: Any, file: IO[bytes]) -> Any:
        methods = {"persistent_load": staticmethod(load)}
        if find_class is not None:
            methods["find_class"] = staticmethod(find_class)
        return type("Unpickler", (Unpickler,), methods)(file)

    if protocol != 3:
        ZODB.serialize.PersistentPickler, ZODB.serialize.PersistentUnpickler = pickler, unpickler


def main(directory: str, seed: int, transactions: int, protocol: int, compressed: bool) -> None:
    use_protocol(protocol)
    storage = FileStorage(f"{directory}/Data.fs", blob_dir=f"{directory}/blobs")
    databases: dict[str, Any] = {}
    db = ZODB.DB(ZlibStorage(storage) if compressed else storage, databases=databases, cache_size=10**6)
    ZODB.DB(None, databases=databases, database_name="other")
    writer = Writer(seed, db.open())
    for number in range(transactions):
        writer.commit(number)
    writer.commit_everything()

    # An undo leaves a back pointer and an undone creation.
    writer.objects[0].undone = Item()
    transaction.commit()
    db.undo(db.undoLog(0, 1)[0]["id"])
    transaction.commit()
    db.close()
    records.describe(f"{directory}/Data.fs")


if __name__ == "__main__":
    main(sys.argv[1], int(sys.argv[2]), int(sys.argv[3]), int(sys.argv[4]), sys.argv[5] == "zlib")
