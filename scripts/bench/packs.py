"""A month of daily packs that are sent as patches, against whole files, restic and rsync.

All rows come from one site. ZODB packs it for a week, and then once for each run of the live backup. The other days
only supply patches to recover through, so they have the packer of package fixtures, and the fastest gzip level for the
whole files, which no row reads.
"""

import os
import shutil
import subprocess
import sys
import time
from collections.abc import Callable
from statistics import median

import live
import packsite
from measure import MEMORY_GOAL, Failed, Goal, Table, show, spread
from packsite import Site, Tools, compare, newest_full, remove, rsync, stored

WEEK, MONTH = 7, 30
RATE = 10_000_000 / 8  # bytes a second
TIMEOUT = 900  # seconds
SAMPLE = 64  # MiB of the site that the table of memory repeats
SMALL_BLOCKS = "--block-size=512"  # a pack changes the header of each record, so only a block inside one can match


def estimate(size: int, runs: int) -> float:
    return 100 + (2400 + 150 * runs) * size / 1024


def estimate_memory(size: int) -> float:
    return 30 + 200 * size / 1024


def megabytes(size: float) -> str:
    return f"{size / 1e6:.3f} MB"


class Ratios(Table):
    HEAD = ("what", "zodbrepl", "min..max", "against", "", "ratio", "goal", "")
    OVER = ()
    WIDTHS = (42, 11, 15, 12, 42, 6, 8, 6)
    LEFT = (0, 2, 4, 6, 7)

    def compare(self, what: str, ours: list[float], theirs: float, against: str, goal: float = 0,
                unit: Callable[[float], str] = show) -> None:
        """goal is the largest ratio of ours to theirs; 0: the row has none."""
        value, limit = median(ours), Goal.share(goal)
        self.line((what, unit(value), spread(ours), unit(theirs), against, f"{value / theirs:.3f}",
                   *((limit.text, self.judge(what, limit, value, theirs)) if goal else ())))

    def memory(self, site: Site) -> None:
        for what, mib in sorted(site.peaks.items()):
            self.compare("memory, " + what, [mib], MEMORY_GOAL, "the limit", 1, "{:.0f} MiB".format)
        site.run("version")
        print(f"a peak of up to {site.peaks['version']:.0f} MiB may be that of the bench, which its children inherit")


def read_target(site: Site) -> None:
    """Runs the commands that read a target with a patch, for their memory."""
    site.run("verify", "-r", site.target)
    plain = site.tools.path("plain")
    os.mkdir(plain)
    site.run("ship", "-r", site.target, "--target", plain, what="ship from patches to whole files")
    name = newest_full(site.target)["file"]
    compare(os.path.join(site.repository, name), os.path.join(plain, name))
    shutil.rmtree(plain)


def moment(what: str, has_happened: Callable[[], bool]) -> float:
    until = time.monotonic() + TIMEOUT
    while not has_happened():
        if time.monotonic() > until:
            raise Failed(f"timed out waiting for {what}")
        time.sleep(0.02)
    return time.time()


