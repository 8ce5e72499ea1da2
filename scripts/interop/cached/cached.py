"""Two ZEO clients that have both seen a commit, for a test that then loses it. ADDRESS is a socket or HOST:PORT.

    cached.py ADDRESS DIR create   stores the text "kept"
    cached.py ADDRESS DIR see      stores "lost", and prints "seen lost". Then it takes one order from each line:

    show     prints the text as a new client shows it, one with a cache file in DIR, and one that kept running
    commit   changes another object, and prints "committed"
    pack     packs the database up to now, and prints "packed"
"""

import os
import sys
import time
from contextlib import closing

import ZEO
import ZODB
from persistent.mapping import PersistentMapping
from ZEO.Exceptions import ClientDisconnected


def connect(address: str, **options: str) -> ZODB.DB:
    host, _, port = address.rpartition(":")
    return ZEO.DB((host, int(port)) if host else address, wait_timeout=60, **options)


def text(db: ZODB.DB) -> str:
    try:
        db.storage.ping()
    except ClientDisconnected:  # it had not noticed that its server is gone
        db.storage.ping()  # waits for the connection
    with db.transaction() as connection:
        return str(connection.root()["page"]["text"])


def store(db: ZODB.DB, name: str, value: str) -> None:
    with db.transaction() as connection:
        connection.root()[name]["text"] = value


def create(address: str) -> None:
    with connect(address).transaction() as connection:
        connection.root().update(page=PersistentMapping(text="kept"), other=PersistentMapping())


def see(address: str, directory: str) -> None:
    with closing(connect(address, client="client", var=directory)) as with_file:
        store(with_file, "page", "lost")
    running = connect(address)
    print("seen", text(running), flush=True)

    for order in map(str.strip, sys.stdin):
        with closing(connect(address)) as fresh:
            if order == "commit":
                store(fresh, "other", "new")
                print("committed", flush=True)
            elif order == "pack":
                fresh.storage.pack(time.time(), wait=True)
                print("packed", flush=True)
            else:
                with closing(connect(address, client="client", var=directory)) as with_file:
                    print(text(fresh), text(with_file), text(running), flush=True)


try:
    if sys.argv[3] == "create":
        create(sys.argv[1])
    else:
        see(sys.argv[1], sys.argv[2])
except Exception:
    sys.excepthook(*sys.exc_info())
    os._exit(1)
os._exit(0)  # the clients' threads must not hold the process
