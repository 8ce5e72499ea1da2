"""Tests that a restored item obeys the site as it is today: its workflows, its accounts and its shared objects."""

import os
import pwd
import unittest
from unittest import mock

import transaction
import Zope2
from Acquisition import aq_base
from editing import FOLDER, Case, add_user, backup, delete, edit, pack, site
from persistent.mapping import PersistentMapping


def publish(path):
    site.request("POST", path + "/@workflow/publish", {})


def share(path, name, kind="user"):
    site.request("POST", path + "/@sharing", {"entries": [{"id": name, "type": kind, "roles": {"Reader": True}}]})


def found_by(user, path):
    answer = site.request("GET", f"/@search?path.query=/Plone{path}", by=user)
    return [item["@id"].removeprefix(site.url) for item in answer["items"]]


class Workflows(Case):
    def remap(self, chain, **states):
        from plone.app.workflow.remap import remap_workflow

        def remap(chain, states):
            with site.plone() as plone:
                remap_workflow(plone, ["Document"], chain, states)
                transaction.commit()

        remap(chain, states)
        self.addCleanup(remap, ["simple_publication_workflow"], {})

    def test_a_page_gets_no_more_readers_than_it_had_or_than_todays_workflow_allows(self):
        member = add_user("member")
        public = self.create("public")
        publish(public)
        private = self.create("private")
        at = site.last_tid()
        delete(public)
        delete(private)
        self.remap(["intranet_workflow"], published="internally_published", private="private")

        output = self.restore(public, private, "--at", at)
        self.assertIn(f"the state is 'internal' now: /Plone{public}", output)
        self.assertEqual(["internal", "private"], [site.request("GET", p)["review_state"] for p in (public, private)])
        self.assertEqual([401, 401], [site.status(path) for path in (public, private)])
        self.assertEqual([200, 401], [site.status(path, member) for path in (public, private)])
        self.assertEqual([], found_by(None, public) + found_by(member, private))

    def test_a_state_from_an_earlier_use_of_todays_workflow_does_not_count(self):
        page = self.create("page")
        publish(page)
        self.remap(["intranet_workflow"], published="private")
        at = delete(page)
        self.remap(["simple_publication_workflow"], private="private")

        self.restore(page, "--at", at)
        self.assertEqual((401, "private"), (site.status(page), site.request("GET", page)["review_state"]))

    def test_a_state_has_the_permissions_that_it_has_today(self):
        def set_readers(roles):
            with site.plone() as plone:
                state = plone.portal_workflow.simple_publication_workflow.states.published
                for permission in "View", "Access contents information":
                    state.setPermission(permission, False, roles)
                plone.portal_workflow.updateRoleMappings()
                transaction.commit()

        page = self.create("page")
        publish(page)
        at = delete(page)
        set_readers(["Manager", "Member"])
        self.addCleanup(set_readers, ["Anonymous"])

        self.assertNotIn("note", self.restore(page, "--at", at))
        self.assertEqual((401, []), (site.status(page), found_by(None, page)))
        self.assertEqual("published", site.request("GET", page)["review_state"])

    def test_a_comment_has_todays_permissions_too(self):
        page = self.create("page", allow_discussion=True)
        publish(page)
        site.request("POST", page + "/@comments", {"text": "A comment"})
        self.assertEqual(2, len(found_by(None, page)))
        at = delete(page)
        with site.plone() as plone:
            plone.portal_workflow.setChainForPortalTypes(["Discussion Item"], ["comment_review_workflow"])
            transaction.commit()

        self.restore(page, "--at", at)
        self.assertEqual([page], found_by(None, page))

    def test_a_page_without_a_workflow_is_as_private_as_its_folder(self):
        page = self.create("page")
        publish(page)
        at = delete(page)
        self.remap([])

        self.assertIn("no workflow now", self.restore(page, "--at", at))
        self.assertEqual(site.status(self.top), site.status(page))
        with site.plone() as plone:
            self.assertFalse(hasattr(aq_base(plone.unrestrictedTraverse(page[1:])), "_View_Permission"))


