"""How many objects a second clients without a cache get from a ZEO server: the real one, and zodbrepl serve --zeo, on
the same Data.fs in turns. The clients (loads) take processor time as well, so the one of the servers is shown, too.
Then how much clients slow the replay of a standby that they read, and the replay them; and how soon they read and
write again after a promotion.
"""

import contextlib
import os
import shutil
import signal
import socket
import subprocess
import time
import urllib.request

import latency
from latency import Server
from measure import Failed

SIZE = 256  # MiB of the Data.fs
CLIENTS = (1, 8, 32)
SECONDS = 4
PROMOTION = os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "interop", "readers", "load.py")


def estimate(runs):
    return runs * len(CLIENTS) * 2 * (SECONDS + 2) + 80


class Ours:
    """A command of zodbrepl that serves ZEO clients."""

    def __init__(self, tools, *args):
        self.address = tools.path("ours.sock")
        self.process = subprocess.Popen([tools.zodbrepl, *args, "--zeo", self.address], stderr=subprocess.DEVNULL)
        self.until(lambda: os.path.exists(self.address))

    def until(self, ok):
        end = time.monotonic() + 120
        while not ok():
            if self.process.poll() is not None or time.monotonic() > end:
                raise Failed("zodbrepl %s --zeo does not work" % self.process.args[1])
            time.sleep(0.002)

    stop = latency.Server.stop


class Standby(Ours):
    """A standby that clients read. Its master's Data.fs begins with half of another one, and grows by the rest."""

    def __init__(self, tools, data):
        from ZODB.FileStorage import FileIterator

        self.tools, self.data, self.source, self.copy = tools, data, tools.path("source.fs"), tools.path("standby.fs")
        self.repository, self.size = tools.path("repository"), os.path.getsize(data)
        self.ends = [t._tpos for t in FileIterator(data)] + [self.size]
        os.makedirs(self.repository)
        self.grow(0.5)
        with socket.create_server(("127.0.0.1", 0)) as s:
            self.http = "127.0.0.1:%d" % s.getsockname()[1]
        super().__init__(tools, "watch", "--from", self.repository, "--data", self.copy, "--http", self.http)

    def grow(self, part):
        """Lets the master have that part of the transactions, and returns how many bytes are new."""
        with open(self.data, "rb") as data, open(self.source, "ab") as source:
            begin = data.seek(source.tell())
            end = next(end for end in self.ends if end >= self.size * part)
            source.write(data.read(end - begin))
        subprocess.run([self.tools.zodbrepl, "backup", "--no-blobs", "-f", self.source, "-r", self.repository],
                       check=True)
        return end - begin

    def answers(self):
        """Returns how many requests were answered."""
        with urllib.request.urlopen("http://%s/metrics" % self.http) as r:
            return next(int(float(line.split()[-1])) for line in r if line.startswith(b"zodbrepl_zeo_requests_total"))

    def rate(self, work):
        """Returns how long some work takes, and the answers a second meanwhile."""
        answers, began = self.answers(), time.monotonic()
        work()
        seconds = time.monotonic() - began
        return seconds, (self.answers() - answers) / seconds

    def replay(self, part):
        """Returns the MiB a second of a replay, and the answers a second meanwhile."""
        self.process.send_signal(signal.SIGSTOP)  # it begins when the backup has ended
        new = self.grow(part)
        self.process.send_signal(signal.SIGCONT)
        seconds, answers = self.rate(lambda: self.until(
            lambda: os.path.getsize(self.copy) == os.path.getsize(self.source)))
        return new / seconds / 2**20, answers


def seconds(process):
    """Returns the processor time of a process."""
    with open("/proc/%d/stat" % process.pid) as f:
        user, system = f.read().rsplit(")", 1)[1].split()[11:13]
    return (int(user) + int(system)) / os.sysconf("SC_CLK_TCK")


def memory(process):
    with open("/proc/%d/status" % process.pid) as f:
        return next(int(line.split()[1]) for line in f if line.startswith("VmHWM")) / 1024


def replay(tools, data):
    standby = Standby(tools, data)
    clients = None
    try:
        alone, _ = standby.replay(0.75)
        clients = subprocess.Popen([tools.loads, standby.address, standby.copy, str(CLIENTS[-1]), "1000"])
        standby.until(lambda: standby.answers() > 1000)
        _, before = standby.rate(lambda: time.sleep(SECONDS))
        beside, during = standby.replay(1)
    finally:
        if clients:
            clients.kill()
            clients.wait()
        standby.stop()
    print("a standby replays %.0f MiB a second, and %.0f while %d clients read; they get %.0f answers a second, and "
          "%.0f during the replay" % (alone, beside, CLIENTS[-1], before, during))


def promotion(tools):
    """Prints what the test of a promotion under load has measured."""
    process = subprocess.Popen([tools.python, PROMOTION, "1"], stdout=subprocess.PIPE, stderr=subprocess.PIPE,
                               text=True, start_new_session=True, env=os.environ | {
                                   "ZODBREPL": tools.zodbrepl, "TMPDIR": tools.work, "PYTHONDONTWRITEBYTECODE": "1"})
    try:
        out, err = process.communicate()
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)  # its servers and clients
    if process.returncode:
        raise Failed("the promotion under load: " + err[-2000:])
    print(out.splitlines()[-1])


def measure(tools, server, data, clients):
    """Returns the answers a second, their median and 99th percentile in ms, and the server's µs for each."""
    before = seconds(server.process)
    out = subprocess.run([tools.loads, server.address, data, str(clients), str(SECONDS)],
                         stdout=subprocess.PIPE, check=True, text=True).stdout
    rate, middle, late = map(float, out.split())
    return rate, middle, late, (seconds(server.process) - before) / SECONDS / rate * 1e6


def table(tools, data, runs):
    print("%-8s%36s%36s%8s" % ("", "ZEO", "zodbrepl serve --zeo", "times"))
    print("%-8s" % "clients" + 2 * ("%10s%18s%8s" % ("a second", "ms: median, p99", "CPU µs")) + "%8s" % "as many")
    servers = Server(tools, data), Ours(tools, "serve", "--data", data)
    try:
        for clients in CLIENTS:
            found = [], []
            for _ in range(runs):
                for server, results in zip(servers, found):
                    results.append(measure(tools, server, data, clients))
            middle = [sorted(results)[len(results) // 2] for results in found]
            print("%-8d" % clients + "".join("%10.0f%18s%8.0f" % (m[0], "%.2f, %.2f" % m[1:3], m[3]) for m in middle) +
                  "%8.1f" % (middle[1][0] / middle[0][0]), flush=True)
        print("CPU µs: processor time of the server for an answer; the clients share the cores. Memory: %.0f and "
              "%.0f MiB" % tuple(memory(s.process) for s in servers))
        cores = len(os.sched_getaffinity(0))
        print("With %d clients on another machine, %d cores would give up to %.1f times as many: the real server uses "
              "one" % (clients, cores, cores * middle[0][3] / middle[1][3]))
    finally:
        for server in servers:
            server.stop()
    replay(tools, data)
    promotion(tools)
