"""Applies every patch in this directory to a copy of src/.

apply.py DIRECTORY    writes the result to DIRECTORY/src
apply.py              only checks that the patches apply
"""

import pathlib
import shutil
import subprocess
import sys
import tempfile

HERE = pathlib.Path(__file__).resolve().parent


def copy_if_different(source, target):
    """Leaves an unchanged file alone, so that it is not recompiled."""
    source, target = pathlib.Path(source), pathlib.Path(target)
    if not target.exists() or target.read_bytes() != source.read_bytes():
        shutil.copyfile(source, target)


def main(output=None):
    with tempfile.TemporaryDirectory() as copy:
        shutil.copytree(HERE.parent.parent / "src", f"{copy}/src")
        command = [
            "patch",
            "--strip=1",
            "--fuzz=0",
            "--forward",
            "--batch",
            "--silent",
            "--no-backup-if-mismatch",
            "--input",
        ]
        stale = [patch.name for patch in sorted(HERE.glob("*.patch")) if subprocess.call([*command, patch], cwd=copy)]
        if stale:
            sys.exit(f"update these patches in tests/mutations to match src/: {', '.join(stale)}")
        if output:
            shutil.copytree(f"{copy}/src", f"{output}/src", copy_function=copy_if_different, dirs_exist_ok=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
