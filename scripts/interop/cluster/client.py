"""A client of a ZEO server that moves: commits over and over, and prints the tid of every commit. It logs
to standard error.

    client.py HOST PORT
"""

import logging
import os
import sys
import time

import transaction
import ZEO


class Restart(logging.Handler):
    """Starts the client again, as an operator has to, when it has seen a transaction that the new master lacks."""

    def emit(self, record):
        os.execv(sys.executable, [sys.executable, *sys.argv])


logging.basicConfig(level=logging.INFO, format="%(asctime)s.%(msecs)03d %(message)s", datefmt="%H:%M:%S")
logging.getLogger().addHandler(Restart(logging.CRITICAL))  # it refuses to connect then, which is critical

db = ZEO.DB((sys.argv[1], int(sys.argv[2])), wait=True, wait_timeout=1000000)
connection = db.open()
while True:
    try:
        root = connection.root()
        root["n"] = root.get("n", 0) + 1
        transaction.commit()
        print(root._p_serial.hex(), flush=True)
        time.sleep(0.05)
    except Exception as error:
        logging.warning("no commit: %r", error)
        transaction.abort()
        time.sleep(0.3)
