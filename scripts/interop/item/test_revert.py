"""Tests of restore_item.py --revert."""

import contextlib
import datetime
import itertools
import json
import re
import shlex
import threading
import time
import unittest
from unittest import mock

import transaction
from editing import (
    FOLDER,
    IS_VOLTO,
    SCRIPTS,
    ZODBREPL,
    Case,
    add_user,
    backup,
    delete,
    edit,
    pack,
    picture,
    rename,
    restore,
    site,
    text_with_links,
    upload,
)
from running_site import Refused
from zodbrepl_site import item_session, revert_batches, revert_history
from zodbrepl_site.revert_decision import Change, decide
from zope.component import getUtility

THIEF = add_user("thief", "Manager")
EDITOR = add_user("editor", "Manager")
SCRIPT = SCRIPTS / "restore_item.py"
TEXT = ["blocks", "blocks_layout"] if IS_VOLTO else ["text"]


def text(words):
    if not IS_VOLTO:
        return {"text": {"data": f"<p>{words}</p>", "content-type": "text/html", "encoding": "utf-8"}}
    block = {"@type": "slate", "value": [{"type": "p", "children": [{"text": words}]}], "plaintext": words}
    return {"blocks": {words: block}, "blocks_layout": {"items": [words]}}


def content(*paths):
    """Returns the fields of items, as the REST API has them."""
    names = "title description subjects effective expires text blocks blocks_layout exclude_from_nav start end".split()
    found = {}
    for path in paths:
        item = site.request("GET", path)
        found.update({f"{path}: {name}": item.get(name) for name in names})
        found[f"{path}: related"] = [other["@id"] for other in item.get("relatedItems") or ()]
        for name in {"file", "image"} & {name for name in item if item[name]}:
            data = site.request("GET", f"{path}/@@download/{name}", accept="*/*")
            found[f"{path}: {name}"] = item[name]["filename"], data
    return found


def title(path):
    return site.request("GET", path)["title"]


def lines(kind, output):
    return sorted(re.findall(rf"(?m)^{kind}:? /Plone/t\w+(.*)", output))


class RevertCase(Case):
    def revert(self, at, *words, code=0):
        return self.restore(self.top, "--revert", "--at", at, *words, code=code)

    def revert_thief(self, at, *words, code=0):
        return self.revert(at, "--user", "thief", *words, code=code)

    def undo(self, output):
        self.restore(self.top, "--revert", *re.search("repeat this command with: (.*)", output)[1].split())

    def assert_second_run_changes_nothing(self, at, *words, code=0):
        before = site.last_tid()
        self.assertIn("reverted: 0, restored: 0", self.revert(at, *words, code=code))
        self.assertEqual(before, site.last_tid())


