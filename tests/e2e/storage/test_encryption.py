"""Payload encryption at rest: no path stores plaintext, and no client can have copied ciphertext decrypted."""

import base64
import json
import time

import pytest

from api_errors import status_and_code
from backups import queenctl
from envelopes import decrypt, files_with, stored_envelopes
from published_client import with_client
from queue_ops import dead_letters, push, stored_payloads
from waiting import wait_until

KEY = "00112233445566778899aabbccddeeff" * 2
OTHER = "ff" * 32
MARK = "plain-as-day"


def keyed(make_broker, name="data", key=KEY, **settings):
    return make_broker(name, QUEEN_ENCRYPTION_KEY=key, **settings)


def set_encryption(broker, queue, on=True, **options):
    body = {"queue": queue, "options": {"encryptionEnabled": on, **options}, "endEncryption": not on}
    response = broker.post("/api/v1/configure", body)
    assert response.status_code in (200, 201), response.text


def payload(number):
    return {"n": number, "secret": f"{MARK}-{number}"}


def push_marked(broker, queue, *numbers, partition="p"):
    push(broker, queue, *map(payload, numbers), partition=partition, ids=[f"t{n}" for n in numbers])


def timer(queue, text, delay_ms=0, **more):
    return {
        "op": "schedule",
        "queue": queue,
        "partition": "p",
        "timerKey": "k",
        "txn": "timer",
        "delayMs": delay_ms,
        "payload": base64.b64encode(text.encode()).decode(),
        **more,
    }


def assert_nowhere(broker, *needles):
    """No file of the data directory and no log line holds any of these, compressed or not."""
    for needle in needles:
        assert files_with(broker, needle) == [], needle


def test_the_search_for_plaintext_finds_compressed_payloads(make_broker):
    broker = keyed(make_broker).start()
    push_marked(broker, "open", *range(200))
    assert broker.terminate() == 0
    needle = f"{MARK}-199"
    assert files_with(broker, needle)
    assert not any(needle.encode() in path.read_bytes() for path in broker.directory.rglob("*.qlog"))


def test_payloads_are_stored_encrypted_and_read_decrypted(make_broker):
    """Covers every route that returns messages, and decrypts the stored bytes independently."""
    broker = keyed(make_broker).start()
    set_encryption(broker, "vault")
    text = '{"b" : 1.50,"a":"plain-as-day ü","z":[null]}'
    response = broker.post(
        "/api/v1/push",
        '{"items":[{"queue":"vault","partition":"p","transactionId":"t0","payload":'
        + text
        + '},{"queue":"vault","partition":"p","transactionId":"t1","payload":null}]}',
    )
    assert response.status_code == 201
    assert [i["status"] for i in response.json()] == ["queued", "queued"]

    popped = broker.get("/api/v1/pop/queue/vault/partition/p", batch=10)
    assert '"data":' + text in popped.text
    assert popped.json()["messages"][1]["data"] is None
    assert (
        '"payload":' + text
        in broker.post("/api/v1/fetch", {"entries": [{"queue": "vault", "partition": "p", "offset": 0}]}).text
    )
    browsed = broker.get("/api/v1/messages", queue="vault").json()["messages"]
    assert [(m["isEncrypted"], m["data"]) for m in browsed] == [(True, None), (True, json.loads(text))]
    detail = broker.get(f"/api/v1/messages/{popped.json()['messages'][0]['partitionId']}/t0").json()
    assert detail["isEncrypted"] is True
    assert detail["payload"] == json.loads(text)

    broker.terminate()
    assert_nowhere(broker, MARK, KEY, KEY.upper())
    assert [decrypt(envelope, KEY) for envelope in stored_envelopes(broker)] == [text.encode(), b"null"]


def test_disabling_encryption_keeps_old_messages_readable(make_broker):
    """Reads go by the flag of each message, regardless of the queue option."""
    broker = keyed(make_broker).start()
    set_encryption(broker, "vault")
    push_marked(broker, "vault", 1)
    set_encryption(broker, "vault", False)
    push_marked(broker, "vault", 2)
    assert stored_payloads(broker, "vault") == [payload(1), payload(2)]
    rows = broker.get("/api/v1/messages", queue="vault").json()["messages"]
    assert [m["isEncrypted"] for m in rows] == [False, True]


