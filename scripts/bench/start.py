"""What a run costs when it has nothing to do: against the release that made manifests, and with many databases."""

import os
import shutil
import statistics
import subprocess
from typing import Protocol

from measure import Contender, in_turns, show, timed

RELEASE = "aa0274d"
DATABASES = (3, 30, 300)
OFTEN = 40  # times as many runs of a backup that takes a few milliseconds


class Tools(Protocol):
    """The part of bench.Tools that this table uses."""

    work: str
    zodbrepl: str
    increments: str

    def path(self, *names: str) -> str: ...

    def scratch(self) -> str: ...


def build_release(tools: Tools, commit: str) -> str | None:
    """Returns the binary of a release, or None if this checkout does not have the commit."""
    top = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
    archive = subprocess.run(["git", "-C", top, "archive", commit], capture_output=True, check=False)
    if archive.returncode != 0:
        return None
    source = tools.path("release-" + commit)
    os.makedirs(source)
    subprocess.run(["tar", "-x", "-C", source], input=archive.stdout, check=True)
    subprocess.run(["make", "-C", source, "build"], capture_output=True, check=True)
    return os.path.join(source, "bin", "zodbrepl")


def idle_backups(tools: Tools, data: str, release: str) -> list[Contender]:
    """Returns a backup with nothing new by this build, and one by a release."""
    backups = []
    for name, binary in (("ours", tools.zodbrepl), ("theirs", release)):
        os.makedirs(tools.path(name))
        # How a binary came into the page cache changes its start by a third, so both are copied.
        copy = shutil.copy(binary, tools.path(name + ".bin"))
        backups.append(Contender([copy, "backup", "-f", data, "-r", tools.path(name)]))
        timed(backups[-1].argv, tools.scratch())
    return backups


def nothing_new(tools: Tools, data: str, runs: int) -> None:
    release = build_release(tools, RELEASE)
    if release is None:
        print(f"not measured: this checkout does not have the commit {RELEASE}")
        return
    backups = idle_backups(tools, data, release)
    version = Contender([backups[0].argv[0], "version"])
    in_turns(OFTEN * runs, [*backups, version], tools.scratch())
    ours, theirs, start = (statistics.median(c.cpu) for c in (*backups, version))
    print(f"CPU time of a backup with nothing new: {show(ours)}, {ours / theirs:.2f} times the {show(theirs)} of "
          f"{RELEASE}; of zodbrepl version: {show(start)}")


def several(tools: Tools, data: str, runs: int) -> None:
    print(f"\n{'databases':>9}{'status':>12}{'each':>12}{'backup, nothing new':>22}{'each':>12}")
    for count in DATABASES:
        lines = ["no-blobs: true", "storages:"]
        for n in range(count):
            repository = tools.path(f"of-{count}", str(n))
            os.makedirs(repository)
            shutil.copy(data, repository + ".fs")
            lines.append(f"  db{n}: {{data: '{repository}.fs', repository: '{repository}'}}")
        config = tools.path(f"of-{count}", "zodbrepl.yaml")
        with open(config, "w") as f:
            f.write("\n".join(lines) + "\n")
        status, backup = (Contender([tools.zodbrepl, name, "--config", config]) for name in ("status", "backup"))
        timed(backup.argv, tools.scratch())
        in_turns(runs, [status, backup], tools.scratch())
        print(f"{count:>9}{show(status.median):>12}{show(status.median / count):>12}{show(backup.median):>22}"
              f"{show(backup.median / count):>12}", flush=True)


def table(tools: Tools, runs: int) -> None:
    shutil.rmtree(tools.work, ignore_errors=True)
    os.makedirs(tools.work)
    data = tools.path("Data.fs")
    subprocess.run([tools.increments, data, tools.path("first"), "10"], check=True)
    nothing_new(tools, data, runs)
    several(tools, data, runs)
    shutil.rmtree(tools.work)