class Month:
    """The site, and a twin that gets the same transactions and is never packed."""

    def __init__(self, site: Site, out: Ratios, runs: int) -> None:
        self.site, self.tools, self.out, self.runs = site, site.tools, out, runs
        self.twin, self.twin_repository, self.mirror, self.staging = (
            self.tools.path(name) for name in ("twin.fs", "twin", "mirror.fs", "staging.fs"))
        self.first_backup = site.run(*site.backup, "--patches")
        site.ship()
        for to in (self.twin, self.mirror):
            packsite.copy(site.data, to)
        os.mkdir(self.twin_repository)
        self.back_up_twin()
        self.restic = packsite.Restic(self.tools, site.data)

    def back_up_twin(self) -> None:
        self.site.run("backup", "--nice", "none", "-f", self.twin, "-r", self.twin_repository)

    def edit(self) -> None:
        if self.site.packs % 4 == 3:  # not each day, because it verifies a chain
            self.site.run("prune", "-r", self.site.repository, "--keep-last", "1")
        self.site.edit()
        self.site.zodb("follow", self.twin, self.site.data)
        self.back_up_twin()

    def backups(self, runs: int) -> tuple[list[float], list[float]]:
        """Returns the seconds of the backup after a pack with patches and without, and undoes each."""
        site, before = self.site, self.tools.path("before")
        seconds: dict[bool, list[float]] = {True: [], False: []}
        packsite.clone(site.repository, before)
        packsite.next_second()
        for n in range(2 * runs):
            has_patch = n % 4 in (1, 2)
            remove(os.path.join(site.repository, "hints", "target-"))  # it remembers that the target wants patches
            seconds[has_patch].append(site.run(*site.backup, *["--patches"] * has_patch))
            full = newest_full(site.repository)
            if full == newest_full(before) or ("patch" in full) != has_patch:
                raise Failed(f"not the backup that was to be measured: {full}")
            packsite.clone(before, site.repository)
        shutil.rmtree(before)
        return seconds[True], seconds[False]

    def backup_rows(self) -> float:
        """Returns the seconds of the backup after a pack without patches."""
        ours, whole = self.backups(self.runs)
        self.out.compare("backup after a pack", ours, median(whole), "without patches", 1.25)
        old, aside = self.site.data + ".old", self.tools.path("aside")
        os.rename(old, aside)
        ours, theirs = self.backups(1)
        os.rename(aside, old)
        self.out.compare("backup after a pack, no Data.fs.old", ours, median(theirs), "without patches", 1.25)
        return median(whole)

    def week(self) -> tuple[float, float]:
        """Returns the seconds of a backup without patches, and the bytes of the better peer for a day."""
        site, out, sent, backups, mirrored = self.site, self.out, 0, [], []
        for day in range(WEEK):
            print(f"day {day + 1} of {WEEK}", end="\r", file=sys.stderr, flush=True)
            self.edit()
            site.zodb("pack", site.data)
            if day == WEEK - 1:
                whole = self.backup_rows()
                shutil.copy(self.mirror, self.staging)
                tuned, _ = rsync(self.tools, site.data, self.staging, SMALL_BLOCKS)
                remove(self.staging)
            packsite.next_second()
            backups.append(site.run(*site.backup, "--patches"))
            sent += (today := site.ship())
            site.count_pack()
            self.restic.send()
            mirrored.append(rsync(self.tools, site.data, self.mirror))
            if day == 0:
                read_target(site)
        out.compare("  the seven of a week", backups, self.restic.backup.median, "restic backup")
        out.compare("", backups, median(seconds for _, seconds in mirrored), "rsync")
        best, other = sorted([(sum(self.restic.sent), "restic"), (sum(size for size, _ in mirrored), "rsync")])
        out.compare("bytes for a week of daily packs", [sent], *best, 1 / 50, megabytes)
        out.compare("", [sent], *other, unit=megabytes)
        out.compare("  its last day", [today], tuned, "rsync " + SMALL_BLOCKS, unit=megabytes)
        return whole, best[0] / WEEK

    def live_day(self) -> list[float]:
        """Returns the seconds from a commit after a pack to each step of its way."""
        site = self.site
        self.edit()
        site.ship()
        site.follow()
        chain, inode = newest_full(site.repository), os.stat(site.standby).st_ino

        def arrival(tid: str) -> float:
            return moment("a commit on the standby", lambda: live.applied(site.standby + ".zodbrepl") == tid)

        site.server.line.rate = RATE
        with (site.running("backup --live", *site.backup, "--live", "--target", site.url),
              site.running("watch", *site.watch, "--interval", "1s")):
            arrival(site.zodb("commit", site.data).split()[0])
            site.zodb("follow", self.twin, site.data)
            tid, began = site.zodb("pack-commit", site.data).split()
            steps = [moment("the full backup", lambda: newest_full(site.repository) != chain),
                     moment("the patch in the target", lambda: newest_full(site.target) != chain),
                     moment("the standby's rebuild", lambda: os.stat(site.standby).st_ino != inode), arrival(tid)]
        site.server.line.rate = None
        site.count_pack()
        compare(site.data, site.standby)
        return [step - float(began) for step in steps]

    def live_rows(self, whole: float, peer_bytes: float) -> None:
        days = [[0, *self.live_day()] for _ in range(min(self.runs, WEEK))]
        remove(self.site.standby)
        shutil.rmtree(os.path.join(self.site.target, "standby"))
        total = [day[-1] for day in days]
        self.out.compare("commit after a pack to standby, 10 Mbit/s", total, whole,
                         "local backup after a pack, without patches", 1.5)
        self.out.compare("", total, self.first_backup, "the first full backup")
        self.out.compare("", total, peer_bytes / RATE, "the better peer's bytes / that rate")
        for n, part in enumerate(("the master's backup", "the shipment", "the standby's rebuild", "the rest")):
            seconds = [day[n + 1] - day[n] for day in days]
            self.out.line(("  " + part, show(median(seconds)), spread(seconds)))

    def quick_pack(self) -> None:
        self.site.pack_quickly()
        self.site.run(*self.site.backup, "--patches", "--level", "1")
        self.site.ship()
        self.site.count_pack()

    def refresh_rows(self) -> None:
        site = self.site
        site.run(*site.backup, "--patches")
        site.ship()
        site.run("recover", "-r", site.target, "-o", self.staging)
        for what, has_commits, has_pack in (("no pack", False, False), ("across a patch", False, True),
                                            ("own commits", True, False), ("own commits and a patch", True, True)):
            before = stored(site.target, "*fsz")
            self.edit()
            if has_pack:
                self.quick_pack()
            site.ship()
            if has_commits:
                site.zodb("commit", self.staging)  # the size seeds the edits, which must not be those of the master
                self.tools.grow(self.staging, 0.1)
            shutil.copy(self.staging, self.mirror)
            read = site.traffic("recover", "-r", site.url, "-o", self.staging, *["--discard"] * has_commits)
            compare(site.data, self.staging)
            self.out.compare("refresh, " + what, [read], stored(site.target, "*fsz") - before, "the new increments",
                             1.1, megabytes)
            self.out.compare("", [read], rsync(self.tools, site.data, self.mirror)[0], "rsync", unit=megabytes)
        remove(self.staging)
        remove(self.mirror)

    def recovery_rows(self, restic: float) -> None:
        site = self.site
        while site.packs < MONTH:
            self.edit()
            self.quick_pack()
        ours, theirs = [], []
        for n in range(2 * self.runs):
            if n % 4 in (1, 2):
                ours.append(site.recover(site.target, site.data))
            else:
                theirs.append(site.recover(self.twin_repository, self.twin))
        self.out.compare(f"recovery through {site.packs} patches", ours, median(theirs),
                         "the first full backup and the same deltas", 1.5)
        self.out.compare("", ours, restic, "restic restore, after the week")
        site.follow()


