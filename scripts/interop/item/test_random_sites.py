"""Deletes and restores random parts of a multilingual site, and compares it with a twin. TEST_SEED chooses them."""

import os
import random
import re
import unittest

import transaction
from AccessControl.SecurityManagement import noSecurityManager
from editing import ASSETS, FOLDER, backup, delete, install_languages, pack, restore, site, upload
from running_site import ADMIN, Refused
from site_facts import relations
from zope.component import getUtility

ROUNDS = 6

# It gets the same edits as the site, but no deletion.
twin = site.another("Twin")
install_languages(site)
install_languages(twin)


def in_all_languages(path):
    below = next((path.removeprefix(a) for a in ASSETS.values() if path.startswith(a + "/")), None)
    return [path] if below is None else [folder + below for folder in ASSETS.values()]


def is_below(path, tops):
    return any(f"{each}/".startswith(top + "/") for each in in_all_languages(path) for top in tops)


def refer(each, path, related, linked):
    """Gives an item relations, and a text with links. The REST API would refuse those to another language."""
    from plone.app.textfield import RichTextValue
    from z3c.relationfield import RelationValue
    from zope.intid.interfaces import IIntIds
    from zope.lifecycleevent import modified

    with each.plone() as plone:
        item = plone.unrestrictedTraverse(path[1:])
        targets = [plone.unrestrictedTraverse(other[1:]) for other in related]
        item.relatedItems = [RelationValue(getUtility(IIntIds).getId(target)) for target in targets]
        if item.portal_type == "Document":
            links = ["../resolveuid/" + plone.unrestrictedTraverse(other[1:]).UID() for other in linked]
            html = "".join(f'<a href="{link}">link</a>' for link in links)
            item.text = RichTextValue(html, "text/html", "text/x-html-safe")
            item.blocks = {str(n): {"@type": "image", "url": link} for n, link in enumerate(links)}
        modified(item)
        transaction.commit()


def is_link_upwards(kind, source, target):
    """Plone records a link to a missing item as one to a folder of the page. It never warns of such a link."""
    source, target = ("/" + path.split("/", 2)[-1] for path in (source, target))
    return kind == "isReferencing" and source != target and is_below(source, [target])


def has_its_version(plone, item):
    version = vars(item.aq_base).get("version_id")
    return version is None or any(v.version_id == version for v in plone.portal_repository.getHistory(item))


def can_delete(each, path):
    """A deletion fails in Plone if it breaks a relation of an asset whose versions an earlier deletion has purged."""
    from Products.CMFEditions.interfaces.IStorage import StorageRetrieveError

    folder, _, name = path.rpartition("/")
    with each.plone() as plone:
        try:
            plone.unrestrictedTraverse(folder[1:]).manage_delObjects([name])
        except (StorageRetrieveError, AttributeError):
            return False
    return True


def seen_by(each, user):
    """Returns what the REST API shows of a site."""
    found = {}
    with each.plone() as plone:
        items = plone.ZopeFind(plone, obj_metatypes=["Dexterity Container", "Dexterity Item"], search_sub=True)
        uids = {"/" + path: item.UID() for path, item in items}
        if user:
            for path, item in items:
                found[f"/{path}: relations"] = [r for r in relations(item) if not is_link_upwards(*r)]
                found[f"/{path}: can be edited"] = has_its_version(plone, item)
        else:
            noSecurityManager()
        found["search"] = sorted(entry.getPath() for entry in plone.portal_catalog())
        for path, uid in uids.items():
            found[f"{path}: by UID"] = [entry.getPath() for entry in plone.portal_catalog(UID=uid)]

    for path in uids:
        try:
            item = each.request("GET", path + "?expand=translations", by=user)
        except Refused as refusal:
            found[path] = refusal.status
            continue

        for name in "title", "review_state", "language", "blocks":
            found[f"{path}: {name}"] = re.sub(r"'image_scales': .*?(?='url'|$)", "", str(item.get(name)))
        found[f"{path}: links"] = re.findall('href="(.*?)"', (item.get("text") or {}).get("data", ""))
        for name in "items", "relatedItems":
            found[f"{path}: {name}"] = [other["@id"] for other in item.get(name) or ()]
        found[f"{path}: translations"] = sorted(i["@id"] for i in item["@components"]["translations"].get("items", ()))
        if item.get("file"):
            found[f"{path}: file"] = each.request("GET", path + "/@@download/file", accept="*/*", by=user)
        if user:
            entries = each.request("GET", path + "/@sharing")["entries"]
            found[f"{path}: sharing"] = [(entry["id"], sorted(entry["roles"].items())) for entry in entries]
    return {name: str(value).replace("/" + each.name, "") for name, value in found.items()}


