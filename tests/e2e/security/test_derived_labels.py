"""A queue gets a label from its name only if the caller that creates it may give that label."""

import contextlib
import uuid

import pytest

from cluster import Cluster
from harness import Broker
from kafka_support import bootstrap_of, kafka_env
from schemas import call, error_codes
from test_kafka_grants import log_in
from tokens import HMAC_SETTINGS, token
from twin_calls import Caller
from waiting import wait_until

pytestmark = pytest.mark.xdist_group("derived-labels")

ADMIN = token(role="admin", sub="root")


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    settings = kafka_env(**HMAC_SETTINGS)
    with contextlib.closing(Broker(tmp_path_factory.mktemp("labels") / "data", **settings)) as broker:
        yield broker.start()


@pytest.fixture
def admin(node) -> Caller:
    return Caller(node.port, ADMIN)


@pytest.fixture
def shop() -> str:
    return "shop" + uuid.uuid4().hex[:8]


def token_with(*grants: dict, subject: str = "eve") -> str:
    return token(role="admin", sub=subject, grants=grants)


def on(pattern: str, op: str = "produce") -> dict:
    return {"queue": pattern, "ops": [op]}


def push(caller: Caller, queue: str) -> None:
    caller.ok("push", {"items": [{"queue": queue, "payload": queue}]})


def labels_of(admin: Caller, queue: str) -> tuple[str | None, str | None]:
    described = admin.ok(f"resources/queues/{queue}")
    return described["namespace"] or None, described["task"] or None


def test_a_prefix_does_not_reach_the_workers_of_a_task(node, admin):
    push(Caller(node.port, token_with(on("a.*"))), "a.invoices")
    push(admin, "b.invoices")
    assert [message["data"] for message in admin.ok("pop?task=invoices&batch=10")["messages"]] == ["b.invoices"]
    assert [message["data"] for message in admin.ok("pop?namespace=a")["messages"]] == ["a.invoices"]


@pytest.mark.parametrize(
    "pattern, has_namespace, has_task",
    [
        ("{shop}*", False, False),
        ("{shop}.*", True, False),
        ("{sub}.*", False, False),
        ("{sub}.billing.eu", False, True),
        ("{shop}.bill*", True, False),
        ("{shop}.billing.*", True, True),
        ("{shop}.billing.eu", True, True),
        ("*", True, True),
    ],
)
def test_a_queue_gets_the_labels_that_the_grant_spells_out(node, admin, shop, pattern, has_namespace, has_task):
    push(Caller(node.port, token_with(on(pattern.replace("{shop}", shop)), subject=shop)), f"{shop}.billing.eu")
    assert labels_of(admin, f"{shop}.billing.eu") == (shop if has_namespace else None, "billing" if has_task else None)


@pytest.mark.parametrize("subject", ["billing", "billing.eu"])
def test_a_subject_does_not_choose_the_task(node, admin, shop, subject):
    push(Caller(node.port, token_with(on(shop + ".{sub}"), subject=subject)), f"{shop}.{subject}")
    assert labels_of(admin, f"{shop}.{subject}") == (shop, None)


def test_a_grant_on_the_label_gives_it(node, admin, shop):
    push(Caller(node.port, token_with(on(f"{shop}.*"), {"task": "billing", "ops": ["manage"]})), f"{shop}.billing")
    assert labels_of(admin, f"{shop}.billing") == (shop, "billing")


def test_every_source_of_grants_must_allow_the_label(node, admin, shop):
    admin.ok(f"access/rules/{shop}", {"grants": [on(f"{shop}.*")]}, "PUT")
    push(Caller(node.port, token_with(on(f"{shop}.billing"), subject=shop)), f"{shop}.billing")
    assert labels_of(admin, f"{shop}.billing") == (shop, None)


def create_by(route: str, node, credential: str, shop: str) -> None:
    caller, queue = Caller(node.port, credential), f"{shop}.billing"
    item = {"queue": queue, "payload": 1}
    timer = {"op": "schedule", "queue": queue, "timerKey": "k", "delayMs": 0, "txn": "x", "payload": "MTEx"}
    if route == "large push":
        caller.ok(
            "push",
            {"items": [{"queue": f"{shop}.own", "partition": str(n), "payload": 1} for n in range(5000)] + [item]},
        )
    elif route == "transaction":
        caller.ok("transaction", {"operations": [{"type": "push", **item}]})
    elif route == "timer":
        caller.ok("timers", [timer])
    elif route == "timer in a transaction":
        caller.ok("transaction", {"timers": [timer]})
    elif route == "pop":
        assert caller.call(f"pop/queue/{queue}").status == 204
    elif route == "topic":
        with log_in(bootstrap_of(node), credential) as connection:
            topic = dict(name=queue.encode(), num_partitions=1, replication_factor=-1)
            assert not error_codes(call(connection, "CreateTopics", 2, topics=[topic]))
    else:
        caller.ok("push", {"items": [{"queue": f"{shop}.own", "payload": 1, "transactionId": "t"}]})
        partition_id = caller.ok(f"pop/queue/{shop}.own")["partitionId"]
        caller.ok("ack", {"partitionId": partition_id, "transactionId": "t", "status": "dlq"})
        if route == "replay":
            caller.ok(f"messages/{partition_id}/t/retry", {"queue": queue})
        else:
            query = caller.ok("/streams/v1/queries", {"name": shop, "source_queue": f"{shop}.own", "config_hash": "k"})
            caller.ok(
                "/streams/v1/cycle", {"query_id": query["query_id"], "partition_id": partition_id, "push_items": [item]}
            )


@pytest.mark.parametrize(
    "route", ["large push", "transaction", "timer", "timer in a transaction", "pop", "topic", "replay", "cycle"]
)
def test_no_way_of_creating_a_queue_gives_it_a_foreign_task(node, admin, shop, route):
    create_by(route, node, token_with(on(f"{shop}.*", "all"), {"timers": f"{shop}.*", "ops": ["write"]}), shop)
    wait_until(lambda: admin.call(f"resources/queues/{shop}.billing").succeeded)
    assert labels_of(admin, f"{shop}.billing") == (shop, None)


@pytest.mark.parametrize("then_by_admin", [False, True])
def test_a_timer_gives_a_deleted_queue_no_label_that_it_lacked(make_broker, clock, then_by_admin):
    node = make_broker(**HMAC_SETTINGS).start()
    admin = Caller(node.port, ADMIN)
    eve = Caller(node.port, token_with(on("a.*", "all"), {"timers": "a.*", "ops": ["write"]}))
    timer = {"op": "schedule", "queue": "a.billing", "timerKey": "k", "delayMs": 100_000, "txn": "x", "payload": "MTEx"}
    eve.ok("timers", [timer])
    eve.ok("resources/queues/a.billing", None, "DELETE")
    if then_by_admin:
        admin.ok("timers", [timer])

    clock.advance(101)

    wait_until(lambda: admin.call("resources/queues/a.billing").succeeded)
    assert labels_of(admin, "a.billing") == ("a", "billing" if then_by_admin else None)


def test_a_follower_forwards_which_labels_are_withheld(work):
    with contextlib.closing(Cluster(work)) as cluster:
        for member in cluster:
            member.settings |= HMAC_SETTINGS
            member.session.headers["Authorization"] = f"Bearer {ADMIN}"
        leader = cluster.start().leader()
        follower = next(member for member in cluster if member is not leader)
        push(Caller(follower.port, token_with(on("a.*"))), "a.billing")
        assert labels_of(Caller(leader.port, ADMIN), "a.billing") == ("a", None)
