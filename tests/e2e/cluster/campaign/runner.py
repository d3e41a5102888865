"""Runs one scenario: load and faults, then final reads on every node, then all checks."""

import collections
import concurrent.futures
import contextlib
import json
import pathlib
import pickle
import re
import sys
import threading
import time
import traceback
from collections.abc import Callable

from campaign.client import Client
from campaign.faults import Nemesis
from campaign.history import require
from campaign.host import Host, build_library
from campaign.scenarios import WORKLOADS, Scenario
from campaign.workloads.base import PROGRESS_MIN, Workload
from cluster import Cluster, Node
from harness import Bucket, window_keys
from iceberg_readers import DuckDb
from lake_check import check_lake
from ports import free_port
from replicas import check_replicas_equal
from sink_settings import FAST
from waiting import wait_until

COMMAND_SECONDS = 3
SETTINGS = {
    "DEFAULT_TIMEOUT": str(COMMAND_SECONDS * 1000),
    "QUEEN_STMT_TIMEOUT_MS": str(COMMAND_SECONDS * 1000),
    "QUEEN_RAFT_SEGMENT_BYTES": "65536",
    "QUEEN_RAFT_TXN_WINDOW_MIN_S": "1",
    "RETENTION_INTERVAL": "500",
    "QUEEN_RAFT_TOKEN": "the token of the campaign",
}
RESIDENT_MIB_MAX = 512
LEAVE_SECONDS = 90


