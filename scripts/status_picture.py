"""Makes docs/status.png: the status page of a master with a standby, a month of backups, a pack and a name.

    make build && scripts/venv.sh && .venv/bin/python scripts/status_picture.py

ZODB writes the sample database, and bin/zodbrepl backs it up with a clock that is set back. Everything runs in
namespaces of its own, so the picture has the host names and paths of the manual, and no file of the host is touched.
It needs unshare, ip and chromium-headless-shell, and a checkout outside /srv and /mnt.
"""

import os
import random
import socket
import subprocess
import sys
import time
import urllib.request
from pathlib import Path
from unittest import mock

import ZODB
from persistent.mapping import PersistentMapping
from ZODB.blob import Blob

CHECKOUT = Path(__file__).resolve().parent.parent
BINARY = CHECKOUT / "bin" / "zodbrepl"
PICTURE = CHECKOUT / "docs" / "status.png"
CONFIG = Path("/srv/zodbrepl.yaml")
URL = "http://127.0.0.1:8230/"
MINUTE, HOUR, DAY = 60, 3600, 86400

SETTINGS = """\
keep: {within: 14d}
full-every: 10d
storages:
  main:
    data: /srv/zeo/Data.fs
    blobs: /srv/zeo/blobs
    repository: /var/backups/zodb
    targets: [/mnt/zodb]
    scratch: /srv
"""
WATCH = ["watch", "--once", "--from", "/mnt/zodb", "--data", "/srv/standby/Data.fs", "--blobs", "/srv/standby/blobs"]


def zodbrepl(at: float, *args: str) -> None:
    now = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(at))
    subprocess.run([BINARY, *args], env={**os.environ, "ZODBREPL_NOW": now}, check=True)


def edit(db: ZODB.DB, at: float, rng: random.Random) -> None:
    """Commits a change of a page, with an attachment, at the given time."""
    page = rng.choice(["front-page", "news/open-day", "events/workshop", "about/contact", "products/catalog"])
    with mock.patch("time.time", return_value=at), db.transaction(f"/Plone/{page}/edit") as connection:
        connection.transaction_manager.get().user = rng.choice(["admin", "editor", "reviewer"])
        connection.root()[page] = PersistentMapping(text=rng.randbytes(40_000).hex(), file=Blob(rng.randbytes(90_000)))


def make_site() -> ZODB.DB:
    """Returns the master's database, which stays open as it does in a ZEO server."""
    for mount in ["/srv", "/mnt", "/var/backups"]:
        subprocess.run(["mount", "-t", "tmpfs", "-o", "size=200G", "tmpfs", mount], check=True)
    for directory in ["/srv/zeo", "/srv/standby", "/mnt/zodb", "/var/backups/zodb"]:
        os.mkdir(directory)
    CONFIG.write_text(SETTINGS)
    os.environ.update(ZODBREPL_CONFIG=str(CONFIG), TZ="UTC")
    socket.sethostname("bms1")

    rng, now = random.Random(1), time.time()
    with mock.patch("time.time", return_value=now - 32 * DAY):
        db = ZODB.DB("/srv/zeo/Data.fs", blob_dir="/srv/zeo/blobs")
    for age in [*range(31 * DAY, DAY, -12 * HOUR), *range(DAY, 0, -10 * MINUTE)]:
        edit(db, now - age, rng)
        if age == 8 * DAY:
            db.pack(now - age - DAY)
        name = ["--name", "before-upgrade"] if age == 6 * HOUR else []
        zodbrepl(now - age + rng.randrange(20, 2 * MINUTE), "backup", *name)
    zodbrepl(time.time(), "verify")
    zodbrepl(time.time(), "drill")

    socket.sethostname("bms2")
    zodbrepl(time.time(), *WATCH)
    socket.sethostname("bms1")
    return db


def wait_for_page() -> None:
    """Waits until serve has read the status and the history, which it does in the background."""
    for _ in range(300):
        try:
            with urllib.request.urlopen(URL) as response:
                page = response.read()
            if b"All is well" in page and b"/Plone/" in page:
                return
        except OSError:
            pass
        time.sleep(0.1)
    sys.exit("the status page does not show a healthy site")


def main() -> None:
    if os.getpid() != 1:
        os.execvp("unshare", ["unshare", "--map-root-user", "--mount", "--uts", "--net", "--pid", "--fork",
                              "--mount-proc", sys.executable, __file__])
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    db = make_site()
    subprocess.Popen([BINARY, "serve"])  # ends with the namespace
    wait_for_page()
    # The namespace's root cannot use Chromium's sandbox; the browser reaches nothing but this page.
    subprocess.run(["chromium-headless-shell", "--no-sandbox", "--disable-gpu", "--hide-scrollbars",
                    "--disable-lcd-text", "--user-data-dir=/srv/chromium", "--window-size=1000,1010",
                    "--force-device-scale-factor=0.88", f"--screenshot={PICTURE}", URL], check=True)
    db.close()


if __name__ == "__main__":
    main()
