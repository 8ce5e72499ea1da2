"""Runs Zope as a client of a ZEO server, with two new sites: /Plone is Classic, and /Volto is Volto.

    client.py ZEO_SOCKET DIRECTORY

It serves on loopback, and prints its port.
"""

import logging
import sys
from pathlib import Path

import transaction
import waitress
import Zope2
from AccessControl.SecurityManagement import newSecurityManager, noSecurityManager
from Testing.makerequest import makerequest
from zope.component.hooks import setSite
from zope.globalrequest import setRequest
from Zope2.Startup.run import make_wsgi_app
from ZPublisher.httpexceptions import HTTPExceptionHandler

CONFIGURATION = """
%import ZEO
instancehome {home}
clienthome {home}
<zodb_db main>
  mount-point /
  <zeoclient>
    server {socket}
    blob-dir {home}/blobcache
  </zeoclient>
</zodb_db>
"""

COMMON_PROFILES = ["plone.app.contenttypes:default", "plone.app.discussion:default", "plone.restapi:default"]
PROFILES = {"Plone": COMMON_PROFILES, "Volto": [*COMMON_PROFILES, "plone.volto:default"]}


def add_site(name: str, profiles: list[str]) -> None:
    """Adds a site in a request of its own: Plone caches the types of one site in the request."""
    # Plone's modules can be imported only after Zope has its configuration.
    from Products.CMFPlone.factory import addPloneSite

    app = makerequest(Zope2.app())
    app.REQUEST["PARENTS"] = [app]
    setRequest(app.REQUEST)
    if app.acl_users.getUser("admin") is None:
        app.acl_users.userFolderAddUser("admin", "secret", ["Manager"], [])
    newSecurityManager(None, app.acl_users.getUser("admin").__of__(app.acl_users))

    addPloneSite(app, name, extension_ids=profiles)
    transaction.commit()

    setSite(None)
    noSecurityManager()
    setRequest(None)
    app._p_jar.close()


def main(socket: str, home: str) -> None:
    logging.disable(logging.WARNING)
    configuration = Path(home, "zope.conf")
    configuration.write_text(CONFIGURATION.format(home=home, socket=socket))
    application = HTTPExceptionHandler(make_wsgi_app({}, str(configuration)))
    for name, profiles in PROFILES.items():
        add_site(name, profiles)

    server = waitress.create_server(application, host="127.0.0.1", port=0, threads=1)
    print(server.effective_port, flush=True)
    server.run()


if __name__ == "__main__":
    main(*sys.argv[1:])
