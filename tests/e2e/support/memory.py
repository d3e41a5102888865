"""Measures a broker's memory and CPU time, and makes it hold responses."""

import contextlib
import os
import pathlib
import re
import socket


def status_kib(broker, field: str) -> int:
    """A size from /proc/PID/status."""
    status = pathlib.Path(f"/proc/{broker.process.pid}/status").read_text()
    return int(re.search(rf"{field}:\s+(\d+)", status)[1])


def resident_bytes(broker) -> int:
    return status_kib(broker, "VmRSS") * 1024


def anonymous_mib(broker) -> float:
    return status_kib(broker, "RssAnon") / 1024


def peak_resident_mib(broker) -> float:
    return status_kib(broker, "VmHWM") / 1024


def peak_data_mib(broker) -> float:
    """The peak without the pages of the program and its libraries, which become resident as their code runs."""
    return peak_resident_mib(broker) - status_kib(broker, "RssFile") / 1024


def cpu_seconds(pid: int) -> float:
    """The user and system time of all threads of a process."""
    # The name of the process may contain spaces, so the fields are counted from its closing parenthesis.
    fields = pathlib.Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()
    user_ticks, system_ticks = int(fields[11]), int(fields[12])
    return (user_ticks + system_ticks) / os.sysconf("SC_CLK_TCK")


def allocator_arenas(broker) -> int:
    """Of a small heap. Each arena of glibc but the first reserves an aligned region of 64 MiB, whose unused
    end is inaccessible."""
    regions = re.findall(
        r"^(\w+)-(\w+) rw-p 0+ 00:00 0 *\n\2-\w+ ---p",
        pathlib.Path(f"/proc/{broker.process.pid}/maps").read_text(),
        re.MULTILINE,
    )
    return 1 + sum(
        int(start, 16) % (64 << 20) == 0 and int(end, 16) - int(start, 16) < 8 << 20 for start, end in regions
    )


@contextlib.contextmanager
def stalled_clients(broker, request_lines: list[str], body: str = ""):
    """Sends the requests together and reads only the start of each response. Yields the set of their status codes."""
    with contextlib.ExitStack() as stack:
        clients = [
            stack.enter_context(socket.create_connection(("127.0.0.1", broker.port), timeout=60)) for _ in request_lines
        ]
        for client, line in zip(clients, request_lines):
            client.sendall(
                f"{line} HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Type: application/json\r\n"
                f"Content-Length: {len(body)}\r\n\r\n{body}".encode()
            )
        yield {int(client.recv(12, socket.MSG_WAITALL)[9:]) for client in clients}


def large_kv_reads(broker) -> list[dict]:
    """Stores 60 values and returns the operations that read them, 9 MB in all, which is more than a
    socket buffer holds."""
    keys = [{"ns": "n", "key": f"k{n}"} for n in range(60)]
    puts = [{"op": "put", **key, "value": "x" * 150_000, "forever": True} for key in keys]
    assert broker.post("/api/v1/kv", {"operations": puts}).status_code == 200
    return [{"op": "get", **key} for key in keys]
