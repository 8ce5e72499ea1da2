"""Shipping to a bucket against rclone, encrypted against plain, and recovery from a bucket against a directory."""

import glob
import json
import os
import shutil
import statistics
import struct
import subprocess
import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import Protocol

import blobs
import live
import start
from measure import Contender, Failed, Goal, Table, in_turns, timed
from store import BUCKET, FAR, NEAR, PREFIX, Store, running

BEFORE_S3 = "780f9a3d"
SIZE, INCREMENTS, AUDITED = 1024, 1000, 200_000  # with fewer MiB, there are fewer blobs and increments in proportion
# As many requests at once as zodbrepl sends. With the default of 4, the delayed blobs would take five minutes.
RCLONE = ("copy", "--transfers", "64", "--checkers", "64", "--s3-upload-concurrency", "8", "--s3-no-check-bucket")
WAYS = {NEAR: "loopback", FAR: f"{FAR} ms"}

# The layout of a journal: see incremental/journal.
JOURNAL_HEADER, FRAME_HEAD, FRAME_BLOB, FRAME_HASH = 544, struct.Struct(">16x8sII5x"), 56, 32


class Tools(start.Tools, Protocol):
    """The part of bench.Tools that this table uses."""

    data: str
    delay: str
    python: str


def estimate(size: int, runs: int) -> float:
    return 60 + (320 + 540 * runs) * size / SIZE


def empty(directory: str) -> None:
    shutil.rmtree(directory, ignore_errors=True)
    os.makedirs(directory)


class PeerTable(Table):
    HEAD = (*Table.HEAD[:3], "peer", *Table.HEAD[4:])
    OVER = (*Table.OVER[:3], "", *Table.OVER[4:])

    def ratio(self, ours: float, theirs: float) -> str:
        return f"{ours / theirs:.2f}"


class Client(Contender):
    """A command whose result is checked after each run. The CPU time of the server is measured with it."""

    def __init__(self, store: Store, argv: list[str], before: Callable[[], None], check: Callable[[], None]) -> None:
        super().__init__(argv, before)
        self.store, self.check = store, check
        self.served: list[float] = []

    def run(self, scratch: str) -> None:
        before = self.store.cpu()
        super().run(scratch)
        self.served.append(self.store.cpu() - before)
        self.check()

    def limit(self) -> tuple[str, float]:
        return "the server's CPU time / cores", statistics.median(self.served) / len(os.sched_getaffinity(0))


def last_in_segment(path: str) -> str:
    """Returns the tid of the last transaction in a segment of a journal, or "" if there is none."""
    with open(path, "rb") as f:
        segment = f.read()
    at, tid = 0 if int(os.path.basename(path)) else JOURNAL_HEADER, b""
    while at < len(segment):
        tid, listed, payload = FRAME_HEAD.unpack_from(segment, at)
        at += FRAME_HEAD.size + listed * FRAME_BLOB + payload + FRAME_HASH
    return tid.hex()


class Segments(live.Arrivals):
    """Notes when each segment appears among the server's files."""

    def run(self) -> None:
        known: set[str] = set()
        while not self.ended.wait(0.005):
            for path in sorted(set(glob.glob("journal/*/" + "[0-9]" * 12, root_dir=self.path)) - known):
                known.add(path)
                self.seen.append((self.newest(os.path.join(self.path, path)), time.time()))


