"""Dead letters over HTTP: list, purge, delete and replay."""

import asyncio
import json
import random
import threading
import time
import uuid

import pytest
import requests
from queen import Queen

from api_errors import status_and_code

NIL = "00000000-0000-0000-0000-000000000000"
OTHER = "018f2b3c-0000-7000-8000-0000000000aa"


def delete(broker, path: str, **kwargs) -> requests.Response:
    return broker.session.delete(broker.url(path), timeout=60, **kwargs)


def dead_letter_page(broker, **params) -> dict:
    response = broker.get("/api/v1/dlq", **params)
    assert response.status_code == 200, response.text
    return response.json()


def push_dead_letters(
    broker, queue: str, ids: list[str], group: str = "g", partition: str = "p", error: str = "offline"
) -> list[dict]:
    """Pushes messages and dead-letters each with its own ack call. Returns the popped messages."""
    broker.push([{"queue": queue, "partition": partition, "transactionId": i, "payload": {"id": i}} for i in ids])
    return pop_and_dead_letter(broker, queue, ids, group, partition, error)


def pop_and_dead_letter(
    broker, queue: str, ids: list[str], group: str, partition: str = "p", error: str = "offline"
) -> list[dict]:
    out = []
    for _ in ids:
        popped = broker.pop(queue, partition, batch=1, consumerGroup=group, subscriptionMode="all")["messages"][0]
        body = {
            "transactionId": popped["transactionId"],
            "partitionId": popped["partitionId"],
            "leaseId": popped["leaseId"],
            "consumerGroup": group,
            "status": "dlq",
            "error": error,
        }
        assert broker.post("/api/v1/ack", body).json()[0]["dlq"] is True
        out.append(popped)
    assert [m["transactionId"] for m in out] == ids
    return out


def test_a_dead_letter_row_describes_the_failure(broker):
    """Checks every field. The payload text is unchanged."""
    response = broker.post(
        "/api/v1/push",
        '{"items":[{"queue":"meters","partition":"unit-7","transactionId":"read-7","payload":{"kwh":12.50}}]}',
    )
    message_id = response.json()[0]["message_id"]
    popped = pop_and_dead_letter(broker, "meters", ["read-7"], "billing", "unit-7")[0]
    response = broker.get("/api/v1/dlq", queue="meters")
    row = response.json()["messages"][0]
    assert response.text.count('{"kwh":12.50}') == 2
    assert uuid.UUID(row.pop("id")).version == 7
    failed_at = row.pop("failedAt")
    assert len(failed_at) == 27
    assert failed_at == row.pop("createdAt")
    assert row == {
        "queue": "meters",
        "partition": "unit-7",
        "partitionId": popped["partitionId"],
        "consumerGroup": "billing",
        "offset": 0,
        "messageId": message_id,
        "transactionId": "read-7",
        "data": {"kwh": 12.5},
        "payload": {"kwh": 12.5},
        "errorMessage": "offline",
        "retryCount": 0,
    }
    assert response.json()["total"] == 1
    assert response.json()["pagination"] == {"limit": 100, "offset": 0}


def test_the_list_is_newest_first_filtered_and_paged(broker):
    push_dead_letters(broker, "a", ["1", "2", "3"])
    push_dead_letters(broker, "b", ["4"])
    pop_and_dead_letter(broker, "a", ["1"], "h")
    assert [m["transactionId"] for m in dead_letter_page(broker)["messages"]] == ["1", "4", "3", "2", "1"]
    assert [m["transactionId"] for m in dead_letter_page(broker, queue="a", consumerGroup="g")["messages"]] == [
        "3",
        "2",
        "1",
    ]
    page = dead_letter_page(broker, queue="a", limit=2, offset=1)
    assert [m["transactionId"] for m in page["messages"]] == ["3", "2"]
    assert page["total"] == 4
    assert page["pagination"] == {"limit": 2, "offset": 1}
    assert dead_letter_page(broker, queue="none") == {
        "messages": [],
        "total": 0,
        "pagination": {"limit": 100, "offset": 0},
    }
    # Values are clamped. Extra parameters and empty filters are ignored.
    assert dead_letter_page(broker, limit=0)["pagination"] == {"limit": 1, "offset": 0}
    assert dead_letter_page(broker, limit=9999)["pagination"] == {"limit": 1000, "offset": 0}
    assert (
        dead_letter_page(broker, **{"partition": "", "from": "", "to": "", "queue": "", "consumerGroup": ""})["total"]
        == 5
    )
    for bad in ({"limit": "x"}, {"offset": "1.5"}, {"to": "x"}):
        assert broker.get("/api/v1/dlq", **bad).status_code == 400


