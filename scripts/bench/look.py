"""The rows about looking inside a database, against Python, export and ZODB's analyze."""

import os
import shutil
import sys

import start
from measure import MEMORY_GOAL, Contender, Goal, Table, in_turns, timed

OPEN = "import os, sys, ZODB\ndb = ZODB.DB(sys.argv[1], read_only=True)\nfolder = db.open().root()['folders'][0]\n"
LIST = OPEN + "for name, page in folder.items(): print(name, page['title'], db.history(page._p_oid))"
DUMP = OPEN + "f = open(sys.argv[2], 'w')\nf.write(folder['page-3']['text'])\nf.flush()\nos.fsync(f.fileno())"
FOLDER, PAGE = "/folders/0", "/folders/0/page-3"
BYTES_PER_OBJECT = 40


def table(tools: start.Tools, table: Table, source: str, runs: int) -> None:
    repository, output = tools.path("repository"), tools.path("page")
    os.makedirs(repository)
    timed([tools.zodbrepl, "backup", "--nice", "none", "-f", source, "-r", repository], tools.scratch())
    objects = int(timed([sys.executable, "-c", OPEN + "print(len(db.storage))", source], tools.scratch())[3])
    file, backups = ["-f", source], ["-r", repository, "--scratch", tools.work]

    def remove() -> None:
        if os.path.exists(output):
            os.remove(output)

    def row(what: str, args: list[str], peer: list[str] | None = None, goal: Goal | None = None) -> None:
        ours, theirs = Contender([tools.zodbrepl, *args], remove), Contender(peer, remove) if peer else None
        in_turns(runs if theirs else 1, [ours, theirs] if theirs else [ours], tools.scratch())
        table.row(what, ours, theirs, goal, memory_goal=MEMORY_GOAL + objects * BYTES_PER_OBJECT / 2**20)

    dump = ["dump", PAGE, "--field", "text", "-o", output]
    export = [tools.zodbrepl, "export", *backups, "-o", output, "--path"]
    row("ls -f; Python", ["ls", FOLDER, *file], [sys.executable, "-c", LIST, source], Goal.times(5))
    row("dump -f; Python", dump + file, [sys.executable, "-c", DUMP, source, output], Goal.times(5))
    row("ls -r; export", ["ls", FOLDER, *backups], [*export, FOLDER], Goal.share(1))
    row("dump -r; export", dump + backups, [*export, PAGE], Goal.share(1))
    row("du --by class; analyze", ["du", "--by", "class", *file],
        [sys.executable, "-m", "ZODB.scripts.analyze", source], Goal.times(10))
    for args in (["du"], ["ls", "/pages"], ["ls", "--deleted"], ["show", PAGE, "--referrers"]):
        row(" ".join(args), args + file)
    shutil.rmtree(tools.work)
