"""A site that is packed each day, with its repository, a target with patches and a standby; and restic and rsync."""

import filecmp
import glob
import json
import os
import re
import shutil
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Protocol

import line
import s3
from measure import Contender, Failed, timed

CHANGE = 0.01  # of Data.fs, each day
SURVIVING = 0.38  # about this share of a generated file is left after a pack


class Tools(s3.Tools, Protocol):
    """The part of bench.Tools that the tables of packs use."""

    here: str

    def grow(self, path: str, mib: float) -> None: ...


def zodb(tools: Tools, *arguments: str) -> list[str]:
    return [tools.python, os.path.join(tools.here, "packdata.py"), *arguments]


def remove(prefix: str) -> None:
    for file in glob.glob(glob.escape(prefix) + "*"):
        os.remove(file)


def copy(data: str, to: str) -> None:
    for end in (".index", ""):
        shutil.copy(data + end, to + end)


def clone(repository: str, to: str) -> None:
    """Copies a repository, with hard links to its increments, which nobody changes."""
    shutil.rmtree(to, ignore_errors=True)
    shutil.copytree(repository, to,
                    copy_function=lambda old, new: (os.link if old.endswith("fsz") else shutil.copy2)(old, new))


def compare(data: str, result: str) -> None:
    filecmp.clear_cache()
    if not filecmp.cmp(data, result, shallow=False):
        raise Failed(f"{result} differs from {data}")


def stored(directory: str, pattern: str) -> int:
    return sum(path.stat().st_size for path in Path(directory).glob(pattern) if path.is_file())


def newest_full(repository: str) -> Any:
    """Returns the content of the last entry of a full backup."""
    entries = (json.loads(path.read_bytes()) for path in sorted(Path(repository, "log").iterdir(), reverse=True)
               if re.fullmatch(r"\d+-\d+", path.name))
    return next(entry["content"] for entry in entries if entry["kind"] == "full")


def packed(tools: Tools, source: str, mib: int) -> str:
    """Returns the generated site, continued until it has about so many MiB after a pack."""
    name, new = source + ".packed", source + ".new"
    if not os.path.exists(name):
        print(f"continuing the Data.fs until a pack leaves {mib} MiB", flush=True)
        copy(source, new)
        missing = mib * (1 - SURVIVING)
        while missing > mib * CHANGE:
            tools.grow(new, missing / SURVIVING)
            subprocess.run(zodb(tools, "pack", new), check=True)
            missing = mib - os.path.getsize(new) / 2**20
        for end in (".index", ""):
            os.rename(new + end, name + end)
        remove(new)
    return name


