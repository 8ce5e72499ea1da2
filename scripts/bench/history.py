"""How the cost of each command grows with the length of a history: a repository of many small increments in one chain.

Beside each number of zodbrepl is that of the program that does the same to the same files.
"""

import os
import shutil
import subprocess
import time

from measure import Contender, in_turns, show, timed

SHORT = 3  # times as many runs of what is so short that a few do not tell much


def estimate(counts, runs):
    """Seconds; most of them go into shipping and replaying everything once, with an fsync for every increment."""
    return sum(counts) * (0.003 + 0.0005 * runs) + 20 * len(counts)


class History:
    """A master, its repository with so many increments, a target and a standby."""

    def __init__(self, tools, count, runs):
        self.tools, self.runs, self.results = tools, runs, []
        self.data, self.repository, self.target = (tools.path(n) for n in ("Data.fs", "repository", "target"))
        os.makedirs(self.target)
        subprocess.run([tools.increments, self.data, self.repository, str(count)], check=True)

    def commit(self):
        subprocess.run([self.tools.increments, self.data], check=True)

    def commit_later(self):
        """In another second: repozo has no other names for its files."""
        time.sleep(1)
        self.commit()

    def ours(self, *arguments, before=lambda: None):
        return Contender([self.tools.zodbrepl, *arguments], before)

    def repozo(self, *arguments, before=lambda: None):
        return Contender([self.tools.repozo, *arguments], before)

    def fresh(self, name):
        """The path of a Data.fs in a directory of its own, and what makes that directory empty."""
        def empty():
            shutil.rmtree(self.tools.path(name), ignore_errors=True)
            os.makedirs(self.tools.path(name))
        return self.tools.path(name, "Data.fs"), empty

    def row(self, what, ours, other="", theirs=None, runs=0):
        in_turns(runs or self.runs, [c for c in (ours, theirs) if c and not c.seconds], self.tools.scratch())
        self.results.append((what, other, ours, theirs))

    def measure(self):
        often = SHORT * self.runs
        backup = "backup", "--nice", "none", "-f", self.data, "-r", self.repository
        ship = "ship", "-r", self.repository, "--target", self.target
        timed([self.tools.zodbrepl, *backup], self.tools.scratch())  # it notes that the directory is in order
        theirs = self.tools.path("theirs")
        shutil.copytree(self.repository, theirs, ignore=shutil.ignore_patterns("log", "hints", "*.lock"))
        self.row("backup, nothing new", self.ours(*backup), "repozo -BzQ",
                 self.repozo("-BzQ", "-f", self.data, "-r", theirs), often)
        self.row("backup of 5 KB", self.ours(*backup, before=self.commit), "repozo -BzQ",
                 self.repozo("-BzQ", "-f", self.data, "-r", theirs, before=self.commit_later), often)

        copy = self.tools.path("copy")
        self.row("ship everything", self.ours(*ship), "cp -r", Contender(["cp", "-r", self.repository, copy]), runs=1)
        self.row("ship, nothing new", self.ours(*ship), "cp -ru",
                 Contender(["cp", "-ru", self.repository + "/.", copy]), often)
        self.row("ship of 5 KB", self.ours(*ship, before=self.one_more(backup)), runs=often)

        recovered, empty_recovered = self.fresh("recovered")
        recover = self.ours("recover", "-r", self.target, "-o", recovered, before=empty_recovered)
        again, empty_again = self.fresh("again")
        self.row("recover", recover, "repozo -R",
                 self.repozo("-R", "-r", self.target, "-o", again, before=empty_again))
        standby, empty_standby = self.fresh("standby")
        self.row("watch --once from nothing",
                 self.ours("watch", "--once", "--from", self.target, "--data", standby, before=empty_standby),
                 "zodbrepl recover", recover, runs=1)
        self.row("list", self.ours("list", "-r", self.target))
        self.row("log", self.ours("log", "-r", self.target))
        self.row("verify", self.ours("verify", "-r", self.target), "repozo -V", self.repozo("-V", "-r", self.target))
        self.row("promote", self.ours("promote", "--data", standby, before=self.demote(standby)), runs=often)
        return self.results

    def one_more(self, backup):
        def run():
            self.commit()
            timed([self.tools.zodbrepl, *backup], self.tools.scratch())
        return run

    def demote(self, standby):
        """What makes a standby of the promoted node again, and takes the promotion out of the log."""
        log, state = os.path.join(self.target, "log"), standby + ".zodbrepl"
        entries = set(os.listdir(log))
        size = os.path.getsize(standby)
        shutil.copy(state, state + ".before")

        def run():
            shutil.copy(state + ".before", state)
            os.truncate(standby, size)  # the promotion has appended empty transactions
            for entry in set(os.listdir(log)) - entries:
                os.remove(os.path.join(log, entry))
        return run


def table(tools, counts, runs):
    results = {}
    for count in counts:
        shutil.rmtree(tools.work, ignore_errors=True)
        os.makedirs(tools.work)
        results[count] = History(tools, count, runs).measure()
        shutil.rmtree(tools.work)
    print("\nlong histories: a repository of increments of about 5 KB in one chain; seconds, peak MiB, seconds of the "
          "other;\ngrowth from the shortest to the longest")
    print("%-27s%-17s" % ("what", "the other") + "".join("%31s" % ("%d increments" % c) for c in counts) +
          "%9s" % "growth")
    print("-" * (44 + 31 * len(counts) + 9))
    for n, (what, other, _, _) in enumerate(results[counts[0]]):
        cells = ""
        for count in counts:
            _, _, ours, theirs = results[count][n]
            cells += "%12s%7.0f%12s" % (show(ours.median), ours.memory, show(theirs.median) if theirs else "")
        first, last = (results[c][n][2].median for c in (counts[0], counts[-1]))
        print("%-27s%-17s%s%9s" % (what, other, cells, "x%.1f" % (last / first)), flush=True)
