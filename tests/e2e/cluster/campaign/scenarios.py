"""The workloads and faults of each scenario. docs/internals/cluster-testing.md lists them too."""

import dataclasses
import functools

from campaign import faults as f
from campaign.workloads.compaction import Compaction
from campaign.workloads.dead_letters import DeadLetters
from campaign.workloads.kafka import KafkaProducers
from campaign.workloads.kafka_groups import KafkaGroups
from campaign.workloads.kv import Batches, Claim, Counter, Register
from campaign.workloads.leases import LeaseQueue, Retention
from campaign.workloads.locks import Locks
from campaign.workloads.log import Dedup, Log
from campaign.workloads.orders import Orders
from campaign.workloads.paced import Paced
from campaign.workloads.pipelines import Pipeline, Streams
from campaign.workloads.postgres_source import PostgresSource
from campaign.workloads.timers import Timers
from replicas import SHORT_HOLD
from tokens import HMAC_SETTINGS

WORKLOADS = {
    "log": Log,
    "leases": LeaseQueue,
    "register": Register,
    "counter": Counter,
    "claim": Claim,
    "batches": Batches,
    "pipeline": Pipeline,
    "dedup": Dedup,
    "dead": DeadLetters,
    "retention": Retention,
    "streams": Streams,
    "timers": Timers,
    "locks": Locks,
    "kafka": KafkaProducers,
    "groups": functools.partial(KafkaGroups, partition_count=24),
    "compaction": Compaction,
    "paced": Paced,
    "orders": Orders,
    "source": PostgresSource,
    "semaphore": functools.partial(Locks, partition_count=1, limit=2),
    "leases400": functools.partial(LeaseQueue, partition_count=400),
    "leases2000": functools.partial(LeaseQueue, partition_count=2000),
    "locks12": functools.partial(Locks, partition_count=12),
    "semaphore8": functools.partial(Locks, partition_count=2, limit=8),
}
ALL = "log leases register counter claim batches pipeline dedup dead retention streams timers locks semaphore"
BASIC = (f.kill, f.pause, f.partition)
SEVEN = (*BASIC, f.deaf_leader, f.power_loss, f.replace, f.graceful_restart)
FILES_256K = {"QUEEN_RAFT_SEGMENT_BYTES": "262144"}


@dataclasses.dataclass
class Scenario:
    workloads: str  # names, separated by spaces
    faults: tuple[f.Fault, ...]  # each runs at least once
    nodes: int = 3
    placed: bool = False  # the data is in group 1, which three of the nodes hold
    rate: int = 300  # requests per second of all clients together, at most
    clients_per_node: int = 1  # of each workload
    on_leader: bool = False  # the clients follow the leader instead of keeping to one node
    time_scale: float = 1  # of the duration of faults and of the pauses between them
    steady_clocks: bool = True
    steady_leader: bool = False  # the faults are no reason for an election
    settings: dict[str, str] = dataclasses.field(default_factory=dict)
    queue_options: dict = dataclasses.field(default_factory=lambda: {"dedupWindowSeconds": 86400})


SMOKE = Scenario(ALL, (f.kill_leader, f.isolate_leader, f.total_power_loss), rate=400)

# Whatever is kept for a time or up to a size reaches its limit within minutes. `claim` and `dead` are left out, because
# they keep their rows.
SOAK = Scenario(
    "log leases register counter pipeline dedup retention streams timers locks groups compaction paced orders source",
    (
        *BASIC,
        f.deaf_leader,
        f.power_loss,
        f.empty_voter,
        f.graceful_restart,
        f.kill_leader,
        f.isolate_leader,
        f.total_power_loss,
        f.slow_disk,
        f.disk_above_watermark,
        f.disk_without_space,
    ),
    nodes=4,
    placed=True,
    rate=170,
    queue_options={
        "dedupWindowSeconds": 60,
        "retentionEnabled": True,
        "retentionSeconds": 20,
        "readBeyondRetention": True,
    },
    settings={
        **FILES_256K,
        **HMAC_SETTINGS,
        "QUEEN_QLOG_SEAL_AGE_S": "20",
        "QUEEN_RAFT_LOG_CACHE_MB": "2",
        "QUEEN_KAFKA_EMBEDDED": "true",
        "QUEEN_MEMORY_LIMIT_MB": "1000",  # from 1 GiB, each arena of the allocator may keep up to 64 MiB of free memory
        "QUEEN_S3_READ_CACHE_MB": "8",  # so that it fills and evicts in the first half of the run
        "QUEEN_S3_FORMAT": "parquet",
        "QUEEN_S3_TABLE": "iceberg",
        "QUEEN_S3_COLUMNS": "auto",
        "QUEEN_S3_MAX_WINDOW_MS": "10000",
        "QUEEN_S3_DISCOVERY_INTERVAL_MS": "1000",
        "QUEEN_S3_CHECKPOINT_EVERY": "20",
        "QUEEN_S3_LEASE_TTL_MS": "6000",
        "QUEEN_S3_MAINTENANCE": "true",
        "QUEEN_S3_MAINTENANCE_INTERVAL_MS": "20000",
        "QUEEN_S3_SNAPSHOT_DAYS": "0",
        "QUEEN_S3_DELETE_GRACE_MS": "30000",
    },
)

