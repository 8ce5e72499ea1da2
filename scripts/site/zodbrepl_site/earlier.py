"""Opens an earlier state of a database from its backups, as a read-only ZEO storage with blobs.

    earlier.add_arguments(parser)
    with earlier.open_storage(parser.parse_args(), "yesterday") as storage:
        db = ZODB.DB(storage)

The server is `zodbrepl serve --zeo`. It writes its progress and its errors to the script's stderr. It and its scratch
files last no longer than the script, even if that is killed.
"""

from __future__ import annotations

import argparse
import contextlib
import json
import os
import shutil
import socket
import subprocess
import sys
import tempfile
import time
import zlib
from collections.abc import Iterator
from typing import Any

from ZEO.ClientStorage import ClientStorage
from ZEO.Exceptions import ClientDisconnected

HERE = os.path.dirname(os.path.realpath(__file__))
CONNECT_SECONDS = 30
POLL_SECONDS = 0.05
# A socket's path has at most 103 bytes on some systems.
MAX_SOCKET_PARENT = 60
USAGE = 2

# The options that go to zodbrepl as they are.
PASSED_ON = ("config", "storage", "repository", "key", "ssh-command", "node-name")


class Error(Exception):
    """The earlier state cannot be opened. The script prints the message and exits with exit_code."""

    def __init__(self, message: str, exit_code: int = 1) -> None:
        super().__init__(message)
        self.exit_code = exit_code


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Adds the options that say where the backups are."""
    add = parser.add_argument_group("the backups").add_argument
    add("-c", "--config", metavar="FILE", help="zodbrepl's configuration file")
    add("--storage", metavar="NAME", help="the database in that file; with --from, the server's storage name")
    add("-r", "--repository", help="a repository or target")
    add("--key", metavar="FILE", help="the key of an encrypted target")
    add("--ssh-command", metavar="COMMAND", help="reach sftp:// through this command")
    add("--node-name", metavar="NAME", help="this node's name, as for zodbrepl")
    add("--scratch", metavar="DIR", help="where the earlier Data.fs and the blobs that are read are kept meanwhile")
    add("--zodbrepl", metavar="FILE", help="the program; by default the one installed with this script, or in PATH")
    add("--from", dest="server", metavar="ADDRESS", help="use a running zodbrepl serve --zeo: HOST:PORT or a socket")


def decompress(record: bytes) -> bytes:
    """Returns the pickles of a record that zc.zlibstorage may have compressed."""
    return zlib.decompress(record[2:]) if record and record[:2] == b".z" else record


class Storage(ClientStorage):
    """A ZEO client that also reads the records of zc.zlibstorage. Its load calls loadBefore."""

    def loadBefore(self, oid: bytes, tid: bytes) -> tuple[bytes, bytes, bytes | None] | None:
        found = super().loadBefore(oid, tid)
        return None if found is None else (decompress(found[0]), found[1], found[2])

    def loadSerial(self, oid: bytes, serial: bytes) -> bytes:
        return decompress(super().loadSerial(oid, serial))


@contextlib.contextmanager
def open_storage(arguments: argparse.Namespace, at: str) -> Iterator[Storage]:
    """Yields the state at a moment, which is a value of zodbrepl's --at. Several may be open at once.

    With --from, the state is the one that the server has, whatever the moment.
    """
    server = _running_server(arguments) if arguments.server else _own_server(arguments, at)
    with server as (address, name, scratch):
        storage = _connect(address, name, os.path.join(scratch, "blobs"))
        with contextlib.closing(storage):
            yield storage


def _connect(address: Any, name: str, blobs: str) -> Storage:
    try:
        return Storage(address, storage=name, read_only=True, blob_dir=blobs, wait_timeout=CONNECT_SECONDS)
    except ClientDisconnected as error:
        shown = address if isinstance(address, str) else f"{address[0]}:{address[1]}"
        raise Error(
            f"cannot read the storage {name} of the ZEO server at {shown}: {error}\n"
            "  next: check that zodbrepl serve --zeo runs there without TLS, and has this storage name"
        ) from error


@contextlib.contextmanager
def _running_server(arguments: argparse.Namespace) -> Iterator[tuple[Any, str, str]]:
    """Yields the address of --from, the storage's name there, and a scratch directory."""
    address = parse_address(arguments.server, "--from")
    scratch = _make_directory(arguments.scratch or "/var/tmp")
    with _kept([scratch], []):
        yield address, arguments.storage or "1", scratch


def parse_address(text: str, option: str) -> str | tuple[str, int]:
    """Reads the value of an option that has the address of a ZEO server."""
    if "/" in text:
        return text

    host, _, port = text.rpartition(":")
    if not port.isdecimal() or not 0 < int(port) < 65536:
        raise Error(f"{option} {text!r} is neither HOST:PORT nor the path of a socket", USAGE)
    return host.strip("[]") or "127.0.0.1", int(port)


