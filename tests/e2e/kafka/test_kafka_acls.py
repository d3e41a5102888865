"""The stored rules as Kafka's ACLs, and a comparison with Apache Kafka's StandardAuthorizer."""

import pathlib
import subprocess

import pytest
from confluent_kafka import KafkaException, Producer
from confluent_kafka.admin import AdminClient, ConfigResource, NewTopic

from hostile import TOPIC, create_topic
from kafka_support import Kafka, apache_kafka, bootstrap_of, java, kafka_env, poll
from schemas import call, error_codes
from test_kafka_frames import Connection, batch, record
from test_kafka_grants import (  # noqa: F401
    LAYOUTS,
    REFUSALS,
    TOPIC_REFUSED,
    connect,
    leaves,
    log_in,
    produce,
    secured,
    set_rules,
)
from test_request_limits import INVALID_REQUEST, State
from tokens import HMAC_SETTINGS, token
from waiting import wait_until

SECURITY_DISABLED = 54
ON_TOPIC, ON_GROUP, ON_CLUSTER, ON_ID = 2, 3, 4, 5
ANY, MATCH, LITERAL, PREFIXED = 1, 2, 3, 4
ALL, READ, WRITE, CREATE, DELETE, ALTER, DESCRIBE, CLUSTER_ACTION, DESCRIBE_CONFIGS, ALTER_CONFIGS, IDEMPOTENT_WRITE = (
    range(2, 13)
)
EVERY_ACL = dict(resource_type_filter=ANY, pattern_type_filter=ANY, operation=ANY, permission_type=ANY)


def acl(user: str, operation: int, name: bytes = TOPIC, kind: int = ON_TOPIC, pattern: int = LITERAL) -> dict:
    return dict(
        resource_type=kind,
        resource_name=name,
        resource_pattern_type=pattern,
        principal=f"User:{user}".encode(),
        host=b"*",
        operation=operation,
        permission_type=3,
    )


def add(admin: Connection, *acls: dict) -> list[int]:
    return [result["error_code"] for result in call(admin, "CreateAcls", 3, creations=acls)["results"]]


def listed(admin: Connection, **selection) -> list[tuple[bytes, int]]:
    resources = call(admin, "DescribeAcls", 3, **EVERY_ACL | selection)["resources"]
    return sorted((resource["resource_name"], one["operation"]) for resource in resources for one in resource["acls"])


def delete(admin: Connection, **selection) -> list[int]:
    [result] = call(admin, "DeleteAcls", 3, filters=[EVERY_ACL | selection])["filter_results"]
    assert result["error_code"] == 0
    return [one["error_code"] for one in result["matching_acls"]]


def test_without_authentication_security_is_disabled(kafka):
    with Connection(kafka.bootstrap) as connection:
        for name in ("CreateAcls", "DescribeAcls", "DeleteAcls"):
            assert error_codes(
                call(connection, name, 3, **EVERY_ACL, creations=[acl("ada", READ)], filters=[EVERY_ACL])
            ) == {SECURITY_DISABLED}


def test_acls_are_rules_and_removing_the_last_leaves_no_access(secured, connect):  # noqa: F811
    admin, ada = connect(), connect("ada")
    create_topic(admin)
    assert delete(admin, principal_filter=b"User:ada") == []
    assert not produce(ada, b"")
    assert (
        add(
            admin,
            *(acl("ada", operation, pattern=PREFIXED) for operation in (READ, WRITE, WRITE)),
            acl("*", DESCRIBE, b"*"),
        )
        == [0] * 4
    )
    assert secured.get("/api/v1/access/rules/ada").json()["grants"] == [{"queue": "t*", "ops": ["fetch", "produce"]}]
    assert listed(admin, resource_name_filter=b"t2", pattern_type_filter=MATCH) == [
        (b"*", DESCRIBE),
        (b"t", READ),
        (b"t", WRITE),
    ]
    assert (
        listed(admin, resource_name_filter=b"t2")
        == listed(admin, host_filter=b"10.0.0.1")
        == listed(admin, permission_type=2)
        == []
    )
    assert delete(admin, operation=READ) == [0]
    assert not produce(ada, b"")
    assert delete(admin) == [0, 0]
    assert produce(ada, b"") == {TOPIC_REFUSED}


