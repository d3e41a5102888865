"""Payload encryption at rest: the stored form, the read paths, and behaviour without the key."""

import base64
import json
import re
import time

import pytest
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from harness import data_keys, lines_of
from sink_settings import FAST
from waiting import wait_until

KEY = "00112233445566778899aabbccddeeff" * 2
OTHER = "ff" * 32
MARK = "plain-as-day"


def keyed(make_broker, name="data", key=KEY, **settings):
    return make_broker(name, QUEEN_ENCRYPTION_KEY=key, **settings)


def set_encryption(broker, queue, on=True, **options):
    response = broker.post("/api/v1/configure", {"queue": queue, "options": {"encryptionEnabled": on, **options}})
    assert response.status_code in (200, 201), response.text


def payload(number):
    return {"n": number, "secret": f"{MARK}-{number}"}


def push(broker, queue, *numbers, partition="p"):
    broker.push([{"queue": queue, "partition": partition, "transactionId": f"t{n}", "payload": payload(n)} for n in numbers])


def fetched(broker, queue, partition="p"):
    return [record["payload"] for record in broker.fetch_all(queue, partition)]


def decrypt(envelope, key=KEY):
    """Decrypts with an independent implementation."""
    assert list(envelope) == ["encrypted", "iv", "authTag"]
    iv, tag = (base64.b64decode(envelope[name], validate=True) for name in ("iv", "authTag"))
    assert (len(iv), len(tag)) == (16, 16)
    return AESGCM(bytes.fromhex(key)).decrypt(iv[:12], base64.b64decode(envelope["encrypted"], validate=True) + tag, None)


def assert_nowhere(broker, *needles):
    """No file of the data directory and no log line holds any of these."""
    for path in [*broker.directory.rglob("*"), broker.log_path]:
        if path.is_file():
            held = path.read_bytes()
            for needle in needles:
                assert needle.encode() not in held, f"{needle} is in {path}"


def restarted(broker, key):
    assert broker.terminate() == 0
    broker.settings["QUEEN_ENCRYPTION_KEY"] = key
    return broker.start()


def test_payloads_are_stored_encrypted_and_read_decrypted(make_broker):
    """Covers every route that returns messages, and decrypts the stored bytes independently."""
    # Compression is off so that plaintext would be found by a search.
    broker = keyed(make_broker, QUEEN_RAFT_QLOG_ZSTD_LEVEL="0").start()
    set_encryption(broker, "vault")
    text = '{"b" : 1.50,"a":"plain-as-day ü","z":[null]}'
    response = broker.post("/api/v1/push", '{"items":[{"queue":"vault","partition":"p","transactionId":"t0","payload":' + text +
                         '},{"queue":"vault","partition":"p","transactionId":"t1","payload":null}]}')
    assert response.status_code == 201 and [i["status"] for i in response.json()] == ["queued", "queued"]

    popped = broker.get("/api/v1/pop/queue/vault/partition/p", batch=10)
    assert '"data":' + text in popped.text and popped.json()["messages"][1]["data"] is None
    assert '"payload":' + text in broker.post("/api/v1/fetch", {"entries": [{"queue": "vault", "partition": "p", "offset": 0}]}).text
    browsed = broker.get("/api/v1/messages", queue="vault").json()["messages"]
    assert [(m["isEncrypted"], m["data"]) for m in browsed] == [(True, None), (True, json.loads(text))]
    detail = broker.get(f"/api/v1/messages/{popped.json()['messages'][0]['partitionId']}/t0").json()
    assert (detail["isEncrypted"], detail["payload"]) == (True, json.loads(text))

    broker.terminate()
    assert_nowhere(broker, MARK, KEY, KEY.upper())
    stored = b"".join(path.read_bytes() for path in broker.directory.rglob("*.qlog"))
    envelopes = re.findall(rb'\{"encrypted":"[^"]*","iv":"[^"]*","authTag":"[^"]*"\}', stored)
    assert [decrypt(json.loads(e)) for e in envelopes] == [text.encode(), b"null"]


