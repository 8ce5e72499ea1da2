"""The build backend (PEP 517) for pip: builds the wheel of make dist for this host."""

from __future__ import annotations

import shutil
import subprocess
import tempfile
from pathlib import Path


class UnsupportedOperation(Exception):
    """The error by which a backend declines to build a source distribution."""


def build_wheel(
    wheel_directory: str, config_settings: dict[str, object] | None = None, metadata_directory: str | None = None
) -> str:
    with tempfile.TemporaryDirectory(prefix="zodbrepl-") as work:
        code = subprocess.call(["sh", str(Path(__file__).with_name("build.sh")), "wheel", work])
        if code != 0:
            raise SystemExit(code)  # the script has printed the reason, which a traceback would bury
        (wheel,) = Path(work, "dist").glob("*.whl")
        Path(wheel_directory).mkdir(parents=True, exist_ok=True)
        shutil.copyfile(wheel, Path(wheel_directory, wheel.name))
        return wheel.name


def build_sdist(sdist_directory: str, config_settings: dict[str, object] | None = None) -> str:
    raise UnsupportedOperation("zodbrepl takes its version from git and has no source distribution; run: pip wheel .")
