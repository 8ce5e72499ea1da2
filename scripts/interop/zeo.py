"""Clients of a real ZEO server.

    zeo.py write ADDRESS NAME [BLOBS]   commits and aborts until standard input ends; prints the tid of every commit.
                                        With the server's blob directory it also writes blobs, and undoes
    zeo.py trickle ADDRESS NAME         writes with a pause after each transaction, which keeps the database small
    zeo.py pack ADDRESS                 packs
    zeo.py read ADDRESS                 loads every object; prints the server's last tid and how many there are
"""

import itertools
import os
import sys
import threading
import time

import transaction
import ZEO
from persistent.mapping import PersistentMapping
from ZEO.Exceptions import ClientDisconnected, ServerException
from ZODB.blob import Blob
from ZODB.POSException import ConflictError, UndoError


class Refusing:
    """Joins a transaction and makes it fail after the server has voted: FileStorage takes back what it wrote."""

    def __init__(self):
        self.transaction_manager = transaction.manager

    def sortKey(self):
        return "~~~~~~~"  # votes last

    def tpc_vote(self, t):
        raise RuntimeError("no")

    def nothing(self, t):
        pass

    abort = commit = tpc_begin = tpc_finish = tpc_abort = nothing


def undo(db, name):
    """Undoes the last transaction of this client, when that is still possible."""
    for done in db.undoLog(0, 20):
        if done["description"].startswith(name):
            db.undo(done["id"])
            transaction.commit()
            return


def write(db, name, blobs=None, pause=0):
    done = threading.Event()
    threading.Thread(target=lambda: (sys.stdin.read(), done.set()), daemon=True).start()
    connection = db.open()
    root = connection.root()
    for n in itertools.count():
        if done.wait(pause):
            break
        try:
            if name not in root:
                root[name] = PersistentMapping()
            elif blobs and n % 9 == 4:
                undo(db, name)
                continue
            elif n % 5 == 1:
                root[name]["aborted"] = os.urandom(2000)
                transaction.get().join(Refusing())
            else:
                root[name]["k%d" % (n % 20)] = PersistentMapping({"data": os.urandom(n % 7 * 3000)})
                if blobs and n % 7 == 3:
                    root[name]["blob%d" % (n % 3)] = Blob(os.urandom(n % 5 * 20000))
                root[name]["n"] = n
            transaction.get().note("%s %d" % (name, n))
            transaction.commit()
        except (ConflictError, RuntimeError, UndoError):
            transaction.abort()
        except ServerException as e:  # so a client is told that nothing can be undone during a pack
            transaction.abort()
            if "UndoError" not in str(e):
                raise
        except ClientDisconnected:  # ZEO loses a client that wants to undo during a pack
            transaction.abort()
            time.sleep(0.1)
        else:
            if name in root and root[name]._p_serial:
                print(root[name]._p_serial.hex(), flush=True)


def trickle(db, name):
    write(db, name, pause=0.03)


def pack(db):
    db.pack(time.time())


def read(db):
    connection = db.open()
    seen = set()
    todo = [connection.root()]
    while todo:
        obj = todo.pop()
        if obj._p_oid in seen:
            continue
        seen.add(obj._p_oid)
        obj._p_activate()
        todo.extend(v for v in obj.values() if isinstance(v, PersistentMapping))
    newest = db if hasattr(db, "lastTransaction") else db.storage
    print(newest.lastTransaction().hex(), len(seen))


def main(what, address, *args):
    shared = {"blob_dir": args[1], "shared_blob_dir": True} if len(args) > 1 else {}
    db = ZEO.DB(address, wait=True, wait_timeout=30, **shared)
    {"write": write, "trickle": trickle, "pack": pack, "read": read}[what](db, *args)
    transaction.abort()
    os._exit(0 if sys.stdout.flush() is None else 1)  # a server that is gone must not hold us


main(*sys.argv[1:])