@contextlib.contextmanager
def _own_server(arguments: argparse.Namespace, at: str) -> Iterator[tuple[Any, str, str]]:
    """Starts zodbrepl serve. Yields its address, the storage's name there, and a scratch directory."""
    program = _find_program(arguments.zodbrepl)

    # Only this user can enter these directories: whoever can connect can read the whole database.
    scratch = _make_scratch(program, arguments)
    sockets = scratch if len(os.fsencode(scratch)) <= MAX_SOCKET_PARENT else _make_directory("/tmp")
    address = os.path.join(sockets, "zeo")

    command = [program, "serve", f"--zeo={address}", f"--at={at}", f"--scratch={scratch}", "--log-level=warn"]
    # The configuration's values of these settings are meant for the clients of a standby.
    command += ["--zeo-storage=1", "--zeo-cert=", "--zeo-key=", "--zeo-clients="]
    command += _passed_on(arguments)

    print(f"reading the state at {at} from the backups", file=sys.stderr, flush=True)
    with _kept([scratch, sockets], command) as keeper:
        while not _accepts(address):
            if keeper.poll() is not None:
                raise Error(f"cannot open the state at {at}: zodbrepl serve has exited", _exit_code(keeper.returncode))
            time.sleep(POLL_SECONDS)
        yield address, "1", scratch


def _exit_code(of_zodbrepl: int) -> int:
    """zodbrepl's other exit codes have other meanings in a script: 6 says that it has stored something."""
    return USAGE if of_zodbrepl == USAGE else 1


def _passed_on(arguments: argparse.Namespace) -> list[str]:
    values = {option: getattr(arguments, option.replace("-", "_")) for option in PASSED_ON}
    return [f"--{option}={value}" for option, value in values.items() if value is not None]


def ask(arguments: argparse.Namespace, words: list[str], failure: str) -> Any:
    """Returns the JSON of a command of zodbrepl about the backups. zodbrepl prints its own errors."""
    command = [_find_program(arguments.zodbrepl), *words, "--json", "--log-level=error", *_passed_on(arguments)]
    done = subprocess.run(command, stdout=subprocess.PIPE, close_fds=False)
    if done.returncode:
        raise Error(failure, _exit_code(done.returncode))
    return json.loads(done.stdout)


@contextlib.contextmanager
def scratch_directory(arguments: argparse.Namespace) -> Iterator[str]:
    scratch = _make_scratch(_find_program(arguments.zodbrepl), arguments)
    with _kept([scratch], []):
        yield scratch


def _make_scratch(program: str, arguments: argparse.Namespace) -> str:
    settings = _read_settings(program, arguments)
    return _make_directory(arguments.scratch or settings.get("scratch", "/var/tmp"))


def _find_program(given: str | None) -> str:
    # This is PREFIX/share/zodbrepl/zodbrepl_site, or scripts/site/zodbrepl_site in a checkout.
    installed = os.path.normpath(os.path.join(HERE, "../../../bin/zodbrepl"))
    found = shutil.which(given) if given else shutil.which(installed) or shutil.which("zodbrepl")
    if found is None:
        problem = f"{given} is not an executable file" if given else f"zodbrepl is neither at {installed} nor in PATH"
        raise Error(
            f"{problem}\n  next: give the program with --zodbrepl FILE\n"
            "    or run zodbrepl serve --zeo ADDRESS --at MOMENT on another host, and give --from a tunnel to it",
            USAGE,
        )
    return found


def _read_settings(program: str, arguments: argparse.Namespace) -> dict[str, str]:
    """Returns the settings of the selected database. zodbrepl serve reports a configuration that it cannot read."""
    command = [program, "config", "show", "--json"]
    if arguments.config:
        command.append(f"--config={arguments.config}")
    try:
        shown = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, check=True)
    except subprocess.CalledProcessError:
        return {}
    except OSError as error:
        raise Error(f"cannot run {program}: {error.strerror}") from error

    databases: dict[str, dict[str, str]] = {}
    for row in json.loads(shown.stdout)["settings"]:
        if row["values"]:
            databases.setdefault(row["storage"], {})[row["setting"]] = row["values"][0]

    selected = arguments.storage or os.environ.get("ZODBREPL_STORAGE")
    if selected:
        return databases.get(selected, {})
    if len(databases) > 1 and not arguments.repository:
        names = ", ".join(databases)
        raise Error(f"the configuration has several databases: {names}\n  next: select one with --storage", USAGE)
    return next(iter(databases.values()), {})


def _make_directory(parent: str) -> str:
    try:
        return os.path.abspath(tempfile.mkdtemp(prefix="zodbrepl-site-", dir=parent))
    except OSError as error:
        raise Error(
            f"cannot create a scratch directory in {parent}: {error.strerror}\n"
            "  next: give a directory that has free space and that this user may write to: --scratch DIR"
        ) from error


@contextlib.contextmanager
def _kept(directories: list[str], command: list[str]) -> Iterator[subprocess.Popen[bytes]]:
    """Runs a command, which may be empty. At the end of the block or of this process, it and the directories go."""
    # systemd must not take the server's notifications for those of the script's service.
    environment = {name: value for name, value in os.environ.items() if name != "NOTIFY_SOCKET"}

    lifeline, held = os.pipe()
    os.set_inheritable(lifeline, True)
    keeper = subprocess.Popen(
        [sys.executable, "-I", os.path.join(HERE, "keeper.py"), str(lifeline), *directories, "--", *command],
        stdout=subprocess.DEVNULL,
        env=environment,
        close_fds=False,
    )
    os.close(lifeline)

    try:
        yield keeper
    finally:
        os.close(held)
        keeper.wait()


def _accepts(address: str) -> bool:
    with socket.socket(socket.AF_UNIX) as probe:
        return probe.connect_ex(address) == 0
