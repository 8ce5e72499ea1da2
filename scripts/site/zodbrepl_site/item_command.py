"""The command line of restore_item.py: its options, its output and its exit codes."""

from __future__ import annotations

import argparse
import contextlib
import itertools
import sys
import traceback
from collections.abc import Iterator
from typing import Any

import transaction
from ZODB.POSException import ConflictError

from . import earlier, item_restore, item_session, item_source, item_tree
from .earlier import Error
from .item_job import Report
from .item_session import say
from .item_shared import SiteObjects
from .revert_batches import LEFT, NOT_REVERTED, OF_A_DRY_RUN, RESTORED, REVERTED
from .revert_run import Revert

INCOMPLETE = 6

DESCRIPTION = """\
Puts deleted items back into the running Plone, as they were at an earlier
moment, in one transaction. It changes nothing if a path or a UID is taken.

With --revert, the items at or below a path get the fields of that moment, as
a new edit, and the deleted ones come back. New items, moves, review states
and sharing stay as they are, and are listed.

It reads the site's own history if that has the moment, and otherwise the
backups. zodbrepl ls --deleted and ls --since print the command.
"""

EPILOG = """\
exit codes: 0 done; 6 done, except for what the output names; 1 failure;
2 usage; 75 too many conflicts. After the last three nothing was restored, but
--revert keeps the items that it has printed: run it again for the others.
"""


def parse(words: list[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="restore_item.py",
        description=DESCRIPTION,
        epilog=EPILOG,
        formatter_class=argparse.RawDescriptionHelpFormatter,
        allow_abbrev=False,
    )
    add = parser.add_argument
    add("items", nargs="+", metavar="ITEM", help="the item's path at that moment, such as /Plone/news, or its oid")
    add(
        "--at",
        action="append",
        metavar="MOMENT",
        help="before:TID of the deletion, or another moment that zodbrepl accepts; once, or once for each item",
    )
    add("--revert", action="store_true", help="undo the edits and deletions since the moment, at or below ITEM")
    add("--user", metavar="NAME", help="with --revert: undo only the changes of this login or user id")
    add("-n", "--dry-run", action="store_true", help="print what would be done, and change nothing")
    earlier.add_arguments(parser)
    arguments = parser.parse_intermixed_args(words)

    if arguments.server and arguments.at:
        parser.error("--at cannot be used with --from: give the moment to that server")
    if not arguments.server and not arguments.at:
        parser.error("--at is required; zodbrepl ls --deleted and ls --since print the command with it")

    if arguments.user is not None and not (arguments.revert and arguments.user.strip()):
        parser.error("--user needs a name, and --revert")

    moments = arguments.at or [""]
    if not arguments.server and not all(map(str.strip, moments)):
        parser.error("--at is empty")
    if arguments.revert and len(moments) > 1:
        parser.error("--revert takes one --at")
    if len(moments) not in (1, len(arguments.items)):
        parser.error("give --at once, or once for each item")
    arguments.at = moments * len(arguments.items) if len(moments) == 1 else moments
    return arguments


def main(app: Any, words: list[str]) -> int:
    arguments = parse(words)
    app = item_session.new_request(app)
    try:
        item_source.require_names(arguments.items)
        item_session.refuse_root(app)
        with contextlib.ExitStack() as opened, _reporting_failures():
            opened.callback(transaction.abort)
            is_complete = (revert if arguments.revert else restore)(app, arguments, opened)
    except Error as error:
        print(f"restore_item.py: {error}", file=sys.stderr)
        if not isinstance(error, item_session.SiteMayBeChanged):
            print("nothing was changed", file=sys.stderr)
        return error.exit_code

    if arguments.dry_run:
        print("dry run: nothing was changed")
    return 0 if is_complete else INCOMPLETE


@contextlib.contextmanager
def _reporting_failures() -> Iterator[None]:
    """Turns an unforeseen exception into an Error, after it has printed the traceback."""
    try:
        yield
    except Error:
        raise
    except Exception as error:
        traceback.print_exc()
        raise Error(f"cannot go on: {error!r}") from error


def restore(app: Any, arguments: argparse.Namespace, opened: contextlib.ExitStack) -> bool:
    """Returns whether nothing was left out."""
    sources = item_source.open_all(app, arguments, opened)
    site_path = item_source.only_site({item_tree.path_of(source.site) for source in sources})
    site_objects = SiteObjects(item_session.enter_site(app, site_path))

    for failures in itertools.count(1):
        transaction.begin()
        with contextlib.suppress(ConflictError):
            report = item_restore.restore(item_session.enter_site(app, site_path), sources, site_objects)
            if not arguments.dry_run:
                item_session.commit("Restore " + ", ".join(source.path for source in sources))
            break

        item_session.wait_after_conflict(failures)
        print("a conflict with another commit; starting again", file=sys.stderr, flush=True)

    _print_report(report, "would restore" if arguments.dry_run else "restored")
    return not report.missing


def _print_report(report: Report, verb: str) -> None:
    for line in report.restored:
        say(f"{verb} {line}")
    if report.counts:
        say(", ".join(f"{name}: {count}" for name, count in report.counts.items()))
    for line in report.notes + report.broken:
        say(f"note: {line}")
    for line in report.missing:
        say(f"not restored: {line}")


def revert(app: Any, arguments: argparse.Namespace, opened: contextlib.ExitStack) -> bool:
    """Returns whether nothing was left out."""
    run = Revert(app, arguments, opened)
    counts = run.batches.counts

    try:
        with _reporting_failures():
            run.run()
    except Error as error:
        if arguments.dry_run or not counts[RESTORED] + counts[REVERTED]:
            raise
        advice = "the items above are done; a second run does the others"
        raise item_session.SiteMayBeChanged(f"{error}\n{advice}", error.exit_code) from error

    names = OF_A_DRY_RUN if arguments.dry_run else {}
    say(", ".join(f"{names.get(kind, kind)}: {counts[kind]}" for kind in (REVERTED, RESTORED, NOT_REVERTED, LEFT)))
    return not counts[NOT_REVERTED]
