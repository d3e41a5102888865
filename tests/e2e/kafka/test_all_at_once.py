"""Every input of `hostile` and `hostile_lake` at the same time, against a node with 256 MiB and 1,024 descriptors."""

import collections
import concurrent.futures
import contextlib
import json
import re
import resource
import threading

import pytest

import hostile
from eviction import metric
from hostile_lake import NODE_SETTINGS, empty_deflate_blocks, fetch_history, forge_lake
from node_load import LIMIT_MIB, HttpProbe, lift_rate_limits, small_node
from schemas import error_codes
from test_connection_limit import shed
from test_group_memory import GROUP_MAX_SIZE_REACHED, consumes_in_a_group
from test_kafka_frames import INVALID_RECORD, MESSAGE_TOO_LARGE
from test_kafka_login import ONE, logged_in
from test_request_limits import INVALID_REQUEST, LOG_LINE_BYTES_MAX

ROUNDS = 3
# About 3 MiB, which is more than a tenant's quarter of the body budget, so it needs the overdraft.
LARGE_PUSH = json.dumps({"items": [{"queue": "large", "payload": "x" * (240 << 10)}] * 13})


def rejected(send, layout, code: int):
    return lambda tenant: (response := send(tenant)) is not None and code in error_codes(layout.response(response))


def audits_delete_groups(tenant) -> bool:
    """There is no response, because that would exceed the memory of a request."""

    def audited() -> int:
        return len(re.findall(r"kafka_call .*api=DeleteGroups", tenant.log()))

    before = audited()
    hostile.delete_groups_with_long_names(tenant)
    return audited() > before


# Each returns whether the node has read and judged the input. It may instead have been too busy, or have
# closed the connection.
ATTACKS = {
    "lake": lambda tenant: fetch_history(tenant).json().get("code") == "lake_unavailable",
    "OffsetFetch": rejected(hostile.fetch_one_offset_repeatedly, hostile.OFFSET_FETCH, INVALID_REQUEST),
    "DescribeConfigs": rejected(hostile.describe_one_topic_repeatedly, hostile.DESCRIBE_CONFIGS, INVALID_REQUEST),
    "deflate": rejected(hostile.produce_empty_deflate_blocks, hostile.PRODUCE, INVALID_RECORD),
    "zstd": rejected(hostile.produce_tiny_zstd_batches, hostile.PRODUCE, MESSAGE_TOO_LARGE),
    "DeleteGroups": audits_delete_groups,
    **{
        f"JoinGroup{number}": lambda tenant: GROUP_MAX_SIZE_REACHED in hostile.join_groups_with_large_metadata(tenant)
        for number in range(4)
    },
}


@pytest.mark.full
@pytest.mark.long
def test_all_hostile_inputs_together_fit_in_the_node_and_fail_no_push(work, bucket):
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    with small_node(work / "data", tenants=len(ATTACKS) + 1, descriptors=1024, **NODE_SETTINGS) as node:
        # Without their rate limits, the tenants attack more often than the plan would let them.
        *attackers, flooder = [lift_rate_limits(tenant) for tenant in node.tenants]
        forge_lake(attackers[0], bucket, empty_deflate_blocks())
        judged, sent, ended = collections.Counter(), collections.Counter(), threading.Event()

        def repeat(name: str, tenant) -> None:
            """Goes on until the slowest has had its rounds. Those that always found the node busy then
            have it to themselves."""
            while not ended.wait(0.05) and (min(sent[other] for other in ATTACKS) < ROUNDS or not judged[name]):
                judged[name] += ATTACKS[name](tenant)
                sent[name] += 1

        def push_large_bodies(probe: HttpProbe) -> int:
            pushes = 0
            while not ended.wait(0.5):
                probe.socket.sendall(probe.request)
                assert probe.receive() is None
                pushes += 1
            return pushes

        with (
            node.watch("push") as load,
            concurrent.futures.ThreadPoolExecutor(len(ATTACKS) + 1) as pool,
            contextlib.ExitStack() as stack,
        ):
            pusher = HttpProbe(node.bystander, "POST /api/v1/push", LARGE_PUSH)
            stack.enter_context(pusher.socket)
            stack.callback(ended.set)
            members = sum(map(hostile.fill_with_members, node.tenants))
            stack.enter_context(hostile.kafka_connections(flooder))
            stack.enter_context(hostile.silent_connections(hostile.kafka_port(flooder)))
            running = [pool.submit(repeat, name, tenant) for name, tenant in zip(ATTACKS, attackers)]
            large_pushes = pool.submit(push_large_bodies, pusher)
            assert logged_in(node.broker, node.bystander.key).produce("orders", ONE) == [0]
            assert consumes_in_a_group(node.bystander)
            for attack in concurrent.futures.as_completed(running, timeout=400):
                attack.result()
            ended.set()
            assert large_pushes.result() > 0

        print(
            f"peak: {load.peak_mib:.0f} MiB, from {load.start_mib:.0f}; pushes: {load.rounds['push']}, large: "
            f"{large_pushes.result()}; {judged=} {sent=}"
        )
        assert not load.failures
        assert load.peak_mib < LIMIT_MIB
        assert 20 << 20 < members < metric(node.broker, "queen_consumer_memory_bytes")
        assert metric(node.broker, 'queen_s3_read_bytes_total{kind="data"}') >= len(empty_deflate_blocks())
        assert shed(node.broker, "kafka", "refused") > 0
        assert shed(node.broker, "kafka", "dropped") > 0
        assert max(map(len, node.broker.log().splitlines())) < LOG_LINE_BYTES_MAX