@dataclass
class Rows:
    tools: Tools
    store: Store
    table: Table
    runs: int

    def __post_init__(self) -> None:
        self.data, self.blobs, self.repository, self.keys, self.out = (
            self.tools.path(name) for name in ("Data.fs", "blobs", "repository", "keys", "out"))

    def run(self, *argv: str) -> None:
        timed(argv, self.tools.scratch())

    def begin(self) -> None:
        empty(self.tools.work)
        os.makedirs(self.repository)
        self.store.clear()

    def ship(self, url: str) -> list[str]:
        return [self.tools.zodbrepl, "ship", "-r", self.repository, "--target", url, "--key", "none"]

    def recover(self, source: str) -> list[str]:
        with_blobs = ["--blobs", f"{self.out}/blobs"] if os.path.exists(self.blobs) else []
        return [self.tools.zodbrepl, "recover", "-r", source, "-o", f"{self.out}/Data.fs", *with_blobs]

    def forget_target(self) -> None:
        """Makes the next shipment a first one."""
        self.store.clear()
        empty(f"{self.repository}/hints")

    def check_stored(self) -> None:
        for pattern in ("log", "blobs", "*.*fs*"):
            for name in glob.glob(pattern, root_dir=self.repository):
                self.run("diff", "-rq", "-x", "tmp", f"{self.repository}/{name}", f"{self.store.objects}/{name}")

    def check_recovered(self) -> None:
        self.run("cmp", self.data, f"{self.out}/Data.fs")
        if os.path.exists(self.blobs):
            self.run("diff", "-rq", f"{self.blobs}/0x00", f"{self.out}/blobs/0x00")
        shutil.rmtree(self.out)

    def check_encrypted(self) -> None:
        empty(self.out)
        self.run(*self.recover(f"{self.store.url(NEAR)}&key={self.keys}/recovery.key"))
        self.check_recovered()

    def first_copy(self, what: str, *options: str) -> None:
        store = self.store
        self.run(self.tools.zodbrepl, "backup", "--nice", "none", "-f", self.data, "-r", self.repository, *options)
        self.run(self.tools.zodbrepl, "keygen", "-o", self.keys)
        for delay, way in WAYS.items():
            rclone, plain, encrypted = (Client(store, argv, self.forget_target, check) for argv, check in (
                (store.rclone(delay, *RCLONE, self.repository, f":s3:{BUCKET}/{PREFIX}"), self.check_stored),
                (self.ship(store.url(delay)), self.check_stored),
                (self.ship(f"{store.url(delay)}&key={self.keys}/writer.key"), self.check_encrypted)))
            in_turns(self.runs, [rclone, plain, encrypted], self.tools.scratch())
            self.table.row(f"{what}, {way}; rclone", plain, rclone, Goal.share(1), plain.limit())
            self.table.row(f"{what}, {way}, encrypted; plain", encrypted, plain, Goal.share(1.15), encrypted.limit())

    def full(self, size: int) -> None:
        self.begin()
        self.run(self.tools.increments, self.data, str(size))
        self.first_copy(f"{size} MiB", "--codec", "none")

    def many_blobs(self, count: int) -> None:
        self.begin()
        self.run(self.tools.python, blobs.__file__, "add", self.data, self.blobs, str(count))
        self.first_copy(f"{count} blobs", "--blobs", self.blobs)

    def audit(self, count: int) -> None:
        """A whole round over the repository and a bucket, which gets the empty blobs as hard links."""
        self.begin()
        self.run(self.tools.python, "-c", f"import sys; sys.path.insert(0, {os.path.dirname(blobs.__file__)!r}); "
                 f"import blobs; blobs.BYTES = 1; blobs.add({self.data!r}, {self.blobs!r}, {count})")
        self.run(self.tools.zodbrepl, "backup", "-f", self.data, "-r", self.repository, "--blobs", self.blobs,
                 "--blob-link")
        ship = self.ship(self.store.url(NEAR))
        self.run(*ship, "--begin")
        self.run("cp", "-al", f"{self.repository}/blobs", self.store.objects)
        self.run(*ship)
        records = []
        for path in glob.glob(f"{self.repository}/hints/audit-*.present"):
            with open(path) as f:
                if json.load(f)["copy"] != self.blobs:  # only a backup audits the live blobs
                    records.append(path)

        def make_due() -> None:
            for record in records:
                with open(record, "w") as f:
                    json.dump({"due_at": "2001-01-01T00:00:00Z"}, f)

        def check() -> None:
            self.run("sh", "-c", 'grep -q good_since "$1" && grep -q good_since "$2"', "sh", *records)

        ours = Client(self.store, ship, make_due, check)
        rclone = Contender(self.store.rclone(NEAR, "check", "--size-only", "--one-way", f"{self.repository}/blobs",
                                             f":s3:{BUCKET}/{PREFIX}/blobs"))
        in_turns(self.runs, [ours, rclone], self.tools.scratch())
        self.table.row(f"audit of {count} blobs; rclone check", ours, rclone, None, ours.limit())

    def increments(self, count: int) -> None:
        self.begin()
        self.run(self.tools.increments, self.data, self.repository, str(count))
        ship = Client(self.store, self.ship(self.store.url(NEAR)), self.forget_target, self.check_stored)
        ship.run(self.tools.scratch())
        directory, near, far = (Client(self.store, self.recover(source), lambda: empty(self.out), self.check_recovered)
                                for source in (self.repository, self.store.url(NEAR), self.store.url(FAR)))
        in_turns(3 * self.runs, [directory, near, far], self.tools.scratch())
        self.table.row(f"recover {count}, {WAYS[NEAR]}; directory", near, directory, Goal.share(2), near.limit())
        self.table.row(f"recover {count}, {WAYS[FAR]}; directory", far, directory, None, far.limit())

    def commits(self, delay: int, seconds: float) -> None:
        self.store.clear()
        site = live.Site(self.tools)
        try:
            site.commit(live.SOME, 0.1)
            self.run(self.tools.zodbrepl, "backup", "-f", site.data, "-r", self.repository, "--target",
                     self.store.url(delay), "--key", "none")
            site.backup(self.store.url(delay))
            arrivals = Segments(self.store.objects, last_in_segment)
            commits, _ = site.commit(live.MANY, seconds)
            backup = Contender([])
            backup.seconds = arrivals.ways(commits)
            with open(f"/proc/{site.running[0].pid}/status") as f:
                backup.memory = next(int(line.split()[1]) >> 10 for line in f if line.startswith("VmHWM:"))
            empty(self.out)
            self.run(*self.recover(self.store.url(NEAR)))
            self.run("cmp", site.data, f"{self.out}/Data.fs")
        except Failed as e:
            raise site.failed(e) from e
        finally:
            site.stop()
        self.table.row(f"commit to bucket, {WAYS[delay]}", backup,
                       goal=Goal("max <= 1.5 s", lambda *_: max(backup.seconds) <= 1.5))


