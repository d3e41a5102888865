"""In-memory queues, over HTTP and with the published client."""

import asyncio
import json
import os
import pathlib
import resource
import shutil
import socket
import tempfile
import threading
import time

import pytest
import queen as published
import requests

from api_errors import status_and_code
from harness import Broker
from memory import cpu_seconds
from queue_ops import payloads_of
from requirements import require
from waiting import async_wait_until, wait_until

E = "/api/v1/ephemeral"
PARKED = 2000


@pytest.fixture(scope="module")
def shared():
    directory = pathlib.Path(tempfile.mkdtemp(prefix="queen-ephemeral-"))
    broker = Broker(directory / "data").start()
    yield broker
    broker.close()
    shutil.rmtree(directory, ignore_errors=True)


@pytest.fixture
def make():
    directory = pathlib.Path(tempfile.mkdtemp(prefix="queen-ephemeral-"))
    made = []

    def start(**settings):
        made.append(Broker(directory / f"data{len(made)}", **settings).start())
        return made[-1]

    yield start
    for broker in made:
        broker.close()
    shutil.rmtree(directory, ignore_errors=True)


@pytest.fixture
def queue(request):
    return f"q-{request.node.name[:60]}-{os.getpid()}"


def push_ephemeral(broker, queue, *payloads, status=201, **more):
    response = broker.post(f"{E}/push", {"queue": queue, "messages": [{"payload": p} for p in payloads], **more})
    assert response.status_code == status, response.text
    return response.json()


def pop_ephemeral(broker, queue, **params):
    response = requests.get(broker.url(f"{E}/pop"), params={"queue": queue, **params}, timeout=90)
    assert response.status_code == 200, response.text
    return response.json()["messages"]


def ack_ephemeral(broker, queue, messages, status=None, group=None):
    acks = [{"id": m["id"], **({"status": status} if status else {})} for m in messages]
    response = broker.post(f"{E}/ack", {"queue": queue, "acks": acks, **({"group": group} if group else {})})
    assert response.status_code == 200, response.text
    return [result["outcome"] for result in response.json()["results"]]


def configure_ephemeral(broker, queue, **options):
    response = broker.post(f"{E}/configure", {"queue": queue, "options": options})
    assert response.status_code == 201, response.text
    return response.json()


def listed(broker, queue):
    found = [row for row in broker.get(f"{E}/queues").json()["queues"] if row["queue"] == queue]
    return found[0] if found else None


def in_background(call):
    out = {}
    thread = threading.Thread(target=lambda: out.update(value=call()))
    thread.start()
    return thread, out


def wait_groups(broker, queue, count):
    """The first pop of a group creates the group, so this waits until those pops have arrived."""
    wait_until(
        lambda: broker.get(f"{E}/queues/{queue}/depth").json(), lambda depth: len(depth.get("groups", [])) == count
    )


def test_a_pop_creates_the_queue_and_returns_an_empty_list(shared, queue):
    response = shared.get(f"{E}/pop", queue=queue)
    assert response.status_code == 200
    assert response.json() == {"queue": queue, "messages": []}
    assert listed(shared, queue)["tier"] == "implicit"


def test_payloads_come_back_byte_for_byte(shared, queue):
    texts = ['{ "a" : 1.50 , "ü":"\\u00fc" }', "null", " 12 ", '"x"', "[1,  2]"]
    body = '{"queue":"%s","messages":[%s]}' % (queue, ",".join('{"payload":%s}' % text for text in texts))
    assert shared.post(f"{E}/push", body).json() == {"pushed": 5}
    raw = shared.get(f"{E}/pop", queue=queue, batch=9).content.decode()
    for text in texts:
        assert '"payload":' + text.strip() + "}" in raw
    assert json.loads(raw)["messages"][0]["partition"] == "Default"


def test_an_empty_push_is_a_noop(shared, queue):
    assert push_ephemeral(shared, queue) == {"pushed": 0}
    assert listed(shared, queue) is None


