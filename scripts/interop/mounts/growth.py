"""Prints the times at which a file grows.

growth.py see FILE N     looks at it every 10 ms, until it has grown N times
growth.py make FILE N    appends as much as a commit N times, durably
"""

import os
import sys
import time

verb, path, times = sys.argv[1:]


def size() -> int:
    with open(path, "rb", buffering=0) as f:  # unlike stat, an open asks the server
        return f.seek(0, os.SEEK_END)


for _ in range(int(times)):
    if verb == "see":
        before = size()
        while size() == before:
            time.sleep(0.01)
        print(time.time())
        time.sleep(0.5)  # a commit may take several writes
    else:
        time.sleep(1.5)
        print(time.time())
        with open(path, "ab", buffering=0) as f:
            f.write(os.urandom(5000))
            os.fsync(f)
