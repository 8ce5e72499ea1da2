"""Repeats the transactions of the real site under new oids, to make a Data.fs of any size. Run it with .venvplone.

    grow.py new SITE FILE MIB [BLOBS]   a packed Data.fs of at least MIB MiB, and its blobs as hard links or copies
    grow.py more SITE FILE MIB          commits the editors' transactions again, for at least MIB MiB, without blobs
    grow.py delete FILE FOLDER NAME     takes an item out of a folder of Plone, and prints the tid before that
    grow.py day SITE FILE MIB FOLDER    does what more does, adds pages to a folder, and prints the tid before that

SITE is the directory that site.sh prints. In a new file, /Plone and /Volto are the real sites, and /copy1, /copy2 and
so on are Zope's root folder again. The copies repeat each other, so the file says nothing about compression with a
long window, or about tools that deduplicate.
"""

import os
import shutil
import sys
from collections.abc import Iterator
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import ZODB
from ZODB.blob import BushyLayout
from ZODB.Connection import TransactionMetaData
from ZODB.FileStorage import FileIterator, FileStorage
from ZODB.serialize import referencesf
from ZODB.utils import newTid, p64, u64

OID_OPCODE = b"C\x08"  # bytes of length 8
LAYOUT = BushyLayout()
PAGES_OF_A_DAY = 50


@dataclass
class Record:
    oid: int
    data: bytes
    references: list[tuple[int, int]]  # each offset in data, with the oid there
    blob: Path | None

    def shifted(self, shift: int) -> bytes:
        """Returns the data with references to the objects of another copy."""
        if not self.references:
            return self.data
        data = bytearray(self.data)
        for offset, oid in self.references:
            data[offset:offset + 8] = p64(oid + shift)
        return bytes(data)


@dataclass
class Transaction:
    meta: Any
    status: str
    records: list[Record]


def find_references(data: bytes) -> Iterator[tuple[int, int]]:
    for oid in set(referencesf(data)):
        at = data.find(OID_OPCODE + oid)
        while at >= 0:
            yield at + len(OID_OPCODE), u64(oid)
            at = data.find(OID_OPCODE + oid, at + 1)


def read(site: Path, only_of_users: bool = False) -> Iterator[Transaction]:
    for t in FileIterator(str(site / "Data.fs")):
        if only_of_users and not t.user.strip():
            continue
        records = []
        for r in t:
            is_blob = b"ZODB.blob\nBlob\n" in r.data[:20]
            blob = site / "blobs" / LAYOUT.getBlobFilePath(r.oid, r.tid) if is_blob else None
            records.append(Record(u64(r.oid), r.data, list(find_references(r.data)), blob))
        yield Transaction(TransactionMetaData(t.user, t.description), t.status, records)


def place_blob(source: Path, target: Path) -> None:
    target.parent.mkdir(parents=True, exist_ok=True)
    try:
        os.link(source, target)
    except OSError:  # the cache is on another file system
        shutil.copy(source, target)


def commit(storage: Any, t: Transaction, shift: int, blobs: Path | None = None) -> None:
    """Commits a transaction with all oids raised by shift. Only the first copy has a root."""
    tid = newTid(storage.lastTransaction())
    storage.tpc_begin(t.meta, tid, t.status)
    for r in t.records:
        if r.oid == 0 and shift > 0:
            continue
        oid = p64(r.oid + shift)
        storage.restore(oid, tid, r.shifted(shift), "", None, t.meta)
        if blobs and r.blob:
            place_blob(r.blob, blobs / LAYOUT.getBlobFilePath(oid, tid))
    storage.tpc_vote(t.meta)
    storage.tpc_finish(t.meta)


def new(site: str, file: str, mib: str, blob_directory: str | None = None) -> None:
    blobs = Path(blob_directory) if blob_directory else None
    if blobs:
        blobs.mkdir()
        (blobs / ".layout").write_text("bushy")

    history = list(read(Path(site, "packed")))
    oids_of_a_copy = 1 + max(r.oid for t in history for r in t.records)
    storage, copies = FileStorage(file, create=True), 0
    while storage.getSize() < float(mib) * 2**20:
        for t in history:
            commit(storage, t, copies * oids_of_a_copy, blobs)
        copies += 1

    db = ZODB.DB(storage)
    with db.transaction() as connection:
        app = connection.root()["Application"]
        for n in range(1, copies):
            setattr(app, f"copy{n}", connection.get(p64(u64(app._p_oid) + n * oids_of_a_copy)))
            app._objects += ({"id": f"copy{n}", "meta_type": "Folder"},)
    db.close()


def more(site: str, file: str, mib: str) -> None:
    storage = FileStorage(file)
    wanted = storage.getSize() + float(mib) * 2**20
    while storage.getSize() < wanted:
        for t in read(Path(site), only_of_users=True):
            commit(storage, t, 0)
            if storage.getSize() >= wanted:
                break
    storage.close()


def folder_at(connection: Any, path: str) -> Any:
    folder = connection.root()["Application"]
    for step in path.strip("/").split("/"):
        folder = folder._getOb(step)
    return folder


def delete(file: str, folder_path: str, name: str) -> None:
    db = ZODB.DB(file)
    print(db.lastTransaction().hex())
    with db.transaction() as connection:
        folder = folder_at(connection, folder_path)
        del folder._tree[name]
        folder._count.change(-1)
    db.close()


def day(site: str, file: str, mib: str, folder_path: str) -> None:
    """The transactions of more change and delete items, but create none: the file has all their oids already."""
    with closing(FileStorage(file, read_only=True)) as storage:
        print(storage.lastTransaction().hex())
    more(site, file, mib)

    db = ZODB.DB(file)
    for n in range(PAGES_OF_A_DAY):
        with db.transaction() as connection:
            folder = folder_at(connection, folder_path)
            page = type(folder.aq_base)(f"new-{n}")
            page.portal_type = "Document"
            folder._tree[page.id] = page
            folder._count.change(1)
    db.close()


if __name__ == "__main__":
    vars(sys.modules["ZODB.FileStorage.FileStorage"])["fsync"] = None  # nobody needs the file after a crash
    action, *arguments = sys.argv[1:]
    if action == "new":
        new(*arguments)
    elif action == "more":
        more(*arguments)
    elif action == "day":
        day(*arguments)
    else:
        delete(*arguments)
