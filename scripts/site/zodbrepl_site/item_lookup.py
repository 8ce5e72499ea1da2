"""Finds an item by its UID, in the running site or in an earlier state.

With plone.app.multilingual, the asset folders of all languages share their items. Such an asset is one object with a
path in each language. The catalog has it once for each path, under its UID with a suffix such as "-en".
"""

from __future__ import annotations

from typing import Any

from Acquisition import aq_base
from Products.CMFCore.interfaces import ISiteRoot

from . import item_tree
from .item_tree import path_of, uid_of

ASSET_FOLDER_TYPE = "LIF"


def _search(site: Any, **query: Any) -> list[Any]:
    """Returns the items that the catalog finds. It does not trust an entry whose item is gone."""
    catalog = item_tree.child(site, "portal_catalog")
    entries = [] if catalog is None else catalog.unrestrictedSearchResults(**query)
    found = (at_site_path(site, entry.getPath()) for entry in entries)
    return [item for item in found if item is not None]


def at_site_path(site: Any, path: str) -> Any:
    """Returns the object at a path from Zope's root, in the state that a site is from. None if there is none."""
    return item_tree.at_path(item_tree.containers(site)[-1], path)


def uid_query(uid: str) -> dict[str, Any]:
    """Returns the query for a UID with or without a language. "." sorts right after "-"."""
    return {"query": (uid, uid + "."), "range": "min:max"}


def by_uid(site: Any, uid: str | None) -> Any:
    """Returns the item that has a UID, or None."""
    if uid is None:
        return None
    return next((item for item in _search(site, UID=uid_query(uid)) if uid_of(item) == uid), None)


def find(site: Any, uid: str | None, path: str, is_asset: bool = False) -> Any:
    """Returns the item that has a UID, or None. path is where it probably is."""
    found = at_site_path(site, path)
    if uid is not None and uid_of(found) == uid:
        return found

    found = by_uid(site, uid)
    if found is None and is_asset:
        return _uncatalogued_asset(site, uid)
    return found


def _uncatalogued_asset(site: Any, uid: str | None) -> Any:
    """When one language is deleted, Plone removes the assets from the catalog in all languages."""
    for folder in asset_folders(site)[:1]:
        listed = site.portal_catalog.unrestrictedSearchResults(path={"query": path_of(folder), "depth": 1})
        if len(listed) != folder.objectCount():
            return next((item for item in item_tree.walk(folder) if uid_of(item) == uid), None)
    return None


def is_asset_folder(item: Any) -> bool:
    return getattr(aq_base(item), "portal_type", None) == ASSET_FOLDER_TYPE


def asset_folders(site: Any) -> list[Any]:
    return _search(site, portal_type=ASSET_FOLDER_TYPE)


def asset_folder_of(item: Any) -> Any:
    """Returns the asset folder that contains an item, or None."""
    return next(filter(is_asset_folder, item_tree.containers(item)), None)


def in_each_language(item: Any) -> dict[str, Any]:
    """Returns an asset at each of its paths, by the id of the language's folder. Any other item has the key ""."""
    own = asset_folder_of(item)
    if own is None:
        return {"": item}

    site = next(filter(ISiteRoot.providedBy, item_tree.containers(own)))
    below = path_of(item)[len(path_of(own)) :]
    found = {folder.getPhysicalPath()[-2]: item_tree.at_path(folder, below) for folder in [*asset_folders(site), own]}
    places = {language: other for language, other in found.items() if aq_base(other) is aq_base(item)}
    return places or {"": item}  # a comment is in no folder
