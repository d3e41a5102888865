"""The faults of the campaign. Each is a context manager that injects its fault on entry and repairs it on exit."""

import concurrent.futures
import contextlib
import functools
import pathlib
import random
import signal
import threading
import time
from collections.abc import Callable, Iterator

from campaign.host import Host
from cluster import Cluster, Node, peer_list
from ports import free_port
from recovery import recover_alone, wait_voters
from replicas import write_until_purged
from waiting import wait_until

SLOW_SYNC_US = 300_000
# Below the 15 minutes by which S3 lets the time of a signature differ.
CLOCK_JUMPS_US = (11_000, 300_000, 5_000_000, 180_000_000)
SNAPSHOT_CRASH_POINTS = ("snapshot.staged", "snapshot.activated", "snapshot.old_removed", "snapshot.swapped")


class Nemesis:
    """What faults act on."""

    def __init__(self, cluster: Cluster, hosts: dict[Node, Host], seed: int, time_scale: float, group: int):
        self.cluster, self.hosts, self.time_scale = cluster, hosts, time_scale
        self.group = group  # whose leader the faults aim at
        self.random = random.Random(seed)
        self.decks: dict[tuple, list] = {}
        self.began = time.monotonic()
        self.damaged: set[Node] = set()  # these may respond with 500
        self.spared: list[Node] = []  # are never among the `victims`

    def note(self, text: str) -> None:
        print(f"{time.monotonic() - self.began:6.1f} s ({time.strftime('%H:%M:%S', time.gmtime())}) {text}", flush=True)

    def draw(self, *choices):
        """Returns every choice once, in random order, before any is repeated."""
        if not self.decks.get(choices):
            self.decks[choices] = self.random.sample(choices, len(choices))
        return self.decks[choices].pop()

    def hold(self) -> None:
        """Usually long enough for an election."""
        time.sleep(self.random.uniform(1.5, 4.5) * self.time_scale)

    def targets(self, *kinds: str) -> list[Node]:
        """`minority` and `majority` may include the leader."""
        kind = self.draw(*kinds or ("follower", "leader", "minority", "majority", "all"))
        nodes = self.random.sample(self.cluster.nodes, len(self.cluster.nodes))
        leader = self.cluster.current_leader(group=self.group) or nodes[0]
        half = len(nodes) // 2
        return {
            "follower": [node for node in nodes if node is not leader][:1],
            "leader": [leader],
            "minority": nodes[:half],
            "majority": nodes[: half + 1],
            "all": nodes,
        }[kind]

    def victims(self, *kinds: str) -> list[Node]:
        """The targets of a fault that ends their processes."""
        return [node for node in self.targets(*kinds) if node not in self.spared] or [
            self.random.choice(self.cluster.others(*self.spared))
        ]

    def stop(self, nodes: list[Node], power: bool = False) -> None:
        """Kills the nodes at the same moment; with `power`, they lose what they had not synced."""
        for node in nodes:
            node.release()
            node.process.kill()
        for node in nodes:
            node.kill9()
        lost = {node: self.hosts[node].lose_unsynced_writes() for node in nodes} if power else None
        self.note(f"power loss, with unsynced writes {lost}" if power else f"kill -9 of {nodes}")

    def heal(self) -> None:
        self.cluster.heal(drop=self.draw(False, True))

    def rejoin(self, node: Node) -> None:
        """For a node that is no longer a member."""
        self.note(f"wipe {node} and add it again")
        node.wipe()
        self.hosts[node].keep_unsynced_writes()
        self.cluster.promote(self.cluster.add_learner(node))


Fault = Callable[[Nemesis], contextlib.AbstractContextManager]
fault = contextlib.contextmanager


def spawn_all(nodes: list[Node]) -> None:
    for node in nodes:
        node.spawn()


@fault
def kill(nemesis: Nemesis, *kinds: str, power: bool = False) -> Iterator:
    nodes = nemesis.victims(*kinds)
    nemesis.stop(nodes, power)
    yield
    spawn_all(nodes)


def kill_leader(nemesis: Nemesis):
    return kill(nemesis, "leader")


