"""How long a commit takes from the client's acknowledgement to the standby, and what it costs the client.

Clients commit to a real ZEO server. A commit has arrived when the standby's state says so, which is behind its fsync.
Master and standby are on this machine, and share its disk, but for the first table.

    live.py client SOCKET SECONDS WRITERS PACE [BLOBS]      prints as JSON for each commit its tid, duration and end,
                                                            and the bytes of all blobs
"""

import glob
import json
import os
import shutil
import subprocess
import sys
import tempfile
import threading
import time

import latency
import line
from latency import percentile
from measure import Failed

SECONDS = 12
PATIENCE = 30  # seconds
BLOB = 20_000  # bytes, in each transaction when there are blobs
SOME, MANY = (1, 0.1), (8, 0.16)  # writers, and the seconds between two commits of each: 10 and 50 commits a second
FEW = (1, 1)
NEAR, FAR = 0, 0.02  # seconds each way, over SFTP
ROWS = ((FEW, None, False), (SOME, None, False), (MANY, None, False), (MANY, None, True),
        (MANY, NEAR, False), (MANY, FAR, False), (FEW, FAR, True), (MANY, FAR, True))


def estimate(runs):
    return (runs * 4 + len(ROWS) + 2) * (SECONDS + 6) + 20


def client(address, duration, writers, pace, blobs=None):
    import transaction
    import ZODB
    from persistent.mapping import PersistentMapping
    from ZEO.ClientStorage import ClientStorage
    from ZODB.blob import Blob

    storage = ClientStorage(address, wait_timeout=60, blob_dir=blobs, shared_blob_dir=bool(blobs))
    db = ZODB.DB(storage, pool_size=writers + 1)
    with db.transaction() as connection:
        connection.root()["live"] = PersistentMapping({n: PersistentMapping() for n in range(writers)})
    commits = []

    def write(n):
        manager = transaction.TransactionManager()
        mine = db.open(manager).root()["live"][n]
        until = time.time() + duration
        while (began := time.time()) < until:
            mine["text"] = "%f of some bytes " % began * 20
            if blobs:
                mine["blob"] = Blob(os.urandom(BLOB))
            manager.commit()
            done = time.time()
            commits.append((mine._p_serial.hex(), done - began, done))
            time.sleep(max(0, pace - (done - began)))

    threads = [threading.Thread(target=write, args=(n,)) for n in range(writers)]
    for t in threads:
        t.start()
    for t in threads:
        t.join()
    print(json.dumps((commits, len(commits) * BLOB if blobs else 0)), flush=True)
    os._exit(0)


class Arrivals(threading.Thread):
    """Notes when a standby had which transaction. newest returns the tid of its last one, None for none."""

    def __init__(self, path, newest):
        super().__init__(daemon=True)
        self.path, self.newest, self.seen, self.ended = path, newest, [], threading.Event()
        self.start()

    def run(self):
        before = None
        while not self.ended.wait(0.001):
            try:
                now = os.stat(self.path)
                if (now.st_ino, now.st_mtime_ns) == before:
                    continue
                before = now.st_ino, now.st_mtime_ns
                if tid := self.newest(self.path):
                    self.seen.append((tid, time.time()))
            except (OSError, KeyError, ValueError):
                pass  # it is being made

    def ways(self, commits):
        """The seconds that each commit took from its acknowledgement."""
        last, until = max(tid for tid, _, _ in commits), time.monotonic() + PATIENCE
        while time.monotonic() < until and not (self.seen and self.seen[-1][0] >= last):
            time.sleep(0.01)
        self.ended.set()
        self.join()
        ways, n = [], 0
        for tid, _, done in sorted(commits):
            while n < len(self.seen) and self.seen[n][0] < tid:
                n += 1
            if n == len(self.seen):
                raise Failed("the commit %s never arrived" % tid)
            ways.append(max(0, self.seen[n][1] - done))
        return ways


def applied(state):
    with open(state) as f:
        return json.load(f)["applied"]["last_tid"]


