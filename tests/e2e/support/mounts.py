"""File systems that a test mounts. Such a test needs root and is skipped without it."""

import contextlib
import os
import pathlib
import subprocess
import tempfile

from requirements import require


def require_root() -> None:
    require(os.geteuid() == 0, "root, to mount a file system")


@contextlib.contextmanager
def mounted(*arguments):
    """Yields a temporary directory on which `mount ARGUMENTS` was run."""
    require_root()
    with tempfile.TemporaryDirectory(prefix="queen-mount-") as path:
        done = subprocess.run(["mount", *arguments, path], capture_output=True, text=True)
        require(done.returncode == 0, f"the privilege to mount this file system: {done.stderr.strip()}")
        try:
            yield pathlib.Path(path)
        finally:
            subprocess.run(["umount", path], check=True)
