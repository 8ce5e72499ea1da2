"""A site whose objects know their containers, as those of Pyramid do.

Usage: tree_site.py make|pack|import DIRECTORY

make prints what ZODB's analyze finds in the new site, and import what DIRECTORY/news.zexp has.
"""

import json
import random
import sys

import transaction
import ZODB
from BTrees.OOBTree import OOBTree
from persistent import Persistent
from persistent.mapping import PersistentMapping
from ZODB.blob import Blob
from ZODB.scripts.analyze import analyze


class Node(Persistent):
    def __init__(self, parent, name):
        self.__parent__, self.__name__, self.data = parent, name, OOBTree()
        if parent is not None:
            parent.data[name] = self


def make(db, root):
    noise = random.Random(1)
    site = root["site"] = Node(None, "")
    news, other = Node(site, "news"), Node(site, "other")
    other.settings = news.shared = PersistentMapping(colour="red")
    news.related = other
    for _ in range(200):
        folder, name = noise.choice([news, other]), f"page-{noise.randrange(60)}"
        page = folder.data.get(name) or Node(folder, name)
        page.text = folder.__name__ * noise.randrange(500)
        if noise.random() < 0.2:
            page.file = Blob(noise.randbytes(noise.randrange(20000)))
        if noise.random() < 0.2:
            del folder.data[name]
        transaction.commit()
    report = analyze(db.getName())  # before the undo, whose data analyze would count twice
    found = {"tid": db.lastTransaction().hex(), "counts": report.TYPEMAP, "sizes": report.TYPESIZE}
    for page in news.data.values():
        page.text = ""
        if hasattr(page, "file"):
            page.file.open("w").close()
    transaction.commit()
    db.undo(db.undoLog(0, 1)[0]["id"])
    transaction.commit()
    return found


def imported(root, path):
    old, new = root["site"].data["news"], root._p_jar.importFile(path)
    return {
        "cut": new.__parent__ is None and new.related is None,
        "shared": new.shared == old.shared,
        "pages": [(p.text, p.__parent__ is new) for p in new.data.values()]
        == [(p.text, True) for p in old.data.values()],
    }


def main(action, home):
    db = ZODB.DB(home + "/Data.fs", blob_dir=home + "/blobs")
    if action == "pack":
        db.pack()
    else:
        root = db.open().root()
        print(json.dumps(make(db, root) if action == "make" else imported(root, home + "/news.zexp")))
    transaction.abort()
    db.close()


if __name__ == "__main__":
    main(*sys.argv[1:])
