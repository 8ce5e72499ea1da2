"""Runs on Python 2. Writes a database to DIRECTORY/Data.fs and DIRECTORY/blobs.

Usage: python2_database.py DIRECTORY PROTOCOL
"""

import collections
import datetime
import decimal
import sys

import transaction
import ZODB
import ZODB.serialize
from BTrees.OOBTree import OOBTree
from persistent import Persistent
from persistent.list import PersistentList
from persistent.wref import WeakRef
from ZODB.blob import Blob
from ZODB.FileStorage import FileStorage


class Item(Persistent):
    pass


class WithArguments(Persistent):
    def __getnewargs__(self):
        # type: () -> tuple[()]
        return ()


class Classic:
    """Python 2 has opcodes of their own for instances of a class without a base."""


def values():
    # type: () -> list[object]
    cycle = ([],)  # type: tuple[list[object]]
    cycle[0].append(cycle)
    return [
        None, True, 2**40, -(10**700), 1.5, 2j, b"", b"Gr\xfc\xdfe", b"\xff" * 300, bytearray(b"\xff"), cycle,
        b"\xe4\xb8\x96 \xed\xa0\x80".decode("utf-8"), {1, 2}, frozenset([3]), Classic(), Classic, len,
        datetime.datetime(2020, 1, 2), decimal.Decimal("1.10"), collections.OrderedDict(a=1), collections.deque([1]),
    ]  # fmt: skip


def main(directory, protocol):
    # type: (str, int) -> None
    ZODB.serialize._protocol = protocol
    databases = {}  # type: dict[str, object]
    db = ZODB.DB(FileStorage(directory + "/Data.fs", blob_dir=directory + "/blobs"), databases=databases)
    ZODB.DB(None, databases=databases, database_name="other")
    connection = db.open()
    foreign = connection.get_connection("other").root()["objects"] = [Item(), WithArguments()]
    tree = connection.root()["tree"] = OOBTree()
    transaction.commit()
    for n in range(100):  # enough for oids that are not ASCII
        item = tree[n] = Item()
        item.values = values()
        item.references = PersistentList([WithArguments(), Blob(b"content"), tree[n // 2], WeakRef(tree)])
        item.foreign = foreign + [WeakRef(foreign[0])]
        transaction.commit()
    db.close()


if __name__ == "__main__":
    main(sys.argv[1], int(sys.argv[2]))