def test_what_cannot_be_enforced_is_not_stored(secured, connect):  # noqa: F811
    # The last change would lock its sender out.
    changes = [
        dict(permission_type=2),
        dict(host=b"10.0.0.1"),
        dict(principal=b"Group:ops"),
        dict(principal=b"User:"),
        dict(resource_type=6),
        dict(resource_type=ON_CLUSTER, operation=ALTER),
        dict(operation=IDEMPOTENT_WRITE),
        dict(resource_pattern_type=MATCH),
        dict(resource_name=b"t*"),
        dict(resource_name=b"{sub}"),
        dict(resource_name=b"t" * 256),
        dict(resource_name=b"", resource_pattern_type=PREFIXED),
        dict(principal=b"User:root"),
    ]
    assert add(connect(), *(acl("ada", READ) | change for change in changes)) == [INVALID_REQUEST] * len(changes)
    assert secured.get("/api/v1/access/rules").json()["subjects"] == []


def test_a_grant_that_amounts_to_several_acls_goes_only_with_all_of_them(secured, connect):  # noqa: F811
    admin, unlisted = connect(), [{"queue": "t", "partition": "p", "ops": ["produce"]}, {"kv": "t", "ops": ["write"]}]
    set_rules(
        secured, "ada", [{"queue": "t", "group": "g", "ops": ["consume"]}, {"queue": "t", "ops": ["fetch"]}, *unlisted]
    )
    assert delete(admin, resource_type_filter=ON_TOPIC) == [INVALID_REQUEST]
    assert listed(admin) == [(b"g", READ), (b"t", READ)]
    assert delete(admin) == [0, 0]
    assert secured.get("/api/v1/access/rules/ada").json()["grants"] == unlisted


# ---- the same ACLs on Apache Kafka ----

OPERATIONS = {
    ON_TOPIC: [ALL, READ, WRITE, CREATE, DELETE, ALTER, DESCRIBE, DESCRIBE_CONFIGS, ALTER_CONFIGS],
    ON_GROUP: [READ, DELETE, DESCRIBE, DESCRIBE_CONFIGS, ALTER_CONFIGS],
    ON_ID: [WRITE, DESCRIBE],
    ON_CLUSTER: [CREATE, ALTER, DESCRIBE, DESCRIBE_CONFIGS, ALTER_CONFIGS, IDEMPOTENT_WRITE],
}
# Each has one operation, or none, on one kind of resource. Unless that is the cluster, it has all on
# the other two kinds.
PROBES = {
    f"probe-{kind}-{operation}": (kind, operation)
    for kind, operations in OPERATIONS.items()
    for operation in [None, *operations]
}
CLIENTS = ["writer", "reader", "groupless", "stranger", "former"]
PASSWORDS = {
    user: token(role="read-write" if user in CLIENTS else "admin", sub=user) for user in ["root", *PROBES, *CLIENTS]
}


@pytest.fixture(scope="module")
def apache(tmp_path_factory):
    login = "org.apache.kafka.common.security.plain.PlainLoginModule required"
    users = " ".join(f'user_{user}="{password}"' for user, password in PASSWORDS.items())
    with apache_kafka(
        tmp_path_factory.mktemp("kafka"),
        {
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users": "User:root;User:ANONYMOUS",
            "listener.security.protocol.map": "PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
            "inter.broker.listener.name": "PLAINTEXT",
            "sasl.enabled.mechanisms": "PLAIN",
            "sasl.mechanism.inter.broker.protocol": "PLAIN",
            "listener.name.plaintext.plain.sasl.jaas.config": (
                f'{login} username="root" password="{PASSWORDS["root"]}" {users};'
            ),
        },
    ) as address:
        yield address


