"""Measure what idle sites cost on one host: processor time, memory, threads and inotify instances.

Usage: sites.py ZODBREPL [SECONDS]

Each site is added with init, has a directory as its target, and runs the service. All have the same user, because the
limit on inotify instances is per user. The exit code is 1 if a cost grows faster than the number of sites, or if the
sites exceed Debian's limit.
"""

import os
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

DATA = Path(__file__).resolve().parents[2] / "fixtures/data/plain.fs"
FEW, MANY = 10, 50
DEBIAN_INOTIFY_INSTANCES = 128
NOISE = 1.5  # by which the cost of a site may vary between two measurements


def family(pid: int) -> Iterator[Path]:
    """Yield the directories in /proc of a process and its descendants."""
    process = Path(f"/proc/{pid}")
    yield process
    for children in process.glob("task/*/children"):
        for child in children.read_text().split():
            yield from family(int(child))


def seconds_of(process: Path) -> float:
    return sum(int(stat.read_text().split()[0]) for stat in process.glob("task/*/schedstat")) / 1e9


def mib_of(process: Path) -> float:
    """Return the proportional set size, which counts the shared program once for all processes."""
    lines = (process / "smaps_rollup").read_text().splitlines()
    return next(int(line.split()[1]) for line in lines if line.startswith("Pss:")) / 1024


def inotify_instances_of(process: Path) -> int:
    count = 0
    for descriptor in process.glob("fd/*"):
        with suppress(FileNotFoundError):
            count += os.readlink(descriptor) == "anon_inode:inotify"
    return count


class Host:
    def __init__(self, binary: str, work: Path) -> None:
        self.binary = binary
        self.work = work
        self.services: list[subprocess.Popen[bytes]] = []
        self.env = {
            "PATH": os.environ["PATH"],
            "HOME": str(work),
            "ZODBREPL_CONFIG": str(work / "etc/zodbrepl.yaml"),
            "ZODBREPL_NOTIFY": "true",  # with an alert, the service does the work of check each minute
            "AWS_EC2_METADATA_DISABLED": "true",
        }

    def run(self, *words: str) -> None:
        subprocess.run([self.binary, *words], env=self.env, check=True, stdout=subprocess.DEVNULL)

    def add_site(self) -> None:
        name = f"site{len(self.services)}"
        site = self.work / name
        (site / "target").mkdir(parents=True)
        shutil.copy(DATA, site / "Data.fs")
        (site / "zeo.conf").write_text(f"<filestorage 1>\npath {site}/Data.fs\n</filestorage>\n")
        self.run("init", f"{site}/zeo.conf", "--storage", name, "-r", f"{site}/repo", "--target", f"{site}/target")
        for command in "backup", "verify", "drill":  # so that no weekly job is due
            self.run(command, "--storage", name)
        self.services.append(subprocess.Popen([self.binary, "run", "--storage", name], env=self.env))

    def measure(self, seconds: float) -> dict[str, float]:
        time.sleep(15)  # the services start their jobs
        processes = [process for service in self.services for process in family(service.pid)]
        before = sum(map(seconds_of, processes))
        time.sleep(seconds)
        costs = {
            "% of a core": (sum(map(seconds_of, processes)) - before) / seconds * 100,
            "MiB": sum(map(mib_of, processes)),
            "threads": sum(len(list(process.glob("task/*"))) for process in processes),
            "inotify instances": sum(map(inotify_instances_of, processes)),
        }
        began = time.monotonic()
        self.run("status")
        return costs | {"seconds for status": time.monotonic() - began}

    def stop(self) -> None:
        for service in self.services:
            service.terminate()
        for service in self.services:
            service.wait()


def main(binary: str, seconds: str = "120") -> int:
    costs: dict[int, dict[str, float]] = {}
    with tempfile.TemporaryDirectory() as work:
        host = Host(os.path.abspath(binary), Path(work))
        try:
            for count in FEW, MANY:
                while len(host.services) < count:
                    host.add_site()
                costs[count] = host.measure(float(seconds))
        finally:
            host.stop()

    is_too_much = costs[MANY]["inotify instances"] > DEBIAN_INOTIFY_INSTANCES
    print(f"{'sites':20} {FEW:8} {MANY:8}")
    for name, many in costs[MANY].items():
        grows_faster = many / MANY > costs[FEW][name] / FEW * NOISE
        print(f"{name:20} {costs[FEW][name]:8.2f} {many:8.2f}", "grows faster than the sites" if grows_faster else "")
        is_too_much = is_too_much or grows_faster
    return int(is_too_much)


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