class Accounts(Case):
    def shared_folder(self, name):
        user = add_user(name)
        folder = self.create("folder", FOLDER)
        page = self.create("folder/page")
        share(folder, name)
        self.assertEqual(200, site.status(page, user))
        return folder, page

    def test_roles_of_deleted_users_and_groups_stay_away_and_the_others_come_back(self):
        folder, page = self.shared_folder("leaver")
        stayer = add_user("stayer")
        site.request("POST", "/@groups", {"groupname": "team"})
        share(folder, "stayer")
        for name in "team", "Reviewers", "AuthenticatedUsers":
            share(folder, name, "group")
        at = delete(folder)
        site.request("DELETE", "/@users/leaver")
        site.request("DELETE", "/@groups/team")

        output = self.restore(folder, "--at", at)
        for name in "leaver", "team":
            self.assertIn(f"the account {name} no longer exists; its roles stay away from /Plone{folder}", output)
        roles = dict(self.facts()[folder + ": local roles"])
        self.assertEqual(["AuthenticatedUsers", "Reviewers", "admin", "stayer"], sorted(roles))
        self.assertEqual(200, site.status(page, stayer))

    def test_a_new_account_with_the_name_of_a_deleted_one_gets_no_role(self):
        folder, page = self.shared_folder("namesake")
        at = delete(folder)
        site.request("DELETE", "/@users/namesake")
        newcomer = add_user("namesake")

        self.assertIn("the account namesake no longer exists", self.restore(folder, "--at", at))
        self.assertEqual((401, []), (site.status(page, newcomer), found_by(newcomer, page)))

    def test_a_new_password_is_no_new_account(self):
        folder, page = self.shared_folder("forgetful")
        at = delete(folder)
        site.request("PATCH", "/@users/forgetful", {"password": "Another-12345"})

        self.assertNotIn("forgetful", self.restore(folder, "--at", at))
        self.assertEqual(200, site.status(page, "forgetful:Another-12345"))

    def test_after_a_pack_only_an_unchanged_account_gets_its_roles(self):
        folder, page = self.shared_folder("successor")
        unchanged = add_user("unchanged")
        share(folder, "unchanged")
        at = delete(folder)
        site.request("DELETE", "/@users/successor")
        newcomer = add_user("successor")
        backup()
        pack()

        output = self.restore(folder, "--at", at, code=6)
        self.assertIn(f"not restored: the roles of successor on /Plone{folder}: ", output)
        self.assertEqual((401, []), (site.status(page, newcomer), found_by(newcomer, page)))
        self.assertEqual(200, site.status(page, unchanged))


