"""No Kafka request of a tenant on the free plan exhausts a node of 256 MiB, or holds a thread
that all tenants share."""

import base64
import functools
import itertools
import random
from typing import ClassVar

import pytest
from kafka.record.default_records import DefaultRecordBatchBuilder

import hostile
from node_load import REQUEST_MIB_MAX, WATERMARK_MIB, lift_rate_limits, small_node
from schemas import APIS, Encoded, Field, Layout, call, error_codes
from test_kafka_frames import INVALID_RECORD, MESSAGE_TOO_LARGE, Connection, batch, record

INVALID_REQUEST = 42
STEP_MS_MAX, LOG_LINE_BYTES_MAX = 100, 20_000
FRAME_BYTES_MAX, ELEMENTS_MAX, STRING_BYTES_MAX = (16 << 20) - 100_000, 99_900, 32_767


@pytest.fixture
def node(work):
    with small_node(work / "data") as started:
        yield started


def excesses(load) -> list[str]:
    found = [f"a step of {ms:.0f} ms delays {name}" for name, ms in load.longest_step_ms.items() if ms > STEP_MS_MAX]
    if load.peak_mib > min(load.start_mib + REQUEST_MIB_MAX, WATERMARK_MIB):
        found.append(f"the memory grows from {load.start_mib:.0f} to {load.peak_mib:.0f} MiB")
    return found + load.failures[:1]


def watched(node, layout: Layout, send) -> dict:
    with node.watch() as load:
        response = send(node.tenants[0])
    print(load)
    assert excesses(load) == []
    return layout.response(response)


def test_an_offset_fetch_that_repeats_a_partition_is_rejected(node):
    assert error_codes(watched(node, hostile.OFFSET_FETCH, hostile.fetch_one_offset_repeatedly)) == {INVALID_REQUEST}
    assert "split the request" in node.broker.log()
    [topic] = hostile.OFFSET_FETCH.response(hostile.fetch_one_offset_repeatedly(node.tenants[0], 2000))["topics"]
    assert [partition["metadata"] for partition in topic["partitions"]] == [b"m" * 4096] * 2000


def test_a_describe_configs_that_repeats_a_topic_is_rejected(node):
    response = watched(node, hostile.DESCRIBE_CONFIGS, hostile.describe_one_topic_repeatedly)
    assert [result["error_code"] for result in response["results"]] == [INVALID_REQUEST] * 100_000
    assert b"bytes of memory, which is the limit; split the request" in response["results"][0]["error_message"]
    assert not error_codes(
        hostile.DESCRIBE_CONFIGS.response(hostile.describe_one_topic_repeatedly(node.tenants[0], 500))
    )


def test_a_produce_of_empty_deflate_blocks_is_rejected(node):
    assert error_codes(watched(node, hostile.PRODUCE, hostile.produce_empty_deflate_blocks)) == {INVALID_RECORD}


def test_a_produce_of_tiny_zstd_batches_is_rejected_and_stores_nothing(node):
    lift_rate_limits(node.tenants[0])
    assert error_codes(watched(node, hostile.PRODUCE, hostile.produce_tiny_zstd_batches)) == {MESSAGE_TOO_LARGE}
    [topic] = hostile.PRODUCE.response(hostile.produce_tiny_zstd_batches(node.tenants[0], 1000))["responses"]
    assert [result["base_offset"] for result in topic["partition_responses"]] == list(range(1000))


@pytest.mark.parametrize(
    "batches, megabytes, stored",
    [
        (16, 1, range(3, 16)),
        (1, 3, [1]),
        pytest.param(1, 7, [1], marks=pytest.mark.full),
        pytest.param(1, 16, [0], marks=pytest.mark.full),
    ],
)
def test_a_produce_stores_only_the_batches_whose_copies_fit(node, batches, megabytes, stored):
    """The values compress just enough to be stored that way, which takes the most copies."""
    builder = DefaultRecordBatchBuilder(2, 0, False, -1, -1, -1, 1 << 30)
    for number in range(5 * megabytes):
        builder.append(number, 1, None, base64.b64encode(random.Random(number).randbytes(150_000)), [])
    records = bytes(builder.build())
    lift_rate_limits(node.tenants[0])
    [topic] = watched(node, hostile.PRODUCE, lambda tenant: hostile.produce_batches(tenant, records, batches))[
        "responses"
    ]
    refused = [result for result in topic["partition_responses"] if result["error_code"]]
    assert batches - len(refused) in stored
    assert all(b"which is the limit; split the request" in result["error_message"] for result in refused)


