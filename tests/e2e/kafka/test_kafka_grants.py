"""Grants on the Kafka port. The sweeps find every API in protocol/messages.h."""

import contextlib
import select
import types
import uuid

import pytest

from backups import back_up, queenctl
from harness import BASELINE, BINARY
from hostile import TOPIC, create_topic
from kafka_support import bootstrap_of, kafka_env
from proxy import start_proxy
from schemas import APIS, Layout, call, error_codes
from test_kafka_frames import Connection, batch, record
from test_request_limits import State
from tokens import HMAC_SETTINGS, bearer, token
from waiting import wait_until

TOPIC_REFUSED, GROUP_REFUSED, CLUSTER_REFUSED, ID_REFUSED = REFUSALS = 29, 30, 31, 53
TOPIC_ALREADY_EXISTS, OUT_OF_ORDER, SHARE_SESSION_NOT_FOUND = 36, 45, 122
# A login would replace the credential under test.
LAYOUTS = [
    Layout(api.name, version)
    for api in APIS.values()
    if not api.name.startswith("Sasl")
    for version in sorted({api.versions[0], api.versions[-1]})
]
QUEUE_A = [
    {"queue": "a", "ops": ["all"]},
    {"kafkaGroup": "a", "ops": ["all"]},
    {"transactionalId": "a", "ops": ["all"]},
]
DEVICE = [{"queue": "t", "partition": "{sub}", "ops": ["all"]}]
EVERY_GROUP_AND_ID = [{"kafkaGroup": "*", "ops": ["all"]}, {"transactionalId": "*", "ops": ["all"]}]


def log_in(bootstrap: str, password: str, user: str = "any") -> Connection:
    connection = Connection(bootstrap)
    call(connection, "SaslHandshake", 1, mechanism=b"PLAIN")
    assert not error_codes(call(connection, "SaslAuthenticate", 1, auth_bytes=f"\0{user}\0{password}".encode()))
    return connection


@pytest.fixture
def secured(make_broker):
    broker = make_broker(
        **kafka_env(
            **HMAC_SETTINGS, JWT_TENANT_CLAIM="tenant", QUEEN_TENANCY_HEADER="true", QUEEN_KV_TRUSTED_PROXY="true"
        )
    ).start()
    broker.session.headers.update(bearer(token(role="admin", sub="root", tenant="*")))
    return broker


@pytest.fixture
def connect(secured):
    """Logs in with the role admin, so that only grants refuse."""
    with contextlib.ExitStack() as stack:
        yield lambda sub="root", tenant="*", **claims: stack.enter_context(
            log_in(bootstrap_of(secured), token(role="admin", sub=sub, tenant=tenant, **claims))
        )


def set_rules(broker, subject: str, grants: list[dict]) -> None:
    broker.session.put(
        broker.url(f"/api/v1/access/rules/{subject}"), json={"grants": grants}, timeout=60
    ).raise_for_status()


def leaves(value, name: str = "") -> list[tuple]:
    if isinstance(value, dict):
        return [leaf for field, one in value.items() for leaf in leaves(one, field)]
    return [leaf for one in value for leaf in leaves(one, name)] if isinstance(value, list) else [(name, value)]


def names_topic(message: dict, state: State) -> bool:
    return any(
        value in (TOPIC, state.topic_id) and (name in ("name", "resource_name") or "topic" in name)
        for name, value in leaves(message)
    )


def without_selections(layout: Layout, fields: list, request: dict) -> dict:
    """Makes a request ask for everything, where it can."""
    return {
        field.name: [without_selections(layout, field.members, one) for one in request[field.name]]
        if field.members
        else request[field.name]
        for field in layout.present(fields)
        if not (field.is_array and (field.nullable or "filter" in field.name))
    }


def owners_requests(owner: Connection):
    """Yields requests that would succeed for the owner of the topic, with its group, member, producer and lease."""
    for layout in LAYOUTS:
        # The topic must exist.
        state = State(owner, types.SimpleNamespace(key=""), layout.api.name.replace("CreateTopics", "Metadata"))
        request = state.request(layout, layout.api.request)
        yield layout, state, request
        if (listing := without_selections(layout, layout.api.request, request)) != request:
            yield layout, state, listing


