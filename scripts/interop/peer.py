"""The real ZODB and repozo as a process: reads a call per line (JSON) from standard input and answers with a line.

    {"do": "grow", "data": "Data.fs", "steps": ["plain", "undo"]}  ->  {"size": ...}
"""

import contextlib
import glob
import hashlib
import io
import json
import os
import random
import sys
import time

import transaction
import ZODB
from persistent.mapping import PersistentMapping
from zc.zlibstorage import ZlibStorage
from ZODB.blob import Blob
from ZODB.blob import is_blob_record
from ZODB.FileStorage import FileStorage
from ZODB.POSException import POSError
from ZODB.POSException import POSKeyError
from ZODB.POSException import UndoError
from ZODB.scripts import fstest
from ZODB.scripts import repozo
from ZODB.tests.hexstorage import HexStorage

from packs import seeded_history

module = sys.modules["ZODB.FileStorage.FileStorage"]
todays_date = repozo.gen_filedate
held = {}  # path -> FileStorage


def hexed(b):
    return b.hex()


# --- repozo, at a time ---

def run_repozo(args, now=None):
    repozo.gen_filedate = todays_date
    if now:
        repozo.gen_filedate = lambda options: tuple(time.strptime(now, "%Y-%m-%d-%H-%M-%S")[:6])
    repozo.VERBOSE = False
    said = io.StringIO()
    code = 0
    with contextlib.redirect_stderr(said), contextlib.redirect_stdout(said):
        try:
            repozo.main(args)
        except SystemExit as e:
            code = e.code
            if not isinstance(code, (int, type(None))):
                print(code)
                code = 1
    return {"code": code or 0, "said": said.getvalue()}


# --- a writer ---

def plain(db, root, n):
    root["a"] = "text %d " % n * 50
    root["obj%d" % n] = PersistentMapping({"n": n})
    note("plain %d \u00fc\u4e2d" % n)


def big(db, root, n):
    root["big"] = PersistentMapping({"data": os.urandom(3 << 20)})
    note("big")


def ballast(db, root, n):
    """Data that no pack removes and no codec shrinks: a pack of a smaller database gets no patch."""
    root["ballast%d" % n] = PersistentMapping({"data": random.Random(n).randbytes(200 << 10)})


def delete(db, root, n):
    for key in [k for k in root if k.startswith("obj")][:1]:
        del root[key]
    note("delete")


def empty(db, root, n):
    note("no record")
    transaction.get().setExtendedInfo("why", "nothing")


def abort(db, root, n):
    root["a"] = "never"
    transaction.abort()


def undo(db, root, n):
    root["undone"] = n
    note("will be undone")
    transaction.commit()
    db.undo(db.undoLog(0, 1)[0]["id"])
    note("undo")


def pack(db, root, n):
    db.pack(time.time() + 1)


def note(text):
    transaction.get().note(text)


STEPS = {f.__name__: f for f in (plain, big, ballast, delete, empty, abort, undo, pack)}


def grow(data, steps):
    storage = FileStorage(data)
    db = ZODB.DB(storage)
    connection = db.open()
    root = connection.root()
    for step in steps:
        STEPS[step](db, root, len(root))
        transaction.commit()
        connection.sync()
    size, last = storage.getSize(), hexed(storage.lastTransaction())
    connection.close()
    db.close()
    return {"size": size, "last": last}


# --- a writer of blobs ---

def write_blobs(data, directory, seconds, keep_old, packs=True):
    """Creates, changes, undoes, aborts and packs blobs for some time. Returns the hash of every committed one."""
    storage = FileStorage(data, blob_dir=directory, pack_keep_old=keep_old)
    db = ZODB.DB(storage)
    connection = db.open()
    root = connection.root()
    written = {}

    def commit():
        transaction.commit()
        last = storage.lastTransaction()
        for txn in storage.iterator(last):
            for record in txn:
                if record.data and is_blob_record(record.data):
                    with open(storage.loadBlob(record.oid, record.tid), "rb") as f:
                        written[hexed(record.oid) + " " + hexed(record.tid)] = hashlib.sha256(f.read()).hexdigest()

    until = time.monotonic() + seconds
    n = 0
    while time.monotonic() < until or n % 10:
        n += 1
        for key in ("new%d" % n, "again", "large" if n % 7 == 0 else "small"):
            blob = root.get(key) or Blob()
            with blob.open("w") as f:
                f.write(os.urandom(1 << 20 if key == "large" else n % 3 * 1000))
            root[key] = blob
        if n % 5 == 0:
            transaction.abort()
            continue
        commit()
        if n % 4 == 0:
            db.undo(db.undoLog(0, 1)[0]["id"])
            commit()
        if packs and n % 10 == 9:
            db.pack(time.time())
        connection.sync()
    connection.close()
    db.close()
    return {"blobs": written}


WRAPPERS = {"hex": HexStorage, "zlib": ZlibStorage}