def test_a_purge_covers_a_queue_or_one_group(broker):
    """A purge returns the number removed, is idempotent and leaves the log unchanged."""
    push_dead_letters(broker, "a", ["1", "2"])
    pop_and_dead_letter(broker, "a", ["1", "2"], "h")
    push_dead_letters(broker, "b", ["3"])
    response = delete(broker, "/api/v1/dlq?queue=a&consumerGroup=h")
    assert response.status_code == 200
    assert response.json() == {"success": True, "queue": "a", "consumerGroup": "h", "deleted": 2}
    assert dead_letter_page(broker)["total"] == 3
    response = delete(broker, "/api/v1/dlq?queue=a")
    assert response.json() == {"success": True, "queue": "a", "consumerGroup": None, "deleted": 2}
    assert delete(broker, "/api/v1/dlq?queue=a").json()["deleted"] == 0
    assert [m["queue"] for m in dead_letter_page(broker)["messages"]] == ["b"]
    assert len(broker.fetch_all("a", "p")) == 2
    for path in ("/api/v1/dlq", "/api/v1/dlq?queue=", "/api/v1/dlq?consumerGroup=g"):
        response = delete(broker, path)
        assert response.status_code == 400
        body = response.json()
        assert body["success"] is False
        assert body["error"] == "queue is required"
        assert body["message"]
    assert delete(broker, "/api/v1/dlq?queue=%FF").status_code == 400


def test_a_purge_of_more_than_one_step(broker):
    """There are more dead letters than one entry can remove."""
    ids = [str(n) for n in range(1_500)]
    broker.push([{"queue": "a", "partition": "p", "transactionId": i, "payload": 1} for i in ids])
    popped = broker.pop("a", "p", batch=1_500, consumerGroup="g", subscriptionMode="all")
    broker.ack_all(popped, "g", "dlq")
    assert dead_letter_page(broker, queue="a", limit=1)["total"] == 1_500
    assert delete(broker, "/api/v1/dlq?queue=a").json()["deleted"] == 1_500
    assert dead_letter_page(broker)["total"] == 0


def test_a_message_is_deleted_from_the_dead_letters_only(broker):
    """Deletes the dead letters of every group. The partition is addressed by number or UUID."""
    popped = push_dead_letters(broker, "a", ["1", "2", "live/ü"][:2])
    pop_and_dead_letter(broker, "a", ["1"], "h")
    pid = popped[0]["partitionId"]
    response = delete(broker, f"/api/v1/messages/{pid}/1")
    assert response.status_code == 200
    assert response.json() == {"success": True, "partitionId": pid, "transactionId": "1", "deleted": 2}
    changed = broker.post("/api/v1/partitions/changed", {"entries": [{"queue": "a"}]}).json()
    by_uuid = changed["entries"][0]["partitions"][0]["id"]
    assert delete(broker, f"/api/v1/messages/{by_uuid}/2").json() == {
        "success": True,
        "partitionId": by_uuid,
        "transactionId": "2",
        "deleted": 1,
    }
    assert len(broker.fetch_all("a", "p")) == 2
    for path in (f"{pid}/1", f"{pid}/none", "999/1", f"{NIL}/1", "x/1", f"{pid}/%FF", "18446744073709551616/1"):
        response = delete(broker, f"/api/v1/messages/{path}")
        body = response.json()
        assert response.status_code == 404, path
        assert body["success"] is False
        assert body["error"] == "Message not found"
        assert body["message"]
        assert set(body) == {"success", "partitionId", "transactionId", "error", "message"}