class Everything(RevertCase):
    def test_fields_files_and_blocks_come_back_as_an_edit_that_can_be_undone(self):
        other = self.create("other")
        page = self.create("page", subjects=["a"], effective="2020-01-02T03:04:00", **text_with_links(other))
        file = self.create("file", "File", file=upload("a.bin", b"right"))
        image = self.create("image", "Image", image=picture("red"))
        edit(page, relatedItems=[other, file])
        items = other, page, file, image
        was = content(*items)
        facts = self.facts(self.top)
        thumb = site.request("GET", image + "/@@images/image/thumb", accept="*/*")
        at = site.last_tid()

        edit(page, title="Spam", subjects=[], effective=None, exclude_from_nav=True, relatedItems=[], **text("spam"))
        edit(file, file=upload("a.bin", b"wrong"))
        edit(image, image=picture("blue"))
        site.request("GET", image + "/@@images/image/thumb", accept="*/*")
        ruined = content(*items)

        before = site.last_tid()
        dry = self.revert(at, "--dry-run")
        self.assertEqual(before, site.last_tid())
        output = self.revert(at)
        self.assertEqual(lines("would revert", dry), lines("reverted", output))
        self.assertEqual(["/file: file", "/image: image"], lines("reverted", output)[:2])
        listed = lines("reverted", output)[2].removeprefix("/page: ").split(", ")
        self.assertCountEqual(["title", "subjects", "effective", "exclude_from_nav", "relatedItems", *TEXT], listed)

        self.assertEqual(was, content(*items))
        self.assertEqual(thumb, site.request("GET", image + "/@@images/image/thumb", accept="*/*"))
        now = self.facts(self.top)
        for name in "relations", "catalog Title", "catalog Subject", "catalog effective", "state", "uid":
            self.assertEqual(facts[f"{page}: {name}"], now[f"{page}: {name}"])
        newest = site.request("GET", page + "/@history")[0]
        self.assertRegex(newest["comments"], "^Revert to 2")
        self.assertEqual("restore_item.py", newest["actor"]["id"])
        self.assertEqual(["page", "Spam"], [version[3] for version in now[page + ": versions"][:2]])
        self.assert_second_run_changes_nothing(at)

        self.undo(output)
        self.assertEqual(ruined, content(*items))

    def test_deleted_items_come_back_and_the_rest_is_listed(self):
        folder = self.create("folder", FOLDER)
        inner = self.create("folder/inner")
        rescued = self.create("folder/rescued")
        moved, published, shared, replaced = (self.create(n) for n in ("moved", "published", "shared", "replaced"))
        edit(shared, relatedItems=[inner])
        was = content(folder, inner, shared)
        at = site.last_tid()

        edit(inner, title="Spam")
        edit(rescued, title="Spam")
        site.request("POST", self.top + "/@move", {"source": rescued})
        delete(folder)
        edit(shared, relatedItems=[])
        new = self.create("new")
        edit(moved, title="Spam")
        site.request("POST", "/@move", {"source": moved})
        site.request("POST", published + "/@workflow/publish", {})
        entry = {"id": "editor", "type": "user", "roles": {"Reader": True}}
        site.request("POST", shared + "/@sharing", {"entries": [entry]})
        delete(replaced)
        self.create("replaced", title="Another")

        dry = self.revert(at, "--dry-run", code=6)
        output = self.revert(at, code=6)
        done = [line for line in output.splitlines() if not line.startswith("to undo")]
        self.assertEqual(done, re.sub("would (restor|revert)e?", r"\1ed", dry).splitlines()[:-1])
        self.assertRegex(output, f"not reverted: /Plone{replaced}: the path .* is taken")
        left = [
            "/new: it is new",
            "/published: it is published, and was private",
            "/replaced: it is new",
            f"/rescued: it was moved from /Plone{rescued}",
            "/shared: its sharing has changed for editor",
        ]
        self.assertEqual(left, lines("left", output))
        self.assertIn(f"left: /Plone/moved: it was moved from /Plone{moved}", output)

        self.assertEqual(was, content(folder, inner, shared))
        self.assertEqual(["inner"], self.facts()[folder + ": order"])
        self.assertEqual(["rescued", "moved", "new"], [title(p) for p in (self.top + "/rescued", "/moved", new)])
        self.assertEqual("published", site.request("GET", published)["review_state"])
        self.assert_second_run_changes_nothing(at, code=6)

    def test_a_scripts_changes_inside_a_value_are_found_and_its_state_gets_a_version(self):
        page = self.create("page", **text("right"))
        file = self.create("file", "File", file=upload("a.bin", b"right"))
        was = content(page, file)
        at = site.last_tid()
        with site.plone() as plone:
            top = plone[self.top[1:]]
            with top["file"].file.open("w") as blob:
                blob.write(b"wrong")
            if not IS_VOLTO:
                top["page"].text._raw_holder.value = "wrong"
            top["page"].title = "Wrong"
            top["page"].reindexObject()
            transaction.get().setUser("thief", "Plone")
            transaction.commit()

        self.assertEqual(*(lines("would revert", self.revert(at, "-n", *w)) for w in ([], ["--user", "thief"])))
        self.revert(at)
        self.assertEqual(was, content(page, file))
        self.assertEqual(["page", "Wrong", "page"], [v[3] for v in self.facts(page)[page + ": versions"]])

    def test_the_site_itself_and_a_single_deleted_page_can_be_the_path(self):
        page = self.create("page")
        at = site.last_tid()
        edit("", description="Spam")
        delete(page)

        self.assertIn(f"restored /Plone{page}", self.restore(page, "--revert", "--at", at))
        self.assertIn("reverted /Plone: description", self.restore("/", "--revert", "--at", at))
        self.assertEqual("", site.request("GET", "")["description"])

    def test_a_time_is_exact_although_the_backups_end_before_it_and_is_refused_after_a_pack(self):
        page = self.create("page")
        backup()
        edit(page, title="Right")
        moment = datetime.datetime.now(datetime.timezone.utc).isoformat()
        edit(page, title="Wrong")

        self.revert(moment)
        self.assertEqual("Right", title(page))
        pack()
        self.assert_refused("neither the site nor the backups have the history", self.top, "--revert", "--at", moment)

    def test_no_content_rule_runs_and_an_open_form_is_named(self):
        from plone.app.contentrules.actions.workflow import WorkflowAction
        from plone.app.contentrules.api import assign_rule
        from plone.app.contentrules.rule import Rule
        from plone.contentrules.engine.interfaces import IRuleStorage
        from zope.lifecycleevent.interfaces import IObjectModifiedEvent

        page, control = self.create("page"), self.create("control")
        at = site.last_tid()
        edit(page, title="Wrong")
        site.request("POST", page + "/@lock", by=THIEF)
        with site.plone() as plone:
            rule = getUtility(IRuleStorage)["publish"] = Rule()
            rule.event = IObjectModifiedEvent
            rule.actions.append(WorkflowAction())
            rule.actions[0].transition = "publish"
            assign_rule(plone[self.top[1:]], "publish")
            transaction.commit()

        self.assertIn("is open in an edit form", self.revert(at))
        edit(control, title="An edit")
        self.assertEqual(["private", "published"], [site.request("GET", p)["review_state"] for p in (page, control)])

    def test_an_item_that_cannot_be_reverted_is_named_and_keeps_no_other_back(self):
        from zope.component import getGlobalSiteManager
        from zope.lifecycleevent.interfaces import IObjectModifiedEvent

        def subscriber(event):
            if event.object.getId() == "failing":
                raise ValueError("an add-on's fault")
            if event.object.getId() == "rewritten":
                event.object.title = "An add-on's title"

        pages = [self.create(name) for name in ("first", "failing", "rewritten", "last")]
        at = site.last_tid()
        for page in pages:
            edit(page, title="Wrong")

        getGlobalSiteManager().registerHandler(subscriber, [IObjectModifiedEvent])
        self.addCleanup(getGlobalSiteManager().unregisterHandler, subscriber, [IObjectModifiedEvent])
        failing, rewritten = lines("not reverted", self.revert(at, code=6))
        self.assertRegex(failing + rewritten, "an add-on's fault.*this site changes its title")
        self.assertEqual(["first", "Wrong", "Wrong", "last"], [title(page) for page in pages])

    def test_wrong_arguments_change_nothing(self):
        at = site.last_tid()
        edit(self.top, by=EDITOR, title="Later")
        self.assertRegex(self.revert(at, "--user", "theif", code=2), "has changed nothing(?s:.*)are: editor")
        self.assert_refused("had no 'nowhere'", self.top + "/nowhere", "--revert", "--at", at)
        self.assert_refused("neither a Plone site nor an item", "/portal_catalog", "--revert", "--at", at)
        for words in ["--user", "thief"], ["--revert", "--user", ""], ["--revert", "--at", at]:
            with self.subTest(words), self.assertRaises(SystemExit):
                self.restore(self.top, "--at", at, *words)


