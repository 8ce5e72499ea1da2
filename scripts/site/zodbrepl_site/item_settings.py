"""Restores what containers, the catalog and Plone's smaller tools had about the items.

A step imports an optional package only if an item needs it.
"""

from __future__ import annotations

from typing import Any

from Acquisition import aq_base, aq_inner, aq_parent
from Products.CMFCore.indexing import getQueue, processQueue
from zope.component import getUtility
from zope.component.interfaces import ISite

from . import item_lookup, item_tree
from .item_job import Job
from .item_tree import path_of


def link_subsites(job: Job) -> None:
    """A subsite's components fall back on those of the nearest site, which is another one if its folder has moved."""
    from five.localsitemanager import update_sitemanager_bases

    for item in job.copies():
        if ISite.providedBy(item.new):
            update_sitemanager_bases(item.new)


def restore_positions(job: Job) -> None:
    """Puts each item after the nearest of its earlier predecessors that the folder still has."""
    tops = [item for item in job.items if item.is_top]
    unplaced = {path_of(item.new) for item in tops}
    for item in tops:
        name = item.new.getId()
        parent = aq_parent(aq_inner(item.new))
        unplaced.remove(path_of(item.new))
        if not hasattr(aq_base(parent), "moveObjectToPosition"):
            continue

        earlier = list(aq_parent(aq_inner(item.old)).objectIds())
        others = [other for other in parent.objectIds() if other != name]
        placed = {other: i for i, other in enumerate(others) if f"{path_of(parent)}/{other}" not in unplaced}
        predecessors = [other for other in earlier[: earlier.index(name)] if other in placed]
        position = placed[predecessors[-1]] + 1 if predecessors else 0
        parent.moveObjectToPosition(name, position, suppress_events=True)


def restore_default_pages(job: Job) -> None:
    """Leaves a folder alone for which an editor has chosen another page or view since."""

    def setting(folder: Any, name: str) -> Any:
        return getattr(aq_base(folder), name, None)

    for item in [item for item in job.items if item.is_top]:
        old = aq_parent(aq_inner(item.old))
        new = aq_parent(aq_inner(item.new))
        if setting(old, "default_page") != item.new.getId():
            continue

        if not setting(new, "default_page") and setting(new, "layout") == setting(old, "layout"):
            new.setDefaultPage(item.new.getId())
        elif setting(new, "default_page") != item.new.getId():
            job.report.notes.append(f"{path_of(item.new)} is no longer the default page: its folder has another view")


def index_item(item: Any) -> None:
    """Updates the catalog, and search engines of add-ons. Plone's indexObject would set the modification date."""
    for place in item_lookup.in_each_language(item).values():
        getQueue().index(place)
        processQueue()


def index(job: Job) -> None:
    catalog = job.site.portal_catalog
    for uid in job.by_uid:
        for entry in list(catalog.unrestrictedSearchResults(UID=item_lookup.uid_query(uid))):
            if item_tree.uid_of(item_lookup.at_site_path(job.site, entry.getPath())) is None:
                catalog.uncatalog_object(entry.getPath())

    for item in job.each():
        if item_tree.is_catalogued(item.new):
            _index_restored(job, item.new)

    for other in item_tree.in_batches(job.reindex, job.site._p_jar):
        index_item(other)


def _index_restored(job: Job, item: Any) -> None:
    """Empties the fields with a broken relation if an indexer fails, as that of Plone 6.0 for a preview image does."""
    try:
        index_item(item)
    except (AttributeError, TypeError):
        getQueue().clear()
        fields = vars(aq_base(item))
        broken = [name for name, value in fields.items() if hasattr(type(value), "isBroken") and value.isBroken()]
        if not broken:
            raise

        for name in broken:
            setattr(item, name, None)
            job.report.notes.append(f"{name} of {path_of(item)} was emptied: the catalog fails at a broken relation")
        index_item(item)


def index_comments(job: Job) -> None:
    for item in job.each():
        if item_tree.annotation(item.new, "plone.app.discussion:conversation") is None:
            continue
        from plone.app.discussion.interfaces import IConversation
        from zope.intid.interfaces import IIntIds

        for comment in IConversation(item.new).values():
            getUtility(IIntIds).register(comment)  # the check for links before a deletion asks for it
            for workflow in job.site.portal_workflow.getWorkflowsFor(comment):
                workflow.updateRoleMappingsFor(comment)
            index_item(comment)
            job.report.counts["comments"] += 1


def restore_redirects(job: Job) -> None:
    """Restores the aliases and former paths of the items, unless they are in use."""
    from plone.app.redirector.interfaces import IRedirectionStorage

    storage = getUtility(IRedirectionStorage)
    root = job.site.getPhysicalRoot()

    def is_free(path: str) -> bool:
        return not storage.has_path(path) and item_tree.at_path(root, path) is None

    def restore_for(old: Any, path: str, old_storage: Any) -> None:
        for alias in old_storage.redirects(path_of(old)):
            if is_free(alias):
                _, created, is_manual = old_storage.get_full(alias)
                storage.add(alias, path, now=created, manual=is_manual)
            elif storage.get(alias) != path and alias != path:
                job.report.notes.append(f"{alias} no longer leads to {path}: that path is in use")

        if is_free(path_of(old)):  # its folder has moved
            storage.add(path_of(old), path)

    for item in job.with_past():
        old_storage = item.source.site.getSiteManager().getUtility(IRedirectionStorage)
        if not item.is_copy:  # the deletion has left the aliases in the other languages alone
            restore_for(item.old, path_of(item.new), old_storage)
            continue

        places = item_lookup.in_each_language(item.new)
        for language, old in item_lookup.in_each_language(item.old).items():
            restore_for(old, path_of(places.get(language, item.new)), old_storage)


def list_rule_assignments(job: Job) -> None:
    """A folder has its content rules itself, but each rule also lists its folders."""
    for item in job.each():
        for name in item_tree.annotation(item.new, "plone.contentrules.localassignments") or ():
            from plone.app.contentrules.rule import insert_assignment
            from plone.contentrules.engine.interfaces import IRuleStorage

            rule = getUtility(IRuleStorage).get(name)
            if rule is not None:
                insert_assignment(rule, path_of(item.new))