def test_reads_with_a_wrong_missing_and_restored_key(make_broker):
    """Without the right key, pop returns the envelope and fetch returns it as a string. Restoring the key restores the payloads."""
    broker = keyed(make_broker).start()
    set_encryption(broker, "vault")
    push(broker, "vault", 1, 2)
    for key in (OTHER, ""):
        restarted(broker, key)
        popped = broker.pop("vault", "p", batch=10, consumerGroup=f"g{len(key)}", subscriptionMode="all")
        assert [json.loads(decrypt(m["data"])) for m in popped["messages"]] == [payload(1), payload(2)]
        assert [json.loads(decrypt(json.loads(p))) for p in fetched(broker, "vault")] == [payload(1), payload(2)]
        browsed = broker.get("/api/v1/messages", queue="vault").json()["messages"]
        assert all(m["isEncrypted"] and list(m["data"]) == ["encrypted", "iv", "authTag"] for m in browsed)
    restarted(broker, KEY)
    assert fetched(broker, "vault") == [payload(1), payload(2)]


def test_disabling_encryption_keeps_old_messages_readable(make_broker):
    """Reads recognize an envelope by its shape, regardless of the queue option."""
    broker = keyed(make_broker).start()
    set_encryption(broker, "vault")
    push(broker, "vault", 1)
    set_encryption(broker, "vault", False)
    push(broker, "vault", 2)
    assert fetched(broker, "vault") == [payload(1), payload(2)]
    rows = broker.get("/api/v1/messages", queue="vault").json()["messages"]
    assert [m["isEncrypted"] for m in rows] == [False, True]


def test_an_envelope_pushed_by_a_client_is_decrypted(make_broker):
    """This applies to unencrypted queues too. An envelope that does not decrypt to JSON is returned unchanged."""
    broker = keyed(make_broker).start()

    def encrypt(plain, key=KEY):
        iv = bytes(range(16))
        whole = AESGCM(bytes.fromhex(key)).encrypt(iv[:12], plain, None)
        members = {"authTag": whole[-16:], "iv": iv, "encrypted": whole[:-16]}
        return {name: base64.b64encode(value).decode() for name, value in members.items()}

    sent = [encrypt(b'{"x":1}'), {"v": 2, **encrypt(b"[1, 2]")}, encrypt(b"not json"), encrypt(b"1", OTHER), {**encrypt(b"1"), "iv": "AA=="}]
    broker.push([{"queue": "open", "partition": "p", "payload": p} for p in sent])
    assert fetched(broker, "open") == [{"x": 1}, [1, 2], *sent[2:]]
    assert [m["data"] for m in broker.pop("open", "p", batch=9)["messages"]] == [{"x": 1}, [1, 2], *sent[2:]]
    # An encrypted queue returns what was sent: it encrypts once and decrypts once.
    set_encryption(broker, "vault")
    broker.push([{"queue": "vault", "partition": "p", "payload": sent[0]}])
    assert fetched(broker, "vault") == [sent[0]]


def test_without_a_key_nothing_is_stored_in_an_encrypted_queue(make_broker):
    """A push fails with 400 `encryption_required`, and a transaction rolls back."""
    broker = make_broker().start()
    set_encryption(broker, "vault")
    both = [{"queue": "plain", "payload": 1}, {"queue": "vault", "payload": payload(1)}]
    response = broker.post("/api/v1/push", {"items": both})
    assert (response.status_code, response.json()["code"]) == (400, "encryption_required"), response.text
    response = broker.post("/api/v1/transaction", {"operations": [{"type": "push", "items": both}]})
    assert (response.status_code, response.json()["success"], response.json()["reason"]) == (200, False, "encryption_required")
    assert [q["name"] for q in broker.get("/api/v1/resources/queues").json()["queues"]] == ["vault"]
    assert broker.pop("vault") is None
    assert "encryption_key=<unset>" in broker.log() and "encryption service initialized" not in broker.log()


@pytest.mark.parametrize("key", ["00", KEY[:-1], KEY + "0", "z" + KEY[1:]])
def test_a_malformed_key_stops_the_boot_and_is_not_quoted(make_broker, key):
    broker = keyed(make_broker, key=key).spawn()
    assert broker.wait_exit() == 1
    assert re.search(r"FATAL: .*QUEEN_ENCRYPTION_KEY", broker.log())
    assert len(key) < 8 or key[8:40] not in broker.log()
    assert not broker.directory.exists()


