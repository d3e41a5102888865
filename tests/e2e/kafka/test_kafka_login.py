"""TLS, SASL, roles, tenants and quotas on the Kafka port."""

import re
import time
import uuid

import pytest
from confluent_kafka import ConsumerGroupTopicPartitions, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, NewPartitions

from certificates import Authority
from harness import ROOT
from kafka_support import Kafka, bootstrap_of, kafka_env, poll
from proxy import start_proxy
from tokens import HMAC_SETTINGS, bearer, token
from waiting import wait_until

ONE = [{"value": b"1"}]


def logged_in(broker, credential: str, user: str = "any") -> Kafka:
    tls = {"security.protocol": "SASL_SSL", "ssl.ca.location": str(broker.ca_file)} if broker.ca_file else {}
    return Kafka(
        bootstrap_of(broker),
        broker,
        {
            "security.protocol": "SASL_PLAINTEXT",
            "sasl.mechanism": "PLAIN",
            "sasl.username": user,
            "sasl.password": credential,
            **tls,
        },
    )


def first_error(options: dict):
    errors = []
    producer = Producer({**options, "error_cb": errors.append})
    producer.produce("any", b"1")
    return wait_until(lambda: producer.poll(0.05) and errors)[0]


def allowed_actions(server: Kafka, topic: str) -> set[str]:
    """The topic has a record."""

    def produce():
        [result] = server.produce(topic, ONE, {"enable.idempotence": False})
        return result if isinstance(result, str) else None

    def fetch():
        return server.read(topic, 1)[0].error()

    def join():
        with server.consumer() as consumer:
            consumer.subscribe([topic])
            return poll(consumer, 1)[0].error()

    def create():
        server.topic()

    def delete():
        admin = AdminClient(server.options)
        admin.delete_topics([topic])[topic].result(60)

    allowed = set()
    for action in (produce, fetch, join, create, delete):
        try:
            error = action()
        except KafkaException as raised:
            error = raised
        assert error is None or "AUTHORIZATION_FAILED" in str(error), action
        allowed |= set() if error else {action.__name__}
    return allowed


def test_a_token_over_tls_names_the_producer(make_broker, work):
    broker = make_broker(**kafka_env(**HMAC_SETTINGS)).with_tls(Authority(work / "ca").issue()).start()
    credential = token(role="read-write", sub="ada")
    server, large = logged_in(broker, credential), b"x" * 900_000
    assert server.produce("orders", [{"value": large}], {"enable.idempotence": True}) == [0]
    assert server.read("orders", 1)[0].value() == large
    broker.session.headers.update(bearer(credential))
    assert broker.pop("orders")["messages"][0]["producerSub"] == "ada"

    assert first_error(logged_in(broker, token(role="admin", exp=1)).options).name() == "_AUTHENTICATION"
    assert first_error({**server.options, "security.protocol": "SASL_PLAINTEXT"}).name() in (
        "_TRANSPORT",
        "_ALL_BROKERS_DOWN",
    )
    assert credential not in broker.log()


@pytest.mark.full
def test_oauthbearer_renews_its_login_on_the_same_connection(make_broker):
    broker = make_broker(**kafka_env(**HMAC_SETTINGS)).start()
    broker.session.headers.update(bearer(token(role="admin")))
    errors = []
    producer = Producer(
        {
            "bootstrap.servers": bootstrap_of(broker),
            "security.protocol": "SASL_PLAINTEXT",
            "sasl.mechanism": "OAUTHBEARER",
            "oauth_cb": lambda _: (token(role="write-only", exp=time.time() + 1), time.time() + 600),
            "error_cb": errors.append,
        }
    )

    def logins_after_a_record() -> str:
        producer.produce("orders", b"1", on_delivery=lambda error, _: error and errors.append(error))
        assert producer.flush(60) == 0
        return next(
            line
            for line in broker.get("/metrics/prometheus").text.splitlines()
            if 'requests_total{api="SaslAuthenticate"}' in line
        )

    first = logins_after_a_record()
    wait_until(lambda: logins_after_a_record() != first, interval=0.2)
    assert errors == []