def power_loss(nemesis: Nemesis):
    return kill(nemesis, power=True)


def total_power_loss(nemesis: Nemesis):
    return kill(nemesis, "all", power=True)


@fault
def paused(nemesis: Nemesis, nodes: list[Node]) -> Iterator:
    nemesis.note(f"pause {nodes}")
    for node in nodes:
        node.pause()
    yield
    for node in nodes:
        node.resume()


def pause(nemesis: Nemesis):
    return paused(nemesis, nemesis.targets())


@fault
def isolated(nemesis: Nemesis, nodes: list[Node]) -> Iterator:
    nemesis.note(f"cut off {nodes}")
    nemesis.cluster.isolate(*nodes)
    yield
    nemesis.heal()


def isolate_leader(nemesis: Nemesis):
    return isolated(nemesis, nemesis.targets("leader"))


@fault
def ring(nemesis: Nemesis) -> Iterator:
    """With five nodes, each reaches only its two neighbours, so each sees another majority. With
    three, one link is cut."""
    nodes = nemesis.targets("all")
    nemesis.note(f"ring of {nodes}")
    for index in range(len(nodes) if len(nodes) > 3 else 1):
        nemesis.cluster.partition([nodes[index]], [nodes[(index + 2) % len(nodes)]])
    yield
    nemesis.heal()


def partition(nemesis: Nemesis):
    kind = nemesis.draw("follower", "leader", "minority", "ring")
    return ring(nemesis) if kind == "ring" else isolated(nemesis, nemesis.targets(kind))


