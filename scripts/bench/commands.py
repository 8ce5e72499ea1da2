"""The rows of make bench: zodbrepl's commands against repozo's, and what the machine leaves no way around."""

import glob
import os
import shutil

import replay
from measure import Contender, Goal, in_turns, show, timed

CHANGE = 10  # MiB, of the delta; less for a small file
SMALL = 20000  # increments of the long chain: ten weeks, with a backup every five minutes

OPEN_WITHOUT_INDEX = "import sys; from ZODB.FileStorage import FileStorage; FileStorage(sys.argv[1], read_only=True)"


# For each codec, how many times as fast as repozo a full backup is to be; verify and recover, with SHA instructions
# and without; and the share of repozo's size.
FULL_GOALS = {"gzip": 10, "zstd": 18, "none": 1.7}
READ_GOALS = {"verify": {"gzip": 4.5, "zstd": 7, "none": 3}, "recover": {"gzip": 4, "zstd": 6, "none": 2.5}}
GOALS_WITHOUT_SHA = {"gzip": 2.5, "zstd": 2.5, "none": 2}
SIZE_GOALS = {"gzip": 1.06, "zstd": 0.80}


def has_sha():
    with open("/proc/cpuinfo") as f:
        return bool({"sha_ni", "sha2"} & set(f.read().split()))


def cores():
    return len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count()


def peer(codec):
    """The repository of repozo with which one of a codec is compared."""
    return "repozo-plain" if codec == "none" else "repozo"


def rows(tools, data, runs, table):
    """Measures everything; returns (name, seconds, MiB) of zodbrepl's rows. Without a table it runs alone."""
    bench = Rows(tools, data, runs, table, ("gzip", "none"))
    for step in (bench.begin, bench.fulls, bench.verify, bench.recover, bench.index, bench.nothing_changed,
                 bench.delta, bench.replay, bench.small_increments):
        step()
    return bench.results


def zstd_rows(tools, data, runs, table):
    """The rows whose data must not repeat itself: zstd would find that."""
    bench = Rows(tools, data, runs, table, ("zstd",))
    for step in (bench.begin, bench.fulls, bench.verify, bench.recover):
        step()
    return bench.results


