"""Prints the oid and a class for each class that Python needs to load a current record. Also runs on Python 2.

Usage: classes.py DATA.FS
"""

import io
import pickle
import sys
from binascii import hexlify

from ZODB.FileStorage import FileIterator
from ZODB.serialize import PersistentUnpickler


class Anything(object):  # noqa: UP004
    """Stands for any class or function, and for its result."""

    def __new__(cls, *args, **keywords):
        # type: (object, object) -> Anything
        return object.__new__(cls)

    def __init__(self, *args, **keywords):
        # type: (object, object) -> None
        pass

    def __call__(self, *args):
        # type: (object) -> Anything
        return Anything()

    __setstate__ = __setitem__ = append = extend = add = __init__


def unpickler(find_class, load, data):
    # type: (object, object, bytes) -> pickle.Unpickler
    if str is bytes:  # Python 2
        return PersistentUnpickler(find_class, load, io.BytesIO(data))
    methods = {"find_class": staticmethod(find_class), "persistent_load": staticmethod(load)}
    return type("Unpickler", (pickle.Unpickler,), methods)(io.BytesIO(data))


def classes_of(data):
    # type: (bytes) -> set[str]
    found = set()

    def find_class(module, name):
        # type: (str, str) -> object
        found.add(module + "." + name)
        if name == "Pair":  # the arguments of a call must be a tuple
            return type(name, (tuple,), {"__new__": staticmethod(lambda cls, *_: tuple.__new__(cls))})
        if name == "_reconstructor":
            return lambda cls, *_: cls()
        return Anything

    def note(pair):
        # type: (object) -> Anything
        """Finds the class in (oid, (module, name)) and in ((module, name), arguments)."""
        for part in pair if type(pair) is tuple else ():
            if type(part) is tuple and len(part) == 2 and all(isinstance(text, str) for text in part):
                find_class(*part)
        return Anything()

    loader = unpickler(find_class, note, data)
    note(loader.load())
    loader.load()
    return found


def main(path):
    # type: (str) -> None
    current = {record.oid: record.data for transaction in FileIterator(path) for record in transaction}
    for oid, data in sorted(current.items()):
        if data is None:  # an undone creation
            continue
        if data.startswith(b".z"):
            from zc.zlibstorage import decompress

            data = decompress(data)
        for name in sorted(classes_of(data)):
            print(hexlify(oid).decode() + " " + name)


if __name__ == "__main__":
    main(sys.argv[1])