@pytest.fixture
def servers(apache, make_broker) -> list[str]:
    return [apache, bootstrap_of(make_broker(**kafka_env(**HMAC_SETTINGS, QUEEN_ACCESS_DEFAULT="nothing")).start())]


def as_user(server: str, user: str) -> Kafka:
    return Kafka(
        server,
        options={
            "security.protocol": "SASL_PLAINTEXT",
            "sasl.mechanism": "PLAIN",
            "sasl.username": user,
            "sasl.password": PASSWORDS[user],
        },
    )


class Unprepared(State):
    """Names a member, a producer and a delivery that do not exist. Both servers authorize before
    they look for those."""

    CONSTANTS = State.CONSTANTS | dict(
        records=batch(record(), attributes=16, producer=(1, 0, 0)),
        share_session_epoch=1,
        validate_only=True,
        include_topic_authorized_operations=True,
        include_cluster_authorized_operations=True,
        batch_size=1,
    )
    member, producer, delivery = (b"A" * 21 + b"Q", 1), dict(producer_id=1, producer_epoch=0), 0

    def __init__(self, api: str, topic_id: bytes, name: str):
        self.api, self.topic_id, self.id = api, topic_id, name.encode()


def refusals_by_api(server: str) -> dict:
    def topic_id() -> bytes | None:
        create_topic(admin)
        [topic] = call(admin, "Metadata", 12, topics=[dict(name=TOPIC)], allow_auto_topic_creation=False)["topics"]
        return None if error_codes(topic) or topic["topic_id"] in deleted else topic["topic_id"]

    def probe(name: str, version: int, variant=None, /, **request) -> dict:
        response = call(connection, name, version, **request)
        assert response is not None, (user, name, version)
        operations = [
            value
            for field, value in leaves(response)
            if field.endswith("_authorized_operations") and not error_codes(response)
        ]
        found[user, name, version, variant] = error_codes(response) & set(REFUSALS), operations
        return response

    found, deleted = {}, set()
    with log_in(server, PASSWORDS["root"], "root") as admin:
        wait_until(
            lambda: (
                not any(error_codes(call(admin, "FindCoordinator", 3, key=b"any", key_type=kind)) for kind in (0, 1))
            )
        )
        for user, (kind, operation) in PROBES.items():
            acls = [
                acl(user, READ, b"unused"),
                *(
                    acl(user, ALL, b"*", other)
                    for other in (ON_TOPIC, ON_GROUP, ON_ID)
                    if kind not in (other, ON_CLUSTER)
                ),
            ]
            acls += [acl(user, operation, b"kafka-cluster" if kind == ON_CLUSTER else b"*", kind)] * bool(operation)
            assert not any(add(admin, *acls))
            wait_until(lambda: len(listed(admin, principal_filter=acls[0]["principal"])) == len(acls))
            current = wait_until(topic_id)
            with log_in(server, PASSWORDS[user], user) as connection:
                # Kafka refuses DescribeLogDirs 1 with an empty response, and Queen with an error.
                for layout in (one for one in LAYOUTS if (one.api.name, one.version) != ("DescribeLogDirs", 1)):
                    name, group = layout.api.name, f"{user}-{layout.api.name}-{layout.version}"
                    request = Unprepared(name, current, group).request(layout, layout.api.request) | dict(
                        forgotten_topics_data=[]
                    )
                    if name == "OffsetDelete":  # these look for the group or the session first
                        call(admin, "OffsetCommit", 2, group_id=request["group_id"], topics=request["topics"])
                    if name == "DeleteShareGroupOffsets":
                        call(
                            admin,
                            "AlterShareGroupOffsets",
                            0,
                            group_id=request["group_id"],
                            topics=[dict(topic_name=TOPIC, partitions=[{}])],
                        )
                    if "share_session_epoch" in request:
                        call(connection, "ShareFetch", 1, **request | dict(share_session_epoch=0, topics=[]))
                    if name in ("DeleteTopics", "Metadata") and "topic_id" in request.get("topics", [{}])[0]:
                        del request["topics"][0]["name"]
                    if not error_codes(probe(name, layout.version, **request)) and name == "DeleteTopics":
                        deleted.add(current)
                        current = wait_until(topic_id)
                probe("InitProducerId", 4, "plain")
                probe("FindCoordinator", 4, "transaction", key_type=1, coordinator_keys=[b"any"])
                probe("DeleteTopics", 1, "missing", topic_names=[b"missing"], timeout_ms=60_000)
                probe("Metadata", 7, "creation", topics=[dict(name=user.encode())])
                for resource_type in (4, 32):
                    for name in ("DescribeConfigs", "IncrementalAlterConfigs"):
                        probe(
                            name,
                            1,
                            resource_type,
                            resources=[dict(resource_type=resource_type, resource_name=b"1")],
                            validate_only=True,
                        )
    return found


