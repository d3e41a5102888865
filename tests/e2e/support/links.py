"""TCP proxies between the nodes of a cluster, whose links a test can cut without root.

All nodes have the same peer list, so one proxy stands at each listed address. It finds the sender of a connection by
the process that owns the socket, which also works under TLS."""

import collections
import contextlib
import dataclasses
import os
import pathlib
import re
import socket
import struct
import threading
from collections.abc import Callable, Iterable, Iterator

Link = tuple[int, int]  # (sender, receiver)


def socket_inode(client_port: int, server_port: int) -> int | None:
    """Prefers sock_diag(7), which some kernels lack: after many connections, reading /proc/net/tcp can outlast
    a node's handshake."""
    sock_diag, by_family, is_request, loopback = 4, 20, 1, socket.inet_aton("127.0.0.1")
    query = struct.pack(
        "!BBxxiHH16s16s4xq", socket.AF_INET, socket.IPPROTO_TCP, -1, client_port, server_port, loopback, loopback, -1
    )
    with contextlib.suppress(OSError), socket.socket(socket.AF_NETLINK, socket.SOCK_DGRAM, sock_diag) as kernel:
        kernel.send(struct.pack("=IHH8x", 16 + len(query), by_family, is_request) + query)
        kind, inode = struct.unpack_from("=4xH78xI", kernel.recv(4096))
        if kind == by_family:
            return inode

    established = "01"
    row = re.search(
        rf":{client_port:04X} \w+:{server_port:04X} {established}(?: +\S+){{5}} +(\d+)",
        pathlib.Path("/proc/net/tcp").read_text(),
    )
    return int(row[1]) if row else None


def open_files(pid: int) -> Iterator[str]:
    with contextlib.suppress(OSError):
        for entry in os.scandir(f"/proc/{pid}/fd"):
            with contextlib.suppress(OSError):
                yield os.readlink(entry.path)


def shut_down(*sockets: socket.socket) -> None:
    for each in sockets:
        with contextlib.suppress(OSError):
            each.shutdown(socket.SHUT_RDWR)


@dataclasses.dataclass(eq=False)
class Connection:
    """A node sends messages only on connections that it opened, so both directions of one belong to the same link."""

    client: socket.socket
    server: socket.socket
    receiver: int
    sender: int | None = None  # looked up only during a cut, because that is slow


class Links:
    """A cut link holds back its bytes and reports no error, as a network that drops packets does. Thread-safe."""

    def __init__(self, pids: Callable[[], dict[int, int]]):
        """`pids()` returns the process id of each running node."""
        self.pids = pids
        self.changed = threading.Condition()
        self.counting = threading.Lock()  # not `changed`, which is held during the slow search for a sender
        self.cuts: set[Link] = set()
        self.listeners: list[socket.socket] = []
        self.connections: set[Connection] = set()
        self.owners: dict[str, int] = {}  # the node of each open file, at the last scan
        self.delivered_bytes: collections.Counter[int] = collections.Counter()  # by receiving node

    def add_proxy(self, node: int, port: int, target_port: int) -> None:
        listener = socket.create_server(("127.0.0.1", port), backlog=128)
        self.listeners.append(listener)
        threading.Thread(target=self.accept, args=(listener, node, target_port), daemon=True).start()

    def cut(self, links: Iterable[Link]) -> None:
        with self.changed:
            self.cuts.update(links)
            for each in self.connections:
                self.is_cut(each)  # finds the sender while it lives

    def heal(self, drop: bool = False) -> None:
        """The bytes that were held back arrive late; with `drop`, their connections are closed instead."""
        with self.changed:
            for each in self.connections:
                if drop and self.is_cut(each):
                    shut_down(each.client, each.server)
            self.cuts.clear()
            self.changed.notify_all()

    def close(self) -> None:
        shut_down(*self.listeners)
        with self.changed:
            for each in self.connections:
                shut_down(each.client, each.server)
        self.heal()

    def accept(self, listener: socket.socket, node: int, target_port: int) -> None:
        with listener, contextlib.suppress(OSError):
            while True:
                client, _ = listener.accept()
                threading.Thread(target=self.serve, args=(client, node, target_port), daemon=True).start()

    def sender_of(self, client: socket.socket) -> int:
        """Returns 0 if the sender has closed the socket."""
        with contextlib.suppress(OSError):
            if inode := socket_inode(client.getpeername()[1], client.getsockname()[1]):
                if f"socket:[{inode}]" not in self.owners:
                    self.owners = {name: node for node, pid in self.pids().items() for name in open_files(pid)}
                return self.owners.get(f"socket:[{inode}]", 0)
        return 0

    def is_cut(self, connection: Connection) -> bool:
        """Needs the lock. The last bytes of an unknown sender are held back too."""
        senders = {sender for sender, receiver in self.cuts if receiver == connection.receiver}
        if senders and connection.sender is None:
            connection.sender = self.sender_of(connection.client)
        return bool(senders) and connection.sender in {0, *senders}

    def serve(self, client: socket.socket, node: int, target_port: int) -> None:
        with client, contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", target_port)) as server:
            connection = Connection(client, server, node)
            with self.changed:
                self.connections.add(connection)
            back = threading.Thread(target=self.relay, args=(server, client, connection), daemon=True)
            back.start()
            self.relay(client, server, connection)
            back.join()
            with self.changed:
                self.connections.remove(connection)

    def relay(self, source: socket.socket, target: socket.socket, connection: Connection) -> None:
        with contextlib.suppress(OSError):
            target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while True:
                data = source.recv(1 << 16)
                if self.cuts:
                    with self.changed:
                        self.changed.wait_for(lambda: not self.is_cut(connection))
                if not data:
                    break
                target.sendall(data)
                if target is connection.server:
                    with self.counting:
                        self.delivered_bytes[connection.receiver] += len(data)
        shut_down(source, target)
