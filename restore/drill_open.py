"""Opens a Data.fs with ZODB, read-only, and reads the current state of every object.

zodbrepl drill --python runs it. With a second argument it also unpickles every state. It prints the number of objects,
and what has read them. It ends with 3 if there is no ZODB, and with 4 if ZODB cannot read the Data.fs.
"""
from __future__ import print_function

import platform
import sys
import zlib

try:
    from ZODB.DB import DB
    from ZODB.FileStorage import FileStorage
    from ZODB.POSException import POSKeyError
    from ZODB.serialize import ObjectReader
    from ZODB.utils import oid_repr
except ImportError as error:
    print(error, file=sys.stderr)
    sys.exit(3)


try:
    from zc.zlibstorage import ZlibStorage as wrap  # it reads records as they are, too
except ImportError:
    def wrap(storage):
        return storage


def version():
    try:
        from importlib.metadata import version
        return " " + version("ZODB")
    except Exception:  # an old Python, or no package
        return ""


class Anything(object):
    """Stands for a class that cannot be imported, and for a persistent object. It takes whatever a pickle gives it."""

    def __new__(cls, *args, **keywords):
        return object.__new__(cls)

    def take(self, *args, **keywords):
        pass

    __init__ = __call__ = __setstate__ = __setitem__ = append = extend = add = take


class Reader(ObjectReader):
    """Unpickles with the classes of the site. References that lead nowhere here are zodbrepl's to judge."""

    def __init__(self, connection):
        ObjectReader.__init__(self, connection, connection._cache, self.find)
        self.missing = set()
        self.lacked = False  # a class, in this record

    def find(self, connection, module, name):
        try:
            if (module, name) not in self.missing:
                __import__(module)
                return getattr(sys.modules[module], name)
        except Exception:  # it is not installed, or needs a configured Zope
            self.missing.add((module, name))
        self.lacked = True
        return Anything

    def _persistent_load(self, reference):
        try:
            return ObjectReader._persistent_load(self, reference)
        except Exception:
            return Anything()


def unpickle(reader, oid, data):
    reader.lacked = False
    try:
        if data[:2] == b".z":
            data = zlib.decompress(data[2:])
        if data[:1] != b".":  # else encrypted
            reader.getState(data)
    except Exception as error:
        if not reader.lacked:  # else the placeholder may be to blame
            cause = getattr(error, "__cause__", None) or error
            raise ValueError("oid %s cannot be unpickled: %s: %.500s" % (oid_repr(oid), type(cause).__name__, cause))


def read(path, unpickles):
    storage = FileStorage(path, read_only=True)
    count = len(storage)
    if not count:
        return 0, 0
    connection = DB(wrap(storage)).open()
    reader = Reader(connection)
    for oid in storage._index.keys():
        try:
            data = storage.load(oid)[0]
        except POSKeyError:  # its creation was undone
            continue
        if unpickles:
            unpickle(reader, oid, data)
    return count, len(reader.missing)


try:
    objects, missing = read(sys.argv[1], len(sys.argv) > 2)
except Exception as error:
    print("%s: %s" % (type(error).__name__, error), file=sys.stderr)
    sys.exit(4)
print("\n%d ZODB%s, Python %s; missing classes %d" % (objects, version(), platform.python_version(), missing))
