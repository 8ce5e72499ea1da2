"""Builds the database of a real Plone. A ZEO server stores it, and editors fill it through the REST API.

    build.py DIRECTORY

DIRECTORY must be new. It gets:

    Data.fs, blobs   the database with its whole history; the Manager is admin, with the password secret
    packed/          the same after a pack
    answers.json     what Plone says about each item of /Volto: see editors.answers
"""

import json
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import editors
import ZODB
from ZODB.FileStorage import FileStorage

SERVER_CONFIGURATION = """
<zeo>
  address {socket}
</zeo>
<filestorage>
  path {site}/Data.fs
  blob-dir {site}/blobs
</filestorage>
<eventlog>
  level error
  <logfile>
    path STDERR
  </logfile>
</eventlog>
"""


@contextmanager
def running(*arguments: str | Path) -> Iterator["subprocess.Popen[str]"]:
    """Runs Python with these arguments until the block ends."""
    with subprocess.Popen([sys.executable, *arguments], stdout=subprocess.PIPE, text=True) as process:
        try:
            yield process
        finally:
            process.terminate()


def fill(site: Path, work: Path) -> None:
    socket, configuration = work / "zeo.sock", work / "zeo.conf"
    configuration.write_text(SERVER_CONFIGURATION.format(socket=socket, site=site))
    client_script = Path(__file__).with_name("client.py")
    with running("-m", "ZEO.runzeo", "-C", configuration), running(client_script, socket, work) as client:
        port = client.stdout.readline().strip() if client.stdout else ""
        if not port:
            sys.exit("build.py: Zope did not start; see above")
        url = f"http://127.0.0.1:{port}"
        editors.fill_classic(url + "/Plone")
        last_editors = editors.fill_volto(url + "/Volto")
        answers = editors.answers(url + "/Volto", last_editors)
    (site / "answers.json").write_text(json.dumps(answers, indent=1))


def pack(site: Path, packed: Path) -> None:
    packed.mkdir()
    shutil.copy(site / "Data.fs", packed)
    shutil.copytree(site / "blobs", packed / "blobs")
    db = ZODB.DB(FileStorage(str(packed / "Data.fs"), blob_dir=str(packed / "blobs"), pack_keep_old=False))
    db.pack()
    db.close()


def main(directory: str) -> None:
    site = Path(directory).absolute()
    site.mkdir()
    with tempfile.TemporaryDirectory() as work:
        fill(site, Path(work))
    pack(site, site / "packed")


if __name__ == "__main__":
    main(*sys.argv[1:])
