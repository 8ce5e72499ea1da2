"""Restores the relations from and to the items. Link integrity and check-outs are relations too.

A RelationValue has the intids of its two ends. It is listed in the relation catalog, and may be in a field of its
source. Deleting an item removes its intid and its relations, breaks those in the fields of other items, and drops the
link integrity of the pages that link to it.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from Acquisition import aq_base
from zope.interface import directlyProvidedBy, directlyProvides

from . import item_lookup, item_tree, records
from .item_job import Job, Restored
from .item_source import Source
from .item_states import State
from .item_tree import path_of, uid_of

LINK = "isReferencing"
CHECKOUT = "iterate-working-copy"
MARKS = ("plone.app.iterate.interfaces.IBaseline", "plone.app.iterate.interfaces.IWorkingCopy")


class Registry:
    """The intids and the relation catalog of a site, now or in an earlier state.

    For an earlier state, the properties of a RelationValue cannot be used: they ask the running site.
    """

    def __init__(self, site: Any) -> None:
        from zc.relation.interfaces import ICatalog
        from zope.intid.interfaces import IIntIds

        self.site = site
        self.intids = aq_base(site.getSiteManager().getUtility(IIntIds))
        self.catalog = aq_base(site.getSiteManager().getUtility(ICatalog))

    def item(self, intid: int | None) -> Any:
        """Returns None unless the site has that item."""
        key = None if intid is None else self.intids.refs.get(intid)
        if key is None:
            return None

        found = item_lookup.at_site_path(self.site, key.path or "")
        if aq_base(found) is key.object:
            return found
        return item_lookup.by_uid(self.site, uid_of(key.object))

    def find(self, **query: Any) -> list[Any]:
        keys = map(self.intids.refs.get, self.catalog.findRelationTokens(query) or ())
        return [key.object for key in keys if key is not None]

    def from_item(self, item: Any, **query: Any) -> list[Any]:
        intid = self.intids.queryId(item)
        return [] if intid is None else self.find(from_id=intid, **query)

    def to_item(self, item: Any, **query: Any) -> list[Any]:
        intid = self.intids.queryId(item)
        return [] if intid is None else self.find(to_id=intid, **query)

    def source_of(self, relation: Any) -> Any:
        intid = getattr(relation, "_from_id", None)
        if intid is not None:
            return self.item(intid)
        return item_lookup.by_uid(self.site, uid_of(relation.__dict__.get("from_object")))

    def index(self, relation: Any) -> None:
        self.catalog.index_doc(self.intids.register(relation), relation)


def _with_registry(job: Job) -> Iterator[tuple[Restored, Registry]]:
    """Yields each item that the earlier state has, with the registry of that state."""
    registries: dict[Source, Registry] = {}
    for item in job.with_past():
        if item.source not in registries:
            registries[item.source] = Registry(item.source.site)
        yield item, registries[item.source]


def _counterpart(job: Job, old: Any) -> Any:
    return None if old is None else job.counterpart(old)


def register(job: Job) -> None:
    """Gives the items their earlier intids where these are free, for the add-ons and portlets that have stored one."""
    from zope.keyreference.interfaces import IKeyReference

    now = Registry(job.site)
    for item, then in _with_registry(job):
        old_intid = then.intids.queryId(item.old)
        intid = now.intids.queryId(item.new)
        if old_intid is None or intid is None and old_intid in now.intids.refs:
            continue

        if intid is None:
            intid = old_intid
            for leftover in list(now.catalog.findRelationTokens({"from_id": intid}) or ()):
                now.catalog.unindex_doc(leftover)

        # The relations to an asset show the path in its key, which is that of one language.
        places = {path_of(place): place for place in item_lookup.in_each_language(item.new).values()}
        key = IKeyReference(places.get(then.intids.refs[old_intid].path, item.new))
        now.intids.refs[intid] = key
        now.intids.ids.pop(key, None)
        now.intids.ids[key] = intid

    for item in job.each():
        now.intids.register(item.new)


def in_fields(item: Any) -> list[tuple[str, Any]]:
    """Returns the relations that the fields of an item have, each with the name of its field."""
    from plone.app.relationfield.event import extract_relations
    from z3c.relationfield.event import _relations

    found = [*_relations(item), *((name, relation) for _, name, relation in extract_relations(item))]
    return [(name, relation) for name, relation in found if relation is not None]


def unlisted(item: Any, now: Registry) -> list[tuple[str, Any]]:
    """Is like in_fields, for the relations that the relation catalog does not have."""
    listed = {(relation.from_attribute, relation.to_id) for relation in now.from_item(item)}
    return [(name, relation) for name, relation in in_fields(item) if (name, relation.to_id) not in listed]


def index_fields(item: Any, now: Registry) -> None:
    """Adds the relations of an item's fields to the relation catalog."""
    from z3c.relationfield.event import _setRelation

    for name, relation in unlisted(item, now):
        _setRelation(item, name, relation)