def test_a_delete_groups_with_long_names_is_rejected_with_a_short_line(node):
    with node.watch() as load:
        hostile.delete_groups_with_long_names(node.tenants[0])
    assert excesses(load) == []
    assert max(map(len, node.broker.log().splitlines())) < LOG_LINE_BYTES_MAX


# ---- every field of every API ----


class State:
    """Gives each field of a request a valid value, by its name, and creates what that refers to when
    it is first needed."""

    numbers = itertools.count()
    CONSTANTS: ClassVar[dict] = dict(
        acks=-1,
        timeout_ms=60_000,
        transaction_timeout_ms=60_000,
        session_timeout_ms=30_000,
        rebalance_timeout_ms=30_000,
        replica_id=-1,
        max_bytes=1 << 20,
        partition_max_bytes=1 << 20,
        max_records=100,
        num_partitions=1,
        replication_factor=-1,
        count=2,
        resource_type=2,
        committed_metadata=b"m" * 4096,
        records=batch(record()),
        protocol_type=b"consumer",
        protocol_name=b"range",
        value=b"60000",
        metadata=b"\0\0\0\0\0\1\0\1t\0\0\0\0",
        assignment=b"a",
        mechanism=b"PLAIN",
        committed=True,
        include_synonyms=True,
        require_stable=True,
        configuration_keys=b"retention.ms",
        acknowledge_types=1,
        server_assignor=b"uniform",
        states_filter=b"Stable",
        types_filter=b"classic",
        subscribed_topic_regex=b"t.*",
        share_session_epoch=2,
        group_instance_id=None,
        instance_id=None,
        state_filters=b"Ongoing",
        transactional_id_pattern=b"id.*",
        principal=b"User:user:other@example.com",
        principal_filter=b"User:user:other@example.com",
        host=b"*",
        host_filter=b"*",
        operation=3,
        permission_type=3,
        resource_pattern_type=3,
        pattern_type_filter=2,
        resource_type_filter=2,
    )

    def __init__(self, connection: Connection, tenant, api: str):
        self.connection, self.key, self.api, self.id = connection, tenant.key, api, b"id%d" % next(self.numbers)
        call(connection, "DeleteTopics", 1, topic_names=[hostile.TOPIC])
        if api == "CreateTopics":
            return
        hostile.create_topic(connection)
        self.topic_id = self.call("Metadata", 12, topics=[dict(name=hostile.TOPIC)])["topics"][0]["topic_id"]
        self.produce()
        if api.endswith("Acls"):
            self.call("CreateAcls", 1, creations=[self.CONSTANTS | dict(resource_name=hostile.TOPIC)])

    def produce(self) -> None:
        self.call(
            "Produce", 8, acks=-1, topic_data=[dict(name=hostile.TOPIC, partition_data=[dict(records=batch(record()))])]
        )

    def call(self, name: str, version: int, /, **request) -> dict:
        response = call(self.connection, name, version, **request)
        assert response is not None, (name, response)
        assert not error_codes(response), (name, response)
        return response

    @functools.cached_property
    def member(self) -> tuple[bytes, int]:
        """The id and the epoch of the one member of a group, whose kind suits the API."""
        if self.api.endswith("ShareGroupOffsets"):  # which need a group without members
            self.call(
                "AlterShareGroupOffsets", 0, group_id=self.id, topics=[dict(topic_name=hostile.TOPIC, partitions=[{}])]
            )
            return b"", 0
        for prefix, heartbeat in (("Share", "ShareGroupHeartbeat"), ("Consumer", "ConsumerGroupHeartbeat")):
            if self.api.startswith(prefix):
                joined = self.call(
                    heartbeat,
                    1,
                    group_id=self.id,
                    member_id=b"m",
                    subscribed_topic_names=[hostile.TOPIC],
                    topic_partitions=[],
                )
                return b"m", joined["member_epoch"]
        joined = self.call(
            "JoinGroup",
            0,
            group_id=self.id,
            session_timeout_ms=30_000,
            protocol_type=b"consumer",
            protocols=[dict(name=b"range", metadata=self.CONSTANTS["metadata"])],
        )
        member = dict(group_id=self.id, member_id=joined["member_id"], generation_id=1, generation_id_or_member_epoch=1)
        if self.api != "SyncGroup":
            self.call("SyncGroup", 0, **member)
            self.call(
                "OffsetCommit",
                2,
                **member,
                topics=[dict(name=hostile.TOPIC, partitions=[dict(committed_metadata=b"m" * 4096)])],
            )
        if "Delete" in self.api:
            self.call("LeaveGroup", 0, **member)
        return joined["member_id"], 1

    @functools.cached_property
    def producer(self) -> dict:
        """With an open transaction."""
        producer = self.call("InitProducerId", 0, transactional_id=self.id, transaction_timeout_ms=60_000)
        self.call(
            "AddPartitionsToTxn",
            0,
            v3_and_below_transactional_id=self.id,
            **{f"v3_and_below_{name}": value for name, value in producer.items()},
        )
        return producer

    @functools.cached_property
    def delivery(self) -> int:
        """The offset of a record that a share session has acquired with its second request."""
        fetch = functools.partial(
            self.call,
            "ShareFetch",
            1,
            group_id=self.id,
            member_id=self.member[0],
            max_records=1,
            topics=[dict(topic_id=self.topic_id, partitions=[{}])],
        )
        fetch()
        self.produce()
        return fetch(share_session_epoch=1, max_wait_ms=30_000)["responses"][0]["partitions"][0]["acquired_records"][0][
            "first_offset"
        ]

    def value(self, field: Field, parent: str):
        name = field.name.removeprefix("v3_and_below_")
        if name in self.CONSTANTS:
            return self.CONSTANTS[name]
        if name in ("group_id", "groups", "group_ids", "groups_names"):
            return self.member and self.id
        if name == "member_id":
            return self.member[0]
        if name in ("generation_id", "member_epoch", "generation_id_or_member_epoch"):
            return self.member[1]
        if name in ("producer_id", "producer_epoch"):
            return self.producer[name]
        if name == "producer_id_filters":
            return self.producer["producer_id"]
        if name == "transactional_ids":
            return self.producer and self.id
        if (self.api, name) == ("DescribeQuorum", "topic_name"):
            return b"__cluster_metadata"
        if name in ("first_offset", "last_offset"):
            return self.delivery
        if name == "auth_bytes":
            return self.call("SaslHandshake", 1, mechanism=b"PLAIN") and f"\0\0{self.key}".encode()
        if field.kind == "string":
            return (
                self.id
                if name == "transactional_id"
                else {"configs": b"retention.ms", "protocols": b"range"}.get(parent, hostile.TOPIC)
            )
        return self.topic_id if field.kind == "Uuid" else None

    def request(self, layout: Layout, fields: list[Field], parent: str = "") -> dict:
        """Each array has one element, except for replica assignments, with which a request is rejected at once."""
        values = {
            field.name: self.request(layout, field.members, field.name) if field.members else self.value(field, parent)
            for field in layout.present(fields)
        }
        return {
            field.name: [values[field.name]]
            * (field.kind not in ("CreatableReplicaAssignment", "CreatePartitionsAssignment"))
            if field.is_array
            else values[field.name]
            for field in layout.present(fields)
        }