class Site:
    """A ZEO server and the processes that bring its commits to a standby."""

    def __init__(self, tools, blobs=False):
        shutil.rmtree(tools.work, ignore_errors=True)
        for name in ("master", "standby", "repository", "target"):
            os.makedirs(tools.path(name))
        self.tools, self.running, self.environment = tools, [], None
        self.data, self.standby = tools.path("master/Data.fs"), tools.path("standby/Data.fs")
        self.blobs = tools.path("master/blobs") if blobs else None
        self.log = open(tools.path("log"), "w+")
        self.server = latency.Server(tools, self.data, self.blobs)

    def start(self, *argv):
        self.running.append(subprocess.Popen([self.tools.zodbrepl, *argv], stdin=subprocess.DEVNULL, stdout=self.log,
                                             stderr=self.log, env=self.environment))

    def backup(self, target):
        self.start("backup", "--live", "-f", self.data, "-r", self.tools.path("repository"), "--target", target,
                   *(["--blobs", self.blobs] if self.blobs else []))
        time.sleep(1)

    def watch(self):
        self.start("watch", "--from", self.tools.path("target"), "--data", self.standby, "--interval", "1s",
                   *(["--blobs", self.tools.path("standby/blobs")] if self.blobs else []))
        until = time.monotonic() + PATIENCE
        while not os.path.exists(self.standby):
            if time.monotonic() > until:
                raise self.failed("the standby has not begun")
            time.sleep(0.1)
        time.sleep(1)

    def commit(self, load, duration=SECONDS):
        """Returns the commits, and how many bytes they were."""
        writers, pace = load
        before = os.path.getsize(self.data)
        out = subprocess.run([self.tools.python, __file__, "client", self.server.address, str(duration), str(writers),
                              str(pace), *([self.blobs] if self.blobs else [])],
                             stdout=subprocess.PIPE, check=True, text=True).stdout
        commits, blobs = json.loads(out)
        return commits[writers:], os.path.getsize(self.data) - before + blobs  # the first ones are a new journal's

    def cpu(self):
        """The seconds of processor time that each of zodbrepl's processes has taken."""
        took = []
        for process in self.running:
            threads = 0
            for path in glob.glob("/proc/%d/task/*/schedstat" % process.pid):
                with open(path) as f:
                    threads += int(f.read().split()[0]) / 1e9
            took.append(threads)
        return took

    def stop(self):
        for process in self.running:
            process.terminate()
        for process in self.running:
            process.wait()
        self.server.stop()

    def failed(self, why):
        self.log.seek(0)
        return Failed("%s:\n%s" % (why, self.log.read()[-2000:]))


def ms(values, *of):
    return ", ".join("%.3g" % (percentile(values, n) * 1000) for n in of)


def name(load):
    writers, pace = load
    return "%d writer%s, %.0f a second" % (writers, "s" if writers > 1 else "", writers / pace)


def cost(tools, runs):
    """Commits with and without a live backup. The target is on no disk of the master, when there is a tmpfs."""
    print("%-28s%20s%22s   ms; median, p99" % ("commits on the master", "alone", "beside a live backup"))
    for load in (SOME, MANY):
        took = {False: [], True: []}
        for n in range(2 * runs):
            live = n % 4 in (1, 2)
            site = Site(tools)
            with tempfile.TemporaryDirectory(dir="/dev/shm" if os.path.isdir("/dev/shm") else tools.work) as target:
                try:
                    if live:
                        site.backup(target)
                    commits, _ = site.commit(load)
                finally:
                    site.stop()
            took[live] += [t for _, t, _ in commits]
        print("%-28s%20s%22s" % (name(load), ms(took[False], 50, 99), ms(took[True], 50, 99)), flush=True)


