"""Runs `queenctl cluster recover` and `discard`, and looks at the copies that nodes have set aside."""

import contextlib
import hmac
import json
import socket
from collections.abc import Iterable

import requests

from cluster import Node
from ctl_runner import Ctl
from harness import new_session
from requirements import require
from waiting import wait_until

RECOVER = "/api/v1/system/raft/recover"
DISCARD = "/api/v1/system/raft/discard"
TOKEN = {"QUEEN_RAFT_TOKEN": "the token of the cluster"}


def operator(node: Node) -> Ctl:
    """queenctl with the node's address, and its token if it has one."""
    return Ctl(node.url(""), **{name: node.settings[name] for name in TOKEN if name in node.settings})


def try_plan(node: Node, *options) -> dict | None:
    """Changes nothing. Returns None if the node does not respond, as during a boot."""
    done = operator(node)("cluster", "recover", "--dry-run", "-o", "json", *options, status=None)
    return json.loads(done.stdout) if done.stdout else None


def findings_of(plan: dict) -> dict[int, str]:
    return {each["group"]: each["finding"] for each in plan["groups"]}


def wait_plan(node: Node, findings: dict[int, str], reached: Iterable[Node] | None = None) -> dict:
    """Waits for a plan that has these findings for these groups, and has reached exactly these nodes."""
    ids = sorted(each.id for each in reached or [])

    def fits(plan: dict | None) -> bool:
        return plan is not None and findings.items() <= findings_of(plan).items() and ids in ([], plan["reached"])

    return wait_until(lambda: try_plan(node), fits, interval=0.2, explain=node.log_tail)


def recover(node: Node, *options, status: int = 0) -> dict:
    """Confirms whatever the plan is, and returns it."""
    return operator(node).json("cluster", "recover", "--yes", "-o", "json", *options, status=status)


def recover_alone(node: Node) -> dict:
    """Recovers group 0 on a node that reaches no other, and waits until it is healthy."""
    wait_plan(node, {0: "no_majority"}, reached=[node])
    plan = recover(node)
    node.wait_ready()
    return plan


def post_with_proof(url: str, path: str, body: dict, token: str | None) -> requests.Response:
    """`url` is that of a node, without a path."""
    text, headers = json.dumps(body), {"Content-Type": "application/json"}
    if token is not None:
        headers["x-queen-cluster-proof"] = hmac.digest(token.encode(), f"{path}\n{text}".encode(), "sha256").hex()
    with new_session() as session:
        return session.post(url + path, data=text, headers=headers, timeout=60)


def confirm(node: Node, plan: dict) -> requests.Response:
    """Sends what queenctl sends once the operator has confirmed `plan`."""
    return post_with_proof(node.url(""), RECOVER, {"confirm": plan["digest"]}, node.settings.get("QUEEN_RAFT_TOKEN"))


def aside_copies(node: Node, group: int | None = None) -> list[str]:
    """The names of the complete copies in the node's aside/."""
    pattern = f"aside/g{'*' if group is None else group}-*/copy.json"
    return sorted(path.parent.name for path in node.directory.glob(pattern))


def wait_set_aside(node: Node, group: int = 0, count: int = 1) -> list[str]:
    return wait_until(lambda: aside_copies(node, group), lambda names: len(names) == count, explain=node.log_tail)


def discard_all(node: Node) -> None:
    """Deletes every copy that `node` has set aside."""
    for name in aside_copies(node):
        operator(node)("cluster", "discard", name, "--yes")


def wait_voters(nodes: Iterable[Node], voters: list[int]) -> None:
    """Waits until each of the nodes is healthy and lists these voters in group 0."""
    for node in nodes:
        wait_until(
            lambda: (node.try_get("/api/v1/system/raft/membership") or {}).get("membership", {}).get("voters"),
            lambda listed: listed == voters,
            interval=0.1,
            explain=node.log_tail,
        )
        node.wait_ready()


def history_of(node: Node, group: int = 0) -> str | None:
    """The name of the history of the node's copy. None while the node boots."""
    return (node.try_get(f"/api/v1/raft/status?group={group}") or {}).get("clusterId")


def stored_names(node: Node, queue: str = "q") -> list[str] | None:
    """The transaction ids in a Ledger's partition. None while the node boots, or has no leader to ask."""
    with contextlib.suppress(requests.ConnectionError, AssertionError):
        return [record["transactionId"] for record in node.fetch_all(queue, "p")]


def wait_stored(nodes: Iterable[Node], names: list[str], queue: str = "q") -> None:
    for node in nodes:
        wait_until(lambda: stored_names(node, queue), lambda found: found == names, interval=0.1, explain=node.log_tail)


def refusal_of(node: Node, **settings: str) -> str:
    """Starts a node that must refuse to, and returns its reason."""
    logged = len(node.log()) if node.log_path.exists() else 0
    assert node.spawn(**settings).wait_exit() == 1
    [fatal] = [line for line in node.log()[logged:].splitlines() if "FATAL" in line]
    return fatal


def outer_address() -> str:
    """An address of this machine that is not loopback. Skips the test if there is none."""
    with socket.socket(type=socket.SOCK_DGRAM) as probe:
        # Connecting a datagram socket sends nothing. It only chooses a route.
        require(probe.connect_ex(("192.0.2.1", 9)) == 0, "a network interface other than loopback")
        return probe.getsockname()[0]