def test_a_replay_moves_the_message_to_the_end_of_its_partition(broker):
    """Every group sees the copy; the dead letter is gone, and a repeated replay reports that."""
    broker.push([{"queue": "meters", "partition": "unit-7", "transactionId": "read-7", "payload": {"kwh": 12.5}}])
    pop_and_dead_letter(broker, "meters", ["read-7"], "billing", "unit-7")
    broker.push([{"queue": "meters", "partition": "unit-7", "transactionId": "later", "payload": 1}])
    row = dead_letter_page(broker)["messages"][0]
    response = broker.post(f"/api/v1/dlq/{row['id']}/replay", "")
    assert response.status_code == 200
    body = response.json()
    replayed = body.pop("replayedAs")
    assert body == {
        "success": True,
        "result": "moved",
        "queue": "meters",
        "partition": "unit-7",
        "consumerGroup": "billing",
        "dlqId": row["id"],
        "originalTransactionId": "read-7",
        "dlqRowRemoved": True,
    }
    assert uuid.UUID(replayed.pop("message_id")).version == 7
    assert replayed == {
        "index": 0,
        "transaction_id": f"dlq:{row['id']}",
        "queueName": "meters",
        "status": "queued",
        "offset": 2,
    }
    records = broker.fetch_all("meters", "unit-7")
    assert [r["transactionId"] for r in records] == ["read-7", "later", f"dlq:{row['id']}"]
    assert dead_letter_page(broker)["total"] == 0
    for group in ("billing", "other"):
        popped = broker.pop("meters", "unit-7", consumerGroup=group, subscriptionMode="all")["messages"]
        assert popped[-1]["transactionId"] == f"dlq:{row['id']}"
        assert popped[-1]["data"] == {"kwh": 12.5}
    for _ in range(2):
        response = broker.post(f"/api/v1/dlq/{row['id']}/replay", {})
        assert response.status_code == 404
        assert response.json() == {"success": False, "result": "gone", "error": "Message not found"}
    assert len(broker.fetch_all("meters", "unit-7")) == 3


@pytest.mark.parametrize("payload", ['{"a":1.50, "b":[]}', "null", '""', "42.00", '"ü\\u0000"'])
def test_a_replayed_payload_is_the_same_text(broker, payload):
    broker.post(
        "/api/v1/push", f'{{"items":[{{"queue":"a","partition":"p","transactionId":"t","payload":{payload}}}]}}'
    )
    pop_and_dead_letter(broker, "a", ["t"], "g")
    row = dead_letter_page(broker)["messages"][0]
    assert broker.post(f"/api/v1/dlq/{row['id']}/replay", {}).json()["result"] == "moved"
    response = broker.post("/api/v1/fetch", {"entries": [{"queue": "a", "partition": "p", "offset": 0}]})
    assert [r["payload"] for r in response.json()["entries"][0]["records"]] == [json.loads(payload)] * 2
    assert response.text.count(payload) >= 2


def test_a_replay_can_override_the_destination(broker):
    """The queue and the partition can be overridden. Each defaults to the original."""
    push_dead_letters(broker, "a", ["1", "2", "3"])
    ids = {m["transactionId"]: m["id"] for m in dead_letter_page(broker)["messages"]}
    body = broker.post(f"/api/v1/dlq/{ids['1']}/replay", {"queue": "b"}).json()
    assert body["queue"] == "b"
    assert body["partition"] == "p"
    assert body["replayedAs"]["queueName"] == "b"
    body = broker.post(f"/api/v1/dlq/{ids['2']}/replay", {"partition": "x", "queue": None}).json()
    assert body["queue"] == "a"
    assert body["partition"] == "x"
    assert body["replayedAs"]["offset"] == 0
    broker.post(f"/api/v1/dlq/{ids['3']}/replay", {"queue": "b", "partition": "x"})
    assert [r["payload"] for r in broker.fetch_all("b", "p")] == [{"id": "1"}]
    assert [r["payload"] for r in broker.fetch_all("a", "x")] == [{"id": "2"}]
    assert [r["payload"] for r in broker.fetch_all("b", "x")] == [{"id": "3"}]
    assert dead_letter_page(broker)["total"] == 0


def test_a_duplicate_replay_stores_nothing(broker):
    """Reports a duplicate with the existing offset and keeps the dead letter."""
    push_dead_letters(broker, "a", ["1"])
    row = dead_letter_page(broker)["messages"][0]
    broker.push([{"queue": "a", "partition": "p", "transactionId": f"dlq:{row['id']}", "payload": 1}])
    body = broker.post(f"/api/v1/dlq/{row['id']}/replay", {}).json()
    assert body["success"] is True
    assert body["result"] == "duplicate"
    assert body["dlqRowRemoved"] is False
    assert body["replayedAs"] == {
        "index": 0,
        "message_id": NIL,
        "transaction_id": f"dlq:{row['id']}",
        "queueName": "a",
        "status": "duplicate",
        "offset": 1,
    }
    assert dead_letter_page(broker)["total"] == 1
    assert len(broker.fetch_all("a", "p")) == 2


