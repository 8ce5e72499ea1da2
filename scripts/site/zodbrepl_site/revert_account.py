"""Relates the three names of an account: its login, its id, and the user that Zope records in a transaction."""

from __future__ import annotations

import contextlib
from typing import Any

from . import item_tree
from .earlier import USAGE, Error
from .item_tree import path_of
from .revert_history import History

MAX_USERS = 20


def find_id(name: str, history: History, site: Any) -> str:
    """Returns the id of the account that has any of the three names. It must have changed something in the history."""
    site_path = path_of(site)
    ids = {id_in(user, site_path) for user in history.users}
    if name in ids:
        return name
    if name.strip("/ ") in {user.strip("/ ") for user in history.users}:  # with its user folder
        return id_in(name, site_path)

    # The account may have been deleted since.
    start = history.state(0)
    sites = site, item_tree.at_path(start.app, site_path)
    sources = (item_tree.at_path(each, "acl_users/source_users") for each in sites)
    logins = [source._login_to_userid.get(name) for source in sources if source is not None]
    users = [site.acl_users.getUser(name)]
    for candidate in [*logins, *(user.getId() for user in users if user is not None)]:
        if candidate in ids:
            return str(candidate)
    if history.has_gap:
        return next(filter(None, logins), name)

    names = sorted(login_of(site, each) for each in ids if each)
    listed = ", ".join(names[:MAX_USERS] + ["..."] * (len(names) > MAX_USERS)) or "none"
    raise Error(
        f"{name!r} has changed nothing since {start.time}\n"
        f"  next: check the moment and the name; the users since then are: {listed}",
        USAGE,
    )


def id_in(user: str, site_path: str) -> str:
    """Returns the id in the user of a transaction. Zope puts the path of its user folder and a space before it."""
    prefix = site_path.lstrip("/") + " "
    if user.lstrip("/").startswith(prefix):
        return user.lstrip("/")[len(prefix) :]
    return user.split(" ", 1)[-1]


def login_of(site: Any, user_id: str) -> str:
    with contextlib.suppress(AttributeError):
        return str(site.acl_users.getUserById(user_id).getUserName())
    return user_id