class RandomSites(unittest.TestCase):
    def setUp(self):
        self.seed = os.environ.get("TEST_SEED", "1")
        self.random = random.Random(self.seed)
        self.folders = [*ASSETS.values(), *(f"/{language}" for language in ASSETS)]
        self.items = []
        self.users = []
        self.count = 0

    def both(self, method, path, body=None):
        for each in site, twin:
            each.request(method, path, body)

    def add(self, gone=()):
        """Adds a folder, an asset, or a page with its translations."""
        folders = [folder for folder in self.folders if not is_below(folder, gone)]
        if not folders:
            return
        folder = self.random.choice(folders)
        self.count += 1
        name = f"item{self.count}"
        is_asset = is_below(folder, ASSETS.values())
        kind = self.random.choice([FOLDER, "File" if is_asset else "Document", "File" if is_asset else "Document"])
        file = {"file": upload("f.bin", name.encode())} if kind == "File" else {}
        self.both("POST", folder, {"@type": kind, "id": name, "title": name, **file})
        added = [f"{folder}/{name}"]

        for language in [] if is_asset else ASSETS:
            if not is_below(folder, [f"/{language}"]) and f"/{language}" not in gone and self.random.random() < 0.5:
                body = {"@type": kind, "id": name, "title": name, "language": language, "translation_of": added[0]}
                self.both("POST", f"/{language}", body)
                added.append(f"/{language}/{name}")

        self.items += added
        if kind == FOLDER:
            self.folders += added
        for path in added:
            if kind != "File" and self.random.random() < 0.6:
                self.both("POST", path + "/@workflow/publish", {})

    def connect(self):
        path = self.random.choice(self.items)
        related, linked = ([self.random.choice(in_all_languages(p)) for p in self.sample(path)] for _ in range(2))
        for each in site, twin:
            refer(each, path, related, linked)

    def sample(self, other_than):
        return self.random.sample([path for path in self.items if path != other_than], 2)

    def share(self):
        self.count += 1
        name = f"user{self.count}"
        for each in site, twin:
            with each.plone() as plone:
                plone.portal_registration.addMember(name, "Secret-12345", ["Member"])
                transaction.commit()
        entry = {"id": name, "type": "user", "roles": {"Reader": True}}
        pages = [path for path in self.items if not is_below(path, ASSETS.values())]
        self.both("POST", self.random.choice(pages) + "/@sharing", {"entries": [entry]})
        self.users.append(name)

    def go_on_without(self, gone):
        """Does what editors and administrators do between a deletion and the restoration."""
        self.add(gone)
        if self.random.random() < 0.5:
            self.both("DELETE", "/@users/" + self.users.pop(0))

        readers = self.random.choice([["Anonymous"], ["Anonymous"], ["Manager", "Member"]])
        for each in site, twin:
            with each.plone() as plone:
                state = plone.portal_workflow.simple_publication_workflow.states.published
                for permission in "View", "Access contents information":
                    state.setPermission(permission, False, readers)
                plone.portal_workflow.updateRoleMappings()
                plone.portal_catalog.reindexIndex("allowedRolesAndUsers", None)  # also for items without a workflow
                transaction.commit()

        if self.random.random() < 0.3:
            backup()
            pack()

    def test_after_deletions_and_restorations_the_site_is_like_one_that_had_none(self):
        for _ in range(8):
            self.add()

        for round_number in range(ROUNDS):
            self.share()
            for _ in range(3):
                self.connect()

            moments = {}
            for _ in range(self.random.randint(1, 3)):
                kind = self.random.choice([self.folders[:6], self.items, self.items])
                left = [path for path in kind if not is_below(path, moments)]
                path = self.random.choice(left or [None])
                if path and can_delete(site, path):
                    moments[path] = delete(path)
            self.go_on_without(moments)

            commands = [[path, "--at", at] for path, at in reversed(moments.items())]
            for words in commands if self.random.random() < 0.5 or not commands else [sum(commands, [])]:
                code, output = restore(*words)
                self.assertEqual(0, code, output)

            self.add()
            for user in ADMIN, None:
                self.assert_equal_for(user, f"TEST_SEED={self.seed}, round {round_number}, {commands}")

    def assert_equal_for(self, user, where):
        want = seen_by(twin, user)
        got = seen_by(site, user)
        names = sorted(name for name in {*want, *got} if want.get(name) != got.get(name))
        if names:
            self.fail(f"{where}, as {user}:" + "".join(f"\n{n}:\n  {want.get(n)}\n  {got.get(n)}" for n in names))
