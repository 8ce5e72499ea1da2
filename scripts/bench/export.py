"""The rows about exporting a deleted folder, against a recovery of the moment before the deletion."""

import glob
import os
import shutil

import start
import transaction
import ZODB
from measure import Contender, Goal, Table, in_turns, timed

FOLDER = 0  # the first one has had the most edits


def delete_folder(data: str) -> str:
    """Deletes a folder and edits something else. Returns the last tid before that."""
    db = ZODB.DB(data)
    last = str(db.lastTransaction().hex())
    root = db.open().root()
    del root["folders"][FOLDER]
    transaction.commit()
    root["pages"][0]["title"] = "edited later"
    transaction.commit()
    db.close()
    return last


def pack(data: str) -> None:
    db = ZODB.DB(data)
    db.pack()
    db.close()


def table(tools: start.Tools, table: Table, source: str, runs: int) -> None:
    data, repository, recovered = tools.path("Data.fs"), tools.path("repository"), tools.path("recovered.fs")
    for end in ("", ".index"):
        shutil.copy(source + end, data + end)
    os.makedirs(repository)
    backup = [tools.zodbrepl, "backup", "--nice", "none", "-f", data, "-r", repository]
    timed(backup, tools.scratch())
    last = delete_folder(data)

    def remove() -> None:
        for file in glob.glob(recovered + "*"):
            os.remove(file)

    def row(what: str) -> None:
        timed(backup, tools.scratch())
        ours = Contender([tools.zodbrepl, "export", "-r", repository, "--path", f"/folders/{FOLDER}",
                          "--scratch", tools.work, "-o", tools.path("folder.zexp")], remove)
        theirs = Contender([tools.zodbrepl, "recover", "-r", repository, "--at", last, "-o", recovered], remove)
        in_turns(runs, [ours, theirs], tools.scratch())
        table.row(what, ours, theirs, Goal.share(1.5))

    row("export; recover")
    pack(data)
    row("export after a pack; recover")
    shutil.rmtree(tools.work)