def test_copied_ciphertext_is_never_decrypted(make_broker):
    """The attacker has read a log file, and sends the envelope through every route that stores a payload."""
    broker = keyed(make_broker).start()
    set_encryption(broker, "vault")
    push_marked(broker, "vault", 1)
    assert broker.terminate() == 0
    [text] = map(bytes.decode, stored_envelopes(broker))
    broker.start()
    set_encryption(broker, "encrypted")
    for queue in ("open", "encrypted"):
        item = f'{{"queue":"{queue}","partition":"p","encrypted":true,"isEncrypted":true,"payload":{text}}}'
        assert broker.post("/api/v1/push", f'{{"items":[{item}]}}').ok
        assert broker.post("/api/v1/transaction", f'{{"operations":[{{"type":"push","items":[{item}]}}]}}').json()[
            "success"
        ]
        flag = {"encrypted": True} if queue == "open" else {}
        assert broker.post("/api/v1/timers", [timer(queue, text, **flag)]).ok
        assert broker.post(
            "/api/v1/transaction", {"timers": [timer(queue, text, timerKey="l", txn="other", **flag)]}
        ).json()["success"]
        wait_until(lambda: len(stored_payloads(broker, queue)) == 4)
        popped = broker.pop(queue, "p", batch=9)
        broker.ack_all(popped, status="dlq")
        dead = dead_letters(broker, queue)
        assert [one["data"] for one in popped["messages"] + dead] == [json.loads(text)] * 8
        assert broker.post(f"/api/v1/dlq/{dead[0]['id']}/replay", "").ok
        assert broker.post(f"/api/v1/messages/{dead[1]['partitionId']}/{dead[1]['transactionId']}/retry", "").ok
        assert stored_payloads(broker, queue) == [json.loads(text)] * 6
        assert MARK not in broker.get("/api/v1/messages", queue=queue).text


def test_without_a_key_nothing_is_stored_in_an_encrypted_queue(make_broker):
    """A push fails with 400 `encryption_required`, and a transaction rolls back."""
    broker = make_broker().start()
    set_encryption(broker, "vault")
    both = [{"queue": "plain", "payload": 1}, {"queue": "vault", "payload": payload(1)}]
    response = broker.post("/api/v1/push", {"items": both})
    assert status_and_code(response) == (400, "encryption_required"), response.text
    response = broker.post("/api/v1/transaction", {"operations": [{"type": "push", "items": both}]})
    assert response.status_code == 200
    assert response.json()["success"] is False
    assert response.json()["reason"] == "encryption_required"
    assert [q["name"] for q in broker.get("/api/v1/resources/queues").json()["queues"]] == ["vault"]
    assert broker.pop("vault") is None
    assert "encryption service initialized" not in broker.log()


def test_dead_letters_and_their_copies_stay_encrypted(make_broker):
    """Covers explicit dead letters, exhausted retries and maxDeliveries, and replays into a queue
    without encryption."""
    broker = keyed(make_broker).start()
    set_encryption(broker, "vault", retryLimit=0, maxDeliveries=1)
    items = [
        {"queue": "vault", "partition": f"p{n}", "transactionId": f"t{n}", "payload": payload(n)} for n in range(4)
    ]
    assert (
        broker.post("/api/v1/transaction", {"operations": [{"type": "push", "items": items}]}).json()["success"] is True
    )
    assert broker.ack_all(broker.pop("vault", "p0"), status="dlq")[0]["dlq"] is True
    assert broker.ack_all(broker.pop("vault", "p1"), status="failed")[0]["dlq"] is True
    [message] = broker.pop("vault", "p2")["messages"]
    ack = {
        "type": "ack",
        "status": "dlq",
        **{name: message[name] for name in ("transactionId", "partitionId", "leaseId")},
    }
    assert broker.post("/api/v1/transaction", {"operations": [ack]}).json()["success"] is True
    broker.pop("vault", "p3", leaseSeconds=1)
    wait_until(lambda: broker.pop("vault", "p3") is None and len(dead_letters(broker)) == 4)
    dead = dead_letters(broker)[::-1]
    assert [one["data"] for one in dead] == [payload(n) for n in range(4)]

    target = {"queue": "open", "partition": "p"}
    assert broker.post(f"/api/v1/dlq/{dead[0]['id']}/replay", target).json()["result"] == "moved"
    assert broker.post(f"/api/v1/messages/{dead[1]['partitionId']}/t1/retry", target).json()["result"] == "moved"
    assert stored_payloads(broker, "open") == [payload(0), payload(1)]
    assert broker.terminate() == 0
    assert_nowhere(broker, MARK)