class OneAccount(RevertCase):
    def mixed_work(self, pause=lambda: None):
        """Lets a thief and an editor work on the same items. Returns the moment before."""
        both, before, since, mended, dropped, theirs = (self.create(name, **text("right")) for name in "abcdef")
        file = self.create("file", "File", file=upload("a.bin", b"right"))
        at = site.last_tid()

        edit(both, by=THIEF, title="Spam", **text("spam"))
        edit(before, by=EDITOR, title="Better")
        edit(since, by=THIEF, title="Spam", description="Spam")
        edit(mended, by=THIEF, title="Spam")
        edit(dropped, by=THIEF, title="Spam")
        young = self.create("young", by=EDITOR)
        short = self.create("short", by=EDITOR)
        edit(file, by=THIEF, file=upload("a.bin", b"wrong"))
        pause()

        edit(both, by=EDITOR, description="Better")
        edit(before, by=THIEF, title="Spam")
        edit(since, by=EDITOR, title="Spam, improved")
        edit(mended, by=EDITOR, title="d")
        edit(dropped, by=EDITOR, description="Better")
        edit(young, by=THIEF, title="Spam")
        edit(short, by=THIEF, title="Spam")
        site.request("POST", before + "/@workflow/submit", {}, by=EDITOR)
        self.create("spam", by=THIEF)
        passing = self.create("passing", by=THIEF)
        pause()

        delete(theirs, by=EDITOR)
        for path in dropped, short, passing:
            delete(path, by=THIEF)
        site.request("POST", both + "/@workflow/submit", {}, by=THIEF)
        edit(file, by=EDITOR, title="Better")
        for transition in "publish", "retract":
            site.request("POST", f"{mended}/@workflow/{transition}", {}, by=THIEF)
        return at

    def assert_only_the_thiefs_work_is_undone(self, at):
        dry = self.revert_thief(at, "--dry-run", code=6)
        output = self.revert_thief(at, code=6)
        self.assertEqual(lines("would revert", dry), lines("reverted", output))
        self.assertEqual(["/c: title: editor has changed it since"], lines("not reverted", output))
        self.assertEqual(["/a: it is pending, and was private", "/spam: it is new"], lines("left", output))

        items = site.request("GET", self.top)["items"]
        want = {
            "a": ("a", "Better"),
            "b": ("Better", ""),
            "c": ("Spam, improved", ""),
            "d": ("d", ""),
            "e": ("e", "Better"),
            "file": ("Better", ""),
            "young": ("young", ""),
            "short": ("short", ""),
            "spam": ("spam", ""),
        }
        self.assertEqual(want, {i["@id"].rpartition("/")[2]: (i["title"], i["description"]) for i in items})
        self.assertNotIn("spam", str(content(self.top + "/a")))
        self.assertEqual(("a.bin", b"right"), content(self.top + "/file")[self.top + "/file: file"])
        self.assert_second_run_changes_nothing(at, "--user", "thief", code=6)

    def test_only_its_changes_are_undone(self):
        self.assert_only_the_thiefs_work_is_undone(self.mixed_work())

    def test_the_backups_have_the_users_that_packs_have_removed(self):
        def back_up_and_pack():
            backup()
            pack()
            backup()

        self.assert_only_the_thiefs_work_is_undone(self.mixed_work(back_up_and_pack))

    def test_a_change_in_a_gap_of_the_backups_stays_and_is_named(self):
        early, unknown, gone, late = (self.create(name) for name in ("early", "unknown", "gone", "late"))
        at = site.last_tid()
        edit(early, by=THIEF, title="Spam")
        backup()
        edit(unknown, by=EDITOR, title="Better")
        delete(gone, by=EDITOR)
        edit(self.top, by=THIEF, description="The last transaction before the pack")
        pack()
        edit(late, by=THIEF, title="Spam")
        backup()

        output = self.revert_thief(at, code=6)
        self.assertEqual(["early", "Better", "late"], [title(page) for page in (early, unknown, late)])
        self.assertRegex(output, "unknown: title: it changed in a gap")
        self.assertRegex(output, "gone: it was deleted in a gap")

    def test_fields_that_belong_together_stay_together(self):
        event = self.create("event", "Event", start="2030-01-01T10:00:00Z", end="2030-01-01T11:00:00Z")
        at = site.last_tid()
        edit(event, by=THIEF, start="2020-01-01T10:00:00Z")
        edit(event, by=EDITOR, end="2020-01-01T11:00:00Z")
        was = content(event)

        self.assertIn("start, end: editor has changed it since", self.revert_thief(at, code=6))
        self.assertEqual(was, content(event))

        at = site.last_tid()
        edit(event, by=THIEF, end="2021-01-01T11:00:00Z")
        self.assertEqual(["/event: end"], lines("reverted", self.revert_thief(at)))

    def test_a_deleted_item_comes_back_without_the_readers_that_the_account_gave_it(self):
        reader, accomplice = add_user("reader"), add_user("accomplice")
        folder = self.create("folder", FOLDER)
        page = self.create("folder/page")
        at = site.last_tid()
        for name, by in ("accomplice", THIEF), ("reader", EDITOR):
            entry = {"id": name, "type": "user", "roles": {"Reader": True}}
            site.request("POST", folder + "/@sharing", {"entries": [entry]}, by=by)
        site.request("POST", page + "/@workflow/publish", {}, by=THIEF)
        delete(folder, by=THIEF)

        self.assertEqual([], lines("left", self.revert_thief(at)))
        self.assertEqual([401, 401, 200], [site.status(page, user) for user in (None, accomplice, reader)])
        self.assertEqual("private", site.request("GET", page)["review_state"])
        self.assertEqual([], site.request("GET", f"/@search?path.query=/Plone{folder}", by=accomplice)["items"])
        self.assert_second_run_changes_nothing(at, "--user", "thief")

    def test_a_revert_that_was_undone_can_be_repeated(self):
        page = self.create("page")
        at = site.last_tid()
        edit(page, by=THIEF, title="Spam")

        for _ in range(2):
            output = self.revert_thief(at)
            self.assertEqual("page", title(page))
            self.undo(output)
            self.assertEqual("Spam", title(page))

    def test_an_item_that_was_renamed_or_restored_meanwhile_keeps_its_history(self):
        renamed, restored = self.create("renamed"), self.create("restored")
        at = site.last_tid()
        young = self.create("young", by=EDITOR)
        for page in renamed, restored, young:
            edit(page, by=THIEF, title="Spam")
        rename(renamed, "elsewhere")
        for page in restored, young:
            self.restore(page, "--at", delete(page, by=EDITOR))

        self.assertEqual([], lines("left", self.revert_thief(at)))
        titles = [title(page) for page in (self.top + "/elsewhere", restored, young)]
        self.assertEqual(["renamed", "restored", "young"], titles)

    def test_the_command_that_ls_prints_takes_the_login_of_a_deleted_account(self):
        with site.plone() as plone:
            user_id = "0123456789abcdef0123456789abcdef"
            plone.acl_users.source_users.addUser(user_id, "gone@example.org", "Secret-12345")
            plone.acl_users.portal_role_manager.assignRoleToPrincipal("Manager", user_id)
            transaction.commit()
        page = self.create("page", relatedItems=[self.create("other")])
        site.run(ZODBREPL, "backup", "-f", "Data.fs", "--blobs", "blobs", "-r", "repo", "--name", "sound")
        edit(page, by="gone@example.org:Secret-12345", title="Spam")
        edit(page, by=EDITOR, description="Better")
        site.request("DELETE", "/@users/" + user_id)
        backup()
        self.assertIn("page: title", self.revert("name:sound", "--user", "gone@example.org", "--dry-run"))

        ls = [ZODBREPL, "ls", "/Plone" + self.top, "--since", "name:sound", "--user", "gone@example.org", "-r", "repo"]
        done = site.run(*ls)
        self.assertRegex(done.stdout, "(?m)changed by .*gone@example.org, .*: title$")
        line = re.search(r"(?m)^ *(zconsole run .*--revert.*)", done.stdout + done.stderr)[1]
        self.assertIn(json.dumps(line), site.run(*ls, "--json").stdout)
        site.run("sh", "-c", line.replace("ZOPE.CONF", shlex.quote(str(site.conf))))
        item = site.request("GET", page)
        self.assertEqual(("page", "Better"), (item["title"], item["description"]))