def test_groups_have_their_own_copy_and_workers_compete(shared, queue):
    push_ephemeral(shared, queue, 1, 2, 3)
    assert payloads_of(pop_ephemeral(shared, queue, group="a", batch=2)) == [1, 2]
    assert payloads_of(pop_ephemeral(shared, queue, group="a", batch=9)) == [3]
    assert payloads_of(pop_ephemeral(shared, queue, group="b", batch=9)) == [1, 2, 3]
    assert payloads_of(pop_ephemeral(shared, queue, batch=9)) == [1, 2, 3]


def test_memory_is_freed_when_every_group_passed(shared, queue):
    push_ephemeral(shared, queue, 1)
    a, b = pop_ephemeral(shared, queue, group="a"), pop_ephemeral(shared, queue, group="b")
    assert ack_ephemeral(shared, queue, a, group="a") == ["acked"]
    assert listed(shared, queue)["depth"] == 1
    assert ack_ephemeral(shared, queue, b, group="b") == ["acked"]
    assert listed(shared, queue)["depth"] == 0


def test_two_parked_groups_both_get_the_first_message(shared, queue):
    waits = [
        in_background(lambda g=g: pop_ephemeral(shared, queue, group=g, wait="true", timeout=20000)) for g in ("a", "b")
    ]
    wait_groups(shared, queue, 2)
    push_ephemeral(shared, queue, "first", partition="anywhere")
    for thread, out in waits:
        thread.join(20)
        assert payloads_of(out["value"]) == ["first"]


def test_request_and_reply_through_an_inbox(shared, queue):
    inbox = queue + "-inbox"
    thread, out = in_background(
        lambda: pop_ephemeral(shared, inbox, wait="true", timeout=20000, commitOnDelivery="true")
    )
    push_ephemeral(shared, queue, {"replyTo": inbox, "n": 20})
    request = pop_ephemeral(shared, queue, wait="true", timeout=20000)[0]
    push_ephemeral(shared, request["payload"]["replyTo"], request["payload"]["n"] + 1)
    assert ack_ephemeral(shared, queue, [request]) == ["acked"]
    thread.join(20)
    assert payloads_of(out["value"]) == [21]


def test_a_partition_can_be_named_and_all_are_served_by_name(shared, queue):
    push_ephemeral(shared, queue, "b", partition="b")
    push_ephemeral(shared, queue, "a", partition="a")
    assert payloads_of(pop_ephemeral(shared, queue, group="g", batch=9)) == ["a", "b"]
    assert payloads_of(pop_ephemeral(shared, queue, group="h", partition="b", batch=9)) == ["b"]


def test_a_nack_redelivers_immediately_until_attempts_run_out(shared, queue):
    configure_ephemeral(shared, queue, retryLimit=2)
    push_ephemeral(shared, queue, "x")
    first = pop_ephemeral(shared, queue)
    thread, out = in_background(lambda: pop_ephemeral(shared, queue, wait="true", timeout=20000))
    time.sleep(0.3)
    assert thread.is_alive(), "the message is leased, so the pop waits"
    assert ack_ephemeral(shared, queue, first, "failed") == ["redelivered"]
    thread.join(20)
    second = out["value"]
    assert second[0]["attempts"] == 2
    assert second[0]["id"] == first[0]["id"]
    assert ack_ephemeral(shared, queue, second, "failed") == ["acked"]
    assert listed(shared, queue)["drops"] == {"bounds": 0, "ttl": 0, "retry": 1}


def test_ack_status_values(shared, queue):
    push_ephemeral(shared, queue, *range(6))
    messages = pop_ephemeral(shared, queue, batch=6)
    words = ["completed", "success", "acked", "ok", "retry", "failed"]
    acks = [{"id": m["id"], "status": word, "error": {"any": 1}} for m, word in zip(messages, words)]
    response = shared.post(f"{E}/ack", {"queue": queue, "acks": acks}).json()["results"]
    assert [r["outcome"] for r in response] == ["acked"] * 4 + ["redelivered"] * 2
    assert ack_ephemeral(shared, queue, messages[:1]) == ["unknown"]
    assert ack_ephemeral(shared, queue, [{"id": "e:1:Default:0"}, {"id": "nonsense"}]) == ["stale", "stale"]