def test_roles_allow_what_they_allow_over_http(make_broker):
    broker = make_broker(**kafka_env(**HMAC_SETTINGS)).start()
    assert logged_in(broker, token(role="write-only")).produce("orders", ONE, {"enable.idempotence": True}) == [0]
    reader = logged_in(broker, token(role="read-only"))
    assert Producer(reader.options).list_topics("other", 60).topics["other"].error.name() == "UNKNOWN_TOPIC_OR_PART"
    for role, actions in {
        "read-only": "fetch",
        "write-only": "produce",
        "read-write": "produce fetch join create",
        "admin": "produce fetch join create delete",
    }.items():
        assert allowed_actions(logged_in(broker, token(role=role, sub=role)), "orders") == set(actions.split()), role
    deletions = [line for line in broker.log().splitlines() if "audit: kafka_call" in line and "DeleteTopics" in line]
    assert len(deletions) == 4
    assert all(text in deletions[-1] for text in ("token:admin", "orders", "error_code=0"))


def test_a_token_without_a_role_cannot_log_in(make_broker):
    broker = make_broker(**kafka_env(**HMAC_SETTINGS)).start()
    with pytest.raises(KafkaException):
        AdminClient(logged_in(broker, token(sub="stranger")).options).list_topics(timeout=1)
    wait_until(lambda: re.search("login_failed.*the token has no role", broker.log()))


def test_the_user_names_the_tenant_unless_the_token_does(make_broker):
    broker = make_broker(
        **kafka_env(
            **HMAC_SETTINGS, JWT_TENANT_CLAIM="tenant", QUEEN_TENANCY_HEADER="true", QUEEN_KV_TRUSTED_PROXY="true"
        )
    ).start()
    one, other = str(uuid.uuid4()), str(uuid.uuid4())
    offsets = [
        logged_in(broker, token(role="admin", tenant=claim), user).produce("orders", ONE)[0]
        for claim, user in [(one, "any"), (one, other), ("*", one), ("*", other), ("*", "any")]
    ]
    assert offsets == [0, 1, 2, 0, 0]


@pytest.fixture
def proxy(make_broker):
    return start_proxy(make_broker(**kafka_env()), QUEEN_PROXY_ENFORCE="true", QUEEN_RAFT_GROUPS="2")


def new_tenant(proxy, slug: str, **limits):
    tenant = proxy.provision(slug, overrides={"max_req_per_sec": None, "max_msgs_per_sec": None, **limits})
    return tenant, logged_in(proxy.broker, tenant.key)


def test_an_api_key_reaches_only_its_tenant_and_its_scopes(proxy):
    (acme, as_acme), (_, as_other) = new_tenant(proxy, "acme"), new_tenant(proxy, "other")
    assert as_acme.produce("orders", ONE) == [0]
    assert len(acme.fetch_all("orders", "0")) == 1
    assert "orders" not in AdminClient(as_other.options).list_topics(timeout=60).topics
    for scope, actions in {"read": "", "produce": "produce", "consume": "fetch join", "admin": "create delete"}.items():
        assert allowed_actions(logged_in(proxy.broker, acme.with_new_key([scope]).key), "orders") == set(
            actions.split()
        ), scope