class Batches(RevertCase):
    def ruin(self, count):
        """Makes pages, and lets a script of the thief ruin them and delete some. Returns the moment before."""
        with site.plone() as plone:
            top = plone[self.top[1:]]
            for number in range(count):
                top.invokeFactory("Document", f"p{number}", title=f"p{number}")
            transaction.commit()
            at = plone._p_jar.db().lastTransaction().hex()

            for page in top.objectValues():
                page.title = "Spam"
                page.reindexObject()
            top.manage_delObjects([f"p{number}" for number in range(0, count, 5)])
            transaction.get().setUser("thief", "Plone")
            transaction.commit()
        return at

    def assert_titles_are_right(self, count):
        items = site.request("GET", self.top + "?b_size=999")["items"]
        self.assertEqual([f"p{number}" for number in range(count)], [item["title"] for item in items])

    def test_a_second_run_finishes_one_that_was_interrupted_at_any_commit(self):
        at = self.ruin(12)
        commit = item_session.commit

        def commit_and_lose_the_connection(description):
            commit(description)
            raise OSError("the connection is lost")

        runs = 0
        with mock.patch.object(revert_batches, "MAX_BATCH", 2):
            with mock.patch.object(item_session, "commit", commit_and_lose_the_connection):
                while restore(self.top, "--revert", "--at", at, "--user", "thief")[0]:
                    runs += 1
                    self.assertLess(runs, 20)
        self.assertGreaterEqual(runs, 8)
        self.assert_titles_are_right(12)

    def test_more_states_are_read_than_are_open_at_a_time(self):
        pages = [self.create(f"p{number}") for number in range(8)]
        at = site.last_tid()
        for page in pages:
            edit(page, by=THIEF, title="Spam")
            delete(page, by=THIEF)

        with mock.patch.object(revert_batches, "MAX_BATCH", 3):
            with mock.patch.object(revert_history, "MAX_OPEN_STATES", 4):
                self.revert_thief(at)
        self.assert_titles_are_right(8)

    def test_the_undo_of_an_interrupted_run_covers_the_run_that_finishes_it(self):
        at = self.ruin(5)
        commit = item_session.commit
        commits = itertools.count()

        def fail_at_the_third(description):
            if next(commits) == 2:
                raise KeyboardInterrupt
            commit(description)

        with mock.patch.object(revert_batches, "MAX_BATCH", 2), mock.patch.object(item_session, "say") as say:
            with mock.patch.object(item_session, "commit", fail_at_the_third), self.assertRaises(KeyboardInterrupt):
                self.revert_thief(at)
        self.revert_thief(at)
        self.undo("\n".join(call.args[0] for call in say.call_args_list))
        self.assertEqual(["Spam"] * 4, [title(f"{self.top}/p{number}") for number in range(1, 5)])

    def test_a_pack_during_a_run_ends_it_and_the_next_run_reads_the_backups(self):
        at = self.ruin(6)
        backup()
        commit = item_session.commit

        def commit_and_pack(description):
            commit(description)
            pack()

        with mock.patch.object(item_session, "commit", commit_and_pack):
            self.assertRegex(self.revert(at, code=1), "packed during this run(?s:.*)the items above are done")
        self.revert(at)
        self.assert_titles_are_right(6)

    def test_editors_work_meanwhile_and_lose_nothing(self):
        count = 60
        at = self.ruin(count)
        written = {}
        is_done = threading.Event()

        def work():
            pages = itertools.cycle(f"{self.top}/p{number}" for number in range(count) if number % 5)
            for number, page in enumerate(pages):
                if is_done.wait(0.2):
                    return
                with contextlib.suppress(Refused):  # Zope gives up after three conflicts
                    edit(page, by=EDITOR, description=f"Edit {number}")
                    written[page] = f"Edit {number}"

        editor = threading.Thread(target=work)
        editor.start()
        try:
            while not written:
                time.sleep(0.01)
            words = ["/Plone" + self.top, "--revert", "--at", at, "--user", "thief"]
            site.run("zconsole", "run", site.conf, SCRIPT, *words)
        finally:
            is_done.set()
            editor.join()

        self.assert_titles_are_right(count)
        self.assertEqual(written, {page: site.request("GET", page)["description"] for page in written})


class Decisions(unittest.TestCase):
    def test_the_last_changes_of_the_account_are_undone_and_no_other(self):
        # Each word is a user and a value: t is the account, e another user, s this script, ? unknown. It begins at 0.
        cases = {
            "": (None, None),
            "e1": (None, None),
            "t1 t2": ("0", None),
            "e1 t2": ("1", None),
            "e1 t0": ("1", None),
            "t1 e1": ("0", None),
            "t1 e2": (None, "e"),
            "t1 e0": (None, None),
            "t1 e2 e0": (None, None),
            "t1 t0 e2": (None, None),
            "t1 e2 t3": ("2", "e"),
            "t1 e2 t3 e2": (None, "e"),
            "t1 s0 s1": ("0", None),
            "t0 e1 s0": (None, None),
            "?1": (None, "?"),
            "?0 t1": ("0", None),
            "?1 t2": ("1", "?"),
        }
        for history, want in cases.items():
            changes = [Change(v, 0, u == "t", None if u == "?" else u, u == "s") for u, v in history.split()]
            target, obstacle = decide([Change("0"), *changes])
            self.assertEqual(want, (target and target.value, obstacle and (obstacle.user or "?")), history)