Path = tuple[Field, ...]  # from a field of the request down to one of its parts
MARKS = {"string": b"@@@@@@", "Uuid": b"@" * 16, "int32_t": 0x40404040, "int64_t": 0x4040404040404040}


def paths(layout: Layout, fields: list[Field]) -> list[Path]:
    return [(field, *rest) for field in layout.present(fields) for rest in [(), *paths(layout, field.members or [])]]


def holder(request: dict, path: Path) -> dict:
    for field in path[:-1]:
        request[field.name] = request[field.name] or [{}]
        request = request[field.name][0]
    return request


def inflate(request: dict, path: Path, size: int, byte: bytes = b"x") -> None:
    holder(request, path)[path[-1].name] = [byte * size] if path[-1].is_array else byte * size


def count_elements(value) -> int:
    if isinstance(value, list):
        return len(value) + sum(map(count_elements, value))
    return (
        value.count
        if isinstance(value, Encoded)
        else sum(map(count_elements, value.values()))
        if isinstance(value, dict)
        else 0
    )


def repeat(layout: Layout, request: dict, path: Path, share: float, distinct: bool) -> None:
    """Repeats the element of an array until it takes `share` of a frame's bytes or elements. Distinct ones differ in
    their first name or number."""
    field, parent = path[-1], holder(request, path)
    element = (parent.get(field.name) or [{} if field.members else None])[0]
    key = next(
        (
            one
            for one in layout.present(field.members or [field])
            if one.kind in MARKS and not (field.members and one.is_array)
        ),
        None,
    )
    if distinct and key:
        old, mark = element.get(key.name) if field.members else element, MARKS[key.kind]
        marked = (old or b"")[: -len(mark)] + mark if key.kind == "string" else mark
        element = element | {key.name: marked} if field.members else marked
    one = layout.element(field, element)
    count = max(int(share * min(FRAME_BYTES_MAX / len(one), ELEMENTS_MAX / (1 + count_elements(element)))), 1)
    if not (distinct and key):
        parent[field.name] = Encoded(count, one * count)
        return
    mark = MARKS["string"] if key.kind == "string" else layout.element(key, MARKS[key.kind])
    head, tail = one.rsplit(mark, 1) if key.kind == "string" else one.split(mark, 1)
    names = (b"%06d" % number if key.kind == "string" else number.to_bytes(len(mark)) for number in range(count))
    parent[field.name] = Encoded(count, head + (tail + head).join(names) + tail)