class SharedObjects(Case):
    def test_what_the_site_still_has_is_not_copied_whoever_has_it(self):
        from zope.annotation.interfaces import IAnnotations

        for is_packed in False, True:
            page = self.create(f"page-{is_packed}")
            neighbour = self.create(f"neighbour-{is_packed}")
            with site.plone() as plone:
                item = plone.unrestrictedTraverse(page[1:])
                item.of_its_own = PersistentMapping(votes=1)
                item.of_a_neighbour = plone.unrestrictedTraverse(neighbour[1:]).votes = PersistentMapping()
                item.of_the_site = IAnnotations(plone)["votes"] = PersistentMapping()
                transaction.commit()
            at = delete(page)
            with site.plone() as plone:
                plone.unrestrictedTraverse(neighbour[1:]).votes["later"] = 1
                IAnnotations(plone)["votes"]["later"] = 2
                transaction.commit()
            if is_packed:
                backup()
                pack()

            self.restore(page, "--at", at)
            with site.plone() as plone:
                item = plone.unrestrictedTraverse(page[1:])
                self.assertIs(plone.unrestrictedTraverse(neighbour[1:]).votes, item.of_a_neighbour)
                self.assertIs(IAnnotations(plone)["votes"], item.of_the_site)
                self.assertEqual({"votes": 1}, item.of_its_own)

    def test_items_that_come_back_together_still_share_an_object(self):
        pages = [self.create(name) for name in "ab"]
        with site.plone() as plone:
            top = plone[self.top[1:]]
            top["a"].votes = top["b"].votes = PersistentMapping()
            transaction.commit()
        at = site.last_tid()
        for page in pages:
            delete(page)

        self.restore(*pages, "--at", at)
        with site.plone() as plone:
            self.assertIs(plone[self.top[1:]]["a"].votes, plone[self.top[1:]]["b"].votes)

    def test_a_damaged_record_elsewhere_in_the_site_is_no_obstacle(self):
        from zodbrepl_site import item_shared

        def load_with_damage(connection, number):
            record = load(connection, number)
            return record[:-20] if b"damaged-page" in record else record

        self.create("damaged-page")
        page = self.create("page")
        load = item_shared._load
        with mock.patch.object(item_shared, "_load", load_with_damage):
            self.restore(page, "--at", delete(page))
        self.assertEqual("page", site.request("GET", page)["title"])

    def test_an_oid_that_was_given_out_again_is_another_object(self):
        from ZODB.utils import z64

        page = self.create("page")
        with site.plone() as plone:
            item = plone.unrestrictedTraverse(page[1:])
            item.votes = PersistentMapping(own=1)
            transaction.commit()
            oid = item.votes._p_oid
        at = delete(page)
        backup()
        pack()

        # A server that is restarted after a pack does this with the highest oids.
        del item
        with site.plone() as plone, mock.patch.object(plone._p_jar, "new_oid", return_value=oid):
            plone._p_jar.cacheMinimize()
            plone.successor = PersistentMapping(another=1)
            plone._p_jar.add(plone.successor)
            self.assertEqual((oid, z64), (plone.successor._p_oid, plone.successor._p_serial))
            transaction.commit()
        Zope2.DB.storage._cache.clear()  # the script is a new client

        self.restore(page, "--at", at)
        with site.plone() as plone:
            self.assertEqual({"own": 1}, plone.unrestrictedTraverse(page[1:]).votes)


class Refusals(Case):
    def test_nothing_changes_if_plone_disagrees_with_the_result(self):
        from zodbrepl_site import item_relations, item_restore, item_settings

        def without(step):
            return mock.patch.object(item_restore, "REQUIRED", [s for s in item_restore.REQUIRED if s is not step])

        def index_under_another_uid(job):
            index(job)
            uids = job.site.portal_catalog.Indexes["UID"]
            uids.unindex_object(job.site.portal_catalog.getrid("/Plone" + page))

        page = self.create("page")
        edit(page, relatedItems=[self.create("other")])
        with site.plone() as plone:  # as after a change of the workflow
            plone.unrestrictedTraverse(page[1:]).manage_permission("View", ["Anonymous"])
            transaction.commit()
        at = delete(page)

        index = item_settings.index
        faults = {
            "it is not in the catalog": mock.patch.object(item_settings, "index"),
            "its UID leads to nothing": mock.patch.object(item_settings, "index", index_under_another_uid),
            "its permissions are not those of its state": without(item_restore.REQUIRED[0]),
            "its relation relatedItems is not in the relation catalog": without(item_relations.restore),
        }
        for problem, fault in faults.items():
            with self.subTest(problem), fault:
                self.assert_refused(f"would not agree with this site(?s:.*){page}: {problem}", page, "--at", at)

    @unittest.skipUnless(os.geteuid() == 0, "it needs root")
    def test_root_may_not_write_beside_the_zope_of_another_user(self):
        page = self.create("page")
        at = delete(page)
        for directory in site.home, Zope2.DB.storage.fshelper.base_dir:
            os.chown(directory, pwd.getpwnam("nobody").pw_uid, -1)
            try:
                for words in [page], [self.top, "--revert"]:
                    self.assert_refused("belongs to the user nobody(?s:.*)sudo -u", *words, "--at", at)
            finally:
                os.chown(directory, 0, -1)