def test_an_expired_lease_is_redelivered(shared, queue):
    configure_ephemeral(shared, queue, leaseSeconds=1)
    push_ephemeral(shared, queue, "x")
    began = time.monotonic()
    assert pop_ephemeral(shared, queue)[0]["attempts"] == 1
    assert pop_ephemeral(shared, queue, wait="true", timeout=20000)[0]["attempts"] == 2
    assert time.monotonic() - began > 0.9


def test_commit_on_delivery_holds_no_lease(shared, queue):
    push_ephemeral(shared, queue, 1, 2)
    taken = pop_ephemeral(shared, queue, autoAck="true")
    assert listed(shared, queue)["depth"] == 1
    assert ack_ephemeral(shared, queue, taken) == ["unknown"]


def test_bounds_reject_or_drop_the_oldest(shared, queue):
    configure_ephemeral(shared, queue, maxLength=3)
    push_ephemeral(shared, queue, 1, 2)
    rejected = shared.post(f"{E}/push", {"queue": queue, "messages": [{"payload": 3}, {"payload": 4}]})
    assert status_and_code(rejected) == (429, "queue_full")
    assert listed(shared, queue)["depth"] == 2
    configure_ephemeral(shared, queue, maxLength=3, policy="dropOldest")
    pop_ephemeral(shared, queue, group="g")
    push_ephemeral(shared, queue, 3, 4, 5)
    assert payloads_of(pop_ephemeral(shared, queue, group="new", batch=9)) == [3, 4, 5]
    depth = shared.get(f"{E}/queues/{queue}/depth", group="g").json()
    assert [g for g in depth["groups"] if g["group"] == "g"] == [{"group": "g", "pending": 3, "skipped": 1}]


def test_ttl_drops_unread_messages(shared, queue):
    configure_ephemeral(shared, queue, ttlSeconds=1)
    push_ephemeral(shared, queue, "old")
    time.sleep(1.2)
    assert pop_ephemeral(shared, queue) == []
    assert listed(shared, queue)["drops"]["ttl"] == 1


@pytest.mark.serial
def test_the_window_batches_messages_for_a_waiting_pop(shared, queue):
    configure_ephemeral(shared, queue, windowBuffer={"ms": 500, "count": 3})
    thread, out = in_background(lambda: pop_ephemeral(shared, queue, batch=10, wait="true", timeout=20000))
    wait_groups(shared, queue, 1)
    push_ephemeral(shared, queue, 1)
    time.sleep(0.1)
    push_ephemeral(shared, queue, 2)
    thread.join(20)
    assert payloads_of(out["value"]) == [1, 2]
    push_ephemeral(shared, queue, 3)
    assert payloads_of(pop_ephemeral(shared, queue, batch=10)) == [3]


def test_configure_rejects_unknown_options(shared, queue):
    stored = configure_ephemeral(shared, queue, maxBytes=1 << 40, ttlSeconds=3)
    assert stored == {
        "queue": queue,
        "tier": "declared",
        "options": {
            "maxBytes": 1 << 40,
            "maxLength": 0,
            "policy": "reject",
            "ttlSeconds": 3,
            "leaseSeconds": 0,
            "retryLimit": 0,
            "windowBuffer": {"ms": 0, "count": 0},
        },
    }
    assert listed(shared, queue)["options"] == {
        "maxBytes": 16777216,
        "maxLength": 10000,
        "policy": "reject",
        "ttlSeconds": 3,
        "leaseSeconds": 30,
        "retryLimit": 5,
        "windowBuffer": {"ms": 0, "count": 0},
    }
    assert shared.post(f"{E}/configure", {"queue": queue}).status_code == 201
    for options in (
        {"maxByte": 1},
        {"maxBytes": -1},
        {"maxBytes": 1.5},
        {"maxBytes": "1"},
        {"maxBytes": None},
        {"policy": "x"},
        {"windowBuffer": 5},
        {"windowBuffer": {"s": 1}},
        {"windowBuffer": {"ms": -1}},
        [1],
        7,
    ):
        response = shared.post(f"{E}/configure", {"queue": queue, "options": options})
        assert status_and_code(response) == (400, "ephemeral_bad_request"), options
    assert shared.post(f"{E}/configure", {"queue": queue, "option": {}}).status_code == 400