def schedule_and_then_encrypt(broker):
    assert broker.post("/api/v1/system/kv-timers", {"timersFire": False}).ok
    assert broker.post("/api/v1/timers", [timer("vault", json.dumps(payload(1)))]).ok
    set_encryption(broker, "vault")
    assert broker.post("/api/v1/system/kv-timers", {"timersFire": True}).ok


def test_a_timer_from_before_the_option_is_encrypted_when_it_fires(make_broker):
    broker = keyed(make_broker).start()
    schedule_and_then_encrypt(broker)
    assert wait_until(lambda: stored_payloads(broker, "vault")) == [payload(1)]
    assert broker.terminate() == 0
    assert len(stored_envelopes(broker)) == 1


def test_a_timer_from_before_the_option_waits_for_a_key(make_broker):
    broker = make_broker().start()
    schedule_and_then_encrypt(broker)
    wait_until(lambda: "timers_held" in broker.get("/health").text, seconds=30, interval=0.2)
    assert "QUEEN_ENCRYPTION_KEY" in broker.log()
    assert stored_payloads(broker, "vault") == []

    assert broker.terminate() == 0
    broker.start(QUEEN_ENCRYPTION_KEY=KEY)
    assert wait_until(lambda: stored_payloads(broker, "vault")) == [payload(1)]


def test_a_dead_lettered_timer_stays_encrypted(make_broker):
    """The timer fails because the entry size limit is lowered while firing is paused."""
    broker = keyed(make_broker, QUEEN_SWEEPER_MAX_ATTEMPTS="1").start()
    set_encryption(broker, "vault")
    large = [MARK] * 500
    assert broker.post("/api/v1/system/kv-timers", {"timersFire": False}).ok
    assert broker.post("/api/v1/timers", [timer("vault", json.dumps(large))]).ok
    assert broker.terminate() == 0
    broker.start(QUEEN_RAFT_ENTRY_MAX_BYTES="4096")
    assert broker.post("/api/v1/system/kv-timers", {"timersFire": True}).ok
    assert wait_until(lambda: dead_letters(broker))[0]["data"] == large
    assert broker.terminate() == 0
    assert_nowhere(broker, MARK)


def test_kill9_keeps_acknowledged_messages_and_leaves_no_plaintext(make_broker):
    broker = keyed(make_broker).start()
    set_encryption(broker, "vault")
    sent = []
    for number in range(50):
        push_marked(broker, "vault", number)
        sent.append(payload(number))
    broker.kill9()
    assert_nowhere(broker, MARK, KEY)
    broker.start()
    assert stored_payloads(broker, "vault") == sent


