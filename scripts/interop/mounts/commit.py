"""Changes the database in /srv/zeo: through ZEO if that runs, otherwise in its files.

    commit.py plain|blob|pack|pause...

After each commit it prints the time.
"""

import os
import sys
import time

import ZODB
from persistent.mapping import PersistentMapping
from zc.lockfile import LockError
from ZODB.blob import Blob
from ZODB.FileStorage import FileStorage

DATA, BLOBS = "/srv/zeo/Data.fs", "/srv/zeo/blobs"


def connect() -> ZODB.DB:
    try:
        return ZODB.DB(FileStorage(DATA, blob_dir=BLOBS, pack_keep_old=False))
    except LockError:
        import ZEO

        return ZEO.DB(("127.0.0.1", 8100), blob_dir=BLOBS, shared_blob_dir=True, wait_timeout=300)


db = connect()
for word in sys.argv[1:]:
    if word == "pack":
        db.pack()
    elif word == "pause":
        time.sleep(1.5)
    else:
        with db.transaction() as connection:
            connection.root().setdefault("kept", PersistentMapping())  # so a pack leaves the first commit
            connection.root()[word] = Blob(os.urandom(20000)) if word == "blob" else os.urandom(5000)
        print(time.time(), flush=True)
db.close()
