"""Numbered pushes through any node, and the check that every node has exactly those."""

import contextlib
import threading
import time
import uuid
from collections.abc import Iterable, Iterator

import requests

from cluster import Cluster, Node
from harness import new_session
from waiting import wait_until

# The deadline of requests, for tests that wait for it to pass.
SHORT_DEADLINES = {"DEFAULT_TIMEOUT": "2000", "QUEEN_STMT_TIMEOUT_MS": "2000"}


def try_push(
    node: Node, name: str = "probe", queue: str = "probes", session: requests.Session | None = None
) -> requests.Response:
    body = {"items": [{"queue": queue, "partition": "p", "transactionId": name, "payload": {"id": name}}]}
    return (session or node.session).post(node.url("/api/v1/push"), json=body, timeout=60)


class Ledger:
    """One writer at a time."""

    def __init__(self, queue: str = "q"):
        self.queue = queue
        self.names: list[str] = []
        self.failures: list[str] = []  # the responses after which a push was repeated
        self.session = new_session()

    def push(self, node: Node, count: int = 1) -> None:
        for _ in range(count):
            name = f"{self.queue}-{len(self.names)}"
            response = wait_until(
                lambda: self.attempt(node, name),
                lambda response: response is not None,
                interval=0.05,
                explain=node.log_tail,
            )
            assert response.json()[0]["offset"] == len(self.names), response.text
            self.names.append(name)

    def attempt(self, node: Node, name: str) -> requests.Response | None:
        try:
            response = try_push(node, name, self.queue, self.session)
        except requests.ConnectionError as error:
            self.failures.append(repr(error))
            return None
        if response.status_code == 201:
            return response
        assert response.status_code == 503, response.text
        self.failures.append(response.text)
        return None

    @contextlib.contextmanager
    def pushing(self, node: Node, pause: float = 0.01) -> Iterator[None]:
        """Pushes on another thread. At least one push completes before the block, and one begins after it."""
        stopping, errors = threading.Event(), []

        def run() -> None:
            try:
                while not stopping.wait(pause):
                    self.push(node)
            except Exception as error:  # reported by the test's thread
                errors.append(error)

        self.push(node)
        thread = threading.Thread(target=run, daemon=True)
        thread.start()
        try:
            yield
        finally:
            stopping.set()
            thread.join()
        assert not errors
        self.push(node)

    def check(self, cluster: Cluster, nodes: Iterable[Node] | None = None) -> None:
        nodes = list(nodes or cluster.running())
        cluster.wait_applied(nodes)
        for node in nodes:
            records = node.fetch_all(self.queue, "p")
            assert [(each["transactionId"], each["payload"]["id"]) for each in records] == [
                (name, name) for name in self.names
            ], node


def elect(cluster: Cluster, node: Node) -> None:
    """Makes one of three nodes the leader, by leaving it with a node that lacks an entry."""
    while (leader := cluster.leader()) is not node:
        [other] = cluster.others(leader, node)
        other.kill9()
        wait_until(lambda: try_push(node, uuid.uuid4().hex).status_code == 201)
        leader.kill9()
        other.spawn()
        cluster.leader()
        cluster.start()


def seconds_of(action) -> float:
    began = time.monotonic()
    action()
    return time.monotonic() - began


def wait_log(node: Node, text: str, since: int = 0) -> None:
    wait_until(
        lambda: text in node.log()[since:],
        interval=0.1,
        explain=lambda: f"{text!r} is not in the log of {node}:\n{node.log_tail()}",
    )


def wait_problem(node: Node, problem: str) -> None:
    wait_until(node.raft, lambda state: state.get("problem") == problem, interval=0.1, explain=node.log_tail)
    assert node.get("/health").status_code == 503
