"""Takes from restored items the review states and the roles that the account had given them before it deleted them.

A revert leaves those alone in the items that the site has. But a deleted item is visible to nobody, and must not
become public by coming back.
"""

from __future__ import annotations

from typing import Any

from DateTime import DateTime
from ZODB.utils import z64

from . import item_settings, item_tree
from .revert_decision import decide
from .revert_fields import REVIEW_STATE, SHARING, Editor, Sharing, last_status
from .revert_scope import Known, OneAccount


def take_back(site: Any, top: Any, scope: OneAccount, number: int) -> None:
    """top is an item that was restored from the state with that number, in the current transaction."""
    editor = Editor(site)
    is_changed = False
    for item in filter(item_tree.uid_of, item_tree.in_batches(item_tree.walk(top), site._p_jar)):
        if item._p_serial != z64:  # it was committed before: a shared item, which was never gone
            continue

        known = Known.of(item, number)
        past = scope.past(known, editor.read(item, {}), lambda old: editor.read(old, {}))
        state = decide([r.change(r.snapshot.settings[REVIEW_STATE]) for r in past.revisions]).target
        if state is not None:
            _set_state(site, item, scope.find(known, state.number))
            is_changed = True

        for before, after in zip(past.revisions, past.revisions[1:]):
            if after.is_undone and before.snapshot.settings[SHARING] != after.snapshot.settings[SHARING]:
                _revoke(item, before.snapshot.settings[SHARING], after.snapshot.settings[SHARING])
                is_changed = True

    if is_changed:  # the items inside a folder acquire its permissions and roles
        for item in filter(item_tree.is_catalogued, item_tree.in_batches(item_tree.walk(top), site._p_jar)):
            item_settings.index_item(item)


def _set_state(site: Any, item: Any, old: Any) -> None:
    name, status = last_status(old)
    for workflow in site.portal_workflow.getWorkflowsFor(item):
        if workflow.getId() == name and status.get(workflow.state_var) in workflow.states:
            entry = {"action": None, "actor": None, "comments": "Restored in its earlier state", "time": DateTime()}
            site.portal_workflow.setStatusOf(name, item, {**status, **entry})
            workflow.updateRoleMappingsFor(item)


def _revoke(item: Any, before: Sharing, after: Sharing) -> None:
    """Removes what one change has granted. It adds no role, since an earlier one may be that of a deleted account."""
    for name, roles in after.roles.items():
        granted = roles - before.roles.get(name, set())
        kept = [role for role in item.get_local_roles_for_userid(name) if role not in granted]
        if kept:
            item.manage_setLocalRoles(name, kept)
        else:
            item.manage_delLocalRoles([name])
    if after.inherits and not before.inherits:
        item.__ac_local_roles_block__ = True