def topic_state(state: State) -> list:
    return [
        call(state.connection, name, version, **request)
        for name, version, request in [
            ("Metadata", 12, {}),
            ("Fetch", 4, dict(topics=[dict(topic=TOPIC, partitions=[dict(partition_max_bytes=1 << 20)])])),
            ("DescribeConfigs", 1, dict(resources=[dict(resource_type=2, resource_name=TOPIC)])),
            ("DescribeAcls", 1, dict(resource_type_filter=1, pattern_type_filter=1, operation=1, permission_type=1)),
        ]
    ]


def group_state(state: State) -> list:
    request = dict(group_id=state.id, groups=[state.id], group_ids=[state.id], transactional_ids=[state.id])
    return [
        call(state.connection, name, version, **request)
        for name, version in [
            ("OffsetFetch", 7),
            ("DescribeGroups", 5),
            ("ConsumerGroupDescribe", 1),
            ("ShareGroupDescribe", 1),
            ("DescribeTransactions", 0),
        ]
    ] + [call(state.connection, "DescribeShareGroupOffsets", 1, groups=[dict(group_id=state.id)])]


@pytest.mark.parametrize("grants", [QUEUE_A, DEVICE], ids=["another queue", "another device"])
def test_no_api_reads_changes_or_reveals_what_is_not_granted(connect, grants):
    """Each response must be that of a tenant in which the owner has done nothing."""
    empty = str(uuid.uuid4())
    if grants is DEVICE:
        create_topic(connect(tenant=empty))
    here, there = connect("dev-1", grants=grants), connect("dev-1", empty, grants=grants)
    for layout, state, request in owners_requests(connect()):
        case, before = (layout.api.name, layout.version), topic_state(state) + group_state(state)
        responses = [call(connection, *case, **request) for connection in (here, there)]
        assert topic_state(state) + group_state(state) == before, case
        assert None not in responses, case
        assert -1 not in error_codes(responses), case
        # As in Kafka, the id of a topic gets another error once the topic is gone. A device may know that of its own.
        shown = [
            [
                (name, TOPIC_REFUSED if (name, value) == ("error_code", 100) else value)
                for name, value in leaves(response)
                if name != "topic_id" or grants is not DEVICE
            ]
            for response in responses
        ]
        assert shown[0] == shown[1], case


@pytest.mark.parametrize("grants", [QUEUE_A, DEVICE], ids=["another queue", "another device"])
def test_a_shared_group_or_transactional_id_does_not_lead_to_a_topic(connect, grants):
    # These tell a device only that its topic exists.
    harmless = {
        "Metadata",
        "AddPartitionsToTxn",
        "ConsumerGroupHeartbeat",
        "ShareGroupHeartbeat",
        "ConsumerGroupDescribe",
        "ShareGroupDescribe",
    }
    for layout, state, request in owners_requests(connect()):
        # A new connection, because the node closes one whose AddOffsetsToTxn no TxnOffsetCommit follows.
        # The intruder has the owner's subject, so that it reaches the share session.
        intruder = connect(grants=grants + EVERY_GROUP_AND_ID)
        case, before = (layout.api.name, layout.version), topic_state(state)
        response = call(intruder, *case, **request)
        assert response is not None, case
        assert topic_state(state) == before, case
        if grants is DEVICE and layout.api.name in harmless:
            continue
        if names_topic(request, state):
            assert error_codes(response) in ({TOPIC_REFUSED}, {CLUSTER_REFUSED}), case
        else:
            assert not names_topic(response, state), case


def produce(connection: Connection, *keys: bytes, producer=(-1, -1, -1), partition: int = 0) -> set[int]:
    records = batch(b"".join(map(record, keys)), len(keys), producer=producer)
    return error_codes(
        call(
            connection,
            "Produce",
            8,
            acks=-1,
            topic_data=[dict(name=TOPIC, partition_data=[dict(index=partition, records=records)])],
        )
    )


def create(connection: Connection, partitioning: bytes) -> set[int]:
    topic = dict(
        name=TOPIC,
        num_partitions=2,
        replication_factor=-1,
        configs=[dict(name=b"queen.partitioning", value=partitioning)],
    )
    return error_codes(call(connection, "CreateTopics", 2, topics=[topic]))