def test_bad_replays_change_nothing(broker):
    """Covers empty and malformed overrides, unknown ids, overlong names and rejected pushes."""
    popped = push_dead_letters(broker, "a", ["1"])
    row = dead_letter_page(broker)["messages"][0]
    addresses = [f"/api/v1/dlq/{row['id']}/replay", f"/api/v1/messages/{popped[0]['partitionId']}/1/retry"]
    for address in addresses:
        for bad in (
            {"queue": ""},
            {"partition": ""},
            {"queue": 1},
            {"partition": []},
            [1],
            "x",
            "{",
            b'{"queue":"\xff"}',
        ):
            response = broker.post(address, bad)
            assert response.status_code == 400, bad
            assert response.json()["success"] is False
            assert response.json()["error"]
        response = broker.post(address, {"queue": "q" * 412})
        assert status_and_code(response) == (413, "name_too_long")
        broker.post("/api/v1/configure", {"queue": "secret", "options": {"encryptionEnabled": True}})
        response = broker.post(address, {"queue": "secret"})
        assert response.status_code == 409
        body = response.json()
        assert body.pop("error")
        assert body == {"success": False, "reason": "encryption_required", "dlqRowRemoved": False}
    for address in (
        f"/api/v1/dlq/{NIL}/replay",
        "/api/v1/dlq/x/replay",
        "/api/v1/messages/x/1/retry",
        "/api/v1/messages/999/1/retry",
        f"/api/v1/messages/{popped[0]['partitionId']}/2/retry",
        f"/api/v1/messages/{NIL}/1/retry",
    ):
        response = broker.post(address, {})
        assert response.status_code == 404, address
        assert response.json()["result"] == "gone", address
    assert dead_letter_page(broker)["total"] == 1
    assert len(broker.fetch_all("a", "p")) == 1


def test_retry_by_address_replays_one_dead_letter_after_the_other(broker):
    """Two groups have each dead-lettered the same message."""
    pid = push_dead_letters(broker, "a", ["1"])[0]["partitionId"]
    pop_and_dead_letter(broker, "a", ["1"], "h")
    groups = []
    for _ in range(2):
        body = broker.post(f"/api/v1/messages/{pid}/1/retry", {}).json()
        assert body["result"] == "moved"
        assert body["originalTransactionId"] == "1"
        groups.append(body["consumerGroup"])
    assert groups == ["g", "h"]
    assert broker.post(f"/api/v1/messages/{pid}/1/retry", {}).status_code == 404
    assert len(broker.fetch_all("a", "p")) == 3


@pytest.mark.on_disk  # the volume must be at least 1% full
def test_a_full_disk_rejects_replays_and_allows_deletions(make_broker):
    broker = make_broker().start()
    pid = push_dead_letters(broker, "a", ["1", "2"])[0]["partitionId"]
    row = dead_letter_page(broker)["messages"][0]
    broker.terminate()
    broker.start(QUEEN_RAFT_DISK_HIGH_PCT="1", QUEEN_RAFT_DISK_LOW_PCT="1")
    for address in (f"/api/v1/dlq/{row['id']}/replay", f"/api/v1/messages/{pid}/1/retry"):
        response = broker.post(address, {})
        assert status_and_code(response) == (507, "storage_full")
    assert dead_letter_page(broker)["total"] == 2
    assert delete(broker, f"/api/v1/messages/{pid}/1").json()["deleted"] == 1
    assert delete(broker, "/api/v1/dlq?queue=a").json()["deleted"] == 1


def test_another_tenants_dead_letters_are_invisible(make_broker):
    broker = make_broker(QUEEN_TENANCY_HEADER="true", QUEEN_KV_TRUSTED_PROXY="true").start()
    pid = push_dead_letters(broker, "a", ["1"])[0]["partitionId"]
    row = dead_letter_page(broker)["messages"][0]
    broker.session.headers["x-queen-tenant"] = OTHER
    assert dead_letter_page(broker)["total"] == 0
    assert delete(broker, "/api/v1/dlq?queue=a").json()["deleted"] == 0
    assert delete(broker, f"/api/v1/messages/{pid}/1").status_code == 404
    assert broker.post(f"/api/v1/dlq/{row['id']}/replay", {}).status_code == 404
    assert broker.post(f"/api/v1/messages/{pid}/1/retry", {}).status_code == 404
    del broker.session.headers["x-queen-tenant"]
    assert dead_letter_page(broker)["total"] == 1


