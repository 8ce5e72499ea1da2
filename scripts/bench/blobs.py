"""Blobs: the first copy and the recovery of many small ones against cp, a backup of some new ones against rsync.

    blobs.py add DATA.FS BLOBS COUNT [BYTES]      commits small blobs, or blobs of one size
"""

import os
import random
import shutil
import subprocess
import sys

from measure import Contender, Goal, in_turns, timed

COUNT = 20000
NEW = 100
BYTES = 16000  # of a blob, at most


def estimate(runs):
    return 40 + 24 * runs


def add(data, directory, count, size=0):
    import transaction
    from BTrees.IOBTree import IOBTree
    from ZODB import DB
    from ZODB.blob import Blob
    from ZODB.FileStorage import FileStorage

    db = DB(FileStorage(data, blob_dir=directory))
    root = db.open().root()
    if "files" not in root:
        root["files"] = IOBTree()
    files, rng = root["files"], random.Random(1)
    for n in range(len(files), len(files) + count):
        files[n] = blob = Blob()
        with blob.open("w") as f:
            f.write(rng.randbytes(size or rng.randrange(BYTES)))
        if n % 100 == 0:
            transaction.commit()
    transaction.commit()
    db.close()


def table(tools, table, runs):
    os.makedirs(tools.work, exist_ok=True)
    data, directory, repository = tools.path("site.fs"), tools.path("blobs"), tools.path("repository")
    before, copy = tools.path("before"), tools.path("copy")

    def grow(count):
        subprocess.run([tools.python, __file__, "add", data, directory, str(count)], check=True)

    def fresh(path):
        shutil.rmtree(path, ignore_errors=True)
        os.makedirs(path)

    def clone():
        """The repository before the new blobs. Nobody changes a blob, so those are linked."""
        shutil.rmtree(repository, ignore_errors=True)
        shutil.copytree(before, repository,
                        copy_function=lambda a, b: (os.link if "/blobs/" in a else shutil.copy2)(a, b))

    grow(COUNT)
    backup = [tools.zodbrepl, "backup", "--nice", "none", "-f", data, "--blobs", directory, "-r", repository]
    first = Contender(backup, lambda: fresh(repository))
    cp = Contender(["sh", "-ec", 'cp -a "$1" "$2"; sync "$2"; sync', "sh", directory, copy],
                   lambda: shutil.rmtree(copy, ignore_errors=True))
    in_turns(runs, [first, cp], tools.scratch())
    table.row("first backup of %d blobs; cp -a, sync" % COUNT, first, cp, Goal.times(0.77))

    site = tools.path("site")
    recover = [tools.zodbrepl, "recover", "-r", repository, "-o", os.path.join(site, "Data.fs"), "--blobs",
               os.path.join(site, "blobs")]
    copied, linked = (Contender(recover + more, lambda: fresh(site)) for more in ([], ["--blob-link"]))
    link = Contender(["cp", "-al", directory, copy], lambda: shutil.rmtree(copy, ignore_errors=True))
    in_turns(runs, [copied, cp, linked, link], tools.scratch())
    table.row("recover with %d blobs; cp -a, sync" % COUNT, copied, cp, Goal.times(0.77))
    table.row("the same with --blob-link; cp -al", linked, link)
    shutil.rmtree(site)

    os.rename(repository, before)
    grow(NEW)
    delta = Contender(backup, clone)
    contenders = [delta]
    if shutil.which("rsync"):
        shutil.rmtree(copy)
        timed(["cp", "-a", directory, copy], tools.scratch())

        def forget():  # what is newest
            files = [os.path.join(path, name) for path, _, names in os.walk(copy) for name in names]
            for path in sorted(files, key=os.path.getmtime)[-NEW:]:
                os.remove(path)

        contenders.append(Contender(["rsync", "-a", directory + "/", copy], forget))
    in_turns(3 * runs, contenders, tools.scratch())
    # rsync's time grows with the number of all blobs, ours does not: among 200,000 it is 50 times.
    rsync = contenders[1] if len(contenders) > 1 else None
    table.row("backup of %d new blobs; rsync -a" % NEW, delta, rsync, Goal.times(5) if rsync else None)


if __name__ == "__main__":
    add(sys.argv[2], sys.argv[3], *map(int, sys.argv[4:]))
