"""Seeded commits and packs by the real ZODB, for peer.py."""

import glob
import os
import random
import shutil
import traceback
from collections import Counter
from contextlib import closing
from typing import Any

import transaction
import ZODB
from persistent.mapping import PersistentMapping
from persistent.TimeStamp import TimeStamp
from ZODB.blob import Blob
from ZODB.FileStorage import FileStorage
from ZODB.FileStorage.fspack import FileStoragePacker, PackError
from ZODB.POSException import UndoError

CHANGES = ["create", "change", "change", "delete", "blob"]
UNDOS = {"undo": slice(0, 1), "undo several": slice(0, 3), "undo earlier": slice(1, 2)}


class History:
    def __init__(self, data: str, directory: str, seed: int, keep_old: bool, collect: bool) -> None:
        self.storage = FileStorage(data, blob_dir=directory, pack_keep_old=keep_old, pack_gc=collect)
        self.db = ZODB.DB(self.storage)
        self.root = self.db.open().root()
        self.directory = directory
        self.dice = random.Random(seed)
        self.events: Counter[str] = Counter()

    def change(self, kind: str) -> None:
        for _ in range(self.dice.randint(1, 3)):
            key, content = f"item{self.dice.randrange(8)}", self.dice.randbytes(self.dice.randrange(600))
            if kind == "delete":
                self.root.pop(key, None)
            elif kind == "create" or key not in self.root:
                self.root[key] = PersistentMapping(child=PersistentMapping(text=content), file=Blob(content))
            elif kind == "blob":
                with self.root[key]["file"].open("w") as file:
                    file.write(content)
            else:
                self.root[key]["child"]["text"] = content
        self.commit(kind)

    def undo(self, kind: str) -> None:
        which = UNDOS[kind]
        log = self.db.undoInfo(0, which.stop, {"seeded": True})
        if len(log) < which.stop:
            return
        self.db.undoMultiple([entry["id"] for entry in log[which]])
        try:
            self.commit(kind)
        except UndoError:
            transaction.abort()
            # A failed undo leaves the blobs that it has copied, under a tid that is never committed.
            for path in glob.glob(self.directory + "/**/*.blob", recursive=True):
                if os.path.basename(path) > f"0x{self.db.lastTransaction().hex()}.blob":
                    os.remove(path)

    def commit(self, kind: str) -> None:
        transaction.get().note(kind)
        transaction.get().setExtendedInfo("seeded", True)
        transaction.commit()
        self.events[kind] += 1

    def pack(self, tid: str, during: int) -> None:
        """Packs to the time of a transaction, and commits while the packer does not hold the lock."""
        original = FileStoragePacker.copyToPacktime

        def interrupted(packer: Any) -> Any:
            positions = original(packer)
            for _ in range(during):
                self.change(self.dice.choice(CHANGES))
                self.events["commit during a pack"] += 1
            return positions

        absent = {(record.oid, record.tid) for record in self.records() if record.data is None}
        FileStoragePacker.copyToPacktime = interrupted
        try:
            self.db.pack(TimeStamp(bytes.fromhex(tid)).timeTime() + 1e-5)
        except (AssertionError, PackError) as error:
            # ZODB cannot copy some undos after the pack time, and leaves Data.fs as it is
            if all(frame.name != "copyOne" for frame in traceback.extract_tb(error.__traceback__)):
                raise
            self.events["failed pack"] += 1
        finally:
            FileStoragePacker.copyToPacktime = original
        self.supply_revived(absent)

    def records(self) -> list[Any]:
        with closing(self.storage.iterator()) as transactions:
            return [record for committed in transactions for record in committed]

    def supply_revived(self, absent: set[tuple[bytes, bytes]]) -> None:
        """Gives a file to each revision that had no object before a pack, and has a blob now.

        An undo of several transactions can write two records of one object. ZODB's pack redirects a pointer to the
        second record to the first. The database then lacks a blob, which a backup rightly refuses.
        """
        path = self.storage.fshelper.getBlobFilename
        for record in self.records():
            revision = (record.oid, record.tid)
            if revision in absent and self.storage.is_blob_record(record.data) and not os.path.exists(path(*revision)):
                shutil.copy(path(record.oid, record.data_txn), path(*revision))
                self.events["revived blob"] += 1

    def run(self, steps: int) -> None:
        for _ in range(steps):
            kind = self.dice.choice([*CHANGES, *UNDOS])
            (self.undo if kind in UNDOS else self.change)(kind)


def seeded_history(steps: int, pack_to: str = "", during: int = 0, **options: Any) -> dict[str, Any]:
    """Makes random steps, and then a pack if it has a tid. Returns the last tid, and the counts of the events."""
    history = History(**options)
    try:
        history.run(steps)
        if pack_to:
            history.pack(pack_to, during)
        return {"last": history.db.lastTransaction().hex(), "events": history.events}
    finally:
        transaction.abort()
        history.db.close()