def test_bad_input_is_400_and_changes_nothing(shared, queue):
    message = {"payload": 1}
    bodies = [
        b"",
        b"[]",
        b"{",
        {},
        {"queue": queue},
        {"queue": "", "messages": []},
        {"queue": 7, "messages": []},
        {"queue": "x" * 513, "messages": []},
        {"queue": "a\nb", "messages": []},
        {"queue": queue, "messages": {}},
        {"queue": queue, "messages": [1]},
        {"queue": queue, "messages": [{}]},
        {"queue": queue, "partition": "", "messages": [message]},
        {"queue": queue, "partition": 1, "messages": [message]},
        {"queue": queue, "messages": [message] * 10001},
    ]
    for body in bodies:
        response = shared.post(f"{E}/push", body)
        assert status_and_code(response) == (400, "ephemeral_bad_request"), body
    for params in (
        {},
        {"queue": ""},
        {"queue": queue, "batch": "x"},
        {"queue": queue, "wait": "maybe"},
        {"queue": queue, "partition": ""},
        {"queue": queue, "timeout": "1.5"},
        {"queue": "a\tb"},
    ):
        response = shared.get(f"{E}/pop", **params)
        assert status_and_code(response) == (400, "ephemeral_bad_request"), params
    for body in ({"queue": queue}, {"queue": queue, "acks": [{}]}, {"queue": queue, "acks": [{"id": 1}]}, {"acks": []}):
        assert shared.post(f"{E}/ack", body).status_code == 400, body
    assert shared.post(f"{E}/reset", {}).status_code == 400
    assert listed(shared, queue) is None


def test_reset_and_delete(shared, queue):
    push_ephemeral(shared, queue, 1, 2)
    taken = pop_ephemeral(shared, queue)
    assert shared.post(f"{E}/reset", {"queue": queue}).json() == {"queue": queue, "dropped": 2}
    assert shared.post(f"{E}/reset", {"queue": queue + "x"}).json() == {"queue": queue + "x", "dropped": 0}
    assert ack_ephemeral(shared, queue, taken) == ["unknown"]
    assert pop_ephemeral(shared, queue) == []

    def delete():
        return requests.delete(shared.url(f"{E}/queue/{queue}"), timeout=60).json()

    assert delete() == {"queue": queue, "deleted": True, "declared": False}
    assert delete() == {"queue": queue, "deleted": False, "declared": False}
    configure_ephemeral(shared, queue)
    assert delete() == {"queue": queue, "deleted": True, "declared": True}
    missing = shared.get(f"{E}/queues/{queue}/depth")
    assert status_and_code(missing) == (404, "ephemeral_queue_not_found")


def test_listing_and_depth_have_their_shapes(shared, queue):
    push_ephemeral(shared, queue, "ab", "c", partition="p1")
    push_ephemeral(shared, queue, "d", partition="p2")
    pop_ephemeral(shared, queue, group="g", partition="p1")
    row = listed(shared, queue)
    assert list(row) == ["queue", "tier", "depth", "bytes", "partitions", "groups", "drops", "options"]
    assert row["depth"] == 3
    assert row["bytes"] == 10
    assert row["partitions"] == 2
    assert row["groups"] == 1
    page = shared.get(f"{E}/queues").json()
    assert list(page) == ["queues", "count", "cellBytes"]
    assert page["count"] == len(page["queues"])
    assert page["cellBytes"] > 10
    assert shared.get(f"{E}/queues/{queue}/depth", group="g").json() == {
        "queue": queue,
        "group": "g",
        "tier": "implicit",
        "pending": 3,
        "partitionsPending": 2,
        "bytes": 10,
        "partitions": [{"partition": "p1", "pending": 2, "bytes": 7}, {"partition": "p2", "pending": 1, "bytes": 3}],
        "groups": [{"group": "g", "pending": 3, "skipped": 0}],
    }


