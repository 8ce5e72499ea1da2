"""What the tests share: one running site, the edits that they make in it, and calls of the script.

item_test.go runs the tests with each Plone, and sets TEST_ZODBREPL and TEST_FRONTEND. Importing this starts the site.
"""

import atexit
import base64
import contextlib
import io
import os
import random
import sys
import time
import unittest
from importlib.metadata import version
from pathlib import Path

import transaction
import Zope2
from PIL import Image
from running_site import ADMIN, RunningSite
from site_facts import facts_below
from zope.component import getUtility

ZODBREPL = os.environ["TEST_ZODBREPL"]
IS_VOLTO = os.environ["TEST_FRONTEND"] == "Volto"
PREFIX = Path(ZODBREPL).parent.parent
SCRIPTS = next(d for d in (PREFIX / "share/zodbrepl", PREFIX / "scripts/site") if d.exists())
# In Plone 6.0 the catalog fails at a broken link to a preview image, so such an image cannot be deleted.
HAS_PREVIEW_LINKS = IS_VOLTO and not version("Products.CMFPlone").startswith("6.0.")
FOLDER = "Document" if IS_VOLTO else "Folder"
ASSETS = {"en": "/en/assets", "de": "/de/assets", "fr": "/fr/ressources"}
sys.path.insert(0, str(SCRIPTS))

cleanups = contextlib.ExitStack()
atexit.register(cleanups.close)
site = RunningSite(IS_VOLTO, cleanups.callback)


def set_up_site():
    (site.home / "repo").mkdir()
    site.request("PATCH", "/@registry", {"plone.app.discussion.interfaces.IDiscussionSettings.globally_enabled": True})

    with site.plone() as plone:
        for name in "Document", "File":
            kind = plone.portal_types[name]
            kind.behaviors = tuple({*kind.behaviors, "plone.versioning", "plone.allowdiscussion"})
            repository = plone.portal_repository
            repository.setVersionableContentTypes(list({*repository.getVersionableContentTypes(), name}))
            repository.addPolicyForContentType(name, "at_edit_autoversion")
        if IS_VOLTO:
            kind = plone.portal_types["Document"]
            kind.behaviors = tuple({*kind.behaviors, "plone.relateditems", "volto.preview_image_link"})
        transaction.commit()
    add_user("somebody")


def install_languages(each):
    from plone.registry.interfaces import IRegistry

    with each.plone() as plone:
        getUtility(IRegistry)["plone.available_languages"] = list(ASSETS)
        plone.portal_setup.runAllImportStepsFromProfile("profile-plone.app.multilingual:default")
        for name in {"Document", "File", "Image", FOLDER}:
            kind = plone.portal_types[name]
            kind.behaviors = tuple({*kind.behaviors, "plone.translatable", "plone.relateditems"})
        transaction.commit()


def add_user(name, *roles, password="Secret-12345"):
    with site.plone() as plone:
        plone.portal_registration.addMember(name, password, ["Member", *roles])
        transaction.commit()
    return f"{name}:{password}"


def upload(name, content, media_type="application/octet-stream"):
    data = base64.b64encode(content).decode()
    return {"filename": name, "content-type": media_type, "encoding": "base64", "data": data}


def picture(color="red"):
    content = io.BytesIO()
    Image.new("RGB", (640, 480), color).save(content, "PNG")
    return upload("p.png", content.getvalue(), "image/png")


def create(path, kind="Document", by=ADMIN, **fields):
    folder, _, name = path.rpartition("/")
    site.request("POST", folder, {"@type": kind, "id": name, "title": name, **fields}, by=by)
    return path


def edit(path, by=ADMIN, **fields):
    site.request("PATCH", path, fields, by=by)


def delete(path, by=ADMIN):
    """Returns the moment before the deletion."""
    site.request("DELETE", path, by=by)
    return "before:" + site.last_tid()


def rename(path, name):
    edit(path, id=name)