def test_a_good_key_is_announced_and_masked(make_broker):
    """A blank key is treated as unset."""
    broker = keyed(make_broker, key=f" {KEY.upper()} ").start()
    assert "encryption service initialized (AES-256-GCM)" in broker.log()
    assert re.search(r"config: security.*encryption_key=<set:64 chars>", broker.log())
    assert KEY[:16] not in broker.log().lower()
    assert "encryption_key=<unset>" in keyed(make_broker, "blank", key="  ").start().log()


def test_transactions_and_replayed_dead_letters_are_encrypted(make_broker):
    """The dead letter itself is stored as plaintext."""
    broker = keyed(make_broker, QUEEN_RAFT_QLOG_ZSTD_LEVEL="0").start()
    set_encryption(broker, "vault", retryLimit=0)
    set_encryption(broker, "copies")
    operations = [{"type": "push", "items": [{"queue": "vault", "partition": "p", "transactionId": "t1", "payload": payload(1)}]}]
    assert broker.post("/api/v1/transaction", {"operations": operations}).json()["success"] is True
    assert broker.terminate() == 0
    assert_nowhere(broker, MARK)
    broker.start()
    popped = broker.pop("vault", "p")
    assert popped["messages"][0]["data"] == payload(1)
    assert broker.ack_all(popped, status="dlq")[0]["dlq"] is True
    dead_letter = broker.get("/api/v1/dlq").json()["messages"][0]
    assert dead_letter["data"] == payload(1)
    # The dead letter now holds the plaintext, but the replayed copy must not.
    copied = broker.post(f"/api/v1/dlq/{dead_letter['id']}/replay", {"queue": "copies", "partition": "p"})
    assert copied.json()["result"] == "moved", copied.text
    assert fetched(broker, "copies") == [payload(1)]
    assert broker.get("/api/v1/messages", queue="copies").json()["messages"][0]["isEncrypted"] is True


def test_a_dead_letter_created_without_the_key_is_decrypted_with_it(make_broker):
    broker = keyed(make_broker).start()
    set_encryption(broker, "vault", retryLimit=0)
    push(broker, "vault", 1)
    restarted(broker, "")
    assert broker.ack_all(broker.pop("vault", "p"), status="dlq")[0]["dlq"] is True
    assert list(broker.get("/api/v1/dlq").json()["messages"][0]["data"]) == ["encrypted", "iv", "authTag"]
    restarted(broker, KEY)
    assert broker.get("/api/v1/dlq").json()["messages"][0]["data"] == payload(1)


def test_kill9_keeps_acknowledged_messages_and_leaves_no_plaintext(make_broker):
    broker = keyed(make_broker).start()
    set_encryption(broker, "vault")
    sent = []
    for number in range(50):
        push(broker, "vault", number)
        sent.append(payload(number))
    broker.kill9()
    assert_nowhere(broker, MARK, KEY)
    broker.start()
    assert fetched(broker, "vault") == sent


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
            response = session.post(broker.url("/api/v1/push"), json={"items": [{"queue": "turns", "partition": f"w{worker}", "payload": payload(worker)}]})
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


def test_the_sink_writes_plaintext_or_the_undecryptable_envelope_as_a_string(make_broker, bucket):
    sink = bucket.settings("vault", **FAST)
    broker = keyed(make_broker, **sink).start()
    set_encryption(broker, "vault")
    push(broker, "vault", 1)
    broker.wait_sink("vault", lambda row: row["records"] == 1)
    for name in sink:
        del broker.settings[name]
    restarted(broker, OTHER)
    push(broker, "vault", 2)
    broker.settings.update(sink)
    restarted(broker, KEY)
    push(broker, "vault", 3)
    broker.wait_sink("vault", lambda row: row["records"] >= 2)
    lines = [json.loads(line) for key in data_keys(bucket.keys()) for line in lines_of(bucket.get(key))]
    by_id = {line["transactionId"]: line["payload"] for line in lines}
    assert (len(lines), by_id["t1"], by_id["t3"]) == (3, payload(1), payload(3))
    assert isinstance(by_id["t2"], str) and json.loads(decrypt(json.loads(by_id["t2"]), OTHER)) == payload(2)
    assert KEY not in broker.log() and MARK not in broker.log()
