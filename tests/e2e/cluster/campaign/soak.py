"""A long run with placement, grants, a lake, a PostgreSQL source and faults at a fixed interval, in which no resource
may keep growing."""

import collections
import contextlib
import gc
import json
import math
import os
import pathlib
import re
import statistics
import time

from campaign.client import Client
from campaign.history import require
from campaign.runner import Run
from campaign.workloads.base import Workload, item
from cluster import Node
from memory import anonymous_mib
from placed import PlacedCluster
from test_lake_verify import ctl
from tokens import call, token
from waiting import wait_until

SAMPLE_EVERY_SECONDS = 5
MOVE_EVERY_FAULTS = 3
LEVEL_SECONDS_MIN = 1200  # a shorter run is a trial: its nodes still warm up in the second half
MIB = 1 << 20
GROWTH_MAX = 0.1  # of the median, from the third quarter of the run to the fourth
OLD_OBJECTS_MAX = 40  # per table: merged files, and the metadata and index segments that name them
ADMIN = token(role="admin", sub="root")

Samples = dict[str, list[tuple[float, float]]]  # by resource: the share of the run that had passed, and the value


class Routes:
    """Finds the times in which one replica served all requests of a node. Even a node that has a replica relays
    while that is not ready."""

    def __init__(self, cluster: PlacedCluster, group: int):
        self.cluster, self.group = cluster, group
        self.steady: dict[int, list[tuple[float, float]]] = {node.id: [] for node in cluster}
        self.since, self.term, self.relayed = 0.0, None, {}  # at the last observation

    def observe(self, after_fault: bool = False) -> None:
        """A route was steady since the last call if the node relayed nothing, or if there was neither a
        fault nor a new leader."""
        until, leader = time.monotonic(), self.cluster.leader(group=self.group)
        term = leader.raft(self.group).get("term")
        views = [self.cluster.placement(node)["groups"][0] for node in self.cluster]
        if not all(view["leader"] == leader.id and all(each["ready"] for each in view["replicas"]) for view in views):
            term = None
        calm = not after_fault and term is not None and term == self.term
        relayed = {
            node: (node.process, metrics_of(node)['queen_relay_calls_total{result="answered"}'])
            for node in self.cluster
        }
        for node in self.cluster:
            if calm or relayed[node] == self.relayed.get(node):
                self.steady[node.id].append((self.since, until))
        self.cluster.wait_applied(group=self.group)  # every replica now has the writes that took another route
        self.since, self.term, self.relayed = time.monotonic(), term, relayed


