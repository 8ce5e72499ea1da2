"""client.py HAS ADDS: requires that the site has exactly HAS intact blobs, and commits ADDS more, one by one."""

import sys
import tempfile

import ZEO
from ZODB.blob import Blob


def content(number: int) -> bytes:
    return b"file %d\n" % number * 5000


def main(has: int, adds: int) -> None:
    with tempfile.TemporaryDirectory() as cache:
        db = ZEO.DB(("127.0.0.1", 8100), blob_dir=cache, wait_timeout=180)
        with db.transaction() as connection:
            root = connection.root()
            assert sorted(root) == list(range(has)), sorted(root)
            for number, blob in root.items():
                with blob.open() as file:
                    assert file.read() == content(number), number
        for number in range(has, has + adds):
            with db.transaction() as connection:
                connection.root()[number] = Blob(content(number))
        print(db.lastTransaction().hex())
        db.close()


if __name__ == "__main__":
    main(int(sys.argv[1]), int(sys.argv[2]))