def test_calls_between_nodes_are_rejected(shared):
    mark = {"x-queen-eph-fwd": "1"}
    for method, path in (("POST", "_adopt"), ("POST", "_leaving"), ("GET", "_ready")):
        response = requests.request(method, shared.url(f"{E}/{path}"), headers=mark, timeout=60)
        assert status_and_code(response) == (403, "ephemeral_peer_only")


def test_an_unused_implicit_queue_is_collected(make, queue):
    broker = make(QUEEN_EPHEMERAL_IMPLICIT_IDLE_S="1")
    configure_ephemeral(broker, queue + "-declared")
    push_ephemeral(broker, queue + "-full", 1)
    began = time.monotonic()
    pop_ephemeral(broker, queue)
    wait_until(lambda: broker.get(f"{E}/queues").json()["count"] < 3)
    assert time.monotonic() - began > 0.9
    assert [row["queue"] for row in broker.get(f"{E}/queues").json()["queues"]] == [
        queue + "-declared",
        queue + "-full",
    ]


def test_a_reader_that_is_away_misses_nothing_when_memory_is_short(make, queue):
    broker = make(QUEEN_EPHEMERAL_IMPLICIT_IDLE_S="1", QUEEN_EPHEMERAL_MAX_BYTES="100000")
    configure_ephemeral(broker, queue)
    push_ephemeral(broker, queue + "-ballast", "x" * 60_000)
    pop_ephemeral(broker, queue, partition="a", group="away")
    pop_ephemeral(broker, queue + "-later")
    wait_until(lambda: listed(broker, queue + "-later") is None)  # so the partition has been idle for as long

    push_ephemeral(broker, queue, 1, partition="a")
    pop_ephemeral(broker, queue, partition="a", group="other", commitOnDelivery="true")
    assert [message["payload"] for message in pop_ephemeral(broker, queue, partition="a", group="away")] == [1]


def test_the_cursors_that_all_queues_keep_leave_room_for_messages(make):
    broker = make(QUEEN_EPHEMERAL_MAX_BYTES="100000")
    for reply in range(50):
        for queue in "xy":
            refused = broker.get(f"{E}/pop", queue=queue, partition=f"reply-{reply}", group="client")
    assert status_and_code(refused) == (503, "ephemeral_unavailable")

    for queue in ("x", "other"):
        push_ephemeral(broker, queue, "x" * 20_000, partition="new")
        assert len(pop_ephemeral(broker, queue, partition="new", commitOnDelivery="true")) == 1
    push_ephemeral(broker, "y", 1, partition="reply-0")
    assert payloads_of(pop_ephemeral(broker, "y", partition="reply-0", group="client")) == [1]

    assert "delete their queue" in refused.json()["error"]
    assert broker.session.delete(broker.url(f"{E}/queue/x")).ok
    assert pop_ephemeral(broker, "y", partition="reply-49", group="client") == []


def test_replies_whose_readers_are_refused_leave_room_for_other_queues(make):
    broker = make(QUEEN_EPHEMERAL_MAX_BYTES="100000")
    for reply in range(100):
        broker.post(f"{E}/push", {"queue": "x", "partition": str(reply), "messages": [{"payload": 1}]})
        broker.get(f"{E}/pop", queue="x", partition=str(reply), group="client", commitOnDelivery="true")

    push_ephemeral(broker, "other", "x" * 10_000)


def test_a_restart_keeps_the_declaration_and_nothing_else(make, queue):
    broker = make()
    configure_ephemeral(broker, queue, maxLength=7)
    push_ephemeral(broker, queue, 1)
    taken = pop_ephemeral(broker, queue)
    push_ephemeral(broker, queue + "-implicit", 1)
    broker.kill9()
    broker.start()
    rows = broker.get(f"{E}/queues").json()["queues"]
    assert [(row["queue"], row["depth"], row["options"]["maxLength"]) for row in rows] == [(queue, 0, 7)]
    push_ephemeral(broker, queue, 2)
    assert ack_ephemeral(broker, queue, taken) == ["stale"]
    assert payloads_of(pop_ephemeral(broker, queue)) == [2]