class Run:
    def __init__(self, scenario: Scenario, cluster: Cluster, bucket: Bucket, seed: int):
        self.scenario, self.cluster, self.bucket, self.seed = scenario, cluster, bucket, seed
        self.group = 1 if scenario.placed else 0
        self.workloads: list[Workload] = [
            WORKLOADS[name](name, steady_clocks=scenario.steady_clocks) for name in scenario.workloads.split()
        ]
        library = build_library(cluster.directory)
        self.nemesis = Nemesis(
            cluster, {node: Host(library, node.directory) for node in cluster}, seed, scenario.time_scale, self.group
        )
        self.lake_queues = [queue for workload in self.workloads for queue in workload.lake_queues]
        sink = bucket.settings(",".join(self.lake_queues), **FAST) if self.lake_queues else {}
        for node in cluster:
            node.settings.update({**SETTINGS, **sink, **self.nemesis.hosts[node].environment, **scenario.settings})
            if "QUEEN_KAFKA_EMBEDDED" in node.settings:
                node.settings["QUEEN_KAFKA_PORT"] = str(free_port())
        self.stopping = threading.Event()
        self.leader = cluster.nodes[0]
        self.problems: list[str] = []
        self.failures: list[Exception] = []
        self.resident_mib = 0

    def run(self, seconds: float, history_path: pathlib.Path) -> None:
        """Leaves the histories in `history_path`, as a pickled list of (workload name, operations, final state)."""
        with contextlib.ExitStack() as servers:
            for workload in self.workloads:
                servers.callback(workload.close)
            self.set_up()
            with self.checking():
                self.load_and_check(seconds, history_path)
        if self.failures:
            raise ExceptionGroup("; ".join(f"{failure!r:.100}" for failure in self.failures), self.failures)

    @contextlib.contextmanager
    def checking(self):
        """An exception ends only the block, and fails the run after the other checks."""
        try:
            yield
        except Exception as error:  # `run` raises it
            self.failures.append(error)
            self.nemesis.note(f"FAILED: {error!r:.2000}")

    def load_and_check(self, seconds: float, history_path: pathlib.Path) -> None:
        first_term = self.term()
        try:
            began, injected = self.load_with_faults(seconds)
            self.finish()
        finally:
            history_path.write_bytes(
                pickle.dumps([(workload.name, workload.ops, workload.final) for workload in self.workloads])
            )
        elections = self.term() - first_term
        self.report(injected, elections)
        with self.checking():
            self.check_no_problems()
        for workload in self.workloads:
            with self.checking():
                workload.check()
                workload.check_progress(began)
        with self.checking():
            require(self.resident_mib < RESIDENT_MIB_MAX, "a node used too much memory", self.resident_mib)
            require(not self.scenario.steady_leader or elections <= injected, "the leader keeps changing", elections)
        if self.lake_queues:
            with self.checking():
                self.check_lake()
            self.restart_without_sink()
        check_replicas_equal(self.cluster, group=self.group)

    def set_up(self) -> None:
        self.cluster.start()
        for workload in self.workloads:
            workload.set_up(
                self.client(workload, "setup", lambda: self.cluster.leader(group=self.group)),
                self.scenario.queue_options,
            )

    def term(self) -> int:
        return self.cluster.leader(group=self.group).raft(self.group)["term"]

    def add_problem(self, text: str) -> None:
        self.problems.append(text)
        self.nemesis.note(text)

    def check_no_problems(self) -> None:
        assert not self.cluster.crashes(), self.cluster.log_tails()
        require(not self.problems, "unexpected responses", *self.problems[:5])

    def client(self, workload: Workload, name: str, target: Callable[[], Node]) -> Client:
        def on_unexpected(node: Node, status: int, text: str) -> None:
            if status != 500 or node not in self.nemesis.damaged:
                self.add_problem(f"{node}: {status}: {text}")

        return Client(f"{workload.name}.{name}", target, workload.ops, self.seed, on_unexpected)

    def work(self, workload: Workload, client: Client, pause: float) -> None:
        try:
            while not self.stopping.wait(client.random.uniform(0, 2 * pause)):
                workload.step(client)
            workload.leave(client)
        except Exception as error:  # any exception in a client fails the run
            self.add_problem(f"{client.name}: {error!r}\n{traceback.format_exc()}")
        client.close()

    def watch(self) -> None:
        while not self.stopping.wait(0.3):
            if self.scenario.on_leader:
                self.leader = self.cluster.current_leader() or self.leader
            self.resident_mib = max(self.resident_mib, *(resident_mib(node) for node in self.cluster))

    def client_threads(self) -> list[threading.Thread]:
        places = [
            (workload, node, number)
            for workload in self.workloads
            for node in self.cluster
            for number in range(self.scenario.clients_per_node)
        ]
        pause = 1.5 * len(places) / self.scenario.rate  # a step makes about 1.5 requests
        threads = []
        for workload, node, number in places:
            client = self.client(
                workload, f"{node.id}.{number}", lambda own=node: self.leader if self.scenario.on_leader else own
            )
            threads.append(
                threading.Thread(target=self.work, args=(workload, client, pause), name=client.name, daemon=True)
            )
        return threads

    def load_with_faults(self, seconds: float) -> tuple[float, int]:
        """Returns the time of the first fault and the number of faults."""
        threads = [threading.Thread(target=self.watch, daemon=True), *self.client_threads()]
        for thread in threads:
            thread.start()
        try:
            time.sleep(1.5)
            began = time.monotonic()
            injected = self.inject_faults(began, seconds)
            self.wait_for_progress(time.monotonic(), 1)
            self.wait_for_progress(began, PROGRESS_MIN)
        finally:
            self.stopping.set()
            # librdkafka can block for ever.
            deadline = time.monotonic() + (COMMAND_SECONDS if sys.exception() else LEAVE_SECONDS)
            for thread in threads:
                thread.join(deadline - time.monotonic())
        stuck = [thread.name for thread in threads if thread.is_alive()]
        require(not stuck, "a client does not stop", stuck)
        return began, injected

    def inject_faults(self, began: float, seconds: float) -> int:
        injected = 0
        while time.monotonic() - began < seconds or injected < len(self.scenario.faults):
            self.inject_next()
            injected += 1
        return injected

    def inject_next(self) -> None:
        with self.nemesis.draw(*self.scenario.faults)(self.nemesis):
            self.nemesis.hold()
        self.nemesis.note("repaired")
        for node in self.cluster:
            node.wait_ready()
        time.sleep(self.nemesis.random.uniform(1, 3) * self.scenario.time_scale)
        self.check_no_problems()

    def wait_for_progress(self, since: float, count: int) -> None:
        wait_until(
            lambda: {
                workload.name: lacking
                for workload in self.workloads
                if (lacking := workload.lacking_progress(since, count))
            },
            lambda lacking: not lacking,
            interval=0.3,
            explain=lambda: f"{self.problems[:5]}\n{self.cluster.log_tails()}",
        )

    def on_each_node(self, action: Callable[[Workload, Node, Client], None], name: str) -> None:
        @self.checking()
        def visit(workload: Workload) -> None:
            for node in self.cluster:
                client = self.client(workload, f"{name}{node.id}", lambda own=node: own)
                action(workload, node, client)
                client.close()

        with concurrent.futures.ThreadPoolExecutor(len(self.workloads)) as pool:
            list(pool.map(visit, self.workloads))

    def finish(self) -> None:
        # A request whose client gave up can take effect until its deadline.
        last_unknown = max(
            (op.end for workload in self.workloads for op in workload.ops if op.possible and not op.ok), default=0
        )
        time.sleep(max(0, last_unknown + COMMAND_SECONDS - time.monotonic()))
        self.cluster.wait_applied(group=self.group)
        self.on_each_node(lambda workload, _, client: workload.drain(client), "drain")
        self.cluster.wait_applied(group=self.group)
        self.on_each_node(
            lambda workload, node, client: workload.final.update({node.id: workload.read_final(client)}), "final"
        )

    def check_tables(self) -> None:
        reader = DuckDb(self.leader.url(""), self.leader.settings, self.leader.credential)
        for workload in self.workloads:
            with self.checking():
                workload.check_tables(reader)
                if self.leader.settings.get("QUEEN_S3_COLUMNS") == "auto":
                    workload.check_columns(reader)

    def check_lake(self) -> None:
        if self.leader.settings.get("QUEEN_S3_TABLE") == "iceberg":
            self.check_tables()
            return
        logs = {
            place: [record.id for record in records]
            for workload in self.workloads
            if workload.lake_queues
            for place, records in workload.agreed("logs").items()
        }
        wait_for_lake(self.bucket, sum(map(len, logs.values())), self.cluster.log_tails)
        check_lake(self.bucket, logs)

    def restart_without_sink(self) -> None:
        """Its leases would keep the log growing."""
        for node in self.cluster:
            node.kill9()
            node.settings["QUEEN_S3_EMBEDDED"] = "false"
        self.cluster.start()

    def report(self, injected: int, elections: int) -> None:
        for workload in self.workloads:
            outcomes = collections.Counter(op.outcome.value for op in workload.ops)
            print(f"{workload.name}: {dict(outcomes)}")
        print(
            f"{injected} faults, {elections} terms, {sum(node.snapshots_loaded for node in self.cluster)} snapshots "
            f"loaded, at most {self.resident_mib} MiB resident"
        )


def resident_mib(node: Node) -> int:
    try:
        found = re.search(r"RssAnon:\s+(\d+)", pathlib.Path(f"/proc/{node.process.pid}/status").read_text())
    except OSError:
        return 0
    return int(found[1]) // 1024 if found else 0


def wait_for_lake(bucket: Bucket, total: int, explain: Callable[[], str]) -> None:
    """Waits until the manifests count at least `total` records."""
    counts: dict[str, int] = {}

    def counted() -> int:
        counts.update(
            {key: json.loads(bucket.get(key))["records"] for key in window_keys(bucket.keys()) if key not in counts}
        )
        return sum(counts.values())

    wait_until(counted, lambda count: count >= total, seconds=90, interval=0.5, explain=explain)