@pytest.mark.full
def test_every_api_needs_the_operations_that_it_needs_in_kafka(servers):
    expected, found = map(refusals_by_api, servers)
    assert set().union(*(codes for codes, _ in expected.values())) == set(REFUSALS)
    assert [(case, expected[case], found[case]) for case in expected if found[case] != expected[case]] == []


def librdkafka_errors(client: Kafka) -> list[str]:
    def send(topic: str):
        [result] = client.produce(topic, [{"value": "1"}])
        return result if isinstance(result, str) else None

    def consume(group: str, protocol: str):
        with client.consumer({"group.id": group, "group.protocol": protocol}) as consumer:
            consumer.subscribe(["orders"])
            error = poll(consumer, 1)[0].error()
            return error and error.name()

    def wait(futures: dict):
        for future in futures.values():
            future.result(60)

    admin, errors = AdminClient(client.options), []
    attempts = [
        lambda: send("orders"),
        lambda: send("secret"),
        lambda: Producer({**client.options, "transactional.id": "tx"}).init_transactions(60),
        lambda: wait(admin.create_topics([NewTopic("new")])),
        lambda: wait(admin.describe_configs([ConfigResource("topic", "orders")])),
        lambda: ",".join(admin.list_topics(timeout=60).topics),
    ]
    if client.options["sasl.username"] in ("reader", "groupless"):  # the others would get two errors, in either order
        attempts += [lambda: consume("billing-a", "classic"), lambda: consume("billing-b", "consumer")]
    for attempt in attempts:
        try:
            errors.append(attempt())
        except KafkaException as raised:
            errors.append(raised.args[0].name())
    return errors


@pytest.mark.full
def test_kafka_acls_and_the_clients_get_the_errors_of_kafka(servers, work):
    def observe(server: str) -> dict:
        root = as_user(server, "root")
        for topic in ("orders", "secret"):
            assert root.produce(root.topic(name=topic), [{"value": "1"}]) == [0]
        logins = [f"{user}={PASSWORDS[user]}" for user in ["root", *CLIENTS]]
        output = subprocess.check_output(
            java(pathlib.Path(__file__).parent / "java/Acls.java", server, *logins), text=True, timeout=240, cwd=work
        )
        return {
            "java": sorted(map(str.strip, output.splitlines())),
            **{user: librdkafka_errors(as_user(server, user)) for user in CLIENTS},
        }

    expected, found = map(observe, servers)
    assert found == expected
    assert found["former"] == found["stranger"]
    assert found["former"][0] == "TOPIC_AUTHORIZATION_FAILED"
    assert {
        "writer transaction: ok",
        "reader consumer: ok",
        "groupless classic: GroupAuthorizationException",
        "former send: TopicAuthorizationException",
    } <= set(found["java"])
