"""Packs copies of a Data.fs that two promotions have ended, in each way, and undoes its last transactions.

pack_promoted.py create DATA   stores "first" and then "second" in the root
pack_promoted.py check DATA    fails if the root or the last tid changes
"""

import logging
import shutil
import sys
import tempfile
from collections.abc import Iterator
from contextlib import closing, contextmanager

import ZODB
from persistent.timestamp import TimeStamp
from ZODB.FileStorage import FileStorage


class Complaints(logging.Handler):
    def emit(self, record: logging.LogRecord) -> None:
        raise AssertionError(record.getMessage())


@contextmanager
def copy_of(data: str, gc: bool) -> Iterator[ZODB.DB]:
    with tempfile.TemporaryDirectory() as directory:
        with closing(ZODB.DB(FileStorage(shutil.copy(data, directory), pack_gc=gc))) as db:
            yield db


def text(db: ZODB.DB) -> str:
    with db.transaction() as connection:
        connection.cacheMinimize()
        return str(connection.root()["text"])


def create(data: str) -> None:
    with closing(ZODB.DB(FileStorage(data))) as db:
        for value in "first", "second":
            with db.transaction() as connection:
                connection.root()["text"] = value


def check(data: str) -> None:
    with copy_of(data, True) as db:
        log = db.undoLog(0, 1000)
        tids = [t.tid for t in db.storage.iterator()]
    assert len(log) == len(tids) == 203, len(tids)

    for gc in True, False:
        # Before and after the root's last change, and after each promotion.
        for last in tids[1], tids[2], tids[102], tids[202]:
            with copy_of(data, gc) as db:
                db.pack(TimeStamp(last).timeTime() + 0.0001)
                assert [t.tid for t in db.storage.iterator()][-1] == tids[-1], (gc, last)
                assert text(db) == "second", (gc, last)

    for undone, want in (log[0], "second"), (log[200], "first"):
        with copy_of(data, True) as db:
            with db.transaction() as connection:
                db.undo(undone["id"], connection.transaction_manager.get())
            assert text(db) == want, undone


logging.getLogger("ZODB.FileStorage").addHandler(Complaints(logging.ERROR))
{"create": create, "check": check}[sys.argv[1]](sys.argv[2])
