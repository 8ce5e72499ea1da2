"""What the tables on the real site share."""

from typing import Protocol

import start


class Tools(start.Tools, Protocol):
    """The part of bench.Tools that these tables use."""

    python: str
    plone_python: str
    limit: str

    @property
    def site(self) -> str: ...

    def plone(self, *arguments: str) -> str: ...

    def edit(self, path: str, mib: float) -> None: ...

    def real(self, path: str, size: int, *blobs: str) -> None: ...