def test_dead_letters_survive_a_restart(make_broker):
    broker = make_broker().start()
    push_dead_letters(broker, "a", ["1", "2"])
    before = dead_letter_page(broker)
    broker.kill9()
    broker.start()
    assert dead_letter_page(broker) == before


def test_the_published_client(broker):
    async def use_client() -> None:
        async with Queen(broker.url("")) as queen:
            pid = push_dead_letters(broker, "a", ["1", "2"])[0]["partitionId"]
            listed = await queen.queue("a").dlq("g").limit(10).get()
            assert listed["total"] == 2
            assert [m["transactionId"] for m in listed["messages"]] == ["2", "1"]
            assert (await queen.admin.retry_message(pid, "1"))["result"] == "moved"
            assert (await queen.admin.delete_message(pid, "2"))["deleted"] == 1
            assert (await queen.queue("a").dlq().get())["total"] == 0

    asyncio.run(use_client())


class Replays(threading.Thread):
    """Replays dead letters one at a time until the broker is killed, and records the responses."""

    def __init__(self, port: int, ids: list[str]):
        super().__init__(daemon=True)
        self.port, self.ids = port, ids
        self.moved: dict[str, int] = {}

    def run(self) -> None:
        session = requests.Session()
        for dlq_id in self.ids:
            try:
                response = session.post(f"http://127.0.0.1:{self.port}/api/v1/dlq/{dlq_id}/replay", timeout=60)
            except requests.RequestException:
                return
            if response.status_code == 200:
                body = response.json()
                assert body["result"] == "moved", body
                self.moved[dlq_id] = body["replayedAs"]["offset"]


@pytest.mark.full
@pytest.mark.on_disk
def test_a_replay_is_atomic_across_crashes(make_broker):
    """The append and the removal share one entry, so after kill -9 each message is in exactly one of the two places."""
    count = 200
    rng = random.Random(7)
    # Slow syncs, so that the replays last for several kills on a fast disk too.
    broker = make_broker(QUEEN_RAFT_DURABLE_EVERY_MS="50", QUEEN_TEST_FSYNC_DELAY_MS="5").start()
    broker.push([{"queue": "a", "partition": "p", "transactionId": str(n), "payload": n} for n in range(count)])
    broker.ack_all(broker.pop("a", "p", batch=count, consumerGroup="g", subscriptionMode="all"), "g", "dlq")
    dead = {m["id"]: m["transactionId"] for m in dead_letter_page(broker, limit=1000)["messages"]}
    assert sorted(dead.values(), key=int) == [str(n) for n in range(count)]
    payload_of = {dlq_id: int(transaction) for dlq_id, transaction in dead.items()}
    reported: dict[str, int] = {}
    kills = 0
    while dead:
        ids = list(dead)
        workers = [Replays(broker.port, ids[n::4]) for n in range(4)]
        for worker in workers:
            worker.start()
        time.sleep(rng.uniform(0.01, 0.2))
        broker.kill9()
        kills += 1
        for worker in workers:
            worker.join()
            reported.update(worker.moved)
        broker.start()
        copies = broker.fetch_all("a", "p")[count:]
        moved = {r["transactionId"].removeprefix("dlq:"): r for r in copies}
        assert len(moved) == len(copies), "a copy is there twice"
        dead = {m["id"]: m["transactionId"] for m in dead_letter_page(broker, limit=1000)["messages"]}
        assert moved.keys() | dead.keys() == payload_of.keys(), "a message is lost"
        assert not moved.keys() & dead.keys(), "a message is at both places"
        assert reported.keys() <= moved.keys(), "an acknowledged replay was undone"
        for dlq_id, offset in reported.items():
            assert moved[dlq_id]["offset"] == offset
        assert all(record["payload"] == payload_of[dlq_id] for dlq_id, record in moved.items())
    print(f"{kills} kills")
    assert kills > 2
