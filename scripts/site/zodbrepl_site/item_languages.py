"""Fits the restored items into the languages and the translation groups that plone.app.multilingual has today."""

from __future__ import annotations

from typing import Any

from Acquisition import aq_base, aq_inner, aq_parent
from zope.globalrequest import getRequest
from zope.interface import providedBy

from . import item_lookup, item_relations, item_tree
from .item_job import Job
from .item_tree import path_of

LAYER = "plone.app.multilingual.interfaces.IPloneAppMultilingualInstalled"
GROUP = "_plone.tg"


def is_multilingual() -> bool:
    """Reports whether the add-on is installed in the site of the current request."""
    return any(layer.__identifier__ == LAYER for layer in providedBy(getRequest()).flattened())


def _language(item: Any) -> str:
    return getattr(aq_base(item), "language", None) or ""


def _language_inside(folder: Any) -> str:
    """Returns the language of a folder's items. Assets have none."""
    return "" if item_lookup.is_asset_folder(folder) else _language(folder)


def translations(job: Job, item: Any) -> list[Any]:
    """Returns the other items in the translation group of an item, as far as the catalog has them."""
    group = getattr(aq_base(item), GROUP, None)
    entries = job.site.portal_catalog.unrestrictedSearchResults(TranslationGroup=group) if group else []
    found = (item_lookup.at_site_path(job.site, entry.getPath()) for entry in entries)
    return [other for other in found if other is not None and aq_base(other) is not aq_base(item)]


def rival(job: Job, item: Any) -> Any:
    """Returns another item of the same translation group and language, or None."""
    language = _language(item)
    return next((other for other in translations(job, item) if language and _language(other) == language), None)


def join_groups(job: Job) -> None:
    if not is_multilingual():
        return
    from plone.app.multilingual.interfaces import NOTG, IMutableTG, ITranslatable

    restored: dict[tuple[str, str], Any] = {}
    for item in job.copies():
        if not ITranslatable.providedBy(item.new):
            continue

        language = _language_inside(aq_parent(aq_inner(item.new)))
        if language != _language_inside(aq_parent(aq_inner(item.old))) and aq_parent(item.new) != job.site:
            item.new.language = language  # its folder has moved to another language

        key = getattr(aq_base(item.new), GROUP, None) or "", _language(item.new)
        other = restored.get(key) if all(key) and key in restored else rival(job, item.new)
        if other is not None:
            job.report.notes.append(f"{path_of(item.new)} is no translation now: {path_of(other)} has taken its place")
        if other is not None or not key[0]:
            IMutableTG(item.new).set(NOTG)
        else:
            restored[key] = item.new


def copy_shared_fields(job: Job) -> None:
    """Gives the items today's values of the fields that all translations have in common.

    Otherwise the next edit of a restored item would copy the outdated values to its translations.
    """
    if not is_multilingual():
        return
    from plone.app.multilingual.interfaces import ILanguageIndependentFieldsManager

    now = item_relations.Registry(job.site)
    for item in job.copies():
        others = [other for other in translations(job, item.new) if item_tree.uid_of(other) not in job.by_uid]
        before = item_relations.in_fields(item.new)
        if not others or not ILanguageIndependentFieldsManager(others[0]).copy_fields(item.new):
            continue

        kept = {id(relation) for _, relation in item_relations.in_fields(item.new)}
        for _, relation in before:
            if id(relation) not in kept and now.intids.queryId(relation) is not None:
                now.catalog.unindex(relation)
        item_relations.index_fields(item.new, now)