def restore(job: Job) -> None:
    now = Registry(job.site)
    for top in [item for item in job.items if item.is_top]:
        _retarget_copies(job, top, now)
    for item, then in _with_registry(job):
        if item.is_copy:
            _restore_outgoing(job, item, then, now)

    # The relation catalog of the earlier state may have been incomplete, and a shared item has today's fields.
    for item in job.each():
        index_fields(item.new, now)

    broken_by_path: dict[str, list[Any]] = {}
    for relation in now.find(to_id=None):
        broken_by_path.setdefault(relation._broken_to_path, []).append(relation)

    for item, then in _with_registry(job):
        for relation in _broken_incoming(job, item, then, now):
            _mend(job, relation, item, now)
        # These were broken when this script restored their source.
        for place in item_lookup.in_each_language(item.old).values():
            for relation in broken_by_path.get(path_of(place), []):
                if relation.isBroken() and now.source_of(relation) is not None:
                    _mend(job, relation, item, now)

    for item in job.copies():
        for relation in now.from_item(item.new):
            if relation.isBroken():
                kind = "a link" if relation.from_attribute == LINK else relation.from_attribute
                job.report.broken.append(
                    f"{kind} of {path_of(item.new)} has a broken relation to the deleted item "
                    f"{relation._broken_to_path}"
                )


def _retarget_copies(job: Job, top: Restored, now: Registry) -> None:
    """Points the relations that are stored in the items at what their targets are now."""
    then = Registry(top.source.site)
    for oid in item_tree.in_batches(list(top.copier.relations), job.site._p_jar):
        old = top.source.state.connection.get(oid)
        if getattr(old, "to_id", None) is not None:
            _retarget(job, top.copier.copy(old), then.item(old.to_id), now)
        elif (target := _returned_target(old, top.source.state, now)) is not None:
            _point_at(top.copier.copy(old), target, now)


def _returned_target(broken: Any, state: State, now: Registry) -> Any:
    """Returns the target of a relation that was broken in the earlier state, if that item was restored since.

    Plone notes only the target's name. Its intid is in the relation's history, until a pack.
    """
    name = _broken_name(broken)
    if not name:
        return None

    for record in state.history(broken._p_oid):
        parsed = records.parse(record)
        intid = parsed.state.get("to_id") if parsed else None
        if intid is not None:
            target = now.item(intid)
            return target if target is not None and target.getId() == name else None
    return None


def _broken_name(relation: Any) -> str:
    return (getattr(relation, "_broken_to_path", None) or "").rpartition("/")[2]


def _point_at(relation: Any, target: Any, now: Registry) -> None:
    relation.to_id = now.intids.register(target)
    relation._broken_to_path = None


def _retarget(job: Job, relation: Any, old_target: Any, now: Registry) -> None:
    # An asset's relation is not broken if Plone has unlisted it before its target was deleted. It keeps the intid.
    target = now.item(relation.to_id) if old_target is None else job.counterpart(old_target)
    if target is None:
        relation.broken(None if old_target is None else path_of(old_target))
    else:
        _point_at(relation, target, now)


def _restore_outgoing(job: Job, item: Restored, then: Registry, now: Registry) -> None:
    """A relation whose target is gone comes back broken, so that the restoration of that target finds it."""
    for old in then.from_item(item.old):
        old_target = then.item(old.to_id)
        if old.from_attribute == CHECKOUT and not _awaits_checkout(_counterpart(job, old_target), now):
            continue
        if old.from_attribute == LINK and old_target is None:  # restore_links finds it in the text
            continue

        relation = item.copier.copy(old)
        if old.to_id is not None:
            _retarget(job, relation, old_target, now)
        relation.from_object = item.new
        now.index(relation)
        if not relation.isBroken():
            _count(job, relation)


def _count(job: Job, relation: Any) -> None:
    job.report.counts["links" if relation.from_attribute == LINK else "relations"] += 1


def _broken_incoming(job: Job, item: Restored, then: Registry, now: Registry) -> Iterator[Any]:
    """Yields the relations of other items that the deletion has broken, unless an editor has removed them since."""
    for old in then.to_item(item.old):
        source = _counterpart(job, then.source_of(old))
        if source is None or old.from_attribute == LINK:
            continue
        if old.from_attribute == CHECKOUT and not _awaits_checkout(source, now):
            continue

        held = _held(source, old.from_attribute, now)
        broken = [r for r in held if _has_no_target(r, now)]
        same = [r for r in broken if r._p_oid == old._p_oid]
        # The copy in a restored source has another oid. Plone has noted only the name of its target, if anything.
        others = {r._p_oid for r in then.from_item(then.source_of(old)) if r.to_id != old.to_id}
        named = [r for r in broken if _broken_name(r) == item.old.getId() and r._p_oid not in others]
        yield from (same or named or _unnamed_in_place_of(old, held, then))[:1]


