"""A new Plone on a ZEO server. It serves its REST API in a thread of this process, which can also look into it."""

import base64
import contextlib
import copy
import json
import logging
import os
import shutil
import subprocess
import sys
import tempfile
import threading
import urllib.error
import urllib.request
from pathlib import Path

import transaction
import waitress
import Zope2
from AccessControl.SecurityManagement import newSecurityManager, noSecurityManager
from Testing.makerequest import makerequest
from zope.component.hooks import setSite
from zope.event import notify
from zope.globalrequest import setRequest
from zope.traversing.interfaces import BeforeTraverseEvent
from Zope2.Startup.run import make_wsgi_app
from ZPublisher.httpexceptions import HTTPExceptionHandler

ADMIN = "admin:secret"

ZEO_CONF = """
<zeo>
  address {sockets}/zeo
  pid-filename {home}/zeo.pid
</zeo>
<filestorage>
  path {home}/Data.fs
  blob-dir {home}/blobs
  pack-keep-old false
</filestorage>
<eventlog>
  level error
  <logfile>
    path STDERR
  </logfile>
</eventlog>
"""

ZOPE_CONF = """
%import ZEO
instancehome {home}
clienthome {home}
<zodb_db main>
  mount-point /
  <zeoclient>
    server {sockets}/zeo
    blob-dir {home}/blobcache
  </zeoclient>
</zodb_db>
"""


class Refused(AssertionError):
    def __init__(self, message, status):
        super().__init__(message)
        self.status = status


class RunningSite:
    def __init__(self, is_volto, cleanup):
        logging.disable(logging.WARNING)
        self.home = Path(tempfile.mkdtemp())
        cleanup(shutil.rmtree, self.home)
        sockets = tempfile.mkdtemp(dir="/tmp")  # the path of a socket must be short
        cleanup(shutil.rmtree, sockets)

        (self.home / "zeo.conf").write_text(ZEO_CONF.format(home=self.home, sockets=sockets))
        self.conf = self.home / "zope.conf"
        self.conf.write_text(ZOPE_CONF.format(home=self.home, sockets=sockets))
        zeo = subprocess.Popen([sys.executable, "-W", "ignore", "-m", "ZEO.runzeo", "-C", self.home / "zeo.conf"])
        cleanup(zeo.wait)
        cleanup(zeo.terminate)

        application = HTTPExceptionHandler(make_wsgi_app({}, str(self.conf)))
        cleanup(Zope2.DB.close)
        self.name = "Plone"
        self.is_volto = is_volto
        with self.opened() as app:
            app.acl_users.userFolderAddUser("admin", "secret", ["Manager"], [])
            transaction.commit()
        self.add_site()

        server = waitress.create_server(application, host="127.0.0.1", port=0, threads=2)
        threading.Thread(target=server.run, daemon=True).start()
        self.port = server.effective_port

    @property
    def url(self):
        return f"http://127.0.0.1:{self.port}/{self.name}"

    def another(self, name):
        """Returns a new site in the same Zope."""
        other = copy.copy(self)
        other.name = name
        other.add_site()
        return other

    def add_site(self):
        from importlib.util import find_spec

        from Products.CMFPlone.factory import addPloneSite

        profiles = ["plone.app.contenttypes:default", "plone.app.discussion:default", "plone.restapi:default"]
        self.has_iterate = find_spec("plone.app.iterate") is not None
        if self.has_iterate:
            profiles.append("plone.app.iterate:default")
        if self.is_volto:
            profiles.append("plone.volto:default")

        with self.opened() as app:
            newSecurityManager(None, app.acl_users.getUser("admin").__of__(app.acl_users))
            addPloneSite(app, self.name, extension_ids=profiles)
            transaction.commit()

    @contextlib.contextmanager
    def opened(self):
        Zope2.DB.storage.ping()  # its answer follows the news of other clients' commits
        app = makerequest(Zope2.app())
        app.REQUEST["PARENTS"] = [app]
        setRequest(app.REQUEST)
        transaction.begin()
        try:
            yield app
        finally:
            transaction.abort()
            setSite(None)
            noSecurityManager()
            setRequest(None)
            app._p_jar.close()

    @contextlib.contextmanager
    def plone(self):
        """Yields the site as its Manager has it. Nothing is committed unless the caller does it."""
        with self.opened() as app:
            newSecurityManager(None, app.acl_users.getUser("admin").__of__(app.acl_users))
            setSite(app[self.name])
            notify(BeforeTraverseEvent(app[self.name], app.REQUEST))
            yield app[self.name]

    def last_tid(self):
        with self.opened():
            return Zope2.DB.lastTransaction().hex()

    def status(self, path, by=None):
        """Returns the HTTP status of a GET, by default for a visitor."""
        try:
            self.request("GET", path, by=by)
        except Refused as error:
            return error.status
        return 200

    def request(self, method, path, body=None, accept="application/json", by=ADMIN):
        headers = {"Accept": accept, "Content-Type": "application/json"}
        if by:
            headers["Authorization"] = "Basic " + base64.b64encode(by.encode()).decode()
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(self.url + path, data, headers, method=method)
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        try:
            with opener.open(request) as response:
                content = response.read()
        except urllib.error.HTTPError as error:
            raise Refused(f"{method} {path}: {error.code} {error.read()[:3000]}", error.code) from None
        return json.loads(content) if content and accept == "application/json" else content

    def run(self, *command, check=True):
        environment = dict(os.environ, PYTHONWARNINGS="ignore")
        environment["PATH"] = os.path.dirname(sys.executable) + os.pathsep + environment["PATH"]
        done = subprocess.run(command, env=environment, cwd=self.home, capture_output=True, text=True)
        if check and done.returncode:
            raise AssertionError(f"{command} exited with code {done.returncode}:\n{done.stdout}{done.stderr}")
        return done
