"""The rows about looking inside a database, against Python, export and ZODB's analyze."""

import json
import os
import shutil

import packsite
import realsite
from measure import MEMORY_GOAL, Contender, Failed, Goal, Table, in_turns, timed

OPEN = """import json, os, sys, ZODB
db = ZODB.DB(sys.argv[1], read_only=True)
folder = db.open().root()["Application"].Volto._tree["section-0"]._tree
"""
LIST = OPEN + "for name, item in folder.items(): print(name, item.title, db.history(item._p_oid))"
DUMP = OPEN + """f = open(sys.argv[2], "w")
json.dump(folder["article-3"].blocks, f)
f.flush()
os.fsync(f.fileno())"""
FOLDER, PAGE = "/Volto/section-0", "/Volto/section-0/article-3"

# Each command that reads all objects, how many times as fast as analyze it is to be, and its bytes for each object.
WHOLE = (
    (["check-fs", "--objects"], 7, 20),
    (["du", "--by", "class"], 7, 40),
    (["du"], 6, 40),
    (["find", "article-34"], 7, 40),
    (["find", "--class", "plone.app.discussion.comment"], 7, 40),
    (["show", "--referrers", PAGE], 6, 40),
    (["ls", "--deleted"], 6, 40),
)


def table(tools: realsite.Tools, table: Table, size: int, runs: int) -> None:
    data, blobs = tools.path("Data.fs"), tools.path("blobs")
    repository, output = tools.path("repository"), tools.path("page")
    tools.real(data, size, blobs)
    tools.plone("delete", data, "/Volto/section-1", "article-0")
    os.makedirs(repository)
    timed([tools.zodbrepl, "backup", "--nice", "none", "--no-blobs", "-f", data, "-r", repository], tools.scratch())
    count = "import sys, ZODB; print(len(ZODB.DB(sys.argv[1], read_only=True).storage))"
    objects = int(timed([tools.python, "-c", count, data], tools.scratch())[3])
    file, backups = ["-f", data], ["-r", repository, "--scratch", tools.work, "--blobs", blobs]

    def remove() -> None:
        if os.path.exists(output):
            os.remove(output)

    def row(what: str, args: list[str], peer: list[str], goal: Goal) -> None:
        ours, theirs = Contender([tools.zodbrepl, *args], remove), Contender(peer, remove)
        in_turns(runs, [ours, theirs], tools.scratch())
        table.row(what, ours, theirs, goal, memory_goal=MEMORY_GOAL + objects * 40 / 2**20)

    dump = ["dump", PAGE, "-o", output]
    export = [tools.zodbrepl, "export", *backups, "-o", output]
    row("ls -f; Python", ["ls", FOLDER, *file], [tools.plone_python, "-c", LIST, data], Goal.times(5))
    row("dump -f; Python", dump + file, [tools.plone_python, "-c", DUMP, data, output], Goal.times(5))
    row("ls -r; export", ["ls", FOLDER, *backups], [*export, FOLDER], Goal.share(1))
    row("dump -r; export", dump + backups, [*export, PAGE], Goal.share(1))

    analyze = Contender([tools.python, "-m", "ZODB.scripts.analyze", data])
    commands = [Contender([tools.zodbrepl, *args, *file]) for args, _, _ in WHOLE]
    in_turns(runs, [*commands, analyze], tools.scratch())
    for ours, (args, times, object_bytes) in zip(commands, WHOLE, strict=True):
        table.row(" ".join(args).removesuffix(" " + PAGE) + "; analyze", ours, analyze, Goal.times(times),
                  memory_goal=MEMORY_GOAL + objects * object_bytes / 2**20)
    since_row(tools, table, data, analyze, objects, runs)
    shutil.rmtree(tools.work)


def since_row(tools: realsite.Tools, table: Table, data: str, analyze: Contender, objects: int, runs: int) -> None:
    """Adds the edits of a day to the Data.fs, without their blobs. analyze was measured without them."""
    mib = packsite.CHANGE * os.path.getsize(data) / 2**20
    before = tools.plone("day", tools.site, data, str(mib), FOLDER).strip()
    command = [tools.zodbrepl, "ls", "--since", before, "-f", data]

    items = json.loads(timed([*command, "--json"], tools.scratch())[3])["changed_items"]
    missing = {"created", "changed", "deleted"} - {item["change_kind"] for item in items}
    if missing:
        raise Failed(f"ls --since has found no item that the day has {' or '.join(sorted(missing))}")

    ours = Contender(command)
    in_turns(runs, [ours], tools.scratch())
    table.row("ls --since, a day; analyze", ours, analyze, Goal.times(10),
              memory_goal=MEMORY_GOAL + objects * 40 / 2**20)
