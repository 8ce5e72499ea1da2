"""Puts deleted items back into a running Plone, or undoes edits there. See docs/export.md, or run it with --help.

    zconsole run etc/zope.conf restore_item.py /Plone/news --at before:TID
    bin/instance run restore_item.py /Plone --revert --at before:TID --user NAME
"""

import os
import signal
import sys


def run() -> int:
    # Neither runner sets __file__, and both leave their own arguments before the script's name.
    script = run.__code__.co_filename
    arguments = sys.argv[sys.argv.index(script) + 1 :]

    if "app" not in globals():
        print(f"run this script with the site's Zope: zconsole run etc/zope.conf {script} --help", file=sys.stderr)
        return 2

    # An exception aborts the transaction, which removes its temporary blobs.
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))

    sys.dont_write_bytecode = True
    sys.path.insert(0, os.path.dirname(os.path.realpath(script)))
    from zodbrepl_site import item_command

    return item_command.main(globals()["app"], arguments)


sys.exit(run())