def test_enabling_encryption_during_concurrent_pushes(make_broker):
    """A push prepared before encryption was enabled is encrypted and resubmitted.

    It is never rejected, and never stored as plaintext after the configure call returns."""
    import threading

    broker = keyed(make_broker).start()
    set_encryption(broker, "turns", False)
    ends = threading.Event()
    failures = []

    def produce(worker):
        import requests

        session = requests.Session()
        while not ends.is_set():
            response = session.post(
                broker.url("/api/v1/push"),
                json={"items": [{"queue": "turns", "partition": f"w{worker}", "payload": payload(worker)}]},
            )
            if response.status_code != 201:
                failures.append(response.text)

    threads = [threading.Thread(target=produce, args=(n,)) for n in range(4)]
    for thread in threads:
        thread.start()
    wait_until(lambda: len(broker.get("/api/v1/resources/queues/turns").json()["partitions"]) == 4)
    for iteration in range(30):
        set_encryption(broker, "turns", iteration % 2 == 0)
        time.sleep(0.02)
    set_encryption(broker, "turns", True)
    marks = {n: len(broker.fetch_all("turns", f"w{n}")) for n in range(4)}
    time.sleep(0.3)
    ends.set()
    for thread in threads:
        thread.join()
    assert failures == []
    for n in range(4):
        rows = broker.get("/api/v1/messages", queue="turns", partition=f"w{n}", limit=1000).json()["messages"]
        assert all(m["isEncrypted"] for m in rows if m["offset"] > marks[n])
        assert all(record["payload"] == payload(n) for record in broker.fetch_all("turns", f"w{n}"))


@pytest.mark.parametrize(
    "change",
    [{"options": {"encryptionEnabled": False}}, {"options": {"encryptionEnabled": None}}, {"mode": "replace"}],
    ids=["false", "null", "replace"],
)
def test_a_default_keeps_encryption_and_the_response_says_so(make_broker, change):
    broker = keyed(make_broker).start()
    set_encryption(broker, "vault")

    response = broker.post("/api/v1/configure", {"queue": "vault", **change}).json()
    push_marked(broker, "vault", 1)

    assert response["options"]["encryptionEnabled"] is True
    assert ["endEncryption" in warning for warning in response["warnings"]] == [True]
    assert broker.terminate() == 0
    assert_nowhere(broker, MARK)


def test_ending_and_enabling_encryption_at_once_is_refused(broker):
    body = {"queue": "vault", "endEncryption": True, "options": {"encryptionEnabled": True}}
    assert status_and_code(broker.post("/api/v1/configure", body)) == (400, "bad_request")


def delete(broker, queue):
    assert broker.session.delete(broker.url(f"/api/v1/resources/queues/{queue}")).json()["existed"]


def is_encrypted(broker, queue):
    return broker.get(f"/api/v1/resources/queues/{queue}").json().get("options", {}).get("encryptionEnabled")


@pytest.mark.parametrize(
    "create",
    [
        lambda broker: push_marked(broker, "vault", 1),
        lambda broker: broker.pop("vault", consumerGroup="g"),
        lambda broker: broker.post("/api/v1/timers", [timer("vault", json.dumps(MARK))]),
        lambda broker: broker.post("/api/v1/configure", {"queue": "vault"}),
    ],
    ids=["push", "pop", "timer", "configure"],
)
def test_a_deleted_queue_is_encrypted_when_it_is_created_again(make_broker, create):
    broker = keyed(make_broker).start()
    set_encryption(broker, "vault")
    delete(broker, "vault")

    create(broker)

    assert wait_until(lambda: is_encrypted(broker, "vault"), lambda on: on is not None) is True
    push_marked(broker, "vault", 2)
    assert broker.terminate() == 0
    assert_nowhere(broker, MARK)


def test_encryption_that_was_ended_does_not_return_with_a_deletion(make_broker):
    broker = keyed(make_broker).start()
    for on in (True, False):
        set_encryption(broker, "vault", on)
        delete(broker, "vault")

    push_marked(broker, "vault", 1)

    assert is_encrypted(broker, "vault") is False


@with_client()
async def test_the_published_client_creates_a_queue_without_ending_its_encryption(client, broker):
    set_encryption(broker, "vault")
    await client.queue("vault").create()
    assert is_encrypted(broker, "vault") is True


def test_queenctl_ends_encryption_only_with_its_own_flag(broker):
    set_encryption(broker, "vault")
    for flag, stays in [("--encryption=false", True), ("--end-encryption", False)]:
        queenctl("queue", "configure", "vault", flag, "--server", broker.url(""))
        assert is_encrypted(broker, "vault") is stays