def text_with_links(*paths):
    """Returns the fields of a page that links to these items."""
    addresses = ["../resolveuid/" + site.request("GET", path)["UID"] for path in paths]
    if not IS_VOLTO:
        html = "<p>Grüße, 世界" + "".join(f' <a href="{address}">link</a>' for address in addresses) + "</p>"
        return {"text": {"data": html, "content-type": "text/html", "encoding": "utf-8"}}

    links = [{"type": "link", "data": {"url": address}, "children": [{"text": "link"}]} for address in addresses]
    block = {"@type": "slate", "value": [{"type": "p", "children": [{"text": "Grüße, 世界"}, *links]}]}
    return {"blocks": {"a": block}, "blocks_layout": {"items": ["a"]}}


def backup():
    site.run(ZODBREPL, "backup", "-f", "Data.fs", "--blobs", "blobs", "-r", "repo")


def pack():
    time.sleep(0.01)
    Zope2.DB.pack(time.time())


def restore(*words):
    """Returns the script's exit code and its output."""
    from zodbrepl_site import item_command

    words = [f"/Plone{w}" if w.startswith("/") else w for w in words]
    output = io.StringIO()
    with site.opened() as app, contextlib.redirect_stdout(output), contextlib.redirect_stderr(output):
        code = item_command.main(app, [*words, "-r", str(site.home / "repo"), "--scratch", str(site.home)])
    return code, output.getvalue()


class Case(unittest.TestCase):
    """Each test has a folder of its own."""

    maxDiff = None

    def setUp(self):
        self.top = create(f"/t{random.getrandbits(32):x}", FOLDER)

    def create(self, name, kind="Document", **fields):
        return create(f"{self.top}/{name}", kind, **fields)

    def facts(self, *deleted):
        with site.plone() as plone:
            return facts_below(plone, self.top, deleted)

    def assert_facts(self, want, *deleted):
        got = self.facts(*deleted)
        differing = [name for name in sorted({*want, *got}) if want.get(name) != got.get(name)]
        self.assertFalse(differing, "".join(f"\n{n}: {want.get(n)} became {got.get(n)}" for n in differing))

    def restore(self, *words, code=0):
        got, output = restore(*words)
        self.assertEqual(code, got, output)
        return output

    def assert_refused(self, pattern, *words):
        before = site.last_tid()
        self.assertRegex(self.restore(*words, code=1), pattern + r"(?s:.*)nothing was changed")
        self.assertEqual(before, site.last_tid())

    def rich_folder(self):
        """Makes a folder between two pages, with all that is promised to come back."""
        before = self.create("before")
        news = self.create("news", FOLDER)
        after = self.create("after")
        self.create("news/year", FOLDER)
        page = self.create("news/year/page", allow_discussion=True, creators=["somebody"])
        other = self.create("news/old-name")
        rename(other, "other")
        other = news + "/other"

        image = self.create("news/picture", "Image", image=picture())
        noise = random.Random(1)
        file = self.create("news/report", "File", file=upload("r.bin", noise.randbytes(200_000)))
        edit(file, file=upload("r.bin", noise.randbytes(100_000)), changeNote="second")
        edit(file, title="Third")

        edit(page, relatedItems=[after, other], **text_with_links(before, other, image))
        edit(other, relatedItems=[page], **text_with_links(page))
        edit(before, relatedItems=[after, page, file], **text_with_links(page, after))
        if HAS_PREVIEW_LINKS:
            edit(after, preview_image_link=image)
            edit(other, preview_image_link=image)

        site.request("POST", page + "/@comments", {"text": "A comment"})
        site.request("POST", page + "/@workflow/publish", {"comment": "Looks good"})
        site.request("POST", page + "/@aliases", {"items": [{"path": self.top + "/alias"}]})
        with site.plone() as plone:
            folder = plone.unrestrictedTraverse(news[1:])
            folder.manage_setLocalRoles("somebody", ["Editor", "Reader"])
            folder.setDefaultPage("other")
            folder.reindexObjectSecurity()
            for entry in plone.portal_catalog.unrestrictedSearchResults(path="/Plone" + news):
                entry.getObject().indexObject()
            transaction.commit()
        return news


set_up_site()
