"""Uses the add-on collective.easyform in the site /Plone of a copy of the real database in DIRECTORY, or removes uses.

Usage: plone_addon.py use|clean|pack DIRECTORY
"""

import sys
from pathlib import Path
from typing import Any

import transaction
import Zope2
from plone_site import open_application
from zope.component import getUtility
from zope.component.hooks import setSite
from zope.interface import alsoProvides, noLongerProvides
from zope.intid.interfaces import IIntIds


def use(site: Any) -> None:
    from collective.easyform.interfaces import IEasyForm, IEasyFormThanksPage
    from plone.dexterity.utils import createContentInContainer as create
    from zope.annotation.interfaces import IAnnotations

    site.portal_setup.runAllImportStepsFromProfile("profile-collective.easyform:default")
    forms = create(site, "Folder", title="Forms")
    for title in ("Contact", "Deleted", "Leaked"):
        create(forms, "EasyForm", title=title)
    create(forms, "Document", title="Mention", description="collective.easyform.content\nEasyForm")
    thanks = create(forms, "Document", title="Thanks")
    alsoProvides(thanks, IEasyFormThanksPage)
    site.portal_repository.save(thanks, comment="marked")
    IAnnotations(create(forms, "Document", title="Annotated"))["example.schema"] = {"wanted": [IEasyForm]}
    transaction.commit()

    forms.manage_delObjects(["deleted"])
    forms._delObject("leaked", suppress_events=True)  # the utility of the intids keeps it


def clean(site: Any) -> None:
    """Leaves only the stored version."""
    from collective.easyform.interfaces import IEasyFormThanksPage
    from zope.annotation.interfaces import IAnnotations

    forms = site["forms"]
    forms.manage_delObjects(["contact"])
    noLongerProvides(forms["thanks"], IEasyFormThanksPage)
    del IAnnotations(forms["annotated"])["example.schema"]
    intids = getUtility(IIntIds)
    for number, reference in list(intids.refs.items()):
        if reference.path == "/Plone/forms/leaked":
            del intids.ids[reference], intids.refs[number]
    site.portal_setup.runAllImportStepsFromProfile("profile-collective.easyform:uninstall")


def main(action: str, home: str) -> None:
    site = open_application(Path(home))["Plone"]
    setSite(site)
    if action == "pack":
        Zope2.DB.pack()
    else:
        {"use": use, "clean": clean}[action](site)
        transaction.commit()
    Zope2.DB.close()


if __name__ == "__main__":
    main(*sys.argv[1:])
