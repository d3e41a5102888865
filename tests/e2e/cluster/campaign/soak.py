"""A long run with placement, grants and one fault a minute, in which no resource may keep growing."""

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
from eviction import metric
from memory import anonymous_mib
from test_lake_verify import ctl
from tokens import call, token
from waiting import wait_until

FAULT_EVERY_SECONDS = 60
SAMPLE_EVERY_SECONDS = 5
MOVE_EVERY_FAULTS = 3
LEVEL_SECONDS_MIN = 1200  # a shorter run is a trial: its nodes still warm up in the second half
MIB = 1 << 20
GROWTH_MAX = 0.1  # of the median, from the third quarter of the run to the fourth
OLD_OBJECTS_MAX = 40  # per table: merged files, and the metadata and index segments that name them
ADMIN = token(role="admin", sub="root")

Samples = dict[str, list[tuple[float, float]]]  # by resource: the share of the run that had passed, and the value


class Soak(Run):
    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.samples: Samples = collections.defaultdict(list)
        self.halfway_keys: set[str] = set()  # of the bucket
        self.compactions = collections.Counter()  # by table
        for node in self.cluster:
            node.credential = ADMIN
            node.reset_session()

    def run(self, seconds: float, history_path: pathlib.Path) -> None:
        try:
            super().run(seconds, history_path)
        finally:
            history_path.with_name("samples.json").write_text(json.dumps(self.samples))
        print("the histories, the tables and the replicas are valid")
        old = self.halfway_keys.intersection(self.bucket.keys())
        print(f"{len(old)} of the {len(self.halfway_keys)} objects that the bucket had halfway remain")
        if seconds < LEVEL_SECONDS_MIN:
            print("this was a trial: growth and the maintenance of the lake are not checked")
            return
        require(all(self.compactions[queue] for queue in self.lake_queues), "a table was never compacted", self.compactions)
        require(len(old) <= OLD_OBJECTS_MAX * len(self.lake_queues), "the lake keeps garbage", sorted(old))
        check_level(self.samples)

    def client(self, workload: Workload, name: str, target) -> Client:
        own = token(role="read-write", sub=workload.name, grants=grants_of(workload.name))
        return super().client(workload, name, target).log_in(ADMIN if name == "setup" else own)

    def set_up(self) -> None:
        super().set_up()
        for name in self.scenario.workloads.split():
            wait_until(lambda: call(self.leader, ADMIN, "PUT", f"/api/v1/access/rules/{name}", json={"grants": grants_of(name)}))
        self.cluster.wait_applied(group=self.group)

    def check_rules_hold(self) -> None:
        """This token has no grants of its own, so the stored rules must refuse it."""
        intruder, body = token(role="read-write", sub="log"), {"items": [item(("leases", "p0"), "intruder")]}
        for node in self.cluster:
            response = wait_until(lambda: call(node, intruder, "POST", "/api/v1/push", json=body), lambda got: got.status_code != 503)
            require(response.status_code == 403 and "scope_denied" in response.text, "a node ignores the rules", node, response.text)

    @contextlib.contextmanager
    def moving(self):
        """A replica begins to move to the node that has none, and has arrived after the block."""
        node = self.nemesis.random.choice([each for each in self.cluster.holders(self.group) if each is not self.nemesis.spared])
        self.nemesis.note(f"drain {node}")
        wait_until(lambda: self.cluster.try_drain(node), interval=0.25)
        yield
        self.cluster.drain(node)
        wait_until(lambda: self.cluster.try_drain(node, "DELETE"), interval=0.25)

    def inject_faults(self, began: float, seconds: float) -> int:
        rounds = int(seconds // FAULT_EVERY_SECONDS)
        for number in range(rounds):
            if number == rounds // 4:  # a restart or a move would hide a leak
                self.nemesis.spared = self.cluster[self.cluster.placement()["groups"][0]["preferredLeader"]]
                process = self.nemesis.spared.process
            with self.moving() if number % MOVE_EVERY_FAULTS == 1 else contextlib.nullcontext():
                self.inject_next()
            self.cluster.wait_settled()
            self.check_rules_hold()
            repaired = time.monotonic()
            self.sample(number / rounds)
            if number == rounds // 2:
                self.halfway_keys = set(self.bucket.keys())
            while time.monotonic() < began + (number + 1) * FAULT_EVERY_SECONDS:
                time.sleep(SAMPLE_EVERY_SECONDS)
                self.check_no_problems()
                self.sample(number / rounds)
            self.wait_for_progress(repaired, 1)
            self.nemesis.note(", ".join(f"{name} {values[-1][1]:.0f}" for name, values in self.samples.items()))
            for host in self.nemesis.hosts.values():
                host.forget_removed_files()
            gc.freeze()  # a collection of the whole history would stall the links, which are threads of this process
        for name, values in self.samples.items():
            print(f"{name}, median by quarter:", *(f"{median:.1f}" for median in quarter_medians(values)))
        require(self.nemesis.spared.process is process, "the spared node has restarted")
        return rounds

    def sample(self, at: float) -> None:
        """Sums over the nodes do not depend on where the replicas are. Their memory would mostly show how recently they have restarted."""
        usage = collections.Counter()
        for node in self.cluster:
            usage.update(usage_of(node))
        leader = self.cluster.leader(group=self.group)
        if self.nemesis.spared in (None, leader):
            usage.update(memory_of(leader))
        for name, value in usage.items():
            self.samples[name].append((at, value))

    def check_tables(self) -> None:
        super().check_tables()
        lines = [line for node in self.cluster for line in node.log().splitlines() if "maintenance_committed" in line]
        self.compactions.update(re.search(r"queue=(\S+)", line)[1] for line in lines if "operation=compact" in line)
        for queue in self.lake_queues:
            done = ctl(self.bucket, "verify", queue, "--json", "--url", self.leader.url(""), QUEEN_TOKEN=ADMIN)
            require(done.returncode == 0, "lake verify failed", queue, done.stdout, done.stderr)
            print(f"table {queue}: {json.loads(done.stdout)['records']} rows, {self.compactions[queue]} compactions")


def grants_of(name: str) -> list[dict]:
    """What the workload of that name needs."""
    return [{"queue": f"{name}*", "ops": ["produce", "consume", "read"]}, {"timers": name, "ops": ["read", "write"]},
            {"kv": name, "ops": ["read", "write"]}, {"kv": "queen-locks", "key": f"{name}-*", "ops": ["read", "write"]},
            {"kafkaGroup": "*", "ops": ["consume"]}, {"transactionalId": f"{name}.*", "ops": ["write"]}]


def memory_of(node: Node) -> dict[str, float]:
    """Leaves out the contents of the lake's cache, which has a limit."""
    cached = metric(node, "queen_s3_read_cache_bytes") / MIB
    return {"live heap MiB": metric(node, "queen_process_heap_bytes") / MIB - cached, "anonymous MiB": anonymous_mib(node) - cached}


def usage_of(node: Node) -> dict[str, float]:
    """Leaves out the reserve on disk, which is constant."""
    process, sizes = pathlib.Path(f"/proc/{node.process.pid}"), []
    for folder, _, names in os.walk(node.directory):
        for name in set(names) - {"reserve.bin"}:
            with contextlib.suppress(FileNotFoundError):
                sizes.append(os.stat(f"{folder}/{name}").st_blocks * 512)
    return {"descriptors": len(os.listdir(process / "fd")), "threads": len(os.listdir(process / "task")),
            "mappings": (process / "maps").read_text().count("\n"), "disk MiB": sum(sizes) / MIB, "files": len(sizes)}


def quarter_medians(values: list[tuple[float, float]]) -> list[float]:
    """A quarter without samples gives NaN."""
    return [statistics.median([value for at, value in values if int(at * 4) == quarter] or [math.nan]) for quarter in range(4)]


def check_level(samples: Samples) -> None:
    medians = {name: quarter_medians(values)[2:] for name, values in samples.items()}
    growing = {name: (third, fourth) for name, (third, fourth) in medians.items() if not fourth <= third * (1 + GROWTH_MAX)}
    require(not growing, "a resource is not level in the second half", growing)