def changes(layout: Layout):
    """Yields names with lists of changes to a request. Other limits reject much of the full size early, so a
    tenth is tried too."""
    everything = paths(layout, layout.api.request)
    strings = [path for path in everything if path[-1].kind == "string"]
    for path in everything:
        name, field = ".".join(field.name for field in path), path[-1]
        arrays = [path[: depth + 1] for depth in range(len(path)) if path[depth].is_array]
        long = functools.partial(inflate, path=path, size=STRING_BYTES_MAX)

        def repeated(array: Path, share: float, distinct: bool):
            return functools.partial(repeat, layout, path=array, share=share, distinct=distinct)

        if field.kind == "string":
            yield f"{name} is long", [long]
            for share in (1, 0.3) * bool(arrays):
                yield f"{name} is long, {share} of a frame", [long, repeated(arrays[-1], share, True)]
            if arrays:  # each byte becomes three
                invalid = functools.partial(inflate, path=path, size=STRING_BYTES_MAX // 3, byte=b"\xff")
                yield f"{name} is not UTF-8", [invalid, repeated(arrays[-1], 1, False)]
        if field.kind.startswith("Bytes"):
            for share in (1, 0.3):
                yield (
                    f"{name} is {share} of a frame",
                    [functools.partial(inflate, path=path, size=int(share * FRAME_BYTES_MAX))],
                )
        if field.is_array:
            for share, distinct in itertools.product((1, 0.1), (False, True)):
                yield f"{name} has {share} of the elements, {distinct=}", [repeated(path, share, distinct)]
            beside = [
                functools.partial(inflate, path=other, size=STRING_BYTES_MAX)
                for other in strings
                if other[:-1] == path[:-1] and other != path
            ]
            if beside:
                yield f"{name} is repeated beside a long name", [beside[0], repeated(path, 0.1, True)]
            for outer in arrays[:-1]:
                yield (
                    f"{name} is repeated in each of {outer[-1].name}",
                    [repeated(path, 0.003, True), repeated(outer, 1, False)],
                )


def sweep(node, tenant, layout: Layout):
    """Yields what is wrong."""
    for name, steps in [("is valid", []), *changes(layout)]:
        with hostile.kafka_connections(tenant, 1) as [connection]:
            request = State(connection, tenant, layout.api.name).request(layout, layout.api.request)
            for step in steps:
                step(request)
            frame = layout.frame(request)
            assert len(frame) < 16 << 20, name
            with node.watch() as load:
                response = connection.call(frame)
        case = f"{layout.api.name} {layout.version}: {name}"
        outcome = (
            "closed"
            if response is None
            else error_codes(layout.response(response))
            if len(response) < 20_000
            else f"{len(response)} bytes"
        )
        print(
            f"{case}: {outcome}, +{load.peak_mib - load.start_mib:.0f} MiB,",
            {name: round(ms) for name, ms in load.longest_step_ms.items()},
        )
        if response is None and not steps:
            yield f"{case}: the node closes the connection"
        yield from (f"{case}: {excess}" for excess in excesses(load))


def test_the_requests_that_the_sweep_starts_from_succeed(node):
    """Otherwise it would test little but the first check of a handler."""
    tenant, errors = lift_rate_limits(node.tenants[0]), {}
    for api in APIS.values():
        for layout in (Layout(api.name, api.versions[0]), Layout(api.name, api.versions[-1])):
            with hostile.kafka_connections(tenant, 1) as [connection]:
                request = State(connection, tenant, api.name).request(layout, api.request)
                if codes := error_codes(call(connection, api.name, layout.version, **request)):
                    errors[api.name, layout.version] = codes
    assert errors == {}


@pytest.mark.full
@pytest.mark.parametrize("name", APIS)
def test_no_field_of_an_api_exhausts_the_node(node, name):
    tenant = lift_rate_limits(node.tenants[0])
    with hostile.kafka_connections(tenant, 1) as [connection]:
        offered = {api["api_key"]: api for api in call(connection, "ApiVersions", 0)["api_keys"]}
    assert set(offered) == {api.key for api in APIS.values()}
    versions = APIS[name].versions
    findings = [
        finding for version in {versions[0], versions[-1]} for finding in sweep(node, tenant, Layout(name, version))
    ]
    assert findings == []
    assert max(map(len, node.broker.log().splitlines())) < LOG_LINE_BYTES_MAX
