"""The rows about damage inside Data.fs: finding it, repairing it, and what a full backup pays for looking."""

import glob
import os
import shutil
from collections.abc import Callable

import realsite
import start
from measure import Contender, Goal, Table, in_turns, timed

UNGUARDED = "10db72c"  # the last release whose full backup compares nothing
PAGE = 4096
PAGES = 5


def backup(binary: str, data: str, repository: str, *more: str) -> list[str]:
    return [binary, "backup", "--nice", "none", "--no-blobs", "-f", data, "-r", repository, *more]


def resetting(repository: str) -> Callable[[], None]:
    """Returns what puts a repository back as it is now. Its increments never change, so they are linked."""
    def copy(old: str, new: str) -> None:
        if "fs" in os.path.splitext(old)[1]:
            os.link(old, new)
        else:
            shutil.copy(old, new)

    def reset() -> None:
        shutil.rmtree(repository)
        shutil.copytree(repository + ".before", repository, copy_function=copy)

    shutil.copytree(repository, repository + ".before", copy_function=copy)
    return reset


def fulls(tools: realsite.Tools, table: Table, data: str, runs: int) -> None:
    """A full backup into a repository that has a chain of the file: a full backup, and a delta of a tenth."""
    release = start.build_release(tools, UNGUARDED)
    if release is None:
        print(f"not measured: this checkout does not have the commit {UNGUARDED}")
        return
    sides = {(codec, name): backup(binary, data, tools.path(f"{codec}-{name}"), "--codec", codec)
             for codec in ("gzip", "none") for name, binary in (("ours", tools.zodbrepl), ("theirs", release))}
    for (codec, name), argv in sides.items():
        os.makedirs(tools.path(f"{codec}-{name}"))
        timed(argv, tools.scratch())
    tools.edit(data, os.path.getsize(data) / 10 / 2**20)
    for codec in ("gzip", "none"):
        pair = []
        for name in ("ours", "theirs"):
            timed(sides[codec, name], tools.scratch())
            pair.append(Contender([*sides[codec, name], "--full"], resetting(tools.path(f"{codec}-{name}"))))
        in_turns(runs, pair, tools.scratch())
        table.row(f"next full backup, {codec}; {UNGUARDED}", pair[0], pair[1], Goal.share(1.1))
        for directory in glob.glob(tools.path(codec + "-*")):
            shutil.rmtree(directory)


def zero_pages(data: str) -> None:
    size = os.path.getsize(data)
    with open(data, "r+b") as f:
        for i in range(PAGES):
            f.seek(size * (2 * i + 1) // (2 * PAGES) // PAGE * PAGE)
            f.write(bytes(PAGE))


def table(tools: realsite.Tools, table: Table, size: int, runs: int) -> None:
    data, repository, recovered = tools.path("Data.fs"), tools.path("repository"), tools.path("recovered.fs")
    tools.real(data, size)
    os.makedirs(repository)
    timed(backup(tools.zodbrepl, data, repository), tools.scratch())

    ours = Contender([tools.zodbrepl, "verify", "-f", data, "-r", repository])
    theirs = Contender([tools.limit, "sha256", data])
    in_turns(3 * runs, [ours, theirs], tools.scratch())
    table.row("verify -f; SHA-256 on all cores", ours, theirs, Goal.share(1.3))

    def damage() -> None:
        zero_pages(data)
        for file in glob.glob(recovered + "*"):
            os.remove(file)

    ours = Contender([tools.zodbrepl, "repair", "-f", data, "-r", repository], damage)
    theirs = Contender([tools.python, "-m", "ZODB.fsrecover", data, recovered], damage)
    in_turns(runs, [ours, theirs], tools.scratch())
    table.row(f"repair of {PAGES} pages; fsrecover", ours, theirs, Goal.times(3))
    damage()
    timed(ours.argv, tools.scratch())

    fulls(tools, table, data, runs)
    shutil.rmtree(tools.work)
