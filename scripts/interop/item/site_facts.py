"""What Plone's own interfaces say about items. It uses nothing of restore_item.py."""

import hashlib

from Acquisition import aq_base, aq_parent
from zope.component import getUtility

# Deleting an item changes these of its folder, and of the items that refer to it.
OF_A_NEIGHBOUR = ("modified", "versions", "catalog")


def digest(item):
    item._p_activate()
    files = [vars(aq_base(item)).get(name) for name in ("file", "image")]
    return [hashlib.sha256(file.data).hexdigest() for file in files if hasattr(file, "filename")]


def relations(item):
    from zc.relation.interfaces import ICatalog
    from zope.intid.interfaces import IIntIds

    intid = getUtility(IIntIds).getId(item)
    found = [r for end in ("from_id", "to_id") for r in getUtility(ICatalog).findRelations({end: intid})]
    return sorted((r.from_attribute, r.from_path, "broken" if r.isBroken() else r.to_path) for r in found)


def versions(site, item):
    if not site.portal_repository.isVersionable(item):
        return []
    return [
        (v.version_id, v.comment, v.sys_metadata["timestamp"], v.object.title, digest(v.object))
        for v in site.portal_repository.getHistory(item)
    ]


def catalog_entry(site, path):
    catalog = site.portal_catalog
    entry = {**catalog.getIndexDataForUID(path), **{"+" + k: v for k, v in catalog.getMetadataForUID(path).items()}}
    del entry["getObjPositionInParent"]
    entry.pop("+image_scales", None)  # a test fetches its addresses
    return {f"catalog {name}": str(sorted(v) if isinstance(v, list) else v) for name, v in entry.items()}


def facts(site, item):
    from plone.app.discussion.interfaces import IConversation
    from plone.app.redirector.interfaces import IRedirectionStorage

    path = "/".join(item.getPhysicalPath())
    base = aq_base(item)
    comments = IConversation(item).values()
    redirects = getUtility(IRedirectionStorage)
    return {
        "uid": item.UID(),
        "title": item.title,
        "text": getattr(getattr(base, "text", None), "raw", None),
        "blocks": getattr(base, "blocks", None),
        "files": digest(item),
        "created": str(item.created()),
        "modified": item.modified().micros(),
        "state": site.portal_workflow.getInfoFor(item, "review_state", None),
        "workflow history": str({k: list(v) for k, v in getattr(base, "workflow_history", {}).items()}),
        "owner": item.getOwnerTuple(),
        "creators": item.listCreators(),
        "local roles": item.get_local_roles(),
        "order": list(item.objectIds()),
        "default page": getattr(base, "default_page", None),
        "folder": aq_parent(item).UID(),
        "related": ["broken" if r.isBroken() else r.to_path for r in getattr(base, "relatedItems", None) or ()],
        "relations": relations(item),
        "versions": versions(site, item),
        "comments": [(c.text, site.portal_catalog.getrid("/".join(c.getPhysicalPath())) is None) for c in comments],
        "redirects": [(alias, str(redirects.get_full(alias))) for alias in redirects.redirects(path)],
        **catalog_entry(site, path),
    }


def facts_below(site, path, deleted):
    """Returns the facts of all items in a folder. Of those outside the deleted paths it leaves some out."""
    found = {}
    pending = [site.unrestrictedTraverse(path.lstrip("/"))]
    while pending:
        item = pending.pop()
        pending += item.objectValues()
        name = "/" + "/".join(item.getPhysicalPath()[2:])
        is_deleted = any(f"{name}/".startswith(f"{d}/") for d in deleted)
        for kind, value in facts(site, item).items():
            if is_deleted or not kind.startswith(OF_A_NEIGHBOUR):
                found[f"{name}: {kind}"] = value

    found["paths in the catalog"] = sorted(
        entry.getPath() for entry in site.portal_catalog.unrestrictedSearchResults(path="/Plone" + path)
    )
    return found
