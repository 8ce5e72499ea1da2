"""Asks Plone about the restored items before the commit. If an answer is wrong, nothing is restored.

The steps of item_restore know Plone and some add-ons. This check is for the sites that they do not know.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from Acquisition import aq_base
from plone.indexer.interfaces import IIndexableObject
from plone.uuid.interfaces import IUUID
from zope.component import getMultiAdapter

from . import item_languages, item_lookup, item_relations, item_tree
from .item_job import Job, refuse
from .item_tree import path_of, uid_of

COMPARED_INDEXES = ("allowedRolesAndUsers", "review_state")


def check(job: Job) -> None:
    now = item_relations.Registry(job.site)
    problems = []
    for item in job.each():
        for place in item_lookup.in_each_language(item.new).values():
            problems += [f"{path_of(place)}: {problem}" for problem in _of_catalog(job, place)]

        found = list(_of_relations(item.new, now))
        if item.is_copy:
            found += _of_targets(item.new, now)
            found += _of_permissions(job, item.new)
            found += _of_translations(job, item.new)
        problems += [f"{path_of(item.new)}: {problem}" for problem in found]

    if problems:
        refuse(
            ["the restored items would not agree with this site:", *problems],
            "an add-on may keep data that this script does not know; use zodbrepl export, and Zope's import",
        )


def _of_catalog(job: Job, item: Any) -> Iterator[str]:
    if not item_tree.is_catalogued(item):
        return

    catalog = job.site.portal_catalog
    rid = catalog.getrid(path_of(item))
    if rid is None:
        yield "it is not in the catalog"
        return

    uid = IUUID(item, None) if uid_of(item) else None
    paths = [entry.getPath() for entry in catalog.unrestrictedSearchResults(UID=uid)] if uid else [path_of(item)]
    if paths != [path_of(item)]:
        yield f"its UID leads to {', '.join(paths) or 'nothing'}"

    indexable = getMultiAdapter((item, catalog), IIndexableObject)
    for name in COMPARED_INDEXES:
        if _as_set(catalog.Indexes[name].getEntryForObject(rid, None)) != _as_set(getattr(indexable, name, None)):
            yield f"the catalog has another {name}"


def _as_set(value: Any) -> set[str]:
    return {value} - {""} if isinstance(value, str) else set(value or ())


def _of_permissions(job: Job, item: Any) -> Iterator[str]:
    for workflow in job.site.portal_workflow.getWorkflowsFor(item):
        if workflow._getWorkflowStateOf(item) is None or workflow.updateRoleMappingsFor(item):
            yield f"its permissions are not those of its state in {workflow.getId()}"


def _of_relations(item: Any, now: item_relations.Registry) -> Iterator[str]:
    intid = now.intids.queryId(item)
    if intid is None or aq_base(now.intids.getObject(intid)) is not aq_base(item):
        yield "its intid does not lead to it"
        return

    for name, _ in item_relations.unlisted(item, now):
        yield f"its relation {name} is not in the relation catalog"


def _of_targets(item: Any, now: item_relations.Registry) -> Iterator[str]:
    for relation in now.from_item(item):
        if not relation.isBroken() and now.intids.queryObject(relation.to_id) is None:
            yield f"its relation {relation.from_attribute} leads to no object"


def _of_translations(job: Job, item: Any) -> Iterator[str]:
    other = item_languages.rival(job, item) if item_languages.is_multilingual() else None
    if other is not None:
        yield f"{path_of(other)} is the same translation"
