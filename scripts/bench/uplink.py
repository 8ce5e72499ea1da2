"""First copies to a bucket through a slow uplink, against one TCP stream. Rows run at once, each on its own link."""

import os
import socketserver
import subprocess
import threading
import time
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

import blobs
import router
import store
from measure import Failed, Goal, Table, timed
from s3 import Tools, empty

SECONDS = 400
CONGESTION = ("cubic", "bbr")
GOAL = Goal(">= 80 %", lambda share, _: share >= 0.8)
STREAM_BYTES = 1_500_000
STREAM = f"""import socket, sys, time
began = time.monotonic()
s = socket.create_connection(({router.SERVER!r}, int(sys.argv[1])))
s.sendall(bytes({STREAM_BYTES}))
assert s.recv(1)
print(time.monotonic() - began)"""


@dataclass
class Row:
    what: str
    mib: int = 0
    blob_count: int = 0
    blob_bytes: int = 0
    is_encrypted: bool = False


ROWS = (Row("a full backup of 18 MiB", mib=18),
        Row("90 blobs of 200 kB", blob_count=90, blob_bytes=200_000),
        Row("the same, encrypted", blob_count=90, blob_bytes=200_000, is_encrypted=True),
        Row("800 blobs of 16 kB", blob_count=800, blob_bytes=16_000),
        Row("3000 blobs of 3 kB", blob_count=3000, blob_bytes=3000))


class Shares(Table):
    HEAD = ("what", "seconds", "stored", "goal", "", "with headers", "stream", "ratio")
    OVER = ("", "", "share", "", "", "share", "share", "")
    WIDTHS = (32, 7, 7, 8, 6, 12, 7, 6)
    LEFT = (0, 3, 4)


class Sink(socketserver.StreamRequestHandler):
    def handle(self) -> None:
        if len(self.rfile.read(STREAM_BYTES)) == STREAM_BYTES:
            self.wfile.write(b".")


class Site:
    """The repository of a row, and its prefix in the bucket."""

    def __init__(self, tools: Tools, bucket: store.Store, row: Row, name: str) -> None:
        self.tools, self.row, self.objects = tools, row, Path(bucket.objects, name)
        data, directory, keys, self.repository = (tools.path(name, n) for n in ("Data.fs", "blobs", "keys", "repo"))
        empty(self.repository)
        backup = [tools.zodbrepl, "backup", "--nice", "none", "-f", data, "-r", self.repository]
        if row.blob_count:
            self.run(tools.python, blobs.__file__, "add", data, directory, str(row.blob_count), str(row.blob_bytes))
            self.run(*backup, "--blobs", directory, "--blob-link")
        else:
            self.run(tools.increments, data, str(row.mib))
            self.run(*backup, "--codec", "none")
        self.run(tools.zodbrepl, "keygen", "-o", keys)
        self.to, self.source = (
            f"s3://{store.BUCKET}/{store.PREFIX}/{name}?endpoint=http://{router.SERVER}:{bucket.ports[store.NEAR]}"
            f"&key={f'{keys}/{key}.key' if row.is_encrypted else 'none'}" for key in ("writer", "recovery"))

    def run(self, *argv: str) -> None:
        timed(argv, self.tools.scratch())

    def first_copy(self) -> list[str]:
        return [self.tools.zodbrepl, "ship", "-r", self.repository, "--target", self.to]

    def verified_bytes(self) -> int:
        self.run(self.tools.zodbrepl, "verify", "-r", self.source)
        return sum(path.stat().st_size for path in self.objects.rglob("*") if path.is_file())


def at_once(commands: list[list[str]]) -> list[float]:
    """Returns the seconds of each command. Warnings, such as those of stalled requests, are shown."""
    seconds: dict[int, float] = {}
    started = [(time.monotonic(), subprocess.Popen(argv, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL))
               for argv in commands]
    while len(seconds) < len(started):
        time.sleep(0.02)
        for n, (began, process) in enumerate(started):
            if code := process.poll():
                raise Failed(f"{' '.join(commands[n])}\nended with {code}")
            if code == 0:
                seconds.setdefault(n, time.monotonic() - began)
    return [seconds[n] for n in sorted(seconds)]


def share(size: int, seconds: float) -> float:
    return 8 * size / seconds / router.BITS


def table(tools: Tools) -> list[str]:
    """Prints the table, and returns the goals that were missed. Afterwards this process has no network."""
    store.installed()
    router.isolate()
    empty(tools.work)
    print(f"to versitygw through {router.SHAPE}; shares of the link; ratio: stored / one TCP stream")
    out = Shares()
    out.head()
    with ExitStack() as stack:
        bucket = stack.enter_context(store.running(os.path.join(tools.data, "buckets"), tools.delay, "0.0.0.0"))
        sink = socketserver.ThreadingTCPServer((router.SERVER, 0), Sink)
        sink.daemon_threads = True
        threading.Thread(target=sink.serve_forever, daemon=True).start()
        stream = [tools.python, "-S", "-c", STREAM, str(sink.server_address[1])]
        for turn, congestion in enumerate(CONGESTION):
            sites = [Site(tools, bucket, row, f"{congestion}-{n}") for n, row in enumerate(ROWS)]
            links = [router.Link(stack, 1 + turn * len(sites) + n, congestion) for n in range(len(sites))]
            streams = [subprocess.Popen(link.on_client + stream, stdout=subprocess.PIPE) for link in links]
            theirs = [float(s.communicate()[0]) for s in streams]  # without the start of Python
            before = [link.carried() for link in links]
            ours = at_once([link.on_client + site.first_copy() for link, site in zip(links, sites, strict=True)])
            for n, site in enumerate(sites):
                what, peer = f"{site.row.what}, {congestion}", share(STREAM_BYTES, theirs[n])
                stored, carried = share(site.verified_bytes(), ours[n]), share(links[n].carried() - before[n], ours[n])
                out.line((what, f"{ours[n]:.0f}", f"{stored:.0%}", GOAL.text, out.judge(what, GOAL, stored, peer),
                          f"{carried:.0%}", f"{peer:.0%}", f"{stored / peer:.2f}"))
    return list(out.missed)
