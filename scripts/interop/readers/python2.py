"""A site on Python 2: its real ZEO server, a standby that follows it, and the clients of python2_client.py.

    python2.py PYTHON    a Python 2.7 that has ZEO
"""

import os
import subprocess
import sys
import tempfile

import ours

CLIENT = os.path.join(os.path.dirname(os.path.abspath(__file__)), "python2_client.py")
MASTER = """
<zeo>
  address ./master
</zeo>
<filestorage>
  path Data.fs
  blob-dir blobs
</filestorage>
"""


def main(python):
    os.chdir(tempfile.mkdtemp())
    os.mkdir("repository")
    with open("zeo.conf", "w") as f:
        f.write(MASTER)
    master = ours.Process(python, "-m", "ZEO.runzeo", "-C", "zeo.conf", log="master.log")
    # A connection that only probes the address leaves this server deaf to the next one.
    ours.until("the master listens", lambda: "listening on" in master.said() or master.process.poll() is not None)
    backup = ours.Process(ours.BINARY, "backup", "--live", "-f", "Data.fs", "--blobs", "blobs", "-r", "repository")
    watch = ours.BINARY, "watch", "--from", "repository", "--interval", "50ms"
    standbys = [
        ours.Process(*watch, "--data", "copying.fs", "--blobs", "copied", "--zeo", "./copying").serves("copying"),
        ours.Process(*watch, "--data", "sharing.fs", "--no-blobs", "--zeo-blobs", "blobs", "--zeo", "./sharing")
        .serves("sharing")]
    done = subprocess.run([python, CLIENT, "./master", "./copying", "./sharing"], timeout=600)
    assert done.returncode == 0, standbys[0].said()
    assert "disconnected" not in standbys[0].said(), standbys[0].said()
    for process in *standbys, backup, master:
        process.stop()


main(*sys.argv[1:])
