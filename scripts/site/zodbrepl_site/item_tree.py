"""Finds Zope's objects by path, in the running site or in an earlier state. Nothing is acquired."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any

from Acquisition import aq_base, aq_chain, aq_inner
from OFS.interfaces import IObjectManager
from Products.CMFCore.interfaces import ISiteRoot


def path_of(item: Any) -> str:
    return "/".join(item.getPhysicalPath())


def uid_of(item: Any) -> str | None:
    """Returns the UID that Plone has stored in an object."""
    return getattr(aq_base(item), "_plone.uuid", None)


def annotation(item: Any, name: str) -> Any:
    """Returns None if there is none. Plone's adapters would create it."""
    return (getattr(aq_base(item), "__annotations__", None) or {}).get(name)


def is_container(item: Any) -> bool:
    return bool(IObjectManager.providedBy(item))


def is_catalogued(item: Any) -> bool:
    """Reports whether an object is of a kind that Plone keeps in its catalog."""
    return hasattr(aq_base(item), "indexObject")


def child(container: Any, name: str) -> Any:
    """Returns None if there is none."""
    if container is None or not is_container(container):
        return None
    found = container._getOb(name, None)
    return found if hasattr(aq_base(found), "getPhysicalPath") else None


def at_path(root: Any, path: str) -> Any:
    """Returns None if there is none."""
    found = root
    for name in filter(None, path.split("/")):
        found = child(found, name)
    return found


def containers(item: Any) -> list[Any]:
    """Returns the containers of an item, from its parent to Zope's root."""
    return [c for c in aq_chain(aq_inner(item))[1:] if hasattr(aq_base(c), "_p_oid")]


def site_of(item: Any, or_itself: bool = False) -> Any:
    """Returns the Plone site that contains an item, or None."""
    if or_itself and ISiteRoot.providedBy(item):
        return item
    return next((c for c in containers(item) if ISiteRoot.providedBy(c)), None)


def sites(folder: Any) -> Iterator[Any]:
    """Yields the Plone sites in Zope's root and in its plain folders."""
    yield from folder.objectValues("Plone Site")
    for inner in folder.objectValues(["Folder", "Folder (Ordered)"]):
        yield from sites(inner)


def children(container: Any) -> Iterator[Any]:
    names = list(container.objectIds()) if is_container(container) else []
    return (inner for name in names if (inner := child(container, name)) is not None)


def walk(item: Any, is_entered: Callable[[Any], bool] = lambda _: True) -> Iterator[Any]:
    """Yields an item and all items in it, each after its container. is_entered is called once for each."""
    yield item
    if is_entered(item):
        for inner in children(item):
            yield from walk(inner, is_entered)


def in_batches(items: Any, connection: Any) -> Iterator[Any]:
    """Yields items, and meanwhile moves changes to a temporary file and keeps the cache within its size."""
    for count, item in enumerate(items, 1):
        yield item
        if count % 200 == 0:
            connection.transaction_manager.savepoint(optimistic=True)
            connection.cacheGC()
