"""Tests of how restore_item.py puts deleted items back.

A test that is about the command line runs it. The others call the script's main function, since Zope starts slowly.
"""

import ast
import contextlib
import itertools
import json
import re
import shlex
import subprocess
import sys
import tempfile
import unittest
from unittest import mock
from urllib.parse import quote

import transaction
import Zope2
from editing import (
    FOLDER,
    HAS_PREVIEW_LINKS,
    IS_VOLTO,
    SCRIPTS,
    ZODBREPL,
    Case,
    backup,
    create,
    delete,
    edit,
    pack,
    picture,
    rename,
    site,
    text_with_links,
    upload,
)
from zope.component import getGlobalSiteManager, getUtility


class CommandLines(Case):
    def printed(self, *arguments):
        """Returns the script's command as zodbrepl prints it, with the one word that a person replaces."""
        done = site.run(ZODBREPL, *arguments)
        self.assertNotIn("restore_item.py", done.stdout, "a pipe gets the rows alone")
        line = re.search(r"(?m)^  (zconsole run .*)", done.stderr)[1]
        self.assertIn(json.dumps(line), site.run(ZODBREPL, *arguments, "--json").stdout)
        return line.replace("ZOPE.CONF", shlex.quote(str(site.conf)))

    def test_a_folder_comes_back_whole_from_the_backups_after_a_pack(self):
        news = self.rich_folder()
        was = self.facts(news)
        self.assertEqual(3, len(was[news + "/report: versions"]))
        self.assertEqual([("A comment", False)], was[news + "/year/page: comments"])
        self.assertEqual(4 + 5, len(was[news + "/year/page: relations"]))

        delete(news)
        backup()
        pack()
        create("/made-after-the-pack")
        backup()

        path = "/Plone" + news
        line = self.printed("ls", "/Plone" + self.top, "--deleted", "-r", "repo")
        self.assertEqual(line, self.printed("find", "report", "/Plone" + self.top, "-r", "repo"))
        self.assertEqual(line, self.printed("export", path, "-o", "news.zexp", "-r", "repo"))

        before = site.last_tid()
        self.assertRegex(site.run("sh", "-c", line).stdout, f"restored {path} as of .* from the backups")
        self.assertEqual(2, len(list(Zope2.DB.storage.iterator(bytes.fromhex(before)))), "one commit")
        self.assert_facts(was, news)

        listed = site.request("GET", f"{news}/@search?portal_type=Image&metadata_fields=image_scales")["items"][0]
        thumb = listed["image_scales"]["image"][0]["scales"]["thumb"]["download"]
        self.assertIn(b"PNG", site.request("GET", f"{news}/picture/{thumb}", accept="*/*"))
        warnings = site.request("GET", "/@linkintegrity?uids=" + was[news + ": uid"])
        self.assertIn(site.url + self.top + "/before", [b["@id"] for w in warnings for b in w["breaches"]])
        if HAS_PREVIEW_LINKS:
            found = site.request("GET", f"{self.top}/@search?id=after&metadata_fields=image_scales")["items"][0]
            self.assertIn("preview_image_link", found["image_scales"])

        # The site goes on working with the versions, and a pack finds all objects.
        edit(news + "/report", title="Fourth")
        site.request("PATCH", news + "/report/@history", {"version": 0})
        self.assertEqual(200_000, len(site.request("GET", news + "/report/@@download/file", accept="*/*")))
        backup()
        listing = site.run(ZODBREPL, "ls", "/Plone" + self.top, "--deleted", "-r", "repo")
        self.assertNotRegex(listing.stdout + listing.stderr, "zodbrepl export|zconsole run")
        pack()
        self.assertEqual("", site.run("fsrefs", "Data.fs").stdout)

    def test_buildouts_runner_restores_from_a_site_without_backups_and_only_once(self):
        page = self.create("a page")
        page = page.replace(" ", "%20")
        edit(page, title="An edit that no backup has")
        delete(page)
        words = shlex.split(self.printed("ls", "/Plone" + self.top, "--deleted", "-f", "Data.fs"))[3:]

        # This is what bin/instance run passes to its interpreter.
        code = (
            f"from Zope2.Startup.run import configure_wsgi; configure_wsgi({str(site.conf)!r}); "
            f"import Zope2; app = Zope2.app(); import sys; sys.argv = ['interpreter', '-c', *{words!r}]; "
            f"exec(compile(open({words[0]!r}).read(), filename={words[0]!r}, mode='exec'))"
        )
        self.assertIn("from the site's own history", site.run(sys.executable, "-c", code).stdout)
        self.assertEqual("An edit that no backup has", site.request("GET", page)["title"])

        before = site.last_tid()
        again = site.run("zconsole", "run", site.conf, *words, check=False)
        self.assertEqual((1, before), (again.returncode, site.last_tid()))
        self.assertRegex(again.stderr, r"a page is in the site already(?s:.*)nothing was changed")