SCENARIOS = {
    "N-1": Scenario("log leases pipeline dedup", BASIC, clients_per_node=2),
    "N-2": Scenario(ALL, (f.deaf_leader,)),
    "N-3": Scenario(ALL, (f.bridge, f.ring), nodes=5),
    "N-4": Scenario(ALL, (f.power_loss,)),
    "N-5": Scenario(
        "log leases pipeline", (f.slow_power_loss,), clients_per_node=2, settings={"QUEEN_RAFT_DURABLE_EVERY_MS": "20"}
    ),
    "N-6": Scenario("locks log", (f.pause_kill, f.partition_kill), nodes=5),
    "N-7": Scenario(
        "log leases pipeline streams", (f.snapshot_kill, f.snapshot_kill, f.replace_under_kills), settings=SHORT_HOLD
    ),
    "N-8": Scenario(ALL, (f.graceful_restart,)),
    "N-9": Scenario(ALL, (f.replace,)),
    "N-9-two-voters": Scenario(ALL, (f.replace_minority,), nodes=5),
    "N-10": Scenario("log pipeline", (f.replace_under_kills, f.replace_under_power_loss), clients_per_node=2),
    "N-11": Scenario("log pipeline", (f.damage,), nodes=5),
    "N-12": Scenario(ALL, (f.clock,), steady_clocks=False),
    "N-13": Scenario("register", (*BASIC, f.deaf_leader), clients_per_node=3, on_leader=True),
    "N-13-small-limits": Scenario(
        "register",
        (f.kill,),
        clients_per_node=3,
        settings={
            "QUEEN_KV_MAX_VALUE_BYTES": "64",
            "QUEEN_KV_MAX_OPS_PER_CALL": "1",
            "QUEEN_KV_MAX_KEYS_PER_CALL": "1",
        },
    ),
    "N-14": Scenario("batches", SEVEN, clients_per_node=2),
    "N-15": Scenario(
        "leases400 leases2000 pipeline retention log",
        SEVEN,
        queue_options={"dedupWindowSeconds": 2},
        settings={**FILES_256K, "QUEEN_QLOG_SEAL_AGE_S": "10"},
    ),
    "N-16": Scenario(
        "leases pipeline retention log dedup",
        (f.kill, f.partition, f.power_loss, f.graceful_restart),
        queue_options={},
        settings={**FILES_256K, "QUEEN_RAFT_TXN_WINDOW_MIN_S": "900"},
    ),
    "N-17": Scenario(
        "locks", (f.kill, f.partition, f.everything, f.everything), clients_per_node=3, steady_clocks=False
    ),
    "N-18": Scenario("locks12 semaphore8", (f.kill,), rate=400, clients_per_node=7),
    "N-19": Scenario("log", (f.slow_disk,), clients_per_node=4, steady_leader=True),
    "N-20": Scenario(
        "log register",
        (
            f.disk_above_watermark,
            f.disk_without_space,
            f.disk_without_space,
            f.long_quorum_loss,
            f.recovery_without_a_majority,
            f.token_rotation,
            f.empty_voter,
            f.wrong_peer_list,
        ),
        rate=100,
    ),
    "kafka": Scenario(
        "kafka",
        (*SEVEN, f.kill_leader, f.isolate_leader, f.total_power_loss),
        rate=50,
        settings={
            "QUEEN_KAFKA_EMBEDDED": "true",
            "QUEEN_S3_FORMAT": "parquet",
            "QUEEN_S3_TABLE": "iceberg",
            "QUEEN_S3_MAINTENANCE_INTERVAL_MS": "5000",
        },
    ),
    "rapid": Scenario(
        ALL,
        (*SEVEN, f.kill_leader, f.isolate_leader, f.slow_power_loss),
        rate=400,
        time_scale=0.2,
        settings={
            "QUEEN_RAFT_ELECTION_MS": "200",
            "QUEEN_RAFT_HEARTBEAT_MS": "40",
            "QUEEN_RAFT_DURABLE_EVERY_MS": "100",
            "QUEEN_RAFT_LOG_CACHE_MB": "1",
        },
    ),
}
