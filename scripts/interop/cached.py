"""Two ZEO clients that have both seen a commit, for a test that then loses it.

    cached.py ADDRESS DIR create   stores the text "kept"
    cached.py ADDRESS DIR see      stores "lost", prints "seen", and waits for a line. Then it prints the text as a new
                                   client shows it, as one with a cache file in DIR does, and as one that kept running
"""

import os
import sys

import ZEO
import ZODB
from persistent.mapping import PersistentMapping


def connect(address: str, **options: str) -> ZODB.DB:
    return ZEO.DB(address, wait_timeout=60, **options)


def text(db: ZODB.DB) -> str:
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
    with_file = connect(address, client="client", var=directory)
    store(with_file, "page", "lost")
    with_file.close()
    running = connect(address)
    print("seen", text(running), flush=True)

    sys.stdin.readline()
    fresh = connect(address)
    store(fresh, "other", "new")  # now the server is not older than the caches
    print(text(fresh), text(connect(address, client="client", var=directory)), text(running), flush=True)


if sys.argv[3] == "create":
    create(sys.argv[1])
else:
    see(sys.argv[1], sys.argv[2])
os._exit(0)  # the clients' threads must not hold the process
