"""Changes the databases of the table of packs, with the real ZODB. A process of its own keeps the bench small.

    packdata.py pack FILE                packs to the present, with garbage collection
    packdata.py commit FILE              commits a few bytes; prints the tid, and when it was acknowledged
    packdata.py pack-commit FILE         both, without a pause
    packdata.py follow FILE SOURCE       appends the later transactions of SOURCE
    packdata.py repeat FILE SOURCE MIB   repeats the transactions of a packed SOURCE, with new oids, up to that size
"""

import sys
import time

import ZODB
from ZODB.Connection import TransactionMetaData
from ZODB.FileStorage import FileIterator, FileStorage
from ZODB.serialize import referencesf
from ZODB.utils import p64, u64, z64


def commit(storage: FileStorage) -> None:
    with ZODB.DB(storage).transaction() as connection:
        connection.root()["edited"] = time.time()
    print(storage.lastTransaction().hex(), time.time())


def follow(storage: FileStorage, source: str) -> None:
    for t in FileIterator(source, p64(u64(storage.lastTransaction()) + 1)):
        storage.tpc_begin(t, t.tid, t.status)
        for record in t:
            storage.restore(record.oid, record.tid, record.data, "", None, t)
        storage.tpc_vote(t)
        storage.tpc_finish(t)


def repeat(storage: FileStorage, source: str, size: int) -> None:
    while True:
        for old in FileIterator(source):
            if storage.getSize() >= size:
                return
            t = TransactionMetaData(old.user, old.description)
            storage.tpc_begin(t, status=old.status)
            for record in old:
                storage.store(storage.new_oid(), z64, record.data, "", t)
            storage.tpc_vote(t)
            storage.tpc_finish(t)


def main(action: str, path: str, source: str = "", mib: str = "0") -> None:
    if source:  # nobody needs these files after a crash
        vars(sys.modules[FileStorage.__module__])["fsync"] = None
    storage = FileStorage(path)
    if action in ("pack", "pack-commit"):
        storage.pack(time.time(), referencesf)
    if action in ("commit", "pack-commit"):
        commit(storage)
    elif action == "follow":
        follow(storage, source)
    elif action == "repeat":
        repeat(storage, source, int(mib) << 20)
    storage.close()


if __name__ == "__main__":
    main(*sys.argv[1:])
