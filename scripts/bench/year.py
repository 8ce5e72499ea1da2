"""The rows about a year of backups, one each minute in weekly chains, against a repository of one chain."""

import glob
import os
import shutil
import signal
import socket
import subprocess
import time
import urllib.request

import start
from measure import Contender, Failed, Goal, Table, in_turns

WEEK = 7 * 24 * 60


def estimate(count: int) -> float:
    """Seconds; most of them go into writing the repository."""
    return 10 + count / 1500


def page(zodbrepl: str, data: str, repository: str) -> Contender:
    """Measures serve from its start until its page has the chains."""
    with socket.socket() as free:
        free.bind(("127.0.0.1", 0))
        address = f"127.0.0.1:{free.getsockname()[1]}"
    measured = Contender([zodbrepl, "serve", "-f", data, "-r", repository, "--http", address])
    began = time.perf_counter()
    server = subprocess.Popen(measured.argv, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    direct, text = urllib.request.build_opener(urllib.request.ProxyHandler({})), b""
    while b" increments since " not in text:
        if server.poll() is not None or time.perf_counter() > began + 600:
            server.kill()
            raise Failed("the page shows no chains")
        try:
            text = direct.open(f"http://{address}/", timeout=600).read()
        except OSError:
            pass
        time.sleep(0.05)
    measured.seconds.append(time.perf_counter() - began)
    server.send_signal(signal.SIGTERM)
    _, _, usage = os.wait4(server.pid, 0)
    measured.cpu.append(usage.ru_utime + usage.ru_stime)
    measured.memory = usage.ru_maxrss // 1024
    return measured


def table(tools: start.Tools, table: Table, count: int, runs: int) -> None:
    count = max(2, round(count / WEEK)) * WEEK
    for name, length in (("year", count), ("week", WEEK)):
        os.makedirs(tools.path(name))
        subprocess.run([tools.increments, tools.path(name + ".fs"), tools.path(name), str(length), str(WEEK)],
                       check=True)
    data, year, recovered = tools.path("year.fs"), tools.path("year"), tools.path("recovered.fs")

    def remove() -> None:
        for file in glob.glob(recovered + "*"):
            os.remove(file)

    ours, theirs = (Contender([tools.zodbrepl, "recover", "-r", repository, "-o", recovered], remove)
                    for repository in (year, tools.path("week")))
    in_turns(runs, [ours, theirs], tools.scratch())
    table.row(f"recover of {count}; of one chain", ours, theirs, Goal.share(1.5))

    def row(what: str, *arguments: str) -> None:
        once = Contender([tools.zodbrepl, *arguments])
        once.run(tools.scratch())
        table.row(what, once)

    row("status", "status", "-f", data, "-r", year)
    row("check", "check", "-f", data, "-r", year, "--max-age", "24h", "--min-free", "1")
    table.row("the page", page(tools.zodbrepl, data, year))
    row("list", "list", "-r", year)
    row("prune of the oldest chain", "prune", "-r", year, "--keep-last", str(count - WEEK))
    shutil.rmtree(tools.work)