def heading(site: Site) -> Ratios:
    print(f"a packed Data.fs of {os.path.getsize(site.data) >> 20} MiB, with {packsite.CHANGE:.0%} of change a day; "
          "ratio: zodbrepl / against")
    out = Ratios()
    out.head()
    return out


def table(tools: Tools, source: str, size: int, runs: int) -> list[str]:
    """Prints the table, and returns the goals that were missed."""
    for peer in (("restic", "version"), ("rsync", "--version")):
        if not shutil.which(peer[0]):
            raise Failed(f"{peer[0]} is missing: make bench-packs installs it")
        print(subprocess.check_output(peer, text=True).splitlines()[0])
    with packsite.new_site(tools, packsite.packed(tools, source, size)) as site:
        out = heading(site)
        month = Month(site, out, runs)
        whole, peer_bytes = month.week()
        restore = month.restic.restore_and_remove()
        month.live_rows(whole, peer_bytes)
        month.refresh_rows()
        month.recovery_rows(restore.median)
        out.memory(site)
    print(f"restic takes {month.restic.backup.memory:.0f} MiB to back up, and {restore.memory:.0f} MiB to restore\n"
          "ZODB packs for the week and the live backup, package fixtures afterwards\n"
          "bytes: zodbrepl's SSH connections and rsync's protocol in both directions; growth of restic's repository")
    return list(out.missed)


def memory_table(tools: Tools, source: str, size: int) -> list[str]:
    """Prints only the rows of memory, for one pack. The file repeats the objects of source, which is quick."""
    sample = packsite.packed(tools, source, min(size, SAMPLE))
    with packsite.new_site(tools, sample) as site:
        site.zodb("repeat", site.data, sample, str(size))
        out = heading(site)
        site.run(*site.backup, "--patches")
        site.edit()
        site.ship()
        site.follow()
        site.pack_quickly()
        before = tools.path("before")
        packsite.clone(site.repository, before)
        site.run(*site.backup, "--patches")
        packsite.clone(before, site.repository)
        os.remove(site.data + ".old")
        site.run(*site.backup, "--patches", what="backup, no Data.fs.old")
        site.ship()
        site.count_pack()
        site.follow()
        remove(site.standby)
        site.recover(site.target, site.data)
        read_target(site)
        out.memory(site)
    return list(out.missed)
