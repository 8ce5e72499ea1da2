"""Decides what undoing one account's changes makes of a value. It needs neither Zope nor a database."""

from __future__ import annotations

from typing import Any, NamedTuple


class Change(NamedTuple):
    """A value, and the transaction that has left it."""

    value: Any
    number: int = 0  # of the state that has the value
    is_undone: bool = False  # it is by the account whose changes are undone
    user: str | None = ""  # None if the history has a gap there
    is_revert: bool = False  # this script has made it


class Decision(NamedTuple):
    target: Change | None  # the value to go back to; None if the account has not made the current one
    obstacle: Change | None  # a change that stays, although it follows one that should be undone


def decide(changes: list[Change]) -> Decision:
    """Takes the value at the moment, and then all later ones, in their order.

    The account's last changes are undone, back to the value that somebody else has left. Its earlier changes are part
    of that value, and cannot be taken out of it.
    """
    kept = changes[:1]
    of_account = []
    for change in changes[1:]:
        if change.value == kept[-1].value:
            continue
        if change.is_undone:
            of_account.append(change.value)
        elif change.is_revert and change.value in of_account:  # a revert was undone in turn
            change = change._replace(is_undone=True)

        base = _before_last_run(kept)
        if change.value == kept[base].value:  # somebody has put the value back
            del kept[base + 1 :]
        else:
            kept.append(change)

    base = _before_last_run(kept)
    target = kept[base] if kept[-1].is_undone else None
    first = next((i for i in range(1, base + 1) if kept[i].is_undone or kept[i].user is None), None)
    if first is None or kept[first - 1].value == kept[base].value:
        return Decision(target, None)
    return Decision(target, kept[first] if kept[first].user is None else kept[base])


def _before_last_run(changes: list[Change]) -> int:
    """Returns the index of the last change that is not the account's."""
    return max(i for i, change in enumerate(changes) if not change.is_undone)
