"""An option or field has its effect, or gets an error or a warning that names it."""

import time

import pytest

from api_errors import status_and_code
from queue_ops import configure, ids_of, push_id_objects
from waiting import wait_until


def test_an_unknown_ack_status_is_rejected_on_every_route_and_changes_nothing(broker):
    push_id_objects(broker, "q", "a", partition=None)
    popped = broker.pop("q")
    ack = {
        "status": "failure",
        **{key: popped["messages"][0][key] for key in ("transactionId", "partitionId", "leaseId")},
    }
    for path, body in {
        "/api/v1/ack": ack,
        "/api/v1/ack/batch": {"acknowledgments": [{**ack, "status": "completed"}, ack]},
        "/api/v1/transaction": {"operations": [{"type": "ack", **ack}]},
        "/api/v1/ephemeral/ack": {"queue": "q", "acks": [{"id": "1", "status": "failure"}]},
        "/streams/v1/cycle": {"query_id": ack["leaseId"], "partition_id": ack["partitionId"], "ack": ack},
    }.items():
        response = broker.post(path, body)
        assert response.status_code == 400, path
        assert "status 'failure'" in response.text, path
    broker.ack_all(popped, status="retry")
    assert ids_of(broker.pop("q")) == ["a"]


def test_retry_delay_holds_a_failed_message_across_a_restart(broker):
    configure(broker, "q", retryDelay=3000)
    push_id_objects(broker, "q", "a", partition=None)
    popped, failed_at = broker.pop("q"), time.monotonic()
    broker.ack_all(popped, status="failed")
    broker.kill9()
    assert ids_of(broker.start().pop("q", wait="true", timeout=30000)) == ["a"]
    assert time.monotonic() - failed_at >= 3


def test_a_window_ends_although_pushes_continue(broker, clock):
    configure(broker, "q", windowBuffer=2)

    def push_and_pop():
        clock.advance(0.5)
        broker.push([{"queue": "q", "payload": 1}])
        return broker.pop("q")

    assert next(popped for _ in range(20) if (popped := push_and_pop()))["messages"][0]["offset"] == 0


def test_max_deliveries_dead_letters_the_message_that_kills_its_worker_and_no_other(broker, clock):
    configure(broker, "q", maxDeliveries=3)
    push_id_objects(broker, "q", "a", "poison", "c", partition=None)
    for expected in (["a", "poison", "c"], ["a"], ["poison"], ["poison"], ["c"]):
        if expected == ["c"]:
            broker.kill9()
            broker.start()
        clock.advance(1.1)
        popped = broker.pop("q", wait="true", timeout=30000, leaseSeconds=1 if "poison" in expected else 60)
        assert ids_of(popped) == expected
        if "poison" not in expected:
            assert broker.ack_all(popped)[0]["success"]
    [dead_letter] = broker.get("/api/v1/dlq", queue="q").json()["messages"]
    assert dead_letter["data"] == {"id": "poison"}
    assert "maxDeliveries" in dead_letter["errorMessage"]
    assert broker.pop("q") is None


def test_repeated_expiry_is_logged_and_counted_without_max_deliveries(broker):
    push_id_objects(broker, "q", "a", "b", partition=None)
    for _ in range(3):
        assert ids_of(
            broker.pop("q", wait="true", timeout=30000, leaseSeconds=1, consumerGroup="g", subscriptionMode="all")
        ) == ["a", "b"]
    assert 'queen_repeated_lease_expiries_total{queue="q",group="g"} 1' in broker.get("/metrics/prometheus").text
    wait_until(lambda: "lease_expired_repeatedly" in broker.log())


@pytest.mark.full
def test_the_default_tenant_has_no_rate_limit_by_default(broker):
    put = [{"op": "put", "ns": "n", "key": "k", "value": 1, "forever": True}]
    assert {broker.post("/api/v1/kv", put).status_code for _ in range(1500)} == {200}
    for n in range(3):
        assert (
            broker.post("/api/v1/ephemeral/push", {"queue": f"e{n}", "messages": [{"payload": 1}] * 10_000}).status_code
            == 201
        )


@pytest.mark.parametrize("metadata", ["m", ""])
def test_a_position_at_offset_zero_reads_back(broker, metadata):
    push_id_objects(broker, "q", "a", partition=None)
    position = {"queue": "q", "consumerGroup": "g", "offset": 0, "metadata": metadata}
    assert broker.post("/api/v1/transaction", {"positions": [position]}).json()["success"]
    [read] = broker.post(
        "/api/v1/consumer-groups/positions", {"consumerGroup": "g", "entries": [{"queue": "q"}]}
    ).json()["entries"]
    assert read["offset"] == 0
    assert read.get("metadata") == metadata


def test_conflation_without_a_group_has_an_error_code(broker):
    response = broker.get("/api/v1/pop/queue/q", conflation="true")
    assert status_and_code(response) == (400, "bad_request")


def test_an_unreadable_subscription_time_does_not_register_the_group_at_the_end(broker):
    push_id_objects(broker, "q", "a", partition=None)
    response = broker.get("/api/v1/pop/queue/q", consumerGroup="g", subscriptionFrom="1 Jan 2020")
    assert response.status_code == 400
    assert "subscriptionFrom" in response.text
    assert ids_of(broker.pop("q", consumerGroup="g", subscriptionFrom="2020-01-01T00:00:00Z")) == ["a"]


def test_configure_names_the_fields_that_have_no_effect(broker):
    assert "warnings" not in configure(broker, "q", leaseTime=5, priority=1, maxSize=1)
    ttl, wait = configure(broker, "q", ttl=60, minPopWaitTime=5)["warnings"]
    assert "use retentionSeconds" in ttl
    assert "use windowBuffer" in wait
    response = broker.post(
        "/api/v1/configure", {"queue": "q", "owner": "sales", "options": {"colour": 5, "ttl": 60}}
    ).json()
    assert [warning.split("'")[1] for warning in response["warnings"]] == ["owner", "colour", "ttl"]


@pytest.mark.single_node("a cluster node has another remedy")
def test_a_boot_error_names_the_damaged_table_and_a_remedy_that_works(broker):
    broker.post("/api/v1/kv", [{"op": "put", "ns": "n", "key": "k", "value": "needle", "forever": True}])
    broker.terminate()
    path = broker.directory / "store/data.mdb"
    data = bytearray(path.read_bytes())
    page = data.rindex(b"needle") // 4096 * 4096
    data[page : page + 4096] = bytes(4096)
    path.write_bytes(data)
    assert broker.spawn().wait_exit() == 1
    log = broker.log()
    assert "in table kv" in log
    assert "store/data.mdb, move that file away" in log
    path.unlink()
    assert broker.start().get("/api/v1/kv/n/k").json()["value"] == "needle"
