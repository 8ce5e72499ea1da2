"""The script's access to the running site: its user, its requests, and its commits beside those of the editors."""

from __future__ import annotations

import os
import pwd
import random
import time
from typing import Any

import transaction
from AccessControl.SecurityManagement import newSecurityManager
from AccessControl.users import UnrestrictedUser
from Acquisition import aq_base
from App.config import getConfiguration
from Products.CMFCore.interfaces import ISiteRoot
from Testing.makerequest import makerequest
from ZODB.interfaces import IBlobStorage
from ZODB.POSException import ConflictError
from zope.component.hooks import setSite
from zope.event import notify
from zope.globalrequest import setRequest
from zope.traversing.interfaces import BeforeTraverseEvent

from . import item_tree
from .earlier import Error

USER = "restore_item.py"
BUSY = 75
ATTEMPTS = 5
MAX_WAIT_SECONDS = 5


class SiteMayBeChanged(Error):
    """A failure after a commit, or of a commit that the server may have stored."""


def refuse_root(app: Any) -> None:
    """Raises an error if root would leave files that the site's Zope cannot read, replace or remove."""
    if os.geteuid() != 0:
        return

    storage = app._p_jar.db().storage
    paths = [getConfiguration().clienthome]
    if IBlobStorage.providedBy(storage):
        paths.append(os.path.dirname(os.path.normpath(storage.temporaryDirectory())))
    for path in filter(os.path.exists, paths):
        owner = os.stat(path).st_uid
        if owner != 0:
            name = next((entry.pw_name for entry in pwd.getpwall() if entry.pw_uid == owner), f"#{owner}")
            raise Error(
                f"{path} belongs to the user {name}, whose Zope could not use the files that root writes there\n"
                f"  next: run this as that user: sudo -u '{name}' zconsole run ..."
            )


def new_request(app: Any) -> Any:
    """Returns the root as a new request of a Manager has it. An earlier request may have cached outdated answers."""
    app = makerequest(aq_base(app))
    app.REQUEST["PARENTS"] = [app]
    setRequest(app.REQUEST)
    newSecurityManager(None, UnrestrictedUser(USER, "", ["Manager"], []).__of__(app.acl_users))
    return app


def enter_site(app: Any, path: str) -> Any:
    """Returns a site in a new request."""
    app = new_request(app)
    site = item_tree.at_path(app, path)
    if not ISiteRoot.providedBy(site):
        raise Error(f"this Zope has no Plone site at {path}\n  next: give the zope.conf of the site's instance")

    # The site's components, and the browser layers that indexers and add-ons depend on.
    setSite(site)
    notify(BeforeTraverseEvent(site, app.REQUEST))
    return site


def commit(description: str) -> None:
    current = transaction.get()
    current.user = USER
    current.note(description[:10_000])  # a description has at most 65,535 bytes
    try:
        current.commit()
    except ConflictError:
        raise
    except Exception as error:
        raise SiteMayBeChanged(
            f"the commit failed: {error!r}\n  next: run this again; it finds out if the commit was stored all the same"
        ) from error


def wait_after_conflict(failures: int, attempts: int = ATTEMPTS) -> None:
    """Prepares the next attempt, or gives up."""
    transaction.abort()
    if failures >= attempts:
        advice = "run this again when the site is less busy"
        raise Error(f"each of {attempts} attempts had a conflict\n  next: {advice}", BUSY)

    time.sleep(random.uniform(0, MAX_WAIT_SECONDS * failures / attempts))


def say(line: str) -> None:
    """Prints a line of the result. It escapes the control characters that a name may have."""
    print("".join(c if c.isprintable() else ascii(c)[1:-1] for c in line), flush=True)