class Rows:
    def __init__(self, tools, data, runs, table, codecs):
        self.tools, self.data, self.runs, self.table, self.codecs = tools, data, runs, table, codecs
        self.alone = table is None
        self.results = []
        self.steps = {}  # what pure() made
        self.change = min(CHANGE, max(1, os.path.getsize(data) >> 22))

    # what the rows are made of

    def path(self, *names):
        return self.tools.path(*names)

    def fresh(self, name):
        shutil.rmtree(self.path(name), ignore_errors=True)
        os.makedirs(self.path(name))

    def remove(self, *names):
        for name in names:
            for file in glob.glob(self.path(name)):
                os.remove(file)

    def clone(self, name, to):
        """A copy of a repository that shares the bytes of its increments, which nobody changes."""
        def copy(old, new):
            share = ".fs" in os.path.basename(old) or ".deltafs" in os.path.basename(old)
            (os.link if share else shutil.copy)(old, new)

        shutil.rmtree(self.path(to), ignore_errors=True)
        shutil.copytree(self.path(name), self.path(to), copy_function=copy)

    def stored(self, name):
        return sum(e.stat().st_size for e in os.scandir(self.path(name)) if ".fs" in e.name or ".deltafs" in e.name)

    def ours(self, *arguments, before=lambda: None):
        return Contender([self.tools.zodbrepl, *arguments], before)

    def backup(self, *arguments, before=lambda: None):
        """Not standing back: that is of the other work on this machine, which is not what is measured."""
        return self.ours("backup", "--nice", "none", "--no-blobs", *arguments, before=before)

    def repozo(self, *arguments, before=lambda: None):
        return None if self.alone else Contender([self.tools.repozo, *arguments], before)

    def shell(self, script, *arguments, before=lambda: None):
        return None if self.alone else Contender(["sh", "-ec", script, "sh", *arguments], before)

    def copy(self):
        return self.shell('cp "$1" "$2"; sync "$2"', self.data, self.path("copy"), before=lambda: self.remove("copy"))

    def pure(self, *step, to=()):
        """A step of the work without zodbrepl."""
        if not self.alone:
            self.steps[step] = Contender([self.tools.limit, *step, self.data, *to], read=float)
        return self.steps.get(step)

    def packing(self, codec, share=1):
        """A limit, (name, seconds): md5 is one stream; md5 and compression must be done on all cores together."""
        if self.alone:
            return "", 0
        md5, coding = self.steps["md5",].median, self.steps["encode", codec].median
        name = "md5 and packing, %d cores" % cores()
        one, all_of_them = ("md5", md5 * share), (name, (md5 + coding) / cores() * share)
        return max(one, all_of_them, key=lambda limit: limit[1])

    def unpacking(self, step, codec, share=1):
        """A limit, (name, seconds): all cores must unpack and compute SHA-256, and to recover they must write."""
        if self.alone:
            return "", 0
        names = {"verify": "unpack, SHA-256", "recover": "unpack, SHA-256, write"}
        return "%s, %d cores" % (names[step], cores()), self.steps[step, codec].median * share

    def changed(self):
        """What a delta has of all bytes."""
        return (self.change << 20) / os.path.getsize(self.data)

    def read(self):
        return self.shell('dd if="$1" of=/dev/null bs=512k 2>/dev/null', self.data)

    def run(self, *contenders, often=1):
        """often is for what is so short that a few runs do not tell much."""
        in_turns(often * self.runs, [c for c in contenders if c], self.tools.scratch())

    def row(self, what, ours, theirs=None, goal=None, *limits, **keywords):
        """limits are (name, seconds or a contender): the largest of them is the limit."""
        self.results.append((what, ours.median, ours.memory))
        if self.table:
            floors = [(name, getattr(limit, "median", limit)) for name, limit in limits]
            self.table.row(what, ours, theirs, goal, max(floors, key=lambda f: f[1], default=("", None)), **keywords)

    # the rows

    def begin(self):
        with open(self.data, "rb") as f: # into the page cache
            while f.read(1 << 20):
                pass
        if self.table:
            print("Data.fs of %.0f MiB" % (os.path.getsize(self.data) / 2**20))
            self.table.head()

    def fulls(self):
        md5 = self.pure("md5")
        for codec in self.codecs:
            ours = self.backup("--full", "--codec", codec, "-f", self.data, "-r", self.path(codec),
                               before=lambda: self.fresh(codec))
            theirs = self.repozo("-BF" if codec == "none" else "-BFz", "-f", self.data, "-r", self.path(peer(codec)),
                                 before=lambda: self.fresh(peer(codec)))
            what, goal = "full backup, " + codec, Goal.times(FULL_GOALS[codec])
            if codec == "none":
                copy = self.copy()
                self.run(ours, theirs, copy, md5)
                self.remove("copy")
                self.row(what, ours, theirs, goal, ("cp+sync", copy), ("md5", md5))
                continue
            self.run(ours, theirs, self.pure("encode", codec), md5)
            self.row(what, ours, theirs, goal, self.packing(codec))
            if self.table:
                self.table.size("stored, " + codec, self.stored(codec), self.stored("repozo"),
                                Goal.share(SIZE_GOALS[codec]))

    def read_rows(self, step, codec, what, ours, theirs, *more, to=()):
        """The row of verify or recover, and on a processor with SHA instructions another one without them."""
        without = None
        if has_sha() and not self.alone:
            without = Contender(["env", "GODEBUG=cpu.sha=off", *ours.argv], ours.before)
        self.run(ours, without, theirs, self.pure(step, codec, to=to), *(limit for _, limit in more))
        goal = READ_GOALS[step][codec] if has_sha() else GOALS_WITHOUT_SHA[codec]
        self.row(what, ours, theirs, Goal.times(goal), self.unpacking(step, codec), *more)
        if without:
            self.table.row("%s, %s; without SHA" % (step, codec), without, theirs,
                           Goal.times(GOALS_WITHOUT_SHA[codec]))

    def verify(self):
        for codec in self.codecs:
            self.read_rows("verify", codec, "verify, " + codec, self.ours("verify", "-r", self.path(codec)),
                           self.repozo("-V", "-r", self.path(peer(codec))))

    def recover(self):
        def clean():
            self.remove("out.fs*")

        for codec in self.codecs:
            ours = self.ours("recover", "--no-blobs", "-r", self.path(codec), "-o", self.path("out.fs"), before=clean)
            theirs = self.repozo("-Rw", "-r", self.path(peer(codec)), "-o", self.path("out.fs"), before=clean)
            self.read_rows("recover", codec, "recover, %s; verified, index" % codec, ours, theirs,
                           ("cp+sync", self.copy()), to=[self.path("pure")])
            self.remove("out.fs*", "copy")
        for name in ("none", "repozo-plain", "zstd"):
            shutil.rmtree(self.path(name), ignore_errors=True)

    def index(self):
        index = self.data + ".index"

        def without():
            if os.path.exists(index):
                os.remove(index)

        ours = self.ours("index", "-f", self.data, before=without)
        theirs = None if self.alone else Contender([self.tools.python, "-c", OPEN_WITHOUT_INDEX, self.data], without)
        read = self.read()
        self.run(ours, theirs, read, often=3)
        limit = "dd, %d cores" % cores(), read.median / cores() if read else 0
        self.row("index from scratch; FileStorage", ours, theirs, Goal.times(10), limit)
        without()
        timed([self.tools.zodbrepl, "index", "-f", self.data], self.tools.scratch())
        check = self.ours("check-fs", "-f", self.data)
        fstest = None if self.alone else Contender([self.tools.python, "-m", "ZODB.scripts.fstest", self.data])
        self.run(check, fstest, often=3)
        self.row("structure check; fstest", check, fstest, Goal.times(10), limit)

    def backups(self):
        """A backup of what is new, on both sides."""
        timed(self.backup("-f", self.data, "-r", self.path("gzip")).argv, self.tools.scratch())
        if not self.alone:
            timed([self.tools.repozo, "-BzQ", "-f", self.data, "-r", self.path("repozo")], self.tools.scratch())

    def nothing_changed(self):
        self.tools.edit(self.data, 0.1)
        self.backups()
        ours = self.backup("-f", self.data, "-r", self.path("gzip"))
        quick, usual = (self.repozo(o, "-f", self.data, "-r", self.path("repozo")) for o in ("-BzQ", "-Bz"))
        start = None if self.alone else self.ours("version")
        self.run(ours, quick, start, often=5)
        self.run(usual)
        self.results.append(("nothing changed", ours.median, ours.memory))
        if self.table:
            limit = "starting a process", start.median
            self.table.row("nothing changed; -Q after a small delta", ours, quick, Goal.times(50), limit)
            self.table.row("nothing changed; default", ours, usual, Goal.times(500), limit)
            self.table.row("nothing changed, time", ours, None, Goal.below(0.010), limit)

    def delta(self):
        self.tools.edit(self.data, self.change)
        self.clone("gzip", "before")
        # In the same place each time: the first run in a new one proves that it can create names exclusively.
        ours = self.backup("-f", self.data, "-r", self.path("gzip"), before=lambda: self.clone("before", "gzip"))
        quick, usual = (self.repozo(o, "-f", self.data, "-r", self.path("theirs-delta"),
                                    before=lambda: self.clone("repozo", "theirs-delta"))
                        for o in ("-BzQ", "-Bz"))
        self.run(ours, quick, often=3)
        self.run(usual)
        limit = self.packing("gzip", self.changed())
        self.results.append(("%d MiB changed, gzip" % self.change, ours.median, ours.memory))
        if self.table:
            self.table.row("%d MiB changed, gzip; -Q" % self.change, ours, quick, Goal.times(8), limit)
            self.table.row("%d MiB changed, gzip; default" % self.change, ours, usual, Goal.times(100), limit)
        for name in ("before", "theirs-delta", "repozo"):
            shutil.rmtree(self.path(name), ignore_errors=True)

    def replay(self):
        """Deltas come one by one to a standby that follows, of either codec."""
        codecs, often = ("gzip", "zstd"), 3

        def back_up():
            for codec in codecs:
                timed(self.backup("--codec", codec, "-f", self.data, "-r", self.path(codec)).argv,
                      self.tools.scratch())

        self.fresh("zstd")
        self.run(self.pure("verify", "zstd"))
        back_up()
        standbys = {codec: replay.Standby(self.tools, self.path(codec), self.path("standby.fs")) for codec in codecs}
        for _ in range(often * self.runs):
            self.tools.edit(self.data, self.change)
            back_up()
            for standby in standbys.values():
                standby.hide_newest()
        for codec, standby in standbys.items():
            write = replay.Write(self.path("copy"), self.change)
            with standby:
                self.run(standby, write, often=often)
            self.remove("standby.fs*", "copy")
            what = "replay of %d MiB on a standby, %s" % (self.change, codec)
            self.results.append((what, standby.median, standby.memory))
            if self.table:
                three = Goal("<= 3 x write", lambda ours, theirs: ours <= 3 * write.median)
                check = self.unpacking("verify", codec, self.changed())[1]
                limit = "%s of that and write+fsync" % show(check), check + write.median
                self.table.row(what, standby, None, three, limit, memory_goal=None)

    def small_increments(self):
        """One long chain, as cron makes it of a quiet database. Its growth is the table of long histories."""
        if self.alone:
            return
        repository, count = self.path("small"), "%d increments of 5 KB" % SMALL
        timed([self.tools.increments, self.path("small.fs"), repository, str(SMALL)], self.tools.scratch())
        out = "-r", repository, "-o", self.path("out.fs")
        recover = [make(*words, before=lambda: self.remove("out.fs*"))
                   for make, words in ((self.ours, ("recover", *out)), (self.repozo, ("-R", *out)))]
        verify = self.ours("verify", "-r", repository), self.repozo("-V", "-r", repository)
        status = self.ours("status", "--data", self.path("small.fs"), "-r", repository)
        self.run(*recover, *verify, status)
        self.row("recover, " + count, *recover, Goal.times(1.5))
        self.row("verify, " + count, *verify, Goal.times(1))
        self.row("status, " + count, status, None, Goal.below(.2))
