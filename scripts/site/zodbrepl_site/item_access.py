"""Gives the restored items the permissions of today's workflows, and no roles of accounts that are gone.

Both are stored in each item. When a workflow changes or an account is deleted, Plone updates only the items it has.
"""

from __future__ import annotations

from collections import defaultdict
from enum import Enum, auto
from typing import Any

from AccessControl.PermissionRole import rolesForPermissionOn
from Acquisition import aq_base, aq_inner, aq_parent
from DateTime import DateTime
from Products.DCWorkflow.utils import modifyRolesForPermission
from ZODB.serialize import referencesf

from . import item_tree, live
from .item_job import Job, Restored, some_of
from .item_source import Source
from .item_states import State, after, has_history_from
from .item_tree import path_of

VIEW = "View"


def apply_workflows(job: Job) -> None:
    tool = job.site.portal_workflow
    changed: dict[str, list[str]] = defaultdict(list)
    for item in job.copies():
        old_tool = item.source.site.portal_workflow
        old_chain = old_tool.getChainFor(item.old)
        workflows = tool.getWorkflowsFor(item.new)
        viewers = set(rolesForPermissionOn(VIEW, item.new))

        managed = {permission for workflow in workflows for permission in workflow.permissions}
        for name in old_chain:
            for permission in set(getattr(old_tool.getWorkflowById(name), "permissions", ())) - managed:
                modifyRolesForPermission(item.new, permission, [])
        if old_chain and not workflows:
            changed["no workflow now, so the folder's permissions apply"].append(path_of(item.new))

        for workflow in workflows:
            if workflow.getId() not in old_chain or workflow._getWorkflowStateOf(item.new) is None:
                state = _enter_workflow(item, workflow, viewers)
                changed[f"the workflow has changed; the state is {state!r} now"].append(path_of(item.new))
            workflow.updateRoleMappingsFor(item.new)

    job.report.notes += [f"{change}: {some_of(paths)}" for change, paths in changed.items()]


def _enter_workflow(item: Restored, workflow: Any, viewers: set[str]) -> str:
    """Gives an item the initial state, or the most private one if the initial state would show it to more people."""

    def new_viewers(name: str) -> tuple[bool, bool, int]:
        setting = workflow.states[name].getPermissionInfo(VIEW)
        roles = set(setting["roles"])
        if setting["acquired"]:
            roles.update(rolesForPermissionOn(VIEW, aq_parent(aq_inner(item.new))))
        added = set() if "Anonymous" in viewers else roles - viewers
        return "Anonymous" in added, bool(added & {"Authenticated", "Member"}), len(added)

    state: str = min([workflow.initial_state, *workflow.states.objectIds()], key=new_viewers)
    comment = "Restored after a change of the workflow"
    status = {"action": None, "actor": None, "comments": comment, "time": DateTime(), workflow.state_var: state}
    aq_parent(aq_inner(workflow)).setStatusOf(workflow.getId(), item.new, status)
    return state


class Account(Enum):
    """What has become of the user or group that had a name in an earlier state."""

    SAME = auto()
    DELETED = auto()
    UNKNOWN = auto()


def remove_roles_of_deleted_accounts(job: Job) -> None:
    """A role belongs to a name, so the next person with that name would get it."""
    accounts: dict[tuple[State, str], Account] = {}
    removed: dict[tuple[str, Account], list[str]] = defaultdict(list)
    for item in job.copies():
        for name in list(getattr(aq_base(item.new), "__ac_local_roles__", None) or ()):
            key = item.source.state, name
            if key not in accounts:
                accounts[key] = _account(job.site, item.source, name)
            if accounts[key] is not Account.SAME:
                item.new.manage_delLocalRoles([name])
                removed[name, accounts[key]].append(path_of(item.new))

    for (name, account), paths in removed.items():
        if account is Account.DELETED:
            job.report.notes.append(f"the account {name} no longer exists; its roles stay away from {some_of(paths)}")
        else:
            job.report.missing.append(
                f"the roles of {name} on {some_of(paths)}: it has another password now, and a pack hides whether it "
                "is a new account\n  next: if it is the same person, give the roles again on the sharing page"
            )


def _exists(site: Any, name: str) -> bool:
    """Reports whether the site or a user folder above it has a user or a group."""
    folders = (item_tree.child(container, "acl_users") for container in [site, *item_tree.containers(site)])
    if any(folder is not None and folder.getUserById(name) is not None for folder in folders):
        return True
    return site.acl_users.getGroupById(name) is not None


def _account(site: Any, source: Source, name: str) -> Account:
    """Only for a user of Plone's own list can it be seen that the name was deleted, and given to somebody else."""
    if not _exists(site, name):
        return Account.DELETED

    then = item_tree.at_path(source.site, "acl_users/source_users")
    now = item_tree.at_path(site, "acl_users/source_users")
    if then is None or now is None or then._user_passwords.get(name) == now._user_passwords.get(name):
        return Account.SAME  # a password's hash has a random salt

    database = now._p_jar.db()
    for tid in _changes_of_tree(now._userid_to_login, source.state.before):
        with State.open(database, after(tid), now._p_jar) as state:
            users = item_tree.at_path(state.app, path_of(now))
            if name not in users._userid_to_login:
                return Account.DELETED
    return Account.SAME if has_history_from(database, source.state.before) else Account.UNKNOWN


def _changes_of_tree(tree: Any, since: bytes) -> set[bytes]:
    """Returns the transactions that have written a BTree of strings, or one of its buckets."""
    database = tree._p_jar.db()
    last = database.lastTransaction()
    oids = {tree._p_oid}
    pending = [tree._p_oid]
    while pending:
        revision = live.revision_at(database.storage, pending.pop(), last)
        found = set(referencesf(revision.data)) - oids if revision else set()
        oids |= found
        pending += found

    tids = {entry["tid"] for oid in oids for entry in live.history(database.storage, oid)}
    return {tid for tid in tids if tid >= since and has_history_from(database, after(tid))}