def test_the_credentials_that_the_guide_names_allow_the_calls_of_mirror_maker(make_broker, proxy):
    sentence = re.search("MirrorMaker needs .*", (ROOT / "docs/guides/moving-from-kafka.md").read_text())[0]
    role, *scopes = re.findall("`(.*?)`", sentence)
    broker = make_broker("tokens", **kafka_env(**HMAC_SETTINGS)).start()
    for server in (
        logged_in(broker, token(role=role)),
        logged_in(proxy.broker, new_tenant(proxy, "acme")[0].with_new_key(scopes).key),
    ):
        topic, admin = server.topic(), AdminClient(server.options)
        producer = Producer({**server.options, "transactional.id": "mirror"})
        producer.init_transactions(60)
        producer.begin_transaction()
        producer.produce(topic, b"1")
        producer.commit_transaction(60)
        config = ConfigResource(
            "topic",
            topic,
            incremental_configs=[ConfigEntry("retention.ms", "60000", incremental_operation=AlterConfigOpType.SET)],
        )
        offsets = [ConsumerGroupTopicPartitions("billing", [TopicPartition(topic, 0, 1)])]
        for call, argument in (
            (admin.create_partitions, [NewPartitions(topic, 2)]),
            (admin.incremental_alter_configs, [config]),
            (admin.describe_configs, [config]),
            (admin.alter_consumer_group_offsets, offsets),
            (admin.list_consumer_group_offsets, [ConsumerGroupTopicPartitions("billing")]),
            (admin.describe_consumer_groups, ["billing"]),
        ):
            [future] = call(argument).values()
            assert not any(one.error for one in getattr(future.result(60), "topic_partitions", ())), call
        assert topic in admin.list_topics(timeout=60).topics
        assert allowed_actions(server, topic) >= {"produce", "fetch", "join", "create"}


def test_revoking_a_key_ends_its_open_connections(proxy):
    (acme, server), errors = new_tenant(proxy, "acme"), []
    producer = Producer({**server.options, "error_cb": errors.append})
    producer.produce("orders", b"1")
    assert producer.flush(60) == 0
    proxy.cp_ok("DELETE", f"/keys/{acme.ids['key_id']}")
    producer.produce("orders", b"2")
    wait_until(lambda: producer.poll(0.05) and any(error.name() == "_AUTHENTICATION" for error in errors))
    assert len(acme.with_new_key().fetch_all("orders", "0")) == 1


def test_a_plan_rejects_what_is_too_large_and_delays_what_is_too_fast(proxy):
    _, server = new_tenant(proxy, "acme", max_queues=1, max_payload_bytes=100, max_msgs_per_sec=100, msgs_burst=10)
    topic = server.topic()
    with pytest.raises(KafkaException, match=r"POLICY_VIOLATION.*max_queues"):
        server.topic()
    assert server.produce(topic, [{"value": b"1" * 200}]) == ["MSG_SIZE_TOO_LARGE"]
    started = time.monotonic()
    assert server.produce(topic, ONE * 80, {"batch.num.messages": 10, "retries": 0}) == list(range(80))
    assert time.monotonic() - started > 0.5


def test_records_without_a_key_leave_half_of_the_partitions_of_a_plan_to_keys(proxy):
    _, server = new_tenant(proxy, "acme", max_partitions_per_queue=8, max_msgs_per_sec=1000, msgs_burst=1000)
    topic = server.topic(config={"queen.partitioning": "key"})
    # CreateTopics has reserved one more partition for a while.
    assert not any(
        isinstance(result, str)
        for result in server.produce(topic, ONE * 20 + [{"key": key, "value": "1"} for key in "abc"])
    )
    assert "POLICY_VIOLATION" in server.produce(topic, [{"key": key, "value": "1"} for key in "de"])


def test_a_topic_at_its_quota_of_partitions_puts_records_without_a_key_into_those_that_it_has(proxy):
    acme, server = new_tenant(proxy, "acme", max_partitions_per_queue=8, max_msgs_per_sec=1000, msgs_burst=1000)
    topic = server.topic(config={"queen.partitioning": "key"})
    assert not any(
        isinstance(result, str)
        for result in server.produce(topic, ONE + [{"key": key, "value": "1"} for key in "abcdef"])
    )
    assert not any(isinstance(result, str) for result in server.produce(topic, ONE * 20))
    assert sorted(len(acme.fetch_all(topic, f"queen-keyless:{number}")) for number in range(4)) == [0, 0, 0, 21]