def way(tools, load, delay, blobs):
    """One row: from the acknowledgement to the standby."""
    place = "a directory" if delay is None else "SFTP, %d ms each way" % (delay * 1000)
    what = "%s, %s%s" % (name(load), place, ", blobs" if blobs else "")
    if delay is not None and not line.sshd():
        return row(what, "no sshd here")
    site, far = Site(tools, blobs), None
    try:
        target = tools.path("target")
        if delay is not None:
            far = line.Server(tools.path(), delay)
            site.environment, target = far.environment, far.url(target)
        if blobs:
            site.commit(FEW, 0.1)  # as every site, it has some
        site.backup(target)
        site.watch()
        time.sleep(100 * (delay or 0))  # the first shipment to a new target takes many round trips
        arrivals = Arrivals(site.standby + ".zodbrepl", applied)
        before, passed = site.cpu(), far.line.passed if far else 0
        commits, size = site.commit(load)
        busy = [(after - was) / SECONDS * 100 for after, was in zip(site.cpu(), before)]
        try:
            ways = arrivals.ways(commits)
        except Failed as e:
            raise site.failed(e)
    finally:
        site.stop()
        if far:
            far.stop()
    row(what, ms(ways, 50, 99, 100),
        "%.2f" % ((far.line.passed - passed) / size) if far else "", "%.1f, %.1f" % tuple(busy))


def quiet(tools):
    """What the processes cost while nobody commits."""
    site = Site(tools)
    try:
        site.backup(tools.path("target"))
        site.watch()
        before = site.cpu()
        time.sleep(SECONDS)
        busy = [(after - was) / SECONDS * 100 for after, was in zip(site.cpu(), before)]
    finally:
        site.stop()
    row("nobody commits", "", "", "%.2f, %.2f" % tuple(busy))


def row(what, times, passed="", busy=""):
    print("%-58s%22s%14s%16s" % (what, times, passed, busy), flush=True)


def copied(path):
    """The tid of the last transaction in a copy of a Data.fs, of which a part may be missing."""
    with open(path, "rb") as f:
        f.seek(0, 2)
        end = f.tell()
        f.seek(end - 8)
        f.seek(end - 8 - int.from_bytes(f.read(8), "big"))
        return f.read(8).hex()


def rsync(tools):
    """What a loop of rsync --append does: it has no idea of transactions."""
    if not shutil.which("rsync"):
        return row("rsync --append in a loop", "no rsync here")
    site, ended = Site(tools), threading.Event()

    def copy():
        subprocess.run(["rsync", "--append", "--fsync", site.data, site.standby], check=True)

    def loop():
        while not ended.is_set():
            copy()

    copying = threading.Thread(target=loop)
    try:
        copying.start()
        arrivals = Arrivals(site.standby, copied)
        commits, _ = site.commit(MANY)
        ways = arrivals.ways(commits)
    finally:
        ended.set()
        copying.join()
        site.stop()
    copy()
    with open(site.data, "rb") as a, open(site.standby, "rb") as b:
        same = a.read() == b.read()
    row("rsync --append in a loop, %s" % name(MANY), ms(ways, 50, 99, 100))
    if not same:
        print("    and the copy is no Data.fs: it has transactions as they were before they were committed")


def cron(tools):
    """A backup each minute, reckoned from what one takes to the standby: a commit waits for it for up to a minute."""
    site, took = Site(tools), []
    try:
        backup = [tools.zodbrepl, "backup", "-f", site.data, "-r", tools.path("repository"), "--target",
                  tools.path("target")]
        subprocess.run(backup, check=True)
        site.watch()
        for _ in range(5):
            subprocess.run([tools.python, __file__, "client", site.server.address, "0.2", "1", "0.1"],
                           stdout=subprocess.DEVNULL, check=True)
            want, began = copied(site.data), time.time()
            subprocess.run(backup, check=True)
            while applied(site.standby + ".zodbrepl") != want:
                time.sleep(0.001)
            took.append(time.time() - began)
    finally:
        site.stop()
    one = percentile(took, 50)
    row("backup by cron each minute (reckoned: a run takes %.0f ms)" % (one * 1000),
        ", ".join("%.3g" % ((60 * part + one) * 1000) for part in (0.5, 0.99, 1)))


def table(tools, runs):
    cost(tools, runs)
    print()
    row("from there to the standby", "ms; median, p99, max", "line bytes", "processor %")
    row("", "", "per byte", "master, standby")
    for load, delay, blobs in ROWS:
        way(tools, load, delay, blobs)
    quiet(tools)
    rsync(tools)
    cron(tools)
    shutil.rmtree(tools.work)


if __name__ == "__main__":
    client(sys.argv[2], float(sys.argv[3]), int(sys.argv[4]), float(sys.argv[5]), *sys.argv[6:])
