"""Runs on Python 2 and 3. Lives a random history in DIRECTORY/Data.fs, with backups and packs.

Usage: random_site.py DIRECTORY ZODBREPL SEED STEPS plain|zlib|application

Prints a line of JSON for each path that it has removed, and for some that remain. Each has the hash of what
exportFile wrote in the last moment that had the path.
"""

import binascii
import hashlib
import io
import json
import random
import subprocess
import sys
import time

import transaction
import ZODB
from BTrees.IOBTree import IOBTree
from BTrees.OOBTree import OOBTree, OOTreeSet
from persistent import Persistent
from persistent.mapping import PersistentMapping
from ZODB.blob import Blob
from ZODB.FileStorage import FileStorage

NAMES = [b"news", b"data", b"Gr\xc3\xbc\xc3\x9fe", b"\xe4\xb8\x96\xe7\x95\x8c", b"a b", b"50%", b"x" * 300]
NAMES = [name if str is bytes else name.decode("utf-8") for name in NAMES]


class Leaf(Persistent):
    pass


class SmallTree(OOBTree):
    max_leaf_size = 4
    max_internal_size = 4


class Attributes(Persistent):
    _objects = ()

    def __setitem__(self, name, value):
        setattr(self, name, value)
        self._objects = tuple(o for o in self._objects if o["id"] != name) + ({"id": name},)

    def __delitem__(self, name):
        delattr(self, name)
        self._objects = tuple(o for o in self._objects if o["id"] != name)

    def items(self):
        return [(o["id"], getattr(self, o["id"])) for o in self._objects]


class Folder(Persistent):
    def __init__(self):
        self._tree = SmallTree()

    def __setitem__(self, name, value):
        self._tree[name] = value

    def __delitem__(self, name):
        del self._tree[name]

    def items(self):
        return list(self._tree.items())


def walk(path, container):
    children = [] if isinstance(container, Leaf) else sorted(container.items())
    return [(path, container)] + [found for name, child in children for found in walk(path + (name,), child)]


class Site:
    def __init__(self, directory, zodbrepl, seed, kind):
        self.random, self.kind, self.last = random.Random(seed), kind, {}
        self.backup = [zodbrepl, "backup", "-f", directory + "/Data.fs", "-r", directory + "/repo"]
        self.backup += ["--blobs", directory + "/blobs"]
        storage = FileStorage(directory + "/Data.fs", blob_dir=directory + "/blobs")
        if kind == "zlib":
            import zc.zlibstorage

            storage = zc.zlibstorage.ZlibStorage(storage)
        self.db = ZODB.DB(storage)
        self.connection = self.db.open()
        self.top = self.connection.root()
        if kind == "application":
            self.top["Application"] = self.top = Attributes()
        transaction.commit()

    def leaf(self):
        leaf = Leaf()
        leaf.text = "text " * self.random.randrange(2000)
        leaf.tags = OOTreeSet(range(self.random.randrange(300)))
        leaf.file = Blob(b"content " * self.random.choice([0, 1, 1000, 100000]))
        leaf.again = [leaf.file, leaf]
        return leaf

    def container(self):
        others = [] if self.kind == "application" else [PersistentMapping, OOBTree, IOBTree]
        new = self.random.choice([Attributes, Folder] + others)()
        for _ in range(self.random.choice([0, 2, 5, 70])):
            new[self.name(new)] = Leaf()
        return new

    def name(self, container):
        number = self.random.randrange(-500, 500)
        if isinstance(container, IOBTree):
            return number
        return self.random.choice(NAMES) + self.random.choice(["", str(number), str(number)])

    def note(self, path, found):
        exported = self.connection.exportFile(found._p_oid, io.BytesIO())
        text = "/" + "/".join(str(name) for name in path)
        self.last[text] = {"path": text, "sha256": hashlib.sha256(exported.getvalue()).hexdigest()}
        self.last[text].update(oid=binascii.hexlify(found._p_oid).decode(), last_tid=self.tid())
        return self.last[text]

    def tid(self):
        return binascii.hexlify(self.db.lastTransaction()).decode()

    def step(self, n):
        everything = dict(walk((), self.top))
        containers = sorted((p for p, o in everything.items() if not isinstance(o, Leaf)), key=repr)
        path = self.random.choice(containers)
        container, choice, removed = everything[path], self.random.random(), []
        children = sorted(container.items())
        if choice < 0.3 and children:
            name, child = self.random.choice(children)
            removed = [self.note(*found) for found in walk(path + (name,), child)]
            removed[0]["outermost"] = True
            del container[name]
        elif choice < 0.5 and children:
            child = self.random.choice(children)[1]
            if isinstance(child, Leaf):
                child.file = Blob(b"changed %d" % n)
        else:
            name = self.name(container)
            if name not in dict(children):
                container[name] = self.container() if choice < 0.8 else self.leaf()
        description = b"step ".decode() + str(n)
        transaction.get().note(description)
        transaction.commit()
        for entry in removed:
            entry.update(tid=self.tid(), description=description)
        if removed and self.random.random() < 0.2:  # the records of an undo have back pointers
            self.db.undo(self.db.undoLog(0, 1)[0]["id"])
            transaction.commit()
        if self.random.random() < 0.1:
            subprocess.check_call(self.backup)
            self.db.pack(time.time())
            subprocess.check_call(self.backup)

    def finish(self):
        subprocess.check_call(self.backup)
        for path, found in walk((), self.top):
            if "/" + "/".join(str(name) for name in path) in self.last or not isinstance(found, Leaf):
                self.note(path, found)
        for path in sorted(self.last):
            print(json.dumps(self.last[path]))
        self.db.close()


if __name__ == "__main__":
    site = Site(sys.argv[1], sys.argv[2], int(sys.argv[3]), sys.argv[5])
    for step in range(int(sys.argv[4])):
        site.step(step)
    site.finish()
