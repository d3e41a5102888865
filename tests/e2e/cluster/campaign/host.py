"""The machine of one process, as host_faults.c lets a test change it."""

import ctypes
import mmap
import pathlib
import shutil
import struct
import subprocess
import time

SOURCE = pathlib.Path(__file__).with_name("host_faults.c")
HEADER, RECORD = struct.Struct("<2q"), struct.Struct("<3q")


class Control(ctypes.Structure):
    _fields_ = [
        (name, ctypes.c_int64)
        for name in ("clock_offset_us", "sync_delay_us", "reports_full", "is_full", "ignores_syncs")
    ]


def build_library(directory: pathlib.Path) -> pathlib.Path:
    library = directory / "host_faults.so"
    subprocess.run(["cc", "-shared", "-fPIC", "-O1", "-Wall", "-o", library, SOURCE, "-ldl", "-lpthread"], check=True)
    return library


def unsynced_records(journal: bytes) -> list[tuple[int, int, bytes]]:
    """(file size, offset, bytes) before each change, oldest first."""
    position, end = HEADER.unpack_from(journal) if journal else (0, 0)
    records = []
    while position < end:
        file_size, offset, length = RECORD.unpack_from(journal, position)
        position += RECORD.size + length
        records.append((file_size, offset, journal[position - length : position]))
    return records


class Host:
    """Start the process with `environment`. Assignments to the fields of `control` take effect at once."""

    def __init__(self, library: pathlib.Path, data: pathlib.Path):
        self.journal = data.with_name(f"{data.name}.journal")
        self.journal.mkdir()
        control_path = data.with_name(f"{data.name}.control")
        control_path.write_bytes(bytes(Control()))
        with control_path.open("r+b") as file:
            self.control = Control.from_buffer(mmap.mmap(file.fileno(), 0))
        self.environment = {
            "LD_PRELOAD": str(library),
            "HOST_CONTROL": str(control_path),
            "HOST_DATA": str(data.resolve()),
            "HOST_JOURNAL": str(self.journal),
        }

    def lose_unsynced_writes(self) -> int:
        """Undoes every change to a file that no sync covered, and returns their number. The process must have ended."""
        undone = 0
        for path in self.journal.glob("*.undo"):
            with path.with_suffix(".file").open("r+b") as file:
                for file_size, offset, before in reversed(unsynced_records(path.read_bytes())):
                    file.seek(offset)
                    file.write(before)
                    file.truncate(file_size)
                    undone += 1
        self.keep_unsynced_writes()
        return undone

    def forget_removed_files(self) -> None:
        """Frees the files that only the journal still links to, once the process has stopped writing them."""
        for path in self.journal.glob("*.file"):
            if (found := path.stat()).st_nlink == 1 and found.st_ctime < time.time() - 30:
                path.with_suffix(".undo").unlink(missing_ok=True)
                path.unlink()

    def keep_unsynced_writes(self) -> None:
        """Treats the files as synced. The process must have ended."""
        shutil.rmtree(self.journal)
        self.journal.mkdir()
