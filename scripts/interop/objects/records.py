"""Prints what ZODB finds in each record of a Data.fs: tid, oid, class and strong references. Also runs on Python 2.

Usage: records.py DATA.FS
"""

import sys
from binascii import hexlify

from ZODB.FileStorage import FileIterator
from ZODB.serialize import ObjectReader, referencesf


class Anything:
    """Stands for any class, so that the code of the application is not needed."""

    def __init__(self, *args):
        # type: (object) -> None
        pass

    def __setstate__(self, state):
        # type: (object) -> None
        pass


def stand_in(connection, module, name):
    # type: (object, str, str) -> type
    return type(name, (Anything, object), {"__module__": module})


class ClassReader(ObjectReader):
    def _persistent_load(self, reference):
        # type: (object) -> None
        return None


def describe(path):
    # type: (str) -> None
    reader = ClassReader(factory=stand_in)
    for transaction in FileIterator(path):
        for record in transaction:
            data = record.data
            if data is None:  # an undone creation
                continue
            if data.startswith(b".z"):
                from zc.zlibstorage import decompress

                data = decompress(data)
            ids = [hexlify(i).decode() for i in [record.tid, record.oid] + referencesf(data)]
            print(" ".join(ids[:2] + [reader.getClassName(data)] + ids[2:]))


if __name__ == "__main__":
    describe(sys.argv[1])