class Site:
    """The target is reached over SFTP, through a proxy that counts the bytes. peaks has the MiB of each command."""

    def __init__(self, tools: Tools, server: line.Server) -> None:
        self.tools, self.server = tools, server
        self.data, self.repository, self.target, self.standby = (
            tools.path(name) for name in ("Data.fs", "repository", "target", "standby.fs"))
        self.url = server.url(self.target) + "?patches=yes"
        self.zodbrepl = ["env", "-u", "SSH_AUTH_SOCK", "HOME=" + server.environment["HOME"], "TMPDIR=" + tools.work,
                         tools.zodbrepl]
        self.backup = ["backup", "--nice", "none", "-f", self.data, "-r", self.repository]
        self.watch = ["watch", "--from", self.target, "--data", self.standby]
        self.peaks: dict[str, float] = {}
        self.packs = 0
        for directory in (self.repository, self.target):
            os.mkdir(directory)

    def note(self, what: str, mib: float) -> None:
        self.peaks[what] = max(mib, self.peaks.get(what, 0))

    def run(self, *arguments: str, what: str = "") -> float:
        """Runs zodbrepl, and returns its seconds."""
        seconds, _, mib, _ = timed([*self.zodbrepl, *arguments], self.tools.scratch())
        self.note(what or arguments[0], mib)
        return float(seconds)

    def traffic(self, *arguments: str) -> int:
        """Runs zodbrepl, and returns the bytes of its SSH connections, in both directions."""
        before = self.server.line.passed
        self.run(*arguments)
        return int(self.server.line.passed - before)

    def zodb(self, *arguments: str) -> str:
        return str(timed(zodb(self.tools, *arguments), self.tools.scratch())[3])

    def ship(self) -> int:
        return self.traffic("ship", "-r", self.repository, "--target", self.url)

    def edit(self) -> None:
        """Commits the change of a day, and backs it up."""
        self.tools.grow(self.data, CHANGE * os.path.getsize(self.data) / 2**20)
        self.run(*self.backup, "--patches")

    def pack_quickly(self) -> None:
        """Packs with package fixtures, which collects no garbage."""
        timed([self.tools.increments, self.data, "pack"], self.tools.scratch())
        timed([self.tools.zodbrepl, "index", "-f", self.data], self.tools.scratch())

    def count_pack(self) -> None:
        """Fails unless the target has received one more pack, as a patch."""
        self.packs += 1
        full = newest_full(self.target)
        patch = full.get("patch", {})
        if (patch.get("patch_depth"), patch.get("stored_bytes")) != (self.packs, stored(self.target, full["file"])):
            raise Failed(f"pack {self.packs} was not sent as a patch: {full}")

    def follow(self) -> None:
        self.run(*self.watch, "--once")
        compare(self.data, self.standby)

    def recover(self, repository: str, data: str) -> float:
        """Returns the seconds of a recovery to a new file, which must equal data."""
        out = self.tools.path("recovered.fs")
        seconds = self.run("recover", "-r", repository, "-o", out)
        compare(data, out)
        remove(out)
        return seconds

    @contextmanager
    def running(self, what: str, *arguments: str) -> Iterator[None]:
        with subprocess.Popen([*self.zodbrepl, *arguments, "--log-level", "warn"], stdin=subprocess.DEVNULL,
                              stdout=subprocess.DEVNULL) as process:
            try:
                yield
                peak = re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{process.pid}/status").read_text())
                if not peak:
                    raise Failed(f"{what} ended with {process.wait()}")
                self.note(what, int(peak[1]) / 1024)
            finally:
                process.terminate()


@contextmanager
def new_site(tools: Tools, source: str) -> Iterator[Site]:
    if not line.sshd():
        raise Failed("sshd is missing: make bench-packs installs it")
    s3.empty(tools.work)
    server = line.Server(tools.path(), 0)
    try:
        site = Site(tools, server)
        copy(source, site.data)
        yield site
    finally:
        server.stop()
    shutil.rmtree(tools.work)


def next_second() -> None:
    """Increments are named by the second, so a backup that follows another at once may have to wait."""
    time.sleep(1 - time.time() % 1)


class Restic:
    """A compressed repository. sent has the bytes that each backup but the first has added."""

    def __init__(self, tools: Tools, data: str) -> None:
        self.tools, self.data, self.repository = tools, data, tools.path("restic")
        self.restic = ["env", "RESTIC_PASSWORD=bench", "restic", "-r", self.repository, "--compression", "auto",
                       "--cache-dir", tools.path("restic-cache")]
        self.backup = Contender([*self.restic, "backup", data])
        self.sent: list[int] = []
        timed([*self.restic, "init", "--repository-version", "2"], tools.scratch())
        timed(self.backup.argv, tools.scratch())

    def send(self) -> None:
        before = stored(self.repository, "**/*")
        self.backup.run(self.tools.scratch())
        self.sent.append(stored(self.repository, "**/*") - before)

    def restore_and_remove(self) -> Contender:
        out = self.tools.path("restored")
        restore = Contender([*self.restic, "restore", "latest", "--target", out])
        restore.run(self.tools.scratch())
        compare(self.data, out + self.data)
        for directory in (out, self.repository):
            shutil.rmtree(directory)
        return restore


def rsync(tools: Tools, data: str, to: str, *options: str) -> tuple[int, float]:
    """Updates a copy by compressed delta transfer. Returns the bytes in both directions, and the seconds."""
    seconds, _, _, out = timed(["rsync", "--no-whole-file", "--compress", "--ignore-times", "--stats", "--no-h",
                                *options, data, to], tools.scratch())
    compare(data, to)
    sent, received = re.findall(r"Total bytes \w+: (\d+)", out)
    return int(sent) + int(received), seconds
