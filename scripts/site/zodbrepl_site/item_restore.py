"""One attempt of restore_item.py: the items, and then what Plone keeps about them elsewhere. It does not commit."""

from __future__ import annotations

from typing import Any, Callable

import transaction
from Products.CMFCore.indexing import processQueue
from ZODB.POSException import POSError

from . import item_access, item_check, item_languages, item_place, item_relations, item_settings, item_versions
from .earlier import Error
from .item_job import Job, Report
from .item_shared import SiteObjects
from .item_source import Source
from .item_states import tid_of

Step = Callable[[Job], None]

# Without one of these, the site would be wrong.
REQUIRED: list[Step] = [
    item_access.apply_workflows,
    item_access.remove_roles_of_deleted_accounts,
    item_languages.join_groups,
    item_relations.register,
    item_relations.restore,
    item_languages.copy_shared_fields,
]
# Each of these may fail alone. The catalog needs the results of the first ones, and the last ones need the catalog.
BEFORE_CATALOG: list[tuple[str, Step]] = [
    ("subsites", item_settings.link_subsites),
    ("positions in the folders", item_settings.restore_positions),
    ("default pages", item_settings.restore_default_pages),
    ("working copies and locks", item_relations.end_broken_checkouts),
    ("new history ids", item_versions.assign_ids),
    ("versions", item_versions.restore),
    ("the start of new version histories", item_versions.detach_others),
]
AFTER_CATALOG: list[tuple[str, Step]] = [
    ("catalog entries of comments", item_settings.index_comments),
    ("link integrity", item_relations.restore_links),
    ("redirects", item_settings.restore_redirects),
    ("lists of the folders that use a content rule", item_settings.list_rule_assignments),
]
# After one of these, no other step or item can succeed either.
FATAL = (POSError, OSError, MemoryError)


def restore(site: Any, sources: list[Source], site_objects: SiteObjects) -> Report:
    job = Job(site, site_objects)
    item_place.place_all(job, sources)
    for source in sources:
        _report_gap(job.report, source)

    for step in REQUIRED:
        step(job)
    for name, step in BEFORE_CATALOG:
        _try(job, name, step)
    item_settings.index(job)
    for name, step in AFTER_CATALOG:
        _try(job, name, step)

    processQueue()
    item_check.check(job)
    return job.report


def _report_gap(report: Report, source: Source) -> None:
    """Says so if the backups may end before the moment that was asked for."""
    state = source.state
    if state.is_exact or not state.moment:
        return

    if tid_of(state.moment):
        report.missing.append(
            f"any change of {source.path} after {state.time}: "
            f"neither the site nor the backups have the history from then to {state.moment}"
        )
    else:
        report.notes.append(
            f"any change of {source.path} after {state.time} is left out: "
            f"that is the last transaction that the backups have for --at {state.moment}"
        )


def _try(job: Job, name: str, step: Step) -> None:
    """Runs a step. If that fails, as it does without an internal of Plone, it undoes the step and reports it."""
    processQueue()
    savepoint = transaction.savepoint(optimistic=True)
    copied = {item.copier: len(item.copier.new_oids) for item in job.items}
    counts = job.report.counts.copy()
    notes = len(job.report.notes)
    missing = len(job.report.missing)

    try:
        step(job)
        processQueue()
    except (Error, *FATAL):
        raise
    except Exception as error:
        savepoint.rollback()
        for copier, count in copied.items():
            copier.forget_after(count)
        job.report.counts = counts
        del job.report.notes[notes:]
        del job.report.missing[missing:]
        job.report.missing.append(f"{name}: it fails in this Plone ({type(error).__name__}: {error})")