def _unnamed_in_place_of(old: Any, held: list[Any], then: Registry) -> list[Any]:
    """Returns the relation that has the position of an earlier one in its field, if it is broken and has no name."""
    earlier = _held(then.source_of(old), old.from_attribute, then)
    pairs = zip(earlier, held) if len(earlier) == len(held) else ()
    return [r for was, r in pairs if was._p_oid == old._p_oid and r.isBroken() and not _broken_name(r)]


def _held(source: Any, attribute: str, now: Registry) -> list[Any]:
    """Returns the relations of one kind that an item has: those of its field, or else those in the catalog."""
    base = aq_base(source)
    base._p_activate()
    if attribute not in base.__dict__:
        return now.from_item(source, from_attribute=attribute)

    value = base.__dict__[attribute]
    values = [value] if hasattr(value, "to_id") or value is None else list(value)
    stored = [v for v in values if hasattr(v, "to_id")]
    is_nested = any(v is not None and not hasattr(v, "to_id") for v in values)  # as in the rows of a table
    return now.from_item(source, from_attribute=attribute) if is_nested else stored


def _has_no_target(relation: Any, now: Registry) -> bool:
    return relation.to_id is None or relation.to_id not in now.intids.refs


def _mend(job: Job, relation: Any, target: Restored, now: Registry) -> None:
    _point_at(relation, target.new, now)
    now.index(relation)
    _count(job, relation)

    # A catalog entry may have something of a relation's target, such as Volto's preview image.
    source = now.source_of(relation)
    if uid_of(source) not in job.by_uid and item_tree.is_catalogued(source):
        job.reindex.append(source)


def restore_links(job: Job) -> None:
    """Registers the links to and from the items that Plone has dropped at a deletion, and that a text still has."""
    from plone.app.linkintegrity.handlers import check_linkintegrity_dependencies, getObjectsFromLinks
    from plone.app.linkintegrity.interfaces import IRetriever
    from z3c.relationfield import RelationValue
    from z3c.relationfield.event import _setRelation

    now = Registry(job.site)

    def links_of(page: Any) -> set[str]:
        retriever = IRetriever(page, None)
        return set(retriever.retrieveLinks()) if retriever is not None else set()

    def targets_of(page: Any) -> set[int]:
        """Plone takes a link to a missing item for one to a folder of the page."""
        links = links_of(page)
        folders = [c for c in item_tree.containers(page) if uid_of(c)]
        unlinked = {now.intids.queryId(c) for c in folders if not any(str(uid_of(c)) in link for link in links)}
        return {relation.to_id for relation in getObjectsFromLinks(page, links)} - unlinked

    def add(page: Any, intid: int) -> None:
        if not now.from_item(page, from_attribute=LINK, to_id=intid):
            _setRelation(page, LINK, RelationValue(intid))
            job.report.counts["links"] += 1

    for item, then in _with_registry(job):
        intid = now.intids.getId(item.new)
        for old in then.to_item(item.old, from_attribute=LINK):
            old_page = then.source_of(old)
            page = _counterpart(job, old_page)
            # A script cannot resolve a link with the site's public host name, but it sees that no link was removed.
            if page is not None and (links_of(page) >= links_of(old_page) or intid in targets_of(page)):
                add(page, intid)

    # Such a target was deleted before the item and has been restored since, or the item is a shared one.
    for item in job.each():
        if check_linkintegrity_dependencies(item.new):
            for target in targets_of(item.new):
                add(item.new, target)


def _checkout_marks(item: Any) -> list[Any]:
    """Returns the interfaces that mark an item as an original or as a working copy."""
    return [interface for interface in directlyProvidedBy(item) if interface.__identifier__ in MARKS]


def _is_in_checkout(item: Any, now: Registry) -> bool:
    ends = now.from_item(item, from_attribute=CHECKOUT) + now.to_item(item, from_attribute=CHECKOUT)
    return any(not _has_no_target(relation, now) and now.source_of(relation) is not None for relation in ends)


def _awaits_checkout(other: Any, now: Registry) -> bool:
    """Reports whether the other end of a check-out is still marked so, and has no new one."""
    return other is not None and bool(_checkout_marks(other)) and not _is_in_checkout(other, now)


def end_broken_checkouts(job: Job) -> None:
    """Removes the locks and the marks of a check-out from the items, unless it goes on."""
    for item in job.copies():
        if marks := _checkout_marks(item.new):
            if _is_in_checkout(item.new, Registry(job.site)):
                continue
            directlyProvides(item.new, *[i for i in directlyProvidedBy(item.new) if i not in marks])
            job.report.notes.append(f"{path_of(item.new)} is an ordinary item now: its check-out has ended")

        if getattr(aq_base(item.new), "_dav_writelocks", None):
            item.new.wl_clearLocks()
        if locks := item_tree.annotation(item.new, "plone.locking"):
            locks.clear()
