"""Runs the commands that arrive on the serial line, each as a line of JSON, and answers in the same way."""

import json
import os
import subprocess
import threading
import tty

line = os.open("/dev/ttyS0", os.O_RDWR | os.O_NOCTTY)
tty.setraw(line)
answers = open(line, "w", closefd=False)
answering = threading.Lock()


def answer(number: int, code: int, output: bytes) -> None:
    with answering:
        print(json.dumps([number, code, output.decode(errors="replace")]), file=answers, flush=True)


def run(number: int, script: str) -> None:
    with open(os.memfd_create("output"), "w+b") as output:  # a server that it starts would keep a pipe open
        code = subprocess.call(["sh", "-ec", script], stdin=subprocess.DEVNULL, stdout=output, stderr=output)
        output.seek(0)
        answer(number, code, output.read())


answer(0, 0, b"")
for request in open(line, closefd=False):
    threading.Thread(target=run, args=json.loads(request)).start()