def start_up(tools: Tools, table: Table, runs: int, baseline: str | None) -> None:
    empty(tools.work)
    baseline = baseline or start.build_release(tools, BEFORE_S3)
    if baseline is None:
        print(f"start-up not measured: this checkout does not have the commit {BEFORE_S3}; use --baseline")
        return
    data = tools.path("Data.fs")
    subprocess.run([tools.increments, data, tools.path("first"), "10"], check=True)
    ours, theirs = start.idle_backups(tools, data, baseline)
    in_turns(5 * start.OFTEN * runs, [ours, theirs], tools.scratch())
    table.row("backup, nothing new; a build without S3", ours, theirs,
              Goal("<= +1 ms", lambda a, b: a - b <= 0.001))


def table(tools: Tools, size: int, runs: int, baseline: str | None) -> list[str]:
    """Prints the table, and returns the goals that were missed."""
    if not shutil.which("rclone"):
        return ["the table s3 was not measured: rclone is not installed"]
    version = subprocess.check_output(["rclone", "version"], text=True).splitlines()[0]
    print(f"to and from a bucket of versitygw; ratio: our time / the peer's\n{version} {' '.join(RCLONE)}")
    out, share = PeerTable(), min(1, size / SIZE)
    out.head()
    with running(os.path.join(tools.data, "buckets"), tools.delay) as store:
        rows = Rows(tools, store, out, runs)
        rows.full(size)
        rows.many_blobs(round(share * blobs.COUNT))
        rows.audit(round(share * AUDITED))
        rows.increments(round(share * INCREMENTS))
        for delay in WAYS:
            rows.commits(delay, max(3, share * live.SECONDS))
    start_up(tools, out, runs, baseline)
    shutil.rmtree(tools.work)
    return list(out.missed)
