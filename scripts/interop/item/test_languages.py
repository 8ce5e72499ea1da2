"""Tests of restore_item.py with plone.app.multilingual."""

import unittest

from editing import ASSETS, FOLDER, create, delete, edit, install_languages, picture, rename, restore, site, upload
from site_facts import relations

install_languages(site)


class Languages(unittest.TestCase):
    def restore(self, *words, code=0):
        got, output = restore(*words)
        self.assertEqual(code, got, output)
        return output

    def translations(self, path):
        return [item["@id"].removeprefix(site.url) for item in site.request("GET", path + "/@translations")["items"]]

    def test_an_asset_that_is_in_the_site_is_not_restored_again(self):
        logo = create("/en/assets/logo", "Image", image=picture())
        at = delete(logo)
        self.restore(logo, "--at", at)
        rename(logo, "renamed")
        self.assertIn("is in the site already", self.restore(logo, "--at", at, code=1))

        french = delete("/fr")  # this takes all assets out of the catalog
        self.assertIn("is in the site already", self.restore(logo, "--at", at, code=1))
        self.restore("/fr", "--at", french)

    def test_languages_that_were_all_deleted_share_their_assets_again(self):
        create("/en/assets/terms", "File", file=upload("terms.txt", b"terms"))
        moments = {f"/{language}": delete(f"/{language}") for language in ASSETS}
        for path, at in moments.items():
            self.restore(path, "--at", at)

        create("/de/assets/later", "File", file=upload("later.txt", b"later"))
        for folder in ASSETS.values():
            found = [item["@id"] for item in site.request("GET", folder + "/@search?b_size=999")["items"]]
            self.assertLessEqual({f"{site.url}{folder}/{name}" for name in ("terms", "later")}, set(found))

    def test_a_newer_translation_stays_the_only_one(self):
        page = create("/en/about")
        old = create("/de/old", translation_of=page, language="de")
        at = delete(old)
        new = create("/de/new", translation_of=page, language="de")

        self.assertIn(f"/Plone{old} is no translation now: /Plone{new} has", self.restore(old, "--at", at))
        self.assertEqual(([new], []), (self.translations(page), self.translations(old)))

    def test_a_page_gets_the_language_into_which_its_folder_has_moved(self):
        folder = create("/en/wandering", FOLDER)
        at = delete(create(folder + "/page"))
        site.request("POST", "/de/@move", {"source": folder})

        self.restore(folder + "/page", "--at", at)
        self.assertEqual("de", site.request("GET", "/de/wandering/page")["language"]["token"])

    def test_a_translation_gets_todays_value_of_a_field_that_all_languages_share(self):
        from plone.app.dexterity.behaviors.metadata import IDublinCore
        from plone.app.multilingual.dx.interfaces import ILanguageIndependentField
        from plone.app.relationfield.behavior import IRelatedItems
        from zope.interface import alsoProvides, noLongerProvides

        for field in IDublinCore["rights"], IRelatedItems["relatedItems"]:
            alsoProvides(field, ILanguageIndependentField)
            self.addCleanup(noLongerProvides, field, ILanguageIndependentField)
        old, new = create("/en/old-terms"), create("/en/new-terms")
        page = create("/en/licence")
        german = create("/de/lizenz", translation_of=page, language="de")
        edit(page, rights="old", relatedItems=[old])
        at = delete(german)
        edit(page, rights="new", relatedItems=[new])

        self.restore(german, "--at", at)
        self.assertEqual("new", site.request("GET", german)["rights"])
        with site.plone() as plone:
            self.assertEqual([("relatedItems", "/Plone" + german, "/Plone" + new)], relations(plone.de.lizenz))

    def test_a_revert_changes_an_asset_once_and_leaves_the_language_of_a_moved_page(self):
        asset = create("/en/assets/prices", "File", file=upload("prices.txt", b"right"))
        page = create("/en/moving")
        at = site.last_tid()
        edit(asset, title="Wrong", file=upload("prices.txt", b"wrong"))
        site.request("POST", "/de/@move", {"source": page})
        delete("/fr")

        output = self.restore("/", "--revert", "--at", at)
        self.assertEqual(1, output.count("prices: title, file"), output)
        self.assertIn(f"left: /Plone/de/moving: it was moved from /Plone{page}", output)
        self.assertEqual("de", site.request("GET", "/de/moving")["language"]["token"])
        for folder in ASSETS.values():
            self.assertEqual(b"right", site.request("GET", folder + "/prices/@@download/file", accept="*/*"))
            self.assertEqual("prices", site.request("GET", folder + "/@search?id=prices")["items"][0]["title"])