class Soak(Run):
    def __init__(self, *arguments, fault_every_seconds: float):
        super().__init__(*arguments)
        self.fault_every_seconds = fault_every_seconds
        self.samples: Samples = collections.defaultdict(list)
        # These are only reported, because restarts and moves change them.
        self.node_samples: Samples = collections.defaultdict(list)
        self.halfway_keys: set[str] = set()  # of the bucket
        self.routes = Routes(self.cluster, self.group)
        for workload in self.workloads:
            workload.steady_routes = self.routes.steady
        for node in self.cluster:
            node.credential = ADMIN
            node.reset_session()

    def load_and_check(self, seconds: float, history_path: pathlib.Path) -> None:
        try:
            with self.checking():
                super().load_and_check(seconds, history_path)
        finally:
            samples = self.node_samples | self.samples
            for name, values in samples.items():
                print(f"{name}, median by quarter:", *(f"{median:.1f}" for median in quarter_medians(values)))
            history_path.with_name("samples.json").write_text(json.dumps(samples))
        if not self.failures:
            print("the histories, the tables and the replicas are valid")
        if trial := seconds < LEVEL_SECONDS_MIN:
            print("this was a trial: growth and the maintenance of the lake are not checked")
        else:
            with self.checking():
                check_level(self.samples)
        self.check_maintenance(trial)

    def check_maintenance(self, trial: bool) -> None:
        lines = [line for node in self.cluster for line in node.log().splitlines() if "maintenance_committed" in line]
        compactions = collections.Counter(
            re.search(r"queue=(\S+)", line)[1] for line in lines if "operation=compact" in line
        )
        print(f"compactions by table: {dict(compactions)}")
        with self.checking():
            require(
                trial or all(compactions[queue] for queue in self.lake_queues),
                "a table was never compacted",
                compactions,
            )
        old = self.halfway_keys.intersection(self.bucket.keys())
        print(f"{len(old)} of the {len(self.halfway_keys)} objects that the bucket had halfway remain")
        require(
            trial or len(old) <= OLD_OBJECTS_MAX * len(self.lake_queues),
            "the lake keeps garbage",
            collections.Counter(map(os.path.dirname, old)),
            sorted(old),
        )

    def client(self, workload: Workload, name: str, target) -> Client:
        own = token(role="read-write", sub=workload.name, grants=grants_of(workload.name))
        return super().client(workload, name, target).log_in(ADMIN if name == "setup" else own)

    def set_up(self) -> None:
        super().set_up()
        for name in self.scenario.workloads.split():
            wait_until(
                lambda: call(
                    self.leader, ADMIN, "PUT", f"/api/v1/access/rules/{name}", json={"grants": grants_of(name)}
                )
            )
        self.cluster.wait_applied(group=self.group)

    def check_rules_hold(self) -> None:
        """This token has no grants of its own, so the stored rules must refuse it."""
        intruder, body = token(role="read-write", sub="log"), {"items": [item(("leases", "p0"), "intruder")]}
        for node in self.cluster:
            response = wait_until(
                lambda: call(node, intruder, "POST", "/api/v1/push", json=body), lambda got: got.status_code != 503
            )
            require(
                response.status_code == 403 and "scope_denied" in response.text,
                "a node ignores the rules",
                node,
                response.text,
            )

    @contextlib.contextmanager
    def moving(self):
        """A replica begins to move to the node that has none, and has arrived after the block."""
        node = self.nemesis.random.choice(
            [each for each in self.cluster.holders(self.group) if each not in self.nemesis.spared]
        )
        self.nemesis.note(f"drain {node}")
        wait_until(lambda: self.cluster.try_drain(node), interval=0.25)
        yield
        self.cluster.drain(node)
        wait_until(lambda: self.cluster.try_drain(node, "DELETE"), interval=0.25)

    def inject_faults(self, began: float, seconds: float) -> int:
        rounds = int(seconds // self.fault_every_seconds)
        for number in range(rounds):
            if number == rounds // 4:  # a restart or a move would hide a leak
                preferred = self.cluster[self.cluster.placement()["groups"][0]["preferredLeader"]]
                self.nemesis.spared = [
                    preferred,
                    next(node for node in self.cluster.holders(self.group) if node is not preferred),
                ]
                self.nemesis.note(f"spare {self.nemesis.spared} as the leader and a follower")
                processes = [node.process for node in self.nemesis.spared]
            with self.moving() if number % MOVE_EVERY_FAULTS == 1 else contextlib.nullcontext():
                self.inject_next()
            self.cluster.wait_settled()
            self.routes.observe(after_fault=True)
            self.check_rules_hold()
            repaired = time.monotonic()
            self.sample(number / rounds)
            if number == rounds // 2:
                self.halfway_keys = set(self.bucket.keys())
            while time.monotonic() < began + (number + 1) * self.fault_every_seconds:
                time.sleep(SAMPLE_EVERY_SECONDS)
                self.check_no_problems()
                self.routes.observe()
                self.sample(number / rounds)
            self.wait_for_progress(repaired, 1)
            self.nemesis.note(", ".join(f"{name} {values[-1][1]:.0f}" for name, values in self.samples.items()))
            for host in self.nemesis.hosts.values():
                host.forget_removed_files()
            gc.freeze()  # a collection of the whole history would stall the links, which are threads of this process
        with self.checking():
            require([node.process for node in self.nemesis.spared] == processes, "a spared node has restarted")
        return rounds

    def sample(self, at: float) -> None:
        """Sums over the nodes do not depend on where the replicas are. The memory of a spared node counts while it
        has its usual role."""
        usage, leader = collections.Counter(), self.cluster.leader(group=self.group)
        usual_roles = dict(zip(self.nemesis.spared, ("leader", "follower")))
        for node in self.cluster:
            usage.update(usage_of(node))
            role = "leader" if node is leader else "follower"
            for name, value in memory_of(node).items():
                self.node_samples[f"{node} {name}"].append((at, value))
                if role == usual_roles.get(node):
                    usage[f"{role} {name}"] = value
        for name, value in usage.items():
            self.samples[name].append((at, value))

    def check_tables(self) -> None:
        with self.checking():
            super().check_tables()
        for queue in self.lake_queues:
            with self.checking():
                done = ctl(self.bucket, "verify", queue, "--json", "--url", self.leader.url(""), QUEEN_TOKEN=ADMIN)
                require(done.returncode == 0, "lake verify failed", queue, done.stdout, done.stderr)
                print(f"table {queue}: {json.loads(done.stdout)['records']} rows")


def grants_of(name: str) -> list[dict]:
    """What the workload of that name needs."""
    return [
        {"queue": f"{name}*", "ops": ["produce", "consume", "read"]},
        {"timers": name, "ops": ["read", "write"]},
        {"kv": name, "ops": ["read", "write"]},
        {"kv": "queen-locks", "key": f"{name}-*", "ops": ["read", "write"]},
        {"kafkaGroup": "*", "ops": ["consume"]},
        {"transactionalId": f"{name}.*", "ops": ["write"]},
    ]


def metrics_of(node: Node) -> dict[str, float]:
    """A token gets 503 while the node cannot read the access rules."""
    page = wait_until(lambda: node.get("/metrics/prometheus"), interval=0.25, explain=node.log_tail).text
    return {series: float(value) for series, value in re.findall(r"^(queen_\S+) (\S+)$", page, re.M)}


def memory_of(node: Node) -> dict[str, float]:
    """Leaves out the contents of the lake's cache, which has a limit."""
    metrics = metrics_of(node)
    cached = metrics["queen_s3_read_cache_bytes"] / MIB
    return {
        "live heap MiB": metrics["queen_process_heap_bytes"] / MIB - cached,
        "anonymous MiB": anonymous_mib(node) - cached,
    }


def usage_of(node: Node) -> dict[str, float]:
    """Leaves out the reserve on disk, which is constant."""
    process, sizes = pathlib.Path(f"/proc/{node.process.pid}"), []
    for folder, _, names in os.walk(node.directory):
        for name in set(names) - {"reserve.bin"}:
            with contextlib.suppress(FileNotFoundError):
                sizes.append(os.stat(f"{folder}/{name}").st_blocks * 512)
    return {
        "descriptors": len(os.listdir(process / "fd")),
        "threads": len(os.listdir(process / "task")),
        "mappings": (process / "maps").read_text().count("\n"),
        "disk MiB": sum(sizes) / MIB,
        "files": len(sizes),
    }


def quarter_medians(values: list[tuple[float, float]]) -> list[float]:
    """A quarter without samples gives NaN."""
    return [
        statistics.median([value for at, value in values if int(at * 4) == quarter] or [math.nan])
        for quarter in range(4)
    ]


def check_level(samples: Samples) -> None:
    medians = {name: quarter_medians(values)[2:] for name, values in samples.items()}
    growing = {
        name: (third, fourth) for name, (third, fourth) in medians.items() if not fourth <= third * (1 + GROWTH_MAX)
    }
    require(not growing, "a resource is not level in the second half", growing)
