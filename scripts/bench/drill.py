"""The row about a drill of the real site with its blobs, against the same command of release 1.0.0."""

import os
import shutil

import realsite
import start
from measure import MEMORY_GOAL, Contender, Goal, Table, in_turns, timed

RELEASE = "801be6c6"
MEMORY_OF_A_MIB = 0.06  # MiB, for its objects: see docs/performance.md


def table(tools: realsite.Tools, table: Table, size: int, runs: int) -> None:
    release = start.build_release(tools, RELEASE)
    if release is None:
        print(f"not measured: this checkout does not have the commit {RELEASE}")
        return
    data, blobs, repository = tools.path("Data.fs"), tools.path("blobs"), tools.path("repository")
    tools.real(data, size, blobs)
    os.makedirs(repository)

    # With a delta, the drill has an earlier recovery point, as on any site after its first day.
    backup = [release, "backup", "--nice", "none", "-f", data, "--blobs", blobs, "-r", repository]
    timed(backup, tools.scratch())
    tools.plone("delete", data, "/Volto/section-0", "article-0")
    timed(backup, tools.scratch())

    ours, theirs = (Contender([binary, "drill", "-r", repository, "--scratch", tools.work])
                    for binary in (tools.zodbrepl, release))
    in_turns(runs, [ours, theirs], tools.scratch())
    table.row("drill with blobs; 1.0.0", ours, theirs, Goal.times(2), memory_goal=MEMORY_GOAL + size * MEMORY_OF_A_MIB)
    shutil.rmtree(tools.work)
