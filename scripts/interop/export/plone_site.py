"""Changes the site /Plone of a copy of the real database in DIRECTORY, and prints as JSON what it has.

Usage: plone_site.py extend|edit|facts DIRECTORY
"""

import io
import json
import random
import sys
from pathlib import Path
from typing import Any

import transaction
import Zope2
from AccessControl.SecurityManagement import newSecurityManager
from Testing.makerequest import makerequest
from zope.component import getUtility
from zope.component.hooks import setSite
from zope.globalrequest import setRequest
from zope.intid.interfaces import IIntIds
from Zope2.Startup.run import make_wsgi_app

CONFIGURATION = """
instancehome {home}
clienthome {home}
<zodb_db main>
  mount-point /
  <filestorage>
    path {home}/Data.fs
    blob-dir {home}/blobs
    pack-keep-old false
  </filestorage>
</zodb_db>
"""


def extend(site):
    """Adds the other types that have a file or a text, and a subsite."""
    from five.localsitemanager import make_objectmanager_site
    from OFS.DTMLMethod import addDTMLMethod
    from OFS.Image import manage_addFile, manage_addImage
    from plone.app.textfield.value import RichTextValue
    from plone.dexterity.utils import createContentInContainer as create
    from plone.namedfile.file import NamedBlobImage, NamedFile
    from Products.PageTemplates.ZopePageTemplate import manage_addPageTemplate
    from Products.PythonScripts.PythonScript import manage_addPythonScript

    setSite(site)
    noise, picture = random.Random(2), site["news"]["year-2"]["picture.png"].image.data
    types, subsite = create(site, "Folder", title="Types"), create(site, "Folder", title="Subsite")
    make_objectmanager_site(subsite)
    create(subsite, "Document", title="Inner")
    transaction.commit()
    manage_addFile(types, "large.bin", io.BytesIO(noise.randbytes(20 << 20)))
    manage_addImage(types, "small.png", picture)
    manage_addPageTemplate(types, "template", text="<p>A template</p>")
    addDTMLMethod(types, "method", file="<p>A method</p>")
    manage_addPythonScript(types, "code", file="return 1")
    create(types, "File", file=NamedFile(noise.randbytes(17 << 20), filename="chunks.bin"))
    create(types, "Link", title="Link", remoteUrl="https://example.com")
    create(types, "Document", title="Volto", blocks={"a": {"plaintext": "ü" * 2000}}, blocks_layout={"items": ["a"]})
    plate = [{"type": "p", "children": [{"text": "Written in Plate"}]}]
    create(types, "Document", title="Plate", blocks={"__somersault__": {"@type": "__somersault__", "value": plate}})
    text = RichTextValue("<p>A story</p>", "text/html", "text/x-html-safe")
    create(types, "News Item", title="Story", text=text, image=NamedBlobImage(picture, filename="lead.png"))
    transaction.commit()


def edit(site: Any) -> None:
    """Uploads a file, and moves a page."""
    from plone.dexterity.utils import createContentInContainer as create
    from plone.namedfile.file import NamedBlobFile

    setSite(site)
    upload = NamedBlobFile(random.Random(3).randbytes(200_000), filename="minutes.pdf")
    create(site["news"]["year-1"], "File", title="Minutes", file=upload)
    site["news"].manage_pasteObjects(site.manage_cutObjects(["later"]))
    transaction.get().user = "editor"
    transaction.commit()


def facts(site):
    from plone.app.discussion.interfaces import IConversation
    from zc.relation.interfaces import ICatalog

    setSite(site)
    year = site["news"]["year-0"]

    def related(source):
        return [None if r.isBroken() or r.to_object is None else r.to_path for r in source.relatedItems]

    def incoming(target):
        return len(list(getUtility(ICatalog).findRelations({"to_id": getUtility(IIntIds).getId(target)})))

    found = site.portal_catalog.unrestrictedSearchResults(path="/Plone/news")
    content = [b for b in found if b.portal_type != "Discussion Item"]
    return {
        "catalog": sorted(f"{b.getPath()} {b.UID} {b.review_state}" for b in content),
        "relation from outside": related(site["outside"]),
        "relation to outside": related(year["page-1"]),
        "relation to outside, in the catalog": incoming(site["outside"]),
        "relation within": related(year["page-2"]),
        "versions": len(site.portal_repository.getHistoryMetadata(year["page-4"]) or ()),
        "comments": [c.text for c in IConversation(year["page-5"]).values()],
        "comments in the catalog": len(found) - len(content),
        "local roles": dict(year["page-7"].get_local_roles()).get("editor"),
        "created": str(year["page-8"].created()),
        "modified": str(year["page-8"].modified()),
    }


def open_application(home: Path) -> Any:
    """Starts Zope, and returns its root as the Manager has it in a request."""
    configuration = home / "zope.conf"
    configuration.write_text(CONFIGURATION.format(home=home))
    make_wsgi_app({}, str(configuration))
    app = makerequest(Zope2.app())
    app.REQUEST["PARENTS"] = [app]
    setRequest(app.REQUEST)
    newSecurityManager(None, app.acl_users.getUser("admin").__of__(app.acl_users))
    return app


def main(action, home):
    app = open_application(Path(home))
    if action == "extend":
        extend(app["Plone"])
    elif action == "edit":
        edit(app["Plone"])
    print(json.dumps(facts(app["Plone"])))
    transaction.abort()
    Zope2.DB.close()


if __name__ == "__main__":
    main(*sys.argv[1:])
