"""Writes a Plone site with content to DIRECTORY/Data.fs and DIRECTORY/blobs.

Usage: plone_site.py DIRECTORY
"""

import io
import sys
import tempfile
from pathlib import Path
from typing import Any

import transaction
import Zope2
from AccessControl.SecurityManagement import newSecurityManager
from AccessControl.users import system
from PIL import Image
from Testing.makerequest import makerequest
from zope.component.hooks import setSite
from zope.globalrequest import setRequest
from Zope2.Startup.run import make_wsgi_app

CONFIGURATION = """
instancehome {home}
clienthome {home}
<zodb_db main>
  mount-point /
  <filestorage>
    path {directory}/Data.fs
    blob-dir {directory}/blobs
  </filestorage>
</zodb_db>
"""


def fill(app: Any) -> None:
    # Plone's modules can be imported only after Zope has its configuration.
    from plone.app.textfield.value import RichTextValue
    from plone.dexterity.utils import createContentInContainer as create
    from plone.namedfile.file import NamedBlobFile, NamedBlobImage
    from Products.CMFPlone.factory import addPloneSite

    site = addPloneSite(app, "Plone", extension_ids=["plone.app.contenttypes:default"])
    setSite(site)
    transaction.commit()
    for n in range(5):
        folder = create(site, "Folder", title=f"Folder {n}")
        for k in range(8):
            text = RichTextValue(f"<p>Grüße, 世界 {n} {k}</p>", "text/html", "text/x-html-safe")
            create(folder, "Document", title=f"Page {k}", text=text, subject=(f"tag {k}",))
        picture = io.BytesIO()
        Image.new("RGB", (64, 48), (50 * n, 0, 0)).save(picture, "PNG")
        create(folder, "Image", title="Picture", image=NamedBlobImage(picture.getvalue(), filename="picture.png"))
        create(folder, "File", title="Notes", file=NamedBlobFile(b"notes\n" * 1000, filename="notes.txt"))
        transaction.commit()
    site["folder-0"].manage_delObjects(["page-0"])
    transaction.commit()


def main(directory: Path) -> None:
    with tempfile.TemporaryDirectory() as home:
        configuration = Path(home, "zope.conf")
        configuration.write_text(CONFIGURATION.format(home=home, directory=directory))
        make_wsgi_app({}, str(configuration))
        app = makerequest(Zope2.app())
        app.REQUEST["PARENTS"] = [app]
        setRequest(app.REQUEST)
        newSecurityManager(None, system)
        fill(app)
        Zope2.DB.close()


if __name__ == "__main__":
    main(Path(sys.argv[1]).resolve())