def test_the_node_the_tenant_and_the_rate_have_limits(make, queue):
    broker = make(QUEEN_EPHEMERAL_MAX_BYTES="20000", QUEEN_EPHEMERAL_RATE="10", QUEEN_EPHEMERAL_BURST="20")
    push_ephemeral(broker, queue, *range(20))
    limited = broker.post(f"{E}/push", {"queue": queue, "messages": [{"payload": 0}] * 20})
    assert limited.status_code == 429
    assert limited.json()["code"] == "rate_limited"
    assert limited.headers["Retry-After"] == "2"
    quota = {"kind": "ephemeral", "maxBytes": 15000, "maxQueues": 1, "maxMessagesPerSecond": 1000000}
    assert broker.post("/api/v1/system/quota", quota).status_code == 200
    full = broker.post(f"{E}/push", {"queue": queue, "messages": [{"payload": "x" * 14990}]})
    assert status_and_code(full) == (403, "ephemeral_quota_exceeded")
    assert broker.post(f"{E}/configure", {"queue": "another"}).json()["code"] == "ephemeral_quota_exceeded"
    assert broker.get(f"{E}/pop", queue="another").json()["code"] == "ephemeral_quota_exceeded"
    assert broker.post("/api/v1/system/quota", {**quota, "maxBytes": 0, "maxQueues": 0}).status_code == 200
    full = broker.post(f"{E}/push", {"queue": queue, "messages": [{"payload": "x" * 19000}]})
    assert full.status_code == 503
    assert full.json()["code"] == "ephemeral_unavailable"
    assert full.headers["Retry-After"] == "1"
    assert broker.post("/api/v1/system/ephemeral", {"enabled": False}).status_code == 200
    for response in (
        broker.get(f"{E}/pop", queue=queue),
        broker.post(f"{E}/push", {"queue": queue, "messages": []}),
        broker.post(f"{E}/reset", {"queue": queue}),
        broker.post(f"{E}/configure", {"queue": queue}),
    ):
        assert response.status_code == 503
        assert response.json()["code"] == "ephemeral_disabled"
        assert response.headers["Retry-After"] == "1"
    assert broker.get(f"{E}/queues").status_code == 200


def test_a_tenant_needs_a_grant_when_the_tenant_header_is_enabled(make, queue):
    broker = make(QUEEN_TENANCY_HEADER="true", QUEEN_KV_TRUSTED_PROXY="true")
    tenant = {"x-queen-tenant": "01b7c0de-0001-7aaa-8bbb-00000000000a"}

    def send_pop():
        return requests.get(broker.url(f"{E}/pop"), params={"queue": queue}, headers=tenant, timeout=60)

    refused = send_pop()
    assert refused.status_code == 403
    assert refused.json()["code"] == "feature_gated"
    push_ephemeral(broker, queue, 1)
    grant = {"kind": "ephemeral", "tenant": tenant["x-queen-tenant"]}
    assert broker.post("/api/v1/resources/quota", grant).status_code == 200
    assert send_pop().json() == {"queue": queue, "messages": []}  # each tenant has its own queue


def test_a_client_that_leaves_takes_no_message(shared, queue):
    with socket.create_connection(("127.0.0.1", shared.port)) as gone:
        gone.sendall(f"GET {E}/pop?queue={queue}&wait=true&timeout=60000 HTTP/1.1\r\nHost: localhost\r\n\r\n".encode())
        wait_groups(shared, queue, 1)
        gone.shutdown(socket.SHUT_WR)
        gone.settimeout(30)
        while gone.recv(4096):  # until the broker has noticed and closed its end
            pass
    push_ephemeral(shared, queue, "x")
    assert payloads_of(pop_ephemeral(shared, queue)) == ["x"]


