"""Reads the fields of an item in any state, and gives an item of the site earlier values, as an edit in Plone does."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from typing import Any, NamedTuple

import transaction
from Acquisition import aq_base, aq_inner, aq_parent
from plone.dexterity.interfaces import IDexterityContent
from plone.dexterity.utils import iterSchemata
from Products.CMFCore.indexing import processQueue
from zope.annotation.interfaces import IAnnotations
from zope.event import notify
from zope.lifecycleevent import Attributes, ObjectModifiedEvent
from zope.schema import getFieldsInOrder

from . import item_languages, item_lookup, item_tree, revert_values
from .item_job import Refusal
from .item_relations import Registry
from .item_tree import path_of, uid_of

# An id changes with a move, and a change note is not stored in the item.
NO_CONTENT = ("id", "changeNote")
# The adapters of these behaviors would round the dates. The fields are attributes, some of them with other names.
METADATA_MODULE = "plone.app.dexterity.behaviors.metadata"
METADATA_ATTRIBUTES = {"effective": "effective_date", "expires": "expiration_date", "subjects": "subject"}
# One of these would be invalid beside a later value of the other.
PARTNERS = {"blocks_layout": "blocks", "end": "start"}
CHANGE_NOTE = "plone.app.versioningbehavior-changeNote"

# What a revert leaves as it is.
PLACE = "place"
REVIEW_STATE = "review state"
SHARING = "sharing"
VIEW = "view"


class Field(NamedTuple):
    schema: Any
    name: str

    def _holder(self, item: Any) -> tuple[Any, str]:
        """Returns the object and the attribute that have the value."""
        if self.schema.__module__ == METADATA_MODULE:
            return aq_base(item), METADATA_ATTRIBUTES.get(self.name, self.name)
        return aq_base(self.schema(item)), self.name

    def get(self, item: Any) -> Any:
        holder, attribute = self._holder(item)
        return getattr(holder, attribute, None)

    def set(self, item: Any, value: Any) -> None:
        holder, attribute = self._holder(item)
        setattr(holder, attribute, value)


def fields_of(item: Any) -> dict[str, list[Field]]:
    """Returns the fields of an item's type by their names. Partners have one name, and are reverted together."""
    left_out = (*NO_CONTENT, "language") if item_languages.is_multilingual() else NO_CONTENT  # that is the folder's
    groups: dict[str, list[Field]] = {}
    for schema in iterSchemata(item) if IDexterityContent.providedBy(item) else ():
        for name, field in getFieldsInOrder(schema):
            if name not in left_out and not field.readonly:
                groups.setdefault(PARTNERS.get(name, name), []).append(Field(schema, name))
    return groups


class Sharing(NamedTuple):
    roles: dict[str, set[str]]  # the local roles of each user and group
    inherits: bool  # those of the folders above apply too

    def keeps(self, before: Sharing, after: Sharing) -> bool:
        """Reports whether anything is left of the change between two earlier values."""
        names = (name for name in {*before.roles, *after.roles} if before.roles.get(name) != after.roles.get(name))
        if any(self.roles.get(name) != before.roles.get(name) for name in names):
            return True
        return before.inherits != after.inherits and self.inherits == after.inherits


class Snapshot(NamedTuple):
    """An item in one state, as plain data."""

    fields: dict[str, Any]
    settings: dict[str, Any]  # by PLACE, REVIEW_STATE, SHARING and VIEW
    path: str
    serial: bytes  # the last transaction that may have changed any of this


def describe(setting: str, then: Snapshot, now: Snapshot) -> str:
    """Says how one of an item's settings has changed."""
    old = then.settings[setting]
    new = now.settings[setting]
    if setting == PLACE:
        return f"it was moved from {then.path}"
    if setting == REVIEW_STATE:
        return f"it is {new}, and was {old}"
    if setting == VIEW:
        return "it has another view or default page"

    names = sorted(name for name in {*old.roles, *new.roles} if old.roles.get(name) != new.roles.get(name))
    return "its sharing has changed" + (f" for {', '.join(names)}" if names else "")


def last_status(item: Any) -> tuple[str, dict[str, Any]]:
    """Returns the workflow that an item was last in, and its status there. Both are empty if it has had none."""
    history = getattr(aq_base(item), "workflow_history", None) or {}
    statuses = [(name, entries[-1]) for name, entries in history.items() if entries]
    return max(statuses, key=lambda pair: float(pair[1].get("time") or 0), default=("", {}))