@fault
def bridge(nemesis: Nemesis) -> Iterator:
    middle, *rest = nemesis.targets("all")
    halves = rest[: len(rest) // 2], rest[len(rest) // 2 :]
    nemesis.note(f"{halves} reach each other only through {middle}")
    nemesis.cluster.partition(*halves)
    yield
    nemesis.heal()


@fault
def deaf_leader(nemesis: Nemesis) -> Iterator:
    [leader] = nemesis.targets("leader")
    nemesis.note(f"{leader} sends but receives nothing")
    nemesis.cluster.cut(nemesis.cluster.others(leader), [leader])
    yield
    nemesis.heal()


@fault
def changed_hosts(nemesis: Nemesis, nodes: list[Node], **fields: int) -> Iterator:
    nemesis.note(f"{fields} on {nodes}")
    for node in nodes:
        for name, value in fields.items():
            setattr(nemesis.hosts[node].control, name, value)
    yield
    for node in nodes:
        for name in fields:
            setattr(nemesis.hosts[node].control, name, 0)


@fault
def clock(nemesis: Nemesis) -> Iterator:
    """Wall clocks jump forwards or backwards, once or every 50 ms."""
    nodes, strobe = nemesis.targets(), nemesis.draw(True, False, False)
    jump = nemesis.draw(*CLOCK_JUMPS_US) * nemesis.draw(1, -1)
    done = threading.Event()

    def toggle() -> None:
        while strobe and not done.wait(0.05):
            for control in (nemesis.hosts[node].control for node in nodes):
                control.clock_offset_us = jump - control.clock_offset_us

    with changed_hosts(nemesis, nodes, clock_offset_us=jump):
        thread = threading.Thread(target=toggle, daemon=True)
        thread.start()
        try:
            yield
        finally:
            done.set()
            thread.join()


def slow_disk(nemesis: Nemesis):
    return changed_hosts(nemesis, nemesis.targets("leader", "follower"), sync_delay_us=SLOW_SYNC_US)


@fault
def slow_power_loss(nemesis: Nemesis) -> Iterator:
    """Two nodes sync slowly, so that they have unsynced writes when the power fails."""
    with changed_hosts(nemesis, nemesis.targets("all")[:2], sync_delay_us=SLOW_SYNC_US):
        nemesis.hold()
        nodes = nemesis.targets("majority", "all")
        nemesis.stop(nodes, power=True)
    yield
    spawn_all(nodes)


def disk_above_watermark(nemesis: Nemesis):
    """The volume is reported full, but writes succeed."""
    return changed_hosts(nemesis, nemesis.targets("leader", "all"), reports_full=1)


@fault
def disk_without_space(nemesis: Nemesis) -> Iterator:
    """Writes that need space fail too. A node that has stopped writing is restarted afterwards."""
    nodes = nemesis.victims("follower", "leader", "all")
    with changed_hosts(nemesis, nodes, reports_full=1, is_full=1):
        yield
    stopped = [node for node in nodes if any(node.raft(group).get("role") == "stopped" for group in (0, nemesis.group))]
    nemesis.stop(stopped)
    spawn_all(stopped)


@fault
def stale_majority(
    nemesis: Nemesis, separate: Callable[[Nemesis, list[Node]], contextlib.AbstractContextManager]
) -> Iterator:
    """Two of five nodes miss writes. They must then form a majority with a node that has lost power, which
    alone has the writes."""
    nodes = nemesis.targets("all")
    stale, crashed, rest = nodes[:2], nodes[2], nodes[3:]
    with separate(nemesis, stale):
        nemesis.cluster.leader([crashed, *rest])
        nemesis.hold()
        nemesis.stop([crashed], power=True)
        for node in rest:
            node.pause()
    with separate(nemesis, rest):
        for node in rest if separate is isolated else []:
            node.resume()
        crashed.spawn()
        # If recovery has removed a torn write, the node cannot know that it was torn, and the three must wait.
        wait_until(
            lambda: nemesis.cluster.current_leader([crashed, *stale]) or crashed.raft().get("problem") == "log_in_doubt"
        )
        yield


def pause_kill(nemesis: Nemesis):
    return stale_majority(nemesis, paused)


def partition_kill(nemesis: Nemesis):
    return stale_majority(nemesis, isolated)


@fault
def snapshot_kill(nemesis: Nemesis) -> Iterator:
    """A node stays down until it needs a snapshot, and loses power at one step of loading it."""
    [node] = nemesis.targets("follower", "leader")
    nemesis.stop([node])
    yield
    write_until_purged(nemesis.cluster, nemesis.cluster.leader().raft()["commit"] + 1)
    point = nemesis.draw("transfer", *SNAPSHOT_CRASH_POINTS)
    nemesis.note(f"{node} crashes at {point}")
    if point == "transfer":
        node.spawn()
        wait_until(lambda: any(node.directory.glob("snapshots/*")), interval=0.002, explain=node.log_tail)
    else:
        assert node.spawn(QUEEN_TEST_FAULTS=point).wait_exit() == -signal.SIGKILL, node.log_tail()
    nemesis.stop([node], power=True)
    node.spawn()


@fault
def removed(nemesis: Nemesis, nodes: list[Node]) -> Iterator:
    nemesis.note(f"remove {nodes}")
    for node in nodes:
        nemesis.cluster.remove(node)
    yield
    for node in nodes:
        nemesis.rejoin(node)


def replace(nemesis: Nemesis):
    return removed(nemesis, nemesis.victims("follower", "leader"))


def replace_minority(nemesis: Nemesis):
    return removed(nemesis, nemesis.targets("minority"))


@fault
def replace_under_kills(nemesis: Nemesis, power: bool = False) -> Iterator:
    """Another member is killed during the removal, and again while the node rejoins."""
    [node] = nemesis.targets("follower", "leader")

    def during(change: Callable[[Node], object], seconds: float) -> None:
        victim = nemesis.random.choice(nemesis.cluster.others(node))
        with concurrent.futures.ThreadPoolExecutor(1) as pool:
            changing = pool.submit(change, node)
            time.sleep(nemesis.random.uniform(0, seconds))
            nemesis.stop([victim], power)
            time.sleep(1)
            victim.spawn()
            changing.result()

    nemesis.note(f"remove {node}")
    during(nemesis.cluster.remove, 0.05)
    yield
    during(nemesis.rejoin, 1.5)


replace_under_power_loss = functools.partial(replace_under_kills, power=True)


@fault
def graceful_restart(nemesis: Nemesis) -> Iterator:
    for node in nemesis.victims("follower", "leader", "all"):
        nemesis.note(f"SIGTERM and start of {node}")
        assert node.terminate() == 0, node.log_tail()
        node.start()
    yield


def corrupt(path: pathlib.Path, rng: random.Random, how: str) -> int:
    """Damages the file before its trailing zeros, which are only preallocated, and returns the position."""
    data = bytearray(path.read_bytes())
    position = rng.randrange(len(data.rstrip(b"\0")))
    data[position] ^= 1 << rng.randrange(8)
    path.write_bytes(data[:position] if how == "truncate" else data)
    return position


@fault
def damage(nemesis: Nemesis) -> Iterator:
    """The node may refuse to start, stop later, or go on. Clients keep using it, so the checkers see what it serves."""
    [node] = nemesis.targets("follower", "leader")
    nemesis.stop([node])
    nemesis.hosts[node].keep_unsynced_writes()
    pattern, how = nemesis.draw("qlog/*/*.qlog", "store/data.mdb", "raft/state.json"), nemesis.draw("flip", "truncate")
    path = nemesis.random.choice([path for path in sorted(node.directory.glob(pattern)) if any(path.read_bytes())])
    nemesis.note(f"{how} at byte {corrupt(path, nemesis.random, how)} of {path.relative_to(node.directory.parent)}")
    nemesis.damaged.add(node)
    nemesis.cluster.leader()
    node.spawn()
    yield
    if not node.running:
        status = node.wait_exit()
        nemesis.note(f"{node} exited with {status}")
        assert status in (1, -signal.SIGABRT), node.log_tail()
        assert "INVARIANT" not in node.log_tail().upper(), node.log_tail()
    node.wipe()  # nothing may have read the damage yet, and the final checks would
    nemesis.hosts[node].keep_unsynced_writes()
    node.start()
    nemesis.damaged.remove(node)


@fault
def everything(nemesis: Nemesis) -> Iterator:
    with (
        clock(nemesis),
        partition(nemesis),
        paused(nemesis, nemesis.targets("follower", "leader")),
        kill(nemesis, "follower", "leader"),
    ):
        yield


@fault
def long_quorum_loss(nemesis: Nemesis) -> Iterator:
    with kill(nemesis, "majority"):
        time.sleep(40)
        yield


@fault
def token_rotation(nemesis: Nemesis) -> Iterator:
    token = nemesis.random.randbytes(16).hex()
    for node in nemesis.targets("all"):
        nemesis.note(f"{node} restarts with a new token")
        assert node.terminate() == 0, node.log_tail()
        node.settings["QUEEN_RAFT_TOKEN"] = token
        node.spawn()
        nemesis.hold()
    yield


@fault
def empty_voter(nemesis: Nemesis, wrong_peers: bool = False) -> Iterator:
    """A voter comes back with an empty directory, with the right peer list or one that names another third node."""
    [node] = nemesis.victims("follower", "leader")
    nemesis.note(f"{node} starts on an empty directory" + (" with a wrong peer list" if wrong_peers else ""))
    node.wipe()
    nemesis.hosts[node].keep_unsynced_writes()
    stranger = f"9=127.0.0.1:{free_port()}/127.0.0.1:{free_port()}"
    node.spawn(
        **{"QUEEN_RAFT_PEERS": f"{peer_list([node, nemesis.cluster.others(node)[0]])},{stranger}"}
        if wrong_peers
        else {}
    )
    yield
    node.wait_ready()
    node.restart()  # with the right peer list


wrong_peer_list = functools.partial(empty_voter, wrong_peers=True)


@fault
def recovery_without_a_majority(nemesis: Nemesis) -> Iterator:
    """Only the last leader survives. It has every committed entry, so nothing may be lost."""
    survivor = nemesis.cluster.leader()
    lost = nemesis.cluster.others(survivor)
    nemesis.stop([*lost, survivor])
    nemesis.note(f"recovery of {survivor}")
    recover_alone(survivor.spawn())
    yield
    for node in lost:
        nemesis.note(f"{node} starts on an empty directory")
        node.wipe()
        nemesis.hosts[node].keep_unsynced_writes()
        node.start()
    wait_voters(nemesis.cluster, sorted(node.id for node in nemesis.cluster))
