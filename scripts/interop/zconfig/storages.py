"""Prints a line of JSON for each zeo.conf: its storages as ZEO reads them.

Usage: storages.py read|open FILE...

With open, the paths are those of the opened storages. A file that ZConfig
refuses gives null.
"""

import json
import os
import sys
from typing import Any

import ZConfig
import ZEO


def read(factory: Any) -> list[str]:
    name, blobs = factory.name or "", ""
    while True:
        blobs = blobs or getattr(factory.config, "blob_dir", None) or ""
        if hasattr(factory.config, "path"):
            return [name, factory.config.path, blobs]
        factory = factory.config.base


def opened(factory: Any) -> list[str]:
    storage = factory.open()
    paths = [storage.getName(), os.path.dirname(storage.temporaryDirectory())]
    storage.close()
    return [os.path.realpath(path) for path in paths]


def main() -> None:
    describe = {"read": read, "open": opened}[sys.argv[1]]
    schema = ZConfig.loadSchema(os.path.join(ZEO.__path__[0], "schema.xml"))
    for path in sys.argv[2:]:
        try:
            config, _ = ZConfig.loadConfig(schema, path)
        except ZConfig.ConfigurationError as error:
            print(error, file=sys.stderr)
            print("null")
        else:
            print(json.dumps([describe(s) for s in config.storages]))


main()