class Editor:
    """Reads and changes the fields of items, for one site as it is in the current transaction."""

    def __init__(self, site: Any) -> None:
        self._site = site

    def _in_site(self, item: Any) -> revert_values.InSite:
        """Returns the function that finds in the site what the values of an item refer to."""

        def find(value: Any) -> Any:
            if uid_of(value):
                return item_lookup.by_uid(self._site, uid_of(value))

            then = Registry(item_tree.site_of(item, or_itself=True))
            key = None if value.to_id is None else then.intids.refs.get(value.to_id)
            return None if key is None else item_lookup.find(self._site, uid_of(key.object), key.path or "")

        return find

    def read(self, item: Any, fields: dict[str, list[Field]]) -> Snapshot:
        base = aq_base(item)
        reader = revert_values.Reader(self._in_site(item))
        history = getattr(base, "workflow_history", None) or {}
        for stored in base, history, getattr(base, "__annotations__", None):
            reader.touch(stored)

        parent = aq_parent(aq_inner(item))
        roles = getattr(base, "__ac_local_roles__", None) or {}
        settings = {
            PLACE: (None if item_lookup.is_asset_folder(parent) else uid_of(parent), item.getId()),
            REVIEW_STATE: last_status(item)[1].get("review_state"),
            SHARING: Sharing(
                {name: set(granted) for name, granted in roles.items() if granted},
                not getattr(base, "__ac_local_roles_block__", None),
            ),
            VIEW: (vars(base).get("layout"), vars(base).get("default_page")),
        }
        values = {name: [reader.read(field.get(item)) for field in group] for name, group in fields.items()}
        return Snapshot(values, settings, path_of(item), reader.serial)

    def copy_field(self, old: Any, item: Any, group: list[Field]) -> None:
        for field in group:
            field.set(item, revert_values.copy(field.get(old), self._in_site(old)))

    @contextlib.contextmanager
    def editing(self, item: Any, fields: list[Field], comment: str) -> Iterator[None]:
        """Makes the changes in the block an edit: Plone indexes the item, updates its links, and saves a version."""
        repository = item_tree.child(self._site, "portal_repository")
        is_versioned = repository is not None and repository.isVersionable(item)
        if is_versioned and not _has_current_version(repository, item):  # a script has changed it
            repository.save(item, comment="Before the revert")
        version = getattr(aq_base(item), "version_id", None)
        yield

        IAnnotations(self._site.REQUEST)[CHANGE_NOTE] = comment
        with _without_content_rules():
            notify(ObjectModifiedEvent(item, *(Attributes(field.schema, field.name) for field in fields)))
        processQueue()
        if is_versioned and getattr(aq_base(item), "version_id", None) == version:
            repository.save(item, comment=comment)

    def verify(self, item: Any, fields: dict[str, list[Field]], before: Snapshot, wanted: dict[str, Any]) -> None:
        """Raises a Refusal if a subscriber or a setter has made something else of an edit."""
        transaction.savepoint(optimistic=True)  # a new blob is read through the storage
        after = self.read(item, {name: fields[name] for name in wanted})
        wrong = [name for name in wanted if after.fields[name] != wanted[name]]
        wrong += [name for name in before.settings if after.settings[name] != before.settings[name]]
        if wrong:
            raise Refusal(f"this site changes its {', '.join(wrong)} when it is saved\n  next: edit it in Plone")


def _has_current_version(repository: Any, item: Any) -> bool:
    from Products.CMFEditions.interfaces.IArchivist import ArchivistUnregisteredError
    from Products.CMFEditions.interfaces.IStorage import StorageRetrieveError

    try:
        return bool(repository.isUpToDate(item, getattr(aq_base(item), "version_id", None)))
    except (ArchivistUnregisteredError, StorageRetrieveError, AttributeError):  # the last: that version was purged
        return False


@contextlib.contextmanager
def _without_content_rules() -> Iterator[None]:
    """A rule may send a mail for each item, or move or publish it. Plone runs no rule while another is in progress."""
    from plone.app.contentrules import handlers

    handlers.init()
    handlers._status.rule_filter.in_progress = True
    try:
        yield
    finally:
        handlers._status.rule_filter.reset()
