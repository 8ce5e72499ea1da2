"""Runs on Python 2. Writes through the real ZEO server, and expects the same answers from standbys as from it.

    python2_client.py MASTER STANDBY...    the paths of their sockets
"""

import logging
import os
import sys
import time

import transaction
import ZODB
from persistent.mapping import PersistentMapping
from ZEO.ClientStorage import ClientStorage
from ZODB.blob import Blob
from ZODB.FileStorage import FileStorage
from ZODB.POSException import POSKeyError, ReadOnlyError
from ZODB.utils import maxtid, p64, z64
from ZopeUndo.Prefix import Prefix

BLOBS = [b"", b"small", os.urandom(1 << 20)]
LARGE = os.urandom(3 << 20)
OBJECTS = 300  # oids with and without bytes beyond ASCII


def until(what, ok):
    end = time.time() + 120
    while not ok():
        assert time.time() < end, "waiting in vain: " + what
        time.sleep(0.01)


def commit(user):
    t = transaction.get()
    t.user = user.decode("utf-8")
    t.note(b"\xc3\xa9dit".decode("utf-8"))
    t.extension.update(latin=b"J\xf6rg", text=b"J\xc3\xb6rg".decode("utf-8"), large=1 << 40, flag=True)
    t.commit()


def write(db):
    root = db.open().root()
    root["objects"] = [PersistentMapping(n=n) for n in range(OBJECTS)]
    root["large"] = PersistentMapping(data=LARGE)
    root["blobs"] = []
    commit("/site admin")
    for content in BLOBS:  # ZEO 5.1 mixes up the uploads of one transaction
        root["blobs"] += [Blob(content)]
        commit("/files admin")
    for mapping in root["objects"][::50] + [root["large"]]:
        mapping["changed"] = True
    commit("/site/folder editor")
    db.undo(db.undoLog(0, 1)[0]["id"])
    commit("/other admin")
    return root


def outcome(call, *args):
    try:
        return call(*args)
    except POSKeyError:
        return POSKeyError


def transactions(storage):
    return [(t.tid, t.status, t.user, t.description, t.extension, [(r.oid, r.tid, r.data, r.data_txn) for r in t])
            for t in storage.iterator()]


def same_answers(real, standby):
    tids = [t.tid for t in real.iterator()]
    calls = [("lastTransaction",), ("ping",), ("supportsUndo",), ("__len__",), ("record_iternext",),
             ("undoLog", 0, sys.maxsize), ("undoLog", 1, -1), ("undoInfo", 0, -20, {"user_name": "/site admin"}),
             ("undoInfo", 0, -20, {"user_name": Prefix("/site")}), ("undoInfo", 0, -20, {"latin": b"J\xf6rg"})]
    for oid in map(p64, [0, 1, 2, 3, 4, 5, 127, 128, 255, 256] + list(range(OBJECTS, OBJECTS + len(BLOBS) + 4))):
        calls += [("load", oid), ("getTid", oid), ("history", oid, sys.maxsize), ("loadBefore", oid, maxtid)]
        calls += [(method, oid, tid) for tid in tids for method in ("loadBefore", "loadSerial")]
    calls += [("record_iternext", p64(n)) for n in range(0, OBJECTS, 20)]
    for call in calls:
        answers = [outcome(getattr(storage, call[0]), *call[1:]) for storage in (real, standby)]
        assert answers[0] == answers[1], repr((call, answers))[:2000]
    assert len(standby.undoInfo(0, -20, {"user_name": Prefix("/site")})) == 2
    assert transactions(real) == transactions(standby)
    assert standby.server_status()["last-transaction"] == real.server_status()["last-transaction"]
    next(iter(standby.iterator()))  # it stays open
    standby._iterator_gc()
    standby.ping()


def read_site(storage):
    db = ZODB.DB(storage)
    root = db.open(transaction.TransactionManager()).root()
    assert [mapping["n"] for mapping in root["objects"]] == list(range(OBJECTS))
    assert root["large"]["data"] == LARGE
    for blob, content in zip(root["blobs"], BLOBS):  # noqa: B905
        with blob.open() as f:
            assert f.read() == content
    return db, root


def check(address, master, written):
    def connect(address, **options):
        return ClientStorage(address, read_only_fallback=True, blob_dir=address + ".cache", wait_timeout=120,
                             client_label="Python 2", **options)

    def catch_up(storage):
        until("the last transaction", lambda: storage.lastTransaction() == master.lastTransaction())

    early = connect(address, cache_size=0)  # a ZEO client keeps the len() that it gets when it connects
    catch_up(early)
    early.close()
    real, standby = connect(sys.argv[1], cache_size=0), connect(address, cache_size=0)
    same_answers(real, standby)
    copy = FileStorage(address + ".copy", blob_dir=address + ".copy.blobs")
    copy.copyTransactionsFrom(standby)  # as zodbconvert does
    assert [t[:5] for t in transactions(copy)] == [t[:5] for t in transactions(real)]
    read_site(copy)[0].close()
    real.close()
    standby.close()

    cache = {"client": os.path.basename(address), "var": "."}
    db, root = read_site(connect(address, **cache))
    manager = root._p_jar.transaction_manager
    for mapping in written["objects"]:
        mapping["seen"] = address
    transaction.commit()
    catch_up(db.storage)
    manager.begin()
    assert all(mapping["seen"] == address for mapping in root["objects"]), "invalidations"
    root["refused"] = 1
    try:
        manager.commit()
        raise AssertionError("a standby has accepted a write")
    except ReadOnlyError:
        manager.abort()
    db.close()

    written["objects"][-1]["seen"] = "while it was away"
    transaction.commit()
    other = connect(address)
    catch_up(other)
    other.close()
    storage = connect(address, **cache)
    assert storage._cache.loadBefore(z64, maxtid), "the cache was kept"
    db, root = read_site(storage)
    assert root["objects"][-1]["seen"] == "while it was away"
    db.close()


def main():
    logging.basicConfig(level=logging.ERROR)
    master = ZODB.DB(ClientStorage(sys.argv[1], blob_dir="writer.cache", wait_timeout=120))
    written = write(master)
    for address in sys.argv[2:]:
        check(address, master, written)
    master.close()


main()
