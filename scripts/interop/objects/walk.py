"""Reads records in hex, one a line. Prints for each the oids that referencesf finds, or "!" and why it fails.

Usage: walk.py <RECORDS
"""

import sys

from ZODB.serialize import referencesf


def walk(data: bytes) -> str:
    try:
        return " ".join(oid.hex() for oid in referencesf(data))
    except Exception as error:
        return f"! {type(error).__name__}: {ascii(str(error))}"


if __name__ == "__main__":
    for line in sys.stdin:
        print(walk(bytes.fromhex(line)))