def test_a_device_writes_only_its_key(secured, connect):
    assert not create(connect(), b"key")
    one = connect("one", grants=DEVICE)
    assert produce(one, b"one", b"two") == produce(one, b"") == {TOPIC_REFUSED}
    assert not produce(one, b"one")
    wait_until(
        lambda: any(
            all(text in line for text in ("scope_denied", "token:one", "Produce", "two"))
            for line in secured.log().splitlines()
        )
    )


def test_a_device_keeps_its_sequence_numbers_when_its_grants_change(secured, connect):
    assert not create(connect(), b"key")
    device = connect("one", grants=DEVICE)
    producer_id = call(device, "InitProducerId", 0)["producer_id"]
    assert produce(device, b"one", producer=(producer_id, 0, 1)) == {OUT_OF_ORDER}
    for sequence in (0, 0, 1, 2):
        assert not produce(device, b"one", producer=(producer_id, 0, sequence))
    assert not produce(connect("one"), b"one", producer=(producer_id, 0, 2))
    assert len(secured.fetch_all("t", "one")) == 3


@pytest.mark.parametrize("subjects", [("one", "two"), ("", "")], ids=["with subjects", "without"])
def test_a_device_that_uses_the_producer_id_of_another_does_not_displace_its_record(secured, connect, subjects):
    assert not create(connect(), b"key")
    one, two = (
        connect(subject, grants=[{"queue": "t", "partition": key, "ops": ["produce"]}, {"queue": "t", "ops": ["read"]}])
        for subject, key in zip(subjects, ("one", "two"))
    )
    producer_id = call(two, "InitProducerId", 0)["producer_id"]
    assert not produce(two, b"two", producer=(producer_id, 0, 0))

    [topic] = call(one, "DescribeProducers", 0, topics=[dict(name=TOPIC, partition_indexes=[0])])["topics"]
    [seen] = topic["partitions"][0]["active_producers"]
    produce(one, b"one", producer=(seen["producer_id"], 0, seen["last_sequence"] + 1))

    assert not produce(two, b"two", producer=(producer_id, 0, 1))
    assert len(secured.fetch_all("t", "two")) == 2


def test_after_a_restore_a_new_producer_with_grants_starts_at_zero(make_broker, work):
    archive = back_up(make_broker().start(), work / "queen.tar")
    restored = make_broker("restored", **kafka_env(**HMAC_SETTINGS))
    queenctl("restore", archive, restored.directory)
    restored.start()

    with log_in(
        bootstrap_of(restored), token(role="admin", sub="one", grants=[{"queue": "t", "ops": ["all"]}])
    ) as device:
        assert not create(device, b"key")
        producer_id = call(device, "InitProducerId", 0)["producer_id"]
        assert produce(device, b"one", producer=(producer_id, 0, 1)) == {OUT_OF_ORDER}


@pytest.mark.full
def test_a_producer_of_the_last_release_goes_on_after_the_upgrade_and_is_protected(make_broker):
    assert (BASELINE / "queen").exists(), "run scripts/build baseline"
    broker = make_broker(**kafka_env(**HMAC_SETTINGS))
    admin, one, two = (
        token(role="admin", sub="root"),
        *(token(role="admin", sub=subject, grants=DEVICE) for subject in ("one", "two")),
    )
    broker.credential, broker.binary = admin, BASELINE / "queen"
    with log_in(bootstrap_of(broker.start()), admin) as owner, log_in(bootstrap_of(broker), two) as device:
        assert not create(owner, b"key")
        producer_id = call(device, "InitProducerId", 0)["producer_id"]
        assert not produce(device, b"two", producer=(producer_id, 0, 0))
    assert broker.terminate() == 0

    broker.binary = BINARY
    with log_in(bootstrap_of(broker.start()), one) as intruder, log_in(bootstrap_of(broker), two) as device:
        produce(intruder, b"one", producer=(producer_id, 0, 1))
        for sequence in (0, 1):
            assert not produce(device, b"two", producer=(producer_id, 0, sequence))
    assert len(broker.fetch_all("t", "two")) == 2


def test_an_existing_queue_becomes_a_topic_only_with_a_grant_on_all_of_it(secured, connect):
    secured.push([{"queue": "t", "partition": "0", "payload": 1}])
    device = connect("0", grants=DEVICE)
    assert produce(device, b"") == {TOPIC_REFUSED}
    assert create(connect(grants=[{"cluster": "*", "ops": ["create"]}]), b"number") == {TOPIC_ALREADY_EXISTS}
    assert not create(connect(), b"number")
    assert [produce(device, b"", partition=number) for number in (0, 1)] == [set(), {TOPIC_REFUSED}]