def blob_history(data, directory, wrappers, seed, steps):
    """Makes steps with blobs, through storage wrappers, the innermost first. The seed chooses the objects."""
    storage = FileStorage(data, blob_dir=directory)
    for name in wrappers or ():
        storage = WRAPPERS[name](storage)
    db = ZODB.DB(storage)
    connection = db.open()
    root = connection.root()
    dice = random.Random(seed)
    for step in steps:
        key = "file%d" % dice.randrange(4)
        if step == "store":
            blob = root.get(key) or Blob()
            with blob.open("w") as f:
                f.write(dice.randbytes(dice.randrange(3) * 20))
            root[key] = blob
        elif step == "upload":
            root[key] = Blob(dice.randbytes(30))
        elif step == "delete":
            root.pop(key, None)
        elif step == "plain":
            root["page"] = PersistentMapping({"text": dice.randbytes(dice.randrange(400))})
        elif step == "lasting":
            root["lasting"] = PersistentMapping()
        elif step == "pack":
            db.pack(time.time())
        else:
            log = db.undoLog(0, {"undo": 1, "undo earlier": 4}[step])
            if log and log[-1]["description"] not in ("initial database creation", b"initial database creation"):
                db.undo(log[-1]["id"])
        try:
            transaction.commit()
        except UndoError:
            transaction.abort()
            # An undo that fails leaves the files that it has copied, under a tid that is never committed.
            for path in glob.glob(directory + "/**/*.blob", recursive=True):
                if int(os.path.basename(path)[:-len(".blob")], 16) > int.from_bytes(db.lastTransaction(), "big"):
                    os.remove(path)
        connection.sync()
    connection.close()
    db.close()
    return {}


# --- a reader ---

def opened(data, read_only):
    """The storage, and from where read_index had to scan."""
    starts = []
    original = module.read_index

    def watched(file, name, index, tindex, stop=b"\377" * 8, ltid=module.z64, start=4,
                maxoid=module.z64, recover=0, read_only=0):
        starts.append(start)
        return original(file, name, index, tindex, stop, ltid, start, maxoid, recover, read_only)

    module.read_index = watched
    try:
        return FileStorage(data, read_only=read_only), starts
    finally:
        module.read_index = original


def objects(storage):
    """Every current object's tid and data, as one hash, and as one that leaves out the root's tid."""
    h = hashlib.sha256()
    state = hashlib.sha256()
    n = 0
    for oid in storage._index:
        try:
            record, tid = storage.load(oid)
        except POSError:
            record, tid = b"", b"deleted"
        h.update(oid + tid + hashlib.sha256(record).digest())
        state.update(oid + (b"" if oid == module.z64 else tid) + hashlib.sha256(record).digest())
        n += 1
    return {"objects": n, "digest": h.hexdigest(), "state": state.hexdigest()}


def load(data, read_only=True):
    storage, starts = opened(data, read_only)
    try:
        return dict(objects(storage), used_index=storage._used_index, start=starts[-1], end=storage.getSize(),
                    size=os.path.getsize(data), last=hexed(storage.lastTransaction()))
    finally:
        storage.close()


def hold(data):
    held[data] = FileStorage(data)
    return {"pid": os.getpid()}


def commit(data, steps):
    """Lets a storage that is held take steps, as a server does."""
    storage = held[data]
    if not hasattr(storage, "db"):
        storage.db = ZODB.DB(storage)
    connection = storage.db.open()
    root = connection.root()
    for step in steps:
        STEPS[step](storage.db, root, len(root))
        transaction.commit()
        connection.sync()
    connection.close()
    return {"last": hexed(storage.lastTransaction())}


def release(data):
    held.pop(data).close()
    return {}


def fs_test(data):
    said = io.StringIO()
    with contextlib.redirect_stdout(said), contextlib.redirect_stderr(said):
        try:
            fstest.chatter = lambda msg, level=1: None
            fstest.check(data)
        except Exception as e:
            return {"ok": False, "said": "%s: %s" % (type(e).__name__, e)}
    return {"ok": True, "said": said.getvalue()}


def read_blobs(data, directory):
    """Returns the hash of every blob that a transaction names, as ZODB loads it, and how many ZODB does not find. Then
    commits one more."""
    storage = FileStorage(data, blob_dir=directory)
    found, missing = {}, 0
    for txn in storage.iterator():
        for record in txn:
            if record.data and is_blob_record(record.data):
                try:
                    path = storage.loadBlob(record.oid, record.tid)
                except POSKeyError:
                    missing += 1
                    continue
                with open(path, "rb") as f:
                    found[hexed(record.oid) + " " + hexed(record.tid)] = hashlib.sha256(f.read()).hexdigest()
    db = ZODB.DB(storage)
    with db.transaction() as connection:
        connection.root()["one more"] = Blob(b"one more")
    with db.transaction() as connection, connection.root()["one more"].open() as f:
        assert f.read() == b"one more"
    db.close()
    return {"blobs": found, "missing": missing}


def save_index(data, to):
    """ZODB's own index of the file, scanned anew."""
    assert not os.path.exists(data + ".index")
    storage = FileStorage(data, read_only=True)
    storage._index.save(storage.getSize(), to)
    storage.close()
    return {"size": os.path.getsize(to)}


CALLS = {"repozo": run_repozo, "grow": grow, "load": load, "hold": hold, "release": release, "fstest": fs_test,
         "write blobs": write_blobs, "read blobs": read_blobs, "blob history": blob_history,
         "index": save_index, "commit": commit, "seeded history": seeded_history}


def main():
    answers = os.fdopen(os.dup(1), "w")
    os.dup2(2, 1)
    for line in sys.stdin:
        call = json.loads(line)
        try:
            answer = CALLS[call.pop("do")](**call)
        except Exception as e:
            answer = {"error": "%s: %s" % (type(e).__name__, e)}
        answers.write(json.dumps(answer) + "\n")
        answers.flush()


main()
