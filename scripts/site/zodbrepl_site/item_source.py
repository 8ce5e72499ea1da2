"""Finds the items that restore_item.py was asked for in their earlier states."""

from __future__ import annotations

import argparse
import contextlib
import difflib
import re
from dataclasses import dataclass
from typing import Any
from urllib.parse import unquote

from ZODB.POSException import POSKeyError
from ZODB.utils import p64

from . import item_lookup, item_tree
from .earlier import USAGE, Error
from .item_states import State, States, tid_of

OID = re.compile(r"0x[0-9a-f]{1,16}", re.IGNORECASE)


@dataclass(eq=False)
class Source:
    """An item to restore, in its earlier state."""

    state: State
    item: Any
    site: Any
    may_be_partial: bool = False  # it comes back without the items that are elsewhere in the site now

    @property
    def path(self) -> str:
        return item_tree.path_of(self.item)


def open_all(app: Any, arguments: argparse.Namespace, opened: contextlib.ExitStack) -> list[Source]:
    """Returns the items, those of the newest state first. One that is inside another of its state is left out."""
    states = States(connection_of(app, arguments.items[0]), arguments, opened)
    for moment in sorted(arguments.at, key=tid_of, reverse=True):
        states.at(moment)

    sources: dict[tuple[str, str], Source] = {}
    for name, moment in zip(arguments.items, arguments.at):
        source = _source(states.at(moment), name)
        sources[moment, source.path] = source

    outermost = [
        source
        for (moment, _), source in sources.items()
        if not any((moment, item_tree.path_of(c)) in sources for c in item_tree.containers(source.item))
    ]
    return sorted(outermost, key=lambda source: source.state.before, reverse=True)


def require_names(names: list[str]) -> None:
    for name in names:
        if not name.startswith("/") and not OID.fullmatch(name):
            raise Error(
                f"{name!r} is neither a path such as /Plone/news nor an oid such as 0x2a\n"
                "  next: copy the command that zodbrepl ls --deleted or ls --since prints",
                USAGE,
            )


def only_site(paths: set[str]) -> str:
    if len(paths) > 1:
        listed = ", ".join(sorted(paths))
        raise Error(f"the items are of several sites: {listed}\n  next: run this once for each site", USAGE)
    return min(paths)


def connection_of(app: Any, name: str) -> Any:
    """Returns the connection of the innermost container of a path that still exists. That may be a mounted one."""
    container = app
    for step in filter(None, unquote(name).split("/")[:-1]):
        inner = item_tree.child(container, step)
        if inner is None:
            break
        container = inner
    return container._p_jar


def find(state: State, name: str) -> Any:
    """Returns the object that has a path or an oid, as a person has typed it."""
    if state.app is None:
        raise Error(f"the state of {state} is not that of a Zope\n  next: check --repository and --storage")
    return _by_oid(state, name) if OID.fullmatch(name) else _by_path(state, name)


def at_typed_path(app: Any, name: str) -> Any:
    """Returns None if there is no such object, or if the name is an oid."""
    return None if OID.fullmatch(name) else item_tree.at_path(app, unquote(name))


def _source(state: State, name: str) -> Source:
    item = find(state, name)
    site = item_tree.site_of(item)
    if site is None:
        raise Error(
            f"{name} is not inside a Plone site, or not in the site's database\n"
            "  next: use zodbrepl export, and Zope's import"
        )
    return Source(state, item, site)


def _by_path(state: State, path: str) -> Any:
    found = state.app
    for name in map(unquote, filter(None, path.split("/"))):
        container = found
        found = item_tree.child(container, name)
        if found is None:
            names = container.objectIds() if item_tree.is_container(container) else []
            similar = ", ".join(difflib.get_close_matches(name, list(names)))
            raise Error(
                f"{item_tree.path_of(container) or '/'} had no {name!r} at {state}"
                + (f"; it had {similar}" if similar else "")
                + "\n  next: give the item's path from the site's id on, and a moment at which it had that path;"
                "\n    zodbrepl ls --deleted and ls --since show both"
            )
    return found


def _by_oid(state: State, name: str) -> Any:
    oid = p64(int(name, 16))
    with contextlib.suppress(POSKeyError):
        uid = item_tree.uid_of(state.connection.get(oid))
        for site in item_tree.sites(state.app):
            found = item_lookup.by_uid(site, uid)
            if found is not None and found._p_oid == oid:
                return found
    raise Error(f"no item in a catalog had the oid {name} at {state}\n  next: give the item's path")