def test_offsets_limits_and_patterns_need_the_topic_with_the_group(connect):
    owner = connect()
    create_topic(owner)
    client = connect(grants=[{"queue": "t", "group": "own", "ops": ["consume", "manage"]}, *EVERY_GROUP_AND_ID])
    limit = dict(name=b"queen.max.concurrency.t", value=b"5")
    for group, codes in ((b"own", set()), (b"other", {TOPIC_REFUSED})):
        resources = [dict(resource_type=32, resource_name=group, configs=[limit])]
        assert not error_codes(call(owner, "IncrementalAlterConfigs", 1, resources=resources))
        assert error_codes(call(client, "IncrementalAlterConfigs", 1, resources=resources)) == codes
        assert (("name", limit["name"]) in leaves(call(client, "DescribeConfigs", 1, resources=resources))) == (
            not codes
        )
        assert (
            error_codes(call(client, "OffsetCommit", 2, group_id=group, topics=[dict(name=TOPIC, partitions=[{}])]))
            == codes
        )
    [own, _] = call(owner, "Metadata", 12, topics=[dict(name=TOPIC), dict(name=b"t2")])["topics"]
    joined = call(
        client,
        "ConsumerGroupHeartbeat",
        1,
        group_id=b"own",
        member_id=b"m",
        subscribed_topic_regex=b"t.*",
        topic_partitions=[],
    )
    assert [topic["topic_id"] for topic in joined["assignment"]["topic_partitions"]] == [own["topic_id"]]


def test_a_share_session_belongs_to_its_subject(connect):
    one, two, session = connect("one"), connect("two"), dict(group_id=b"g", member_id=b"m")
    assert not error_codes(call(one, "ShareFetch", 1, **session))
    assert [
        call(sender, "ShareAcknowledge", 1, **session, share_session_epoch=-1)["error_code"] for sender in (two, one)
    ] == [SHARE_SESSION_NOT_FOUND, 0]


def park(connection: Connection, layout: Layout) -> bytes:
    """Sends a fetch that waits for 30 s, and returns it after the first check of its rights."""
    [topic] = call(connection, "Metadata", 12, topics=[dict(name=TOPIC)])["topics"]
    request = layout.frame(
        dict(
            group_id=b"g",
            member_id=b"m",
            max_wait_ms=30_000,
            min_bytes=1,
            max_records=1,
            topics=[dict(topic_id=topic["topic_id"], partitions=[{}])],
        )
    )
    connection.socket.sendall(request)
    assert select.select([connection.socket], [], [], 0.6)[0] == []
    connection.socket.settimeout(15)
    return request


@pytest.mark.parametrize(
    "layout, refusal", [(Layout("Fetch", 13), TOPIC_REFUSED), (Layout("ShareFetch", 1), GROUP_REFUSED)]
)
def test_removing_a_rule_ends_a_waiting_fetch(secured, connect, layout, refusal):
    create_topic(connect())
    set_rules(secured, "worker", [{"queue": "t", "group": "g", "ops": ["consume"]}])
    worker = connect("worker")
    request = park(worker, layout)
    set_rules(secured, "worker", [])
    assert worker.call() is not None
    assert error_codes(layout.response(worker.call(request))) == {refusal}


@pytest.mark.parametrize("blocks", [False, True])
def test_revoking_a_key_or_blocking_a_subject_closes_a_waiting_fetch(make_broker, blocks):
    proxy = start_proxy(make_broker(**kafka_env()))
    acme = proxy.provision("acme")
    acme.push([{"queue": "t", "partition": "other", "payload": 1}])
    key = f"/keys/{acme.ids['key_id']}"
    proxy.cp_ok("PUT", f"{key}/policy", {"grants": [{"queue": "t", "ops": ["consume"]}]})
    with log_in(bootstrap_of(proxy.broker), acme.post("/api/v1/tokens", {"sub": "dev-1"}).json()["token"]) as device:
        park(device, Layout("Fetch", 13))
        proxy.cp_ok(*(("POST", f"{key}/blocks", {"sub": "dev-1"}) if blocks else ("DELETE", key)))
        assert device.call() is None
