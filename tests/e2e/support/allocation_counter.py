"""Counts the heap allocations of an unmodified program. `scripts/bench peers` uses it too."""

import ctypes
import mmap
import pathlib
import subprocess


class AllocationCounter:
    """Counts for all threads of the processes that have `settings` in their environment. Its files
    are in `directory`."""

    def __init__(self, directory: pathlib.Path):
        library, path = directory / "allocation_counter.so", directory / "allocations"
        subprocess.run(
            ["cc", "-shared", "-fPIC", "-O2", "-Wall", "-o", library, pathlib.Path(__file__).with_suffix(".c")],
            check=True,
        )
        path.write_bytes(bytes(ctypes.c_uint64()))
        with path.open("r+b") as file:
            self.shared = ctypes.c_uint64.from_buffer(mmap.mmap(file.fileno(), 0))
        self.settings = {"LD_PRELOAD": str(library), "ALLOCATION_COUNTER": str(path)}

    def total(self) -> int:
        return self.shared.value
