"""The rows about exporting a deleted folder, against a recovery of the moment before the deletion."""

import glob
import os
import shutil

import realsite
import ZODB
from measure import Contender, Goal, Table, in_turns, timed

SITE, FOLDER = "/Plone/news", "year-0"


def pack(data: str) -> None:
    db = ZODB.DB(data)
    db.pack()
    db.close()


def table(tools: realsite.Tools, table: Table, size: int, runs: int) -> None:
    data, blobs = tools.path("Data.fs"), tools.path("blobs")
    repository, recovered = tools.path("repository"), tools.path("recovered.fs")
    tools.real(data, size, blobs)
    os.makedirs(repository)
    backup = [tools.zodbrepl, "backup", "--nice", "none", "--no-blobs", "-f", data, "-r", repository]
    timed(backup, tools.scratch())
    last = tools.plone("delete", data, SITE, FOLDER)

    def remove() -> None:
        for file in glob.glob(recovered + "*"):
            os.remove(file)

    def row(what: str) -> None:
        timed(backup, tools.scratch())
        ours = Contender([tools.zodbrepl, "export", "-r", repository, f"{SITE}/{FOLDER}", "--blobs", blobs,
                          "--scratch", tools.work, "-o", tools.path("folder.zexp")], remove)
        theirs = Contender([tools.zodbrepl, "recover", "-r", repository, "--at", last, "--no-blobs", "-o", recovered],
                           remove)
        in_turns(runs, [ours, theirs], tools.scratch())
        table.row(what, ours, theirs, Goal.share(1.5))

    row("export; recover")
    pack(data)
    row("export after a pack; recover")
    shutil.rmtree(tools.work)
