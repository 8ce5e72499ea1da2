"""Makes small databases with the real ZODB, in the directory of the second argument.

linked    adds an object to one.fs and one to two.fs, which refer to each other
odd       makes one.fs with a date, and with an instance of a class that no other process can import
"""

import datetime
import os
import sys

import transaction
import ZODB
from persistent.mapping import PersistentMapping


class Local:
    """Only this program has it."""


def linked(directory: str) -> None:
    databases: dict[str, ZODB.DB] = {}
    for name in ("one", "two"):
        ZODB.DB(os.path.join(directory, name + ".fs"), databases=databases, database_name=name)
    one = databases["one"].open()
    pair = [(connection, PersistentMapping()) for connection in (one, one.get_connection("two"))]
    for connection, made in pair:
        connection.root()[len(connection.root())] = made
    transaction.commit()
    pair[0][1]["other"], pair[1][1]["other"] = pair[1][1], pair[0][1]
    transaction.commit()
    for db in databases.values():
        db.close()


def odd(directory: str) -> None:
    db = ZODB.DB(os.path.join(directory, "one.fs"))
    with db.transaction() as connection:
        connection.root()["event"] = PersistentMapping({"day": datetime.date(2024, 3, 1)})
        connection.root()["local"] = PersistentMapping({"it": Local()})
    db.close()


{"linked": linked, "odd": odd}[sys.argv[1]](sys.argv[2])
