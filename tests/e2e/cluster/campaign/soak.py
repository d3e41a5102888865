"""A long run with one fault a minute, in which no resource may keep growing."""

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

from campaign.faults import isolated
from campaign.history import require
from campaign.runner import Run
from cluster import Node
from eviction import metric
from memory import anonymous_mib
from test_lake_verify import ctl

FAULT_EVERY_SECONDS = 60
SAMPLE_EVERY_SECONDS = 5
MIB = 1 << 20
GROWTH_MAX = 0.1  # of the median, from the third quarter of the run to the fourth
OLD_OBJECTS_MAX = 40  # per table: merged files, and the metadata and index segments that name them
FOLLOWER_MEMORY = "follower MiB"

Samples = dict[str, list[tuple[float, float]]]  # by resource: the share of the run that had passed, and the value


class Soak(Run):
    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.samples: Samples = collections.defaultdict(list)
        self.halfway_keys: set[str] = set()  # of the bucket
        self.survivor = self.cluster[1]  # a restart would hide a leak, so this node has none after the first quarter

    def run(self, seconds: float, history_path: pathlib.Path) -> None:
        try:
            super().run(seconds, history_path)
        finally:
            history_path.with_name("samples.json").write_text(json.dumps(self.samples))
        print("the histories, the tables and the replicas are valid")
        old = self.halfway_keys.intersection(self.bucket.keys())
        print(f"{len(old)} of the {len(self.halfway_keys)} objects that the bucket had halfway remain")
        require(len(old) <= OLD_OBJECTS_MAX * len(self.lake_queues), "the lake keeps garbage", sorted(old))
        check_level(self.samples)

    def inject_faults(self, began: float, seconds: float) -> int:
        rounds = int(seconds // FAULT_EVERY_SECONDS)
        for number in range(rounds):
            if number == rounds // 4:
                self.nemesis.spared, process = self.survivor, self.survivor.process
            self.inject_next()
            if self.nemesis.spared and number * 4 % rounds < 4:  # the first round of a quarter
                self.elect_survivor()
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
        require(self.survivor.process is process, "the spared node has restarted")
        return rounds

    def elect_survivor(self) -> None:
        while (leader := self.cluster.leader()) is not self.survivor:
            with isolated(self.nemesis, [leader]):
                self.cluster.leader(self.cluster.others(leader))
            self.cluster.wait_applied()

    def sample(self, at: float) -> None:
        """Sums over the nodes do not depend on which one leads. Their memory would mostly show how recently they have restarted."""
        usage = {node: usage_of(node) for node in self.cluster}
        leads = self.survivor.raft().get("role") == "leader"
        self.samples["leader MiB" if leads else FOLLOWER_MEMORY].append((at, usage[self.survivor].pop("memory MiB")))
        for name in usage[self.survivor]:
            self.samples[name].append((at, sum(each[name] for each in usage.values())))

    def check_tables(self) -> None:
        super().check_tables()
        lines = [line for node in self.cluster for line in node.log().splitlines() if "maintenance_committed" in line]
        compactions = collections.Counter(re.search(r"queue=(\S+)", line)[1] for line in lines if "operation=compact" in line)
        for queue in self.lake_queues:
            done = ctl(self.bucket, "verify", queue, "--json", "--url", self.survivor.url(""))
            require(done.returncode == 0, "lake verify failed", queue, done.stdout, done.stderr)
            print(f"table {queue}: {json.loads(done.stdout)['records']} rows, {compactions[queue]} compactions")
            require(compactions[queue], "a table was never compacted", queue)


def usage_of(node: Node) -> dict[str, float]:
    """Leaves out the reserve on disk, which is constant, and the contents of the lake's cache, which has a limit."""
    process, sizes = pathlib.Path(f"/proc/{node.process.pid}"), []
    for folder, _, names in os.walk(node.directory):
        for name in set(names) - {"reserve.bin"}:
            with contextlib.suppress(FileNotFoundError):
                sizes.append(os.stat(f"{folder}/{name}").st_blocks * 512)
    return {"memory MiB": anonymous_mib(node) - metric(node, "queen_s3_read_cache_bytes") / MIB,
            "descriptors": len(os.listdir(process / "fd")), "threads": len(os.listdir(process / "task")),
            "mappings": (process / "maps").read_text().count("\n"), "disk MiB": sum(sizes) / MIB, "files": len(sizes)}


def quarter_medians(values: list[tuple[float, float]]) -> list[float]:
    """A quarter without samples gives NaN."""
    return [statistics.median([value for at, value in values if int(at * 4) == quarter] or [math.nan]) for quarter in range(4)]


def check_level(samples: Samples) -> None:
    medians = {name: quarter_medians(values)[2:] for name, values in samples.items()}
    if any(map(math.isnan, medians.get(FOLLOWER_MEMORY, []))):  # the spared node may lead throughout a quarter
        del medians[FOLLOWER_MEMORY]
    growing = {name: (third, fourth) for name, (third, fourth) in medians.items() if not fourth <= third * (1 + GROWTH_MAX)}
    require(not growing, "a resource is not level in the second half", growing)
