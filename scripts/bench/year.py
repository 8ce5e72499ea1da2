"""The rows about a year of backups, one each minute in weekly chains, against a repository of one chain."""

import glob
import json
import os
import shutil
import signal
import socket
import statistics
import subprocess
import time
import urllib.request

import start
from measure import Contender, Failed, Goal, Table, in_turns

WEEK = 7 * 24 * 60


def estimate(count: int) -> float:
    """Seconds; half of them go into writing the repository."""
    return 10 + count / 600


def generate(tools: start.Tools, count: int) -> str:
    """Returns a directory with a Data.fs and its repository. One that --keep has left is used again."""
    site = os.path.join(os.path.dirname(tools.work), f"site-year-{count}")
    if not os.path.exists(site):
        os.makedirs(site)
        try:
            subprocess.run([tools.increments, site + "/Data.fs", site + "/repository", str(count), str(WEEK)],
                           check=True)
        except BaseException:
            shutil.rmtree(site)
            raise
    return site


def listing(repository: str) -> float:
    """Returns the seconds in which the kernel lists the increments and the log side by side, as every reader must."""
    began = time.perf_counter()
    for process in [subprocess.Popen(["ls", "-f", "--quoting-style=literal", directory], stdout=subprocess.DEVNULL)
                    for directory in (repository, repository + "/log")]:
        process.wait()
    return time.perf_counter() - began


def page(zodbrepl: str, *arguments: str) -> Contender:
    """Measures serve from its start until its page has the chains."""
    with socket.socket() as free:
        free.bind(("127.0.0.1", 0))
        address = f"127.0.0.1:{free.getsockname()[1]}"
    measured = Contender([zodbrepl, "serve", *arguments, "--http", address])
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


def table(tools: start.Tools, table: Table, count: int, runs: int, keep: bool) -> None:
    count = max(2, round(count / WEEK)) * WEEK
    os.makedirs(tools.work)
    site, week = generate(tools, count), generate(tools, WEEK) + "/repository"
    data, year, recovered = site + "/Data.fs", site + "/repository", tools.path("recovered.fs")

    def remove() -> None:
        for file in glob.glob(recovered + "*"):
            os.remove(file)

    ours, theirs = (Contender([tools.zodbrepl, "recover", "-r", repository, "-o", recovered], remove)
                    for repository in (year, week))
    in_turns(runs, [ours, theirs], tools.scratch())
    floor = theirs.median + statistics.median(listing(year) for _ in range(runs))
    table.row(f"recover of {count}; of one chain", ours, theirs, Goal.share(1.5), ("one chain and ls -f", floor))

    def row(what: str, *arguments: str) -> None:
        # This process must stay small, so it does not read the output.
        once = Contender(["sh", "-c", 'exec "$@" >/dev/null', "sh", tools.zodbrepl, *arguments])
        once.run(tools.scratch())
        table.row(what, once)

    row("status", "status", "-f", data, "-r", year)
    row("check", "check", "-f", data, "-r", year, "--max-age", "24h", "--min-free", "1")
    table.row("the page", page(tools.zodbrepl, "-f", data, "-r", year))
    with open(tools.path("zodbrepl.yaml"), "w") as config:
        json.dump({"keep": {"daily": 400}, "storages": {"main": {"data": data, "repository": year}}}, config)
    table.row("the page, with a retention policy", page(tools.zodbrepl, "--config", config.name))
    row("list", "list", "-r", year)
    row("list --json", "list", "-r", year, "--json")
    row("verify", "verify", "-r", year)
    if keep:
        subprocess.run(["cp", "-al", year, tools.path("pruned")], check=True)
        year = tools.path("pruned")
    row("prune of the oldest chain", "prune", "-r", year, "--keep-last", str(count - WEEK))
    row("prune --orphans", "prune", "-r", year, "--orphans")
    subprocess.run(["rm", "-r", tools.work, *([] if keep else [site])], check=True)  # rmtree would hold every name
