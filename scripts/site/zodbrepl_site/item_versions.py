"""Restores the versions that CMFEditions purges when an item is deleted. This needs its private attributes.

An item's cmf_uid is its history id, which comes from a counter. The tool portal_historiesstorage has a "shadow"
history under that id. The shadow has the random key under which a repository has the versions themselves.
"""

from __future__ import annotations

from typing import Any

from Acquisition import aq_base

from . import item_lookup, item_tree
from .item_copy import Incomplete
from .item_job import Job, Restored

TOOL = "portal_historiesstorage"


def history_id(item: Any) -> Any:
    stored = getattr(aq_base(item), "cmf_uid", None)
    return stored() if callable(stored) else stored


def _shadow(site: Any, number: Any) -> Any:
    """Returns None if a site has no history with that id."""
    tool = item_tree.child(site, TOOL)
    return tool._getShadowHistory(number) if tool is not None and tool.isRegistered(number) else None


def _key(shadow: Any) -> str | None:
    return None if shadow is None or not len(shadow) else str(shadow.retrieve(0)["vc_info"].history_id)


def _old_shadow(item: Restored) -> Any:
    return _shadow(item.source.site, history_id(item.old))


def assign_ids(job: Job) -> None:
    """Gives a new history id to each item whose id was given out again, as it is after a rollback of the site."""
    numbered = [item for item in job.copies() if history_id(item.new) is not None]
    generator = item_tree.child(job.site, "portal_uidgenerator")
    if not numbered or generator is None:
        return

    # The counter must not reach these ids a second time.
    highest = max(history_id(item.new) for item in numbered)
    counter = generator._uid_counter
    if (counter() if callable(counter) else counter) < highest:
        generator._uid_counter = highest

    used = set()
    for item in item_tree.in_batches(numbered, job.site._p_jar):
        number = history_id(item.new)
        if number in used or _is_taken(job, item):
            job.site.portal_uidannotation(item.new, "cmf_uid").setUid(generator())
        used.add(number)


def _is_taken(job: Job, item: Restored) -> bool:
    number = history_id(item.new)
    if _key(_shadow(job.site, number)) not in (None, _key(_old_shadow(item))):
        return True

    catalog = job.site.portal_catalog
    holders = catalog.unrestrictedSearchResults(cmf_uid=number) if "cmf_uid" in catalog.indexes() else []
    others = (item_lookup.at_site_path(job.site, holder.getPath()) for holder in holders)
    return any(aq_base(other) is not aq_base(item.new) for other in others)


def _was_purged(job: Job, item: Restored, old_shadow: Any) -> bool:
    """Reports whether a shared item has lost its versions with a deleted folder, and has got no new one since."""
    shadow = _shadow(job.site, history_id(item.new))
    return _key(shadow) == _key(old_shadow) and not shadow.getLength(countPurged=False)


def restore(job: Job) -> None:
    for item in job.with_past():
        old_shadow = _old_shadow(item)
        key = _key(old_shadow)
        if key is None or not item.is_copy and not _was_purged(job, item, old_shadow):
            continue
        if _is_taken(job, item):
            raise LookupError(f"the history id of {item_tree.path_of(item.new)} is another item's")

        tool = getattr(job.site, TOOL)
        old_versions = getattr(item.source.site, TOOL)._getZVCRepo()._histories[key]
        try:
            shadow = item.copier.copy(old_shadow)
            versions = item.copier.copy(old_versions)
        except Incomplete as error:
            job.report.missing.append(f"versions of {item_tree.path_of(item.new)}: {error}")
            _detach(item.new)
            continue

        tool._getZVCRepo()._histories[key] = versions
        tool._getShadowStorage()._storage[history_id(item.new)] = shadow
        if not item.is_copy:  # the purge has also removed the versions after the earlier state
            item.new.version_id = item.old.version_id
        job.report.counts["versions"] += old_shadow.getLength(countPurged=False)


def detach_others(job: Job) -> None:
    """If the versions did not come back, lets the histories begin again."""
    if not job.report.counts["versions"]:
        for item in job.copies():
            _detach(item.new)


def _detach(item: Any) -> None:
    """Separates an item from its purged history, as Zope's import does. Its next edit begins a new one."""
    if hasattr(aq_base(item), "version_id") and history_id(item) is not None:
        del item.cmf_uid
        del item.version_id
