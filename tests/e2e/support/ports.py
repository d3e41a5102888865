"""Ports for servers that a test stops and starts again while other tests run."""

import collections
import pathlib
import random
import socket

EPHEMERAL_FIRST, EPHEMERAL_LAST = map(int, pathlib.Path("/proc/sys/net/ipv4/ip_local_port_range").read_text().split())
# Outside the range that the kernel gives to clients, unless that range leaves too few ports.
OUTSIDE = [*range(10_000, EPHEMERAL_FIRST), *range(EPHEMERAL_LAST + 1, 65_536)]
CANDIDATES = OUTSIDE if len(OUTSIDE) >= 4000 else range(10_000, 65_536)
KEPT_RESERVATIONS = 256

reservations: collections.deque[socket.socket] = collections.deque()


def reserve(port: int) -> bool:
    """The reservation is an abstract Unix socket named after the port: it holds against all users and
    ends with the process."""
    reservation = socket.socket(socket.AF_UNIX)
    try:
        reservation.bind(f"\0queen-test-port-{port}")
        with socket.socket() as probe:
            probe.bind(("127.0.0.1", port))
    except OSError:
        reservation.close()
        return False
    reservations.append(reservation)
    if len(reservations) > KEPT_RESERVATIONS:
        reservations.popleft().close()
    return True


def free_port() -> int:
    """An unused port that no other test process gets until this one has asked for KEPT_RESERVATIONS more."""
    for _ in range(1000):
        port = random.SystemRandom().choice(CANDIDATES)
        if reserve(port):
            return port
    raise AssertionError("no free port")


def free_port_block(count: int = 10) -> int:
    """The first of `count` consecutive ports like those of free_port(). It is a multiple of ten."""
    for _ in range(1000):
        first = random.SystemRandom().choice(CANDIDATES) // 10 * 10
        if all(port in CANDIDATES and reserve(port) for port in range(first, first + count)):
            return first
    raise AssertionError(f"no {count} consecutive free ports")


def is_listening(port: int, host: str = "127.0.0.1") -> bool:
    """Whether a server accepts a TCP connection there."""
    with socket.socket() as probe:
        return probe.connect_ex((host, port)) == 0