class Python38(unittest.TestCase):
    def test_no_type_alias_needs_a_later_python(self):
        """ruff checks the syntax and the annotations. An alias is evaluated, and only typing's names take brackets."""
        for file in SCRIPTS.rglob("*.py"):
            tree = ast.parse(file.read_text(), feature_version=(3, 8))
            imports = [node for node in tree.body if isinstance(node, ast.ImportFrom) and node.module == "typing"]
            allowed = {name.name for node in imports for name in node.names}
            for node in tree.body:
                if isinstance(node, ast.Assign) and isinstance(node.value, ast.Subscript):
                    self.assertIn(ast.unparse(node.value.value), allowed, file)


class Restoring(Case):
    def test_a_running_server_gives_the_state_and_a_full_disk_changes_nothing(self):
        file = self.create("upload", "File", file=upload("f.bin", b"content"))
        was = self.facts(file)
        at = delete(file)
        backup()

        with tempfile.TemporaryDirectory(dir="/tmp") as directory:
            address = directory + "/zeo"
            serve = [ZODBREPL, "serve", "-r", site.home / "repo", "--zeo", address, "--at", at, "--scratch", directory]
            with subprocess.Popen(serve, stderr=subprocess.DEVNULL) as server, contextlib.ExitStack() as end:
                end.callback(server.terminate)
                with mock.patch("shutil.disk_usage", return_value=mock.Mock(free=1 << 20)):
                    self.assert_refused("too little free space", file, "--from=" + address)
                self.assertIn("from " + address, self.restore(file, "--from=" + address))
        self.assert_facts(was, file)

    def test_a_dry_run_changes_nothing_and_a_conflict_is_retried(self):
        from zodbrepl_site import item_session

        news = self.rich_folder()
        self.create("last")
        was = self.facts(news)
        at = delete(news)

        before = site.last_tid()
        self.assertRegex(self.restore(news, "--at", at, "--dry-run"), r"would restore (?s:.*)items: 6")
        self.assertEqual(before, site.last_tid())

        commit = item_session.commit
        calls = []

        def commit_after_an_editor(description):
            calls.append(description)
            if len(calls) == 1:
                site.request("DELETE", self.create("meanwhile"))
            commit(description)

        with mock.patch.object(item_session, "commit", commit_after_an_editor):
            self.assertIn("a conflict", self.restore(news, "--at", at))
        self.assertEqual(2, len(calls))
        self.assert_facts(was, news)

    def test_items_of_several_deletions_get_their_relations_and_their_order(self):
        folder = self.create("folder", FOLDER)
        inner = self.create("folder/inner")
        kept = self.create("folder/kept")
        a, b, c = (self.create(name) for name in "abc")
        edit(a, relatedItems=[b, inner], **text_with_links(b, c))
        edit(b, relatedItems=[c, a], **text_with_links(a, c))
        edit(c, relatedItems=[b], **text_with_links(b))
        was = self.facts()

        moments = {path: delete(path) for path in (inner, b, a, folder, c)}
        moments[kept] = moments[folder]
        self.restore(*[word for path, at in moments.items() for word in (path, "--at", at)])
        self.assert_facts(was)

        # One command for each, in the order of ls --deleted.
        for path, at in reversed([(path, delete(path)) for path in (inner, b, a, folder, c)]):
            self.restore(path, "--at", at)
        self.assert_facts(was)

    def test_relations_and_links_come_back_in_any_order_of_deletions_and_restorations(self):
        target = self.create("target")
        source = self.create("source", relatedItems=[target], **text_with_links(target))
        was = self.facts()

        for deleted, restored in itertools.product(itertools.permutations([source, target]), repeat=2):
            moments = {path: delete(path) for path in deleted}
            outputs = [self.restore(path, "--at", moments[path]) for path in restored]
            self.assertEqual(restored[0] == source, "has a broken relation" in outputs[0], outputs)
            self.assertNotIn("broken", outputs[1])
            self.assert_facts({**was, self.top + ": order": mock.ANY})

    def test_it_says_if_the_backups_may_be_missing_the_last_changes(self):
        page = self.create("page")
        backup()
        edit(page, title="An edit that no backup has")
        at = delete(page)
        pack()

        self.assert_refused("cannot open the state", page, "--at", at)
        self.assertIn(f"note: any change of /Plone{page} after", self.restore(page, "--at", "now"))
        self.assertEqual("page", site.request("GET", page)["title"])

        backup()
        delete(page)
        self.assertRegex(self.restore(page, "--at", "now"), "note: any change of .* the backups have for --at now")

    def test_one_recovered_file_serves_all_moments_of_its_chain(self):
        first = self.create("first")
        second = self.create("second")
        was = self.facts()
        words = [first, "--at", delete(first), second, "--at", delete(second)]
        backup()
        pack()

        self.assertEqual(1, self.restore(*words, "--dry-run").count("reading the state"))
        backup()  # its chain begins with the last deletion, packed
        self.assertNotIn("any change", self.restore(*words))
        self.assert_facts(was)

    def test_a_lost_blob_of_a_version_costs_only_the_versions_of_its_item(self):
        folder = self.create("folder", FOLDER)
        file = self.create("folder/upload", "File", file=upload("f.bin", b"the first upload"))
        edit(file, file=upload("f.bin", b"the second upload"))
        page = self.create("folder/page")
        edit(page, title="Second")
        was = self.facts(folder)
        at = delete(folder)
        for blob in site.home.glob("blob*/**/*.blob"):
            if blob.read_bytes() == b"the first upload":
                blob.unlink()
                self.addCleanup(blob.write_bytes, b"the first upload")

        output = self.restore(folder, "--at", at, code=6)
        self.assertRegex(output, f"not restored: versions of /Plone{file}: .* is missing")
        now = self.facts(folder)
        self.assertEqual(was[file + ": files"], now[file + ": files"])
        self.assertEqual(was[page + ": versions"], now[page + ": versions"])
        self.assertEqual("", site.run("fsrefs", "Data.fs").stdout)

        edit(file, title="Third")
        self.assertEqual(["Third"], [v[3] for v in self.facts(folder)[file + ": versions"]])

    def test_an_object_of_another_database_is_kept_but_never_copied(self):
        import ZODB
        from OFS.SimpleItem import SimpleItem

        other = ZODB.DB(None, databases=Zope2.DB.databases, database_name="other")
        page = self.create("page")
        folder = self.create("folder", FOLDER)
        with site.plone() as plone:
            foreign = SimpleItem()
            foreign.id = "foreign"
            plone._p_jar.get_connection("other").add(foreign)
            plone.unrestrictedTraverse(page[1:]).foreign = foreign
            plone.unrestrictedTraverse(folder[1:])._setOb("foreign", foreign)
            transaction.commit()

        self.assert_refused("folder/foreign is in another database", folder, "--at", delete(folder))
        self.restore(page, "--at", delete(page))
        with site.plone() as plone:
            self.assertEqual("foreign", plone.unrestrictedTraverse(page[1:]).foreign.id)

        at = delete(page)
        other.pack()
        self.assert_refused("the database other is missing the object", page, "--at", at)

    def test_a_link_that_plone_cannot_parse_is_no_obstacle(self):
        page = self.create("page")
        self.create("outside", relatedItems=[page], **text_with_links(page))
        at = delete(page)

        with mock.patch("plone.app.linkintegrity.handlers.urlsplit", side_effect=ValueError("Invalid IPv6 URL")):
            self.assertIn("not restored: link integrity", self.restore(page, "--at", at, code=6))
        self.assertEqual("page", site.request("GET", page)["title"])

    def test_collections_portlets_and_unusual_names_come_back_and_can_be_deleted_again(self):
        from plone.app.portlets.portlets import navigation
        from plone.portlets.interfaces import IPortletAssignmentMapping, IPortletManager
        from z3c.relationfield import RelationValue
        from zope.component import getMultiAdapter
        from zope.intid.interfaces import IIntIds
        from zope.lifecycleevent import modified

        def portlets(folder):
            column = getUtility(IPortletManager, "plone.leftcolumn")
            return getMultiAdapter((folder, column), IPortletAssignmentMapping)

        self.create("acquired")
        folder = self.create("folder", FOLDER)
        shadowing = self.create("folder/acquired", FOLDER)
        news = self.create("folder/acquired/news", "News Item", **({} if IS_VOLTO else {"image": picture()}))
        edit(news, title="Second")
        query = [{"i": "id", "o": "plone.app.querystring.operation.string.is", "v": "news"}]
        with site.plone() as plone:
            inner = plone.unrestrictedTraverse(shadowing[1:])
            plone.portal_types["Collection"]._constructInstance(inner, "Übersicht 100%", query=query)
            portlets(inner)["tree"] = navigation.Assignment(name="Tree")
            inner["news"].relatedItems = [RelationValue(getUtility(IIntIds).register(plone))]
            modified(inner["news"])
            inner["news"].indexObject()
            transaction.commit()
        was = self.facts(shadowing)

        for _ in range(2):
            self.restore(shadowing, "--at", delete(shadowing))
            self.assert_facts(was, shadowing)

        collection = shadowing + "/" + quote("Übersicht 100%")
        self.assertIn("Übersicht 100%", self.restore(collection, "--at", delete(collection)))
        self.assertIn(site.url + news, [item["@id"] for item in site.request("GET", collection)["items"]])
        self.assertEqual("news", site.request("GET", news + "/@history/0")["title"])
        self.assertIn(b"Second", site.request("GET", news + "/@@history?one=0&two=1", accept="text/html"))
        with site.plone() as plone:
            self.assertEqual("Tree", portlets(plone.unrestrictedTraverse(folder[1:])["acquired"])["tree"].name)

        pack()
        site.run(ZODBREPL, "check-fs", "-f", "Data.fs", "--blobs", "blobs", "--objects")

    @unittest.skipUnless(IS_VOLTO, "only Volto has preview images")
    def test_a_page_comes_back_although_its_preview_image_is_gone(self):
        image = self.create("picture", "Image", image=picture())
        page = self.create("page", preview_image_link=image)
        at = delete(page)
        delete(image)

        self.assertIn("preview_image_link of", self.restore(page, "--at", at))
        self.assertEqual(1, site.request("GET", page + "/@search")["items_total"])

    def test_later_work_is_not_undone(self):
        page = self.create("page")
        other = self.create("other")
        changed = self.create("changed", relatedItems=[page], **text_with_links(page))
        retitled = self.create("retitled", relatedItems=[page], **text_with_links(page))
        at = delete(page)
        edit(changed, relatedItems=[other], **text_with_links(other))
        edit(retitled, title="Later")
        rename(retitled, "renamed")
        was = self.facts(self.top)

        self.restore(page, "--at", at)
        now = self.facts(self.top)
        renamed = self.top + "/renamed"
        self.assertEqual(
            [(kind, "/Plone" + renamed, "/Plone" + page) for kind in ("isReferencing", "relatedItems")],
            now[page + ": relations"],
        )
        for name in "related", "relations", "modified", "versions":
            self.assertEqual(was[f"{changed}: {name}"], now[f"{changed}: {name}"])
        for name in "title", "modified", "versions":
            self.assertEqual(was[f"{renamed}: {name}"], now[f"{renamed}: {name}"])

    def test_an_item_follows_its_folder_and_is_its_default_page_again(self):
        folder = self.create("folder", FOLDER)
        page = self.create("folder/page")
        self.create("folder/second")
        self.create("elsewhere", FOLDER)
        with site.plone() as plone:
            plone.unrestrictedTraverse(folder[1:]).setDefaultPage("page")
            oid = plone.unrestrictedTraverse(page[1:])._p_oid
            transaction.commit()
        at = delete(page)
        site.request("POST", self.top + "/elsewhere/@move", {"source": folder})
        self.create("folder", FOLDER)

        self.restore("0x" + oid.hex(), "--at", at)
        now = self.facts()
        moved = self.top + "/elsewhere/folder"
        self.assertEqual((["page", "second"], "page"), (now[moved + ": order"], now[moved + ": default page"]))
        self.assertEqual([], now[folder + ": order"])
        self.assertEqual("/Plone" + page, now[moved + "/page: redirects"][0][0])

    def test_nothing_changes_if_a_path_or_a_uid_is_taken_or_the_folder_is_gone(self):
        free = self.create("free")
        folder = self.create("folder", FOLDER)
        self.create("folder/inner", FOLDER)
        deep = self.create("folder/inner/deep")
        whole = site.last_tid()
        site.request("POST", self.top + "/@move", {"source": deep})
        delete(free)
        at = delete(folder)

        self.assert_refused("the UID of .*/inner/deep is taken by .*/deep", free, folder, "--at", whole)
        self.assert_refused("the folder of .*/inner, is gone too", folder + "/inner", "--at", at)
        self.assert_refused("had no 'foldr' at .*; it had folder", self.top + "/foldr", "--at", at)
        backup()
        self.assert_refused("cannot open the state", free, "--at", "2001-01-01")
        self.create("folder", FOLDER)
        self.assert_refused("the path .*/folder is taken", free, "--at", whole, folder, "--at", at)
        self.assertIn("goes into the folder of that name", self.restore(folder + "/inner", "--at", at))

    def test_no_subscriber_runs_and_no_lock_comes_back(self):
        from plone.app.contentrules.api import assign_rule
        from plone.app.contentrules.rule import Rule, get_assignments
        from plone.contentrules.engine.interfaces import IRuleStorage
        from zope.interface.interfaces import IObjectEvent
        from zope.lifecycleevent.interfaces import IObjectAddedEvent

        folder = self.create("folder", FOLDER)
        page = self.create("folder/page")
        self.create("outside", relatedItems=[page], **text_with_links(page))
        site.request("POST", page + "/@lock")
        with site.plone() as plone:
            getUtility(IRuleStorage)["rule"] = Rule()
            getUtility(IRuleStorage)["rule"].event = IObjectAddedEvent
            assign_rule(plone.unrestrictedTraverse(folder[1:]), "rule")
            transaction.commit()
        at = delete(folder)

        events = []
        getGlobalSiteManager().registerHandler(events.append, [IObjectEvent])
        try:
            self.restore(folder, "--at", at)
        finally:
            getGlobalSiteManager().unregisterHandler(events.append, [IObjectEvent])
        self.assertEqual({"BeforeTraverseEvent"}, {type(event).__name__ for event in events} - {"Registered"})
        self.assertFalse(site.request("GET", page + "/@lock")["locked"])
        with site.plone():
            self.assertEqual(["/Plone" + folder], list(get_assignments(getUtility(IRuleStorage)["rule"])))

    def test_references_to_the_site_lead_to_the_site_and_not_to_a_copy(self):
        from Acquisition import aq_base
        from five.localsitemanager import make_objectmanager_site

        subsite = self.create("subsite", FOLDER)
        self.create("subsite/page")
        self.create("neighbour")
        with site.plone() as plone:
            top = plone[self.top[1:]]
            make_objectmanager_site(top["subsite"])
            top["subsite"]["page"].refers_to = [aq_base(o) for o in (top, top["neighbour"], plone.portal_catalog)]
            transaction.commit()
        at = delete(subsite)

        self.restore(subsite, "--at", at)
        self.assertLess(len(list(next(Zope2.DB.storage.iterator(bytes.fromhex(site.last_tid()))))), 300)
        with site.plone() as plone:
            top = plone[self.top[1:]]
            self.assertIs(aq_base(top["subsite"].getSiteManager().__bases__[0]), aq_base(plone.getSiteManager()))
            self.assertEqual(
                [o._p_oid for o in (top, top["neighbour"], plone.portal_catalog)],
                [o._p_oid for o in top["subsite"]["page"].refers_to],
            )

    def test_a_subsite_falls_back_on_the_site_into_which_its_folder_has_moved(self):
        from Acquisition import aq_base
        from five.localsitemanager import make_objectmanager_site

        folder = self.create("folder", FOLDER)
        subsite = self.create("folder/subsite", FOLDER)
        outer = self.create("outer", FOLDER)
        with site.plone() as plone:
            for path in subsite, outer:
                make_objectmanager_site(plone.unrestrictedTraverse(path[1:]))
            transaction.commit()
        at = delete(subsite)
        site.request("POST", outer + "/@move", {"source": folder})

        self.restore(subsite, "--at", at)
        with site.plone() as plone:
            found = plone.unrestrictedTraverse(outer[1:])
            bases = found["folder"]["subsite"].getSiteManager().__bases__
            self.assertIs(aq_base(found.getSiteManager()), aq_base(bases[0]))

    def test_ids_that_were_given_out_again_stay_with_their_new_owners(self):
        from zope.intid.interfaces import IIntIds

        page = self.create("page")
        edit(page, title="Second")
        self.create("outside", relatedItems=[page], **text_with_links(page))
        was = self.facts(page)
        with site.plone() as plone:
            item = plone.unrestrictedTraverse(page[1:])
            number, intid = item.cmf_uid(), getUtility(IIntIds).getId(item)
        at = delete(page)

        # A rollback leaves the tools like this.
        with site.plone() as plone:
            highest = plone.portal_uidgenerator._uid_counter
            plone.portal_uidgenerator._uid_counter = number - 1
            del plone.portal_historiesstorage._getShadowStorage()._storage[number]
            getUtility(IIntIds)._v_nextid = intid
            plone.invokeFactory("Document", "successor", title="Successor")
            self.assertEqual((number, intid), (plone.successor.cmf_uid(), getUtility(IIntIds).getId(plone.successor)))
            plone.portal_uidgenerator._uid_counter = highest
            transaction.commit()

        self.restore(page, "--at", at)
        now = self.facts(page)
        for name in "versions", "relations":
            self.assertEqual(was[f"{page}: {name}"], now[f"{page}: {name}"])
        site.request("PATCH", page + "/@history", {"version": 0})
        self.assertEqual(3, len(self.facts(page)[page + ": versions"]))
        with site.plone() as plone:
            history = plone.portal_repository.getHistory(plone.successor)
            self.assertEqual(["Successor"], [v.object.title for v in history])

    def test_the_rest_comes_back_where_an_internal_is_missing(self):
        from Products.CMFEditions.ZVCStorageTool import ZVCStorageTool

        page = self.create("page", allow_discussion=True)
        edit(page, title="Second")
        site.request("POST", page + "/@comments", {"text": "A comment"})
        self.create("outside", relatedItems=[page])
        was = self.facts(page)
        at = delete(page)

        def missing(*_, **__):
            raise AttributeError("_getShadowStorage")

        hidden = {"plone.app.discussion.interfaces": None}
        with mock.patch.object(ZVCStorageTool, "_getZVCRepo", missing), mock.patch.dict(sys.modules, hidden):
            output = self.restore(page, "--at", at, code=6)
        self.assertEqual(["versions", "catalog entries of comments"], re.findall("not restored: (.*?):", output))

        now = self.facts(page)
        for name in "title", "relations", "modified":
            self.assertEqual(was[f"{page}: {name}"], now[f"{page}: {name}"])
        edit(page, title="Third")
        self.assertEqual(["Third"], [v[3] for v in self.facts(page)[page + ": versions"]])

    def test_a_check_out_goes_on_unless_it_was_ended(self):
        if not site.has_iterate:
            self.skipTest("this Plone does not have plone.app.iterate")

        folder = self.create("folder", FOLDER)
        page = self.create("folder/page")
        copy = site.request("POST", page + "/@workingcopy")["@id"].removeprefix(site.url)
        self.restore(folder, "--at", delete(folder))
        self.assertEqual(site.url + page, site.request("GET", copy)["working_copy_of"]["@id"])
        self.assertTrue(site.request("GET", page + "/@lock")["locked"])

        checked_out = site.last_tid()
        site.request("DELETE", page + "/@workingcopy")
        self.assertIn("is an ordinary item now", self.restore(copy, "--at", checked_out))
        self.assertIsNone(site.request("GET", page)["working_copy"])
