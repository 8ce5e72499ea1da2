"""Clients behind routers with a slow uplink, in network namespaces that have no way to any other host."""

import ctypes
import json
import os
import subprocess
from contextlib import ExitStack

from measure import Failed

BITS = 1_000_000  # a second
SHAPE = f"tbf rate {BITS}bit burst 10k latency 50ms"
SERVER = "10.77.0.1"
CLONE_NEWNET = 0x40000000


def isolate() -> None:
    """Moves this process, for good, into an empty network in which it has the address SERVER."""
    if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNET):
        raise Failed(f"cannot create a network namespace, which needs root: {os.strerror(ctypes.get_errno())}")
    subprocess.run(["sh", "-ec", f"ip link set lo up; ip addr add {SERVER} dev lo"], check=True)


def new_host(stack: ExitStack) -> int:
    """Returns the pid of a process that holds a new namespace until its input is closed."""
    holder = stack.enter_context(subprocess.Popen(["unshare", "-n", "sh", "-c", "echo; exec cat"],
                                                  stdin=subprocess.PIPE, stdout=subprocess.PIPE))
    if not (holder.stdout and holder.stdout.readline()):
        raise Failed("unshare -n failed")
    return holder.pid


class Link:
    """A client and its router. A queue on the client itself would slow its senders down, and not drop packets."""

    def __init__(self, stack: ExitStack, number: int, congestion: str) -> None:
        router, client, net = new_host(stack), new_host(stack), f"10.77.{number}"
        self.on_router, self.on_client = (["nsenter", "-n", "-t", str(pid)] for pid in (router, client))
        for host, script in (
            ([], f"""ip link add link{number} type veth peer name wan netns {router}
                ip addr add {net}.1/30 dev link{number}; ip link set link{number} up
                ip route add {net}.4/30 via {net}.2"""),
            (self.on_router, f"""ip link add lan type veth peer name eth netns {client}
                ip addr add {net}.2/30 dev wan; ip link set wan up; ip route add {SERVER} via {net}.1
                ip addr add {net}.5/30 dev lan; ip link set lan up
                echo 1 >/proc/sys/net/ipv4/ip_forward; tc qdisc add dev wan root {SHAPE}"""),
            (self.on_client, f"""ip addr add {net}.6/30 dev eth; ip link set eth up gso_max_segs 1
                ip route add {SERVER} via {net}.5 congctl {congestion}"""),
        ):
            if subprocess.call([*host, "sh", "-ec", script]):
                raise Failed(f"cannot set up a router; the kernel needs veth, tbf and {congestion}")

    def carried(self) -> int:
        """Returns the bytes that the uplink has carried, with all headers."""
        shown = subprocess.check_output([*self.on_router, "tc", "-s", "-j", "qdisc", "show", "dev", "wan"])
        return int(json.loads(shown)[0]["bytes"])
