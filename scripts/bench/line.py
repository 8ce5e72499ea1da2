"""An SSH server of this machine's OpenSSH, behind a line that delays and counts what passes."""

import asyncio
import getpass
import os
import shutil
import socket
import subprocess
import threading
import time

from measure import Failed


def sshd():
    """The path of the server, None when it is not installed."""
    return shutil.which("sshd", path=os.environ["PATH"] + ":/usr/sbin")


class Line:
    """A way to a port of this host. Every byte arrives a delay later, in each direction.

    rate, if it is set, limits the bytes a second of each direction of a connection.
    """

    def __init__(self, port, delay):
        self.port, self.delay, self.passed, self.rate = port, delay, 0, None
        self.loop = asyncio.new_event_loop()
        self.address = self.loop.run_until_complete(asyncio.start_server(self.accept, "127.0.0.1", 0)).sockets[
            0].getsockname()
        threading.Thread(target=self.loop.run_forever, daemon=True).start()

    async def accept(self, reader, writer):
        there_reader, there_writer = await asyncio.open_connection("127.0.0.1", self.port)
        await asyncio.gather(self.carry(reader, there_writer), self.carry(there_reader, writer))

    async def carry(self, reader, writer):
        writer.get_extra_info("socket").setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        try:
            while content := await reader.read(1 << 16 if self.rate else 1 << 20):
                if rate := self.rate:
                    await asyncio.sleep(len(content) / rate)
                self.passed += len(content)
                self.loop.call_later(self.delay, writer.write, content)
        except ConnectionError:
            pass
        self.loop.call_later(self.delay, writer.close)

    def stop(self):
        self.loop.call_soon_threadsafe(self.loop.stop)


class Server:
    """An sshd with keys of its own. environment is for clients: it has a home with the key and the known host."""

    def __init__(self, directory, delay):
        home = os.path.join(directory, "home", ".ssh")
        os.makedirs(home)
        if os.getuid() == 0:
            os.makedirs("/run/sshd", exist_ok=True)  # made by its service, where there is one
        for key in (os.path.join(directory, "host"), os.path.join(home, "id_ed25519")):
            subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key], check=True)
        with socket.socket() as s:
            s.bind(("127.0.0.1", 0))
            port = s.getsockname()[1]
        config = os.path.join(directory, "sshd_config")
        with open(config, "w") as f:
            f.write("ListenAddress 127.0.0.1\nPort %d\nPidFile none\nUsePAM no\nStrictModes no\nPermitRootLogin yes\n"
                    "PasswordAuthentication no\nHostKey %s/host\nAuthorizedKeysFile %s/id_ed25519.pub\n"
                    "Subsystem sftp internal-sftp\n" % (port, directory, home))
        with open(os.path.join(directory, "sshd.log"), "w") as log:
            self.process = subprocess.Popen([sshd(), "-D", "-e", "-f", config], stdin=subprocess.DEVNULL, stderr=log)
        self.line = Line(port, delay)
        with open(os.path.join(directory, "host.pub")) as f, open(os.path.join(home, "known_hosts"), "w") as known:
            known.write("[%s]:%d %s" % (*self.line.address, f.read()))
        self.environment = dict(os.environ, HOME=os.path.dirname(home))
        self.environment.pop("SSH_AUTH_SOCK", None)
        until = time.monotonic() + 20
        while True:
            try:
                socket.create_connection(("127.0.0.1", port)).close()
                return
            except OSError:
                if self.process.poll() is not None or time.monotonic() > until:
                    self.stop()
                    raise Failed("sshd did not start: see %s/sshd.log" % directory)
                time.sleep(0.05)

    def url(self, path):
        return "sftp://%s@%s:%d%s" % (getpass.getuser(), *self.line.address, path)

    def stop(self):
        self.line.stop()
        self.process.terminate()
        self.process.wait()