@pytest.mark.full
def test_two_thousand_parked_pops_each_get_their_message_and_leave_at_a_stop(make):
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    wanted = 2 * PARKED + 500
    require(hard == resource.RLIM_INFINITY or hard >= wanted, f"a limit of {wanted} open files")
    resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, wanted), hard))
    broker = make()

    async def send_pop(n):
        reader, writer = await asyncio.open_connection("127.0.0.1", broker.port)
        target = f"queue=inbox-{n}" if n % 2 == 0 else f"queue=shared&group=g{n % 10}"
        writer.write(
            (
                f"GET {E}/pop?{target}&wait=true&timeout=120000&commitOnDelivery=true HTTP/1.1\r\nHost: localhost\r\n"
                "\r\n"
            ).encode()
        )
        await writer.drain()
        return reader, writer

    async def messages_of(reader):
        head = await asyncio.wait_for(reader.readuntil(b"\r\n\r\n"), 60)
        length = next(
            int(line.split(b":")[1]) for line in head.split(b"\r\n") if line.lower().startswith(b"content-length:")
        )
        return json.loads(await asyncio.wait_for(reader.readexactly(length), 60))["messages"]

    async def run():
        waiting = []
        for start in range(0, PARKED, 100):
            if start == PARKED // 2:  # the first half gets the shared messages, so it must wait first
                await async_wait_until(lambda: not any(broker.unread_bytes_by_port().values()), interval=0.1)
            waiting += await asyncio.gather(*(send_pop(n) for n in range(start, start + 100)))
        await async_wait_until(lambda: broker.get(f"{E}/queues").json()["count"] == PARKED // 2 + 1, interval=0.2)
        before = cpu_seconds(broker.process.pid)
        await asyncio.sleep(3)
        idle = cpu_seconds(broker.process.pid) - before
        loop = asyncio.get_running_loop()
        for n in range(0, PARKED // 2, 2):
            await loop.run_in_executor(None, lambda: push_ephemeral(broker, f"inbox-{n}", n))
        for n in range(0, PARKED // 2, 2):
            assert payloads_of(await messages_of(waiting[n][0])) == [n]
        push_ephemeral(broker, "shared", *range(100))  # every group has its own copy of each
        got = {}
        for n in range(1, PARKED, 2):
            if (n // 10) < 100:
                (payload,) = payloads_of(await messages_of(waiting[n][0]))
                got.setdefault(n % 10, []).append(payload)
        assert {group: sorted(values) for group, values in got.items()} == {
            g: list(range(100)) for g in (1, 3, 5, 7, 9)
        }
        code = await loop.run_in_executor(None, broker.terminate)
        assert code == 0
        for n in range(PARKED // 2, PARKED, 2):
            assert await messages_of(waiting[n][0]) == []
        for _, writer in waiting:
            writer.close()
        return idle

    assert asyncio.run(run()) < 0.3  # CPU seconds used in 3 s


def test_calls_of_the_published_client(shared, queue):
    async def run():
        async with published.Queen(url=shared.url("")) as client:
            ephemeral = client.ephemeral
            await ephemeral.configure(queue, max_length=3, policy="dropOldest", window_buffer={"ms": 0, "count": 0})
            assert await ephemeral.push(queue, [{"n": 1}, {"n": 2}], partition="p") == {"pushed": 2}
            taken = (await ephemeral.pop(queue, group="g", batch=5))["messages"]
            assert [m["payload"] for m in taken] == [{"n": 1}, {"n": 2}]
            results = (await ephemeral.ack(queue, [taken[0], {"id": taken[1]["id"], "status": False}], group="g"))[
                "results"
            ]
            assert [r["outcome"] for r in results] == ["acked", "redelivered"]
            again = (await ephemeral.pop(queue, group="g", wait=True, timeout=5000, commit_on_delivery=True))[
                "messages"
            ]
            assert [(m["payload"], m["attempts"]) for m in again] == [({"n": 2}, 2)]
            assert (await ephemeral.pop(queue, group="g"))["messages"] == []
            await ephemeral.push(queue, [1, 2], buffered={"message_count": 10, "interval_millis": 60000})
            await ephemeral.flush(queue)
            assert (await ephemeral.depth(queue))["bytes"] == 2
            assert queue in [row["queue"] for row in (await ephemeral.queues())["queues"]]
            assert (await ephemeral.reset(queue))["dropped"] == 2
            assert (await ephemeral.delete(queue))["deleted"] is True
            with pytest.raises(published.EphemeralQueueNotFoundError):
                await ephemeral.depth(queue)

    asyncio.run(run())
