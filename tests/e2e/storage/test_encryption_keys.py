"""Encryption keys on one node: settings, missing and lost keys, rotation and core dumps."""

import json
import re
import signal

import pytest

from api_errors import status_and_code
from envelopes import decrypt, derive, key_id
from harness import data_keys, lines_of
from queue_ops import dead_letters, stored_payloads
from sink_settings import FAST
from test_encryption import KEY, MARK, OTHER, keyed, payload, push_marked, set_encryption, timer
from test_sink_requests import cores  # noqa: F401 (a fixture)
from waiting import wait_until

KEYS = "/api/v1/system/encryption-keys"
FETCH = {"entries": [{"queue": "vault", "partition": "p", "offset": 0}]}
PUSH = {"items": [{"queue": "vault", "partition": "p", "payload": payload(0)}]}


def restart(broker, key, old_keys="", **more):
    assert broker.terminate() == 0
    return broker.start(QUEEN_ENCRYPTION_KEY=key, QUEEN_ENCRYPTION_OLD_KEYS=old_keys, **more)


def set_state(broker, identifier, state):
    response = broker.post(KEYS, {"keyId": identifier, "state": state})
    assert response.status_code == 200, response.text


def assert_key_missing(response, identifier):
    assert status_and_code(response) == (503, "encryption_key_missing"), response.text
    assert identifier in response.json()["error"]
    assert "QUEEN_ENCRYPTION_OLD_KEYS" in response.json()["error"]


@pytest.mark.parametrize(
    "settings,named",
    [
        ({"QUEEN_ENCRYPTION_KEY": KEY[:-1]}, "QUEEN_ENCRYPTION_KEY is invalid"),
        ({"QUEEN_ENCRYPTION_KEY": "z" + KEY[1:]}, "QUEEN_ENCRYPTION_KEY is invalid"),
        (
            {"QUEEN_ENCRYPTION_KEY": OTHER, "QUEEN_ENCRYPTION_OLD_KEYS": f"{KEY}, {KEY}0"},
            "QUEEN_ENCRYPTION_OLD_KEYS is invalid: key 2",
        ),
        ({"QUEEN_ENCRYPTION_OLD_KEYS": KEY}, "QUEEN_ENCRYPTION_OLD_KEYS requires QUEEN_ENCRYPTION_KEY"),
    ],
)
def test_a_malformed_key_stops_the_boot_and_is_not_quoted(make_broker, settings, named):
    broker = make_broker(**settings).spawn()
    assert broker.wait_exit() == 1
    assert re.search(f"FATAL: .*{named}", broker.log())
    assert KEY[8:40] not in broker.log()
    assert not broker.directory.exists()


def test_a_good_key_is_announced_and_masked(make_broker):
    """A blank key is treated as unset."""
    broker = keyed(make_broker, key=f" {KEY.upper()} ").start()
    assert re.search(f"encryption service initialized.*key_id={key_id(KEY)}", broker.log())
    assert "QUEEN_ENCRYPTION_KEY=<set:64 chars>" in broker.log()
    assert KEY[:16] not in broker.log().lower()
    blank = keyed(make_broker, "blank", key="  ").start()
    assert "QUEEN_ENCRYPTION_KEY" not in blank.log()
    assert "encryption service initialized" not in blank.log()


def test_a_wrong_or_missing_key_delivers_nothing_and_consumes_nothing(make_broker):
    broker = keyed(make_broker).start()
    set_encryption(broker, "vault", maxDeliveries=1)
    push_marked(broker, "vault", 1, 2, 3)
    broker.ack_all(broker.pop("vault", "p", batch=1), status="dlq")
    [dead_letter] = dead_letters(broker)
    for key in (OTHER, ""):
        restart(broker, key)
        for response in (
            broker.get("/api/v1/pop/queue/vault"),
            broker.get("/api/v1/pop/queue/vault", autoAck="true"),
            broker.post("/api/v1/fetch", FETCH),
            broker.get("/api/v1/dlq", queue="vault"),
            broker.post(f"/api/v1/dlq/{dead_letter['id']}/replay", ""),
        ):
            assert_key_missing(response, key_id(KEY))
        browsed = broker.get("/api/v1/messages", queue="vault").json()["messages"]
        assert [(m["isEncrypted"], m["payloadAvailable"], m["data"]) for m in browsed] == [(True, False, None)] * 3
        health = broker.get("/health")
        assert "encryption_key" in health.text
        assert key_id(KEY) in health.text
    assert_key_missing(restart(broker, OTHER).post("/api/v1/push", PUSH), key_id(KEY))
    restart(broker, KEY)
    assert "encryption_key" not in broker.get("/health").text
    assert [m["data"] for m in broker.pop("vault", "p", batch=9)["messages"]] == [payload(2), payload(3)]


def test_a_missing_key_fails_no_read_of_other_queues(make_broker):
    broker = keyed(make_broker).start()
    set_encryption(broker, "vault")
    for queue in ("vault", "open"):
        broker.post(
            "/api/v1/configure", {"queue": queue, "namespace": "both", "options": {"priority": int(queue == "vault")}}
        )
        push_marked(broker, queue, 1, 2, 3, 4)
        broker.ack_all(broker.pop(queue, "p", batch=1), status="dlq")
    restart(broker, OTHER)
    entries = broker.post(
        "/api/v1/fetch", {"entries": [{"queue": queue, "partition": "p", "offset": 0} for queue in ("vault", "open")]}
    )
    assert entries.status_code == 200, entries.text
    assert [(one.get("error"), len(one["records"])) for one in entries.json()["entries"]] == [
        ("ENCRYPTION_KEY_MISSING", 0),
        (None, 4),
    ]
    listed = {
        one["queue"]: (one.get("payloadAvailable"), one["data"]) for one in broker.get("/api/v1/dlq").json()["messages"]
    }
    assert listed == {"vault": (False, None), "open": (None, payload(1))}
    for number in (2, 3, 4):
        popped = broker.get("/api/v1/pop", namespace="both", batch=1, autoAck="true")
        assert [message["data"] for message in popped.json()["messages"]] == [payload(number)]
    assert_key_missing(broker.get("/api/v1/pop", namespace="both"), key_id(KEY))


def test_a_retired_key_still_blocks_its_messages_until_it_is_recorded_as_lost(make_broker):
    """A pop delivers the readable messages before the blocked one."""
    broker = keyed(make_broker).start()
    push_marked(broker, "vault", 1)
    set_encryption(broker, "vault")
    push_marked(broker, "vault", 2)
    set_state(restart(broker, OTHER), key_id(KEY), "retired")
    push_marked(broker, "vault", 3)
    popped = broker.pop("vault", "p", batch=9)
    assert [m["data"] for m in popped["messages"]] == [payload(1)]
    broker.ack_all(popped)
    assert_key_missing(broker.get("/api/v1/pop/queue/vault"), key_id(KEY))
    assert "WARN api: encryption_key_missing" in broker.log()

    set_state(broker, key_id(KEY), "lost")
    lost, readable = (m["data"] for m in broker.pop("vault", "p", batch=9)["messages"])
    assert json.loads(decrypt(lost, KEY)) == payload(2)
    assert readable == payload(3)
    assert stored_payloads(broker, "vault") == [payload(1), lost, payload(3)]
    assert stored_payloads(restart(broker, OTHER, KEY), "vault") == [payload(1), payload(2), payload(3)], (
        "the key was found again"
    )
    for body in (
        {"keyId": key_id(OTHER), "state": "lost"},
        {"keyId": KEY, "state": "lost"},
        {"keyId": "legacy", "state": "lost"},
        {"keyId": key_id(KEY), "state": "inUse"},
        [],
    ):
        assert broker.post(KEYS, body).status_code == 400


def test_a_timer_and_a_dead_letter_outlast_the_absence_of_their_key(make_broker):
    broker = keyed(make_broker).start()
    set_encryption(broker, "vault")
    push_marked(broker, "vault", 1)
    broker.ack_all(broker.pop("vault", "p"), status="dlq")
    replay = f"/api/v1/dlq/{dead_letters(broker)[0]['id']}/replay"
    assert broker.post("/api/v1/timers", [timer("vault", "2", 3_600_000)]).ok
    assert_key_missing(restart(broker, OTHER).get("/api/v1/timers/vault/k"), key_id(KEY))
    wait_until(lambda: "WARN boot: encryption_key_missing" in broker.log())
    set_state(broker, key_id(KEY), "lost")
    assert broker.get("/api/v1/timers/vault/k").json()["encrypted"] is True
    refused = broker.post(replay, "")
    assert refused.status_code == 409
    assert "encryption_key_lost" in refused.text
    assert restart(broker, OTHER, KEY).post(replay, "").ok
    assert stored_payloads(broker, "vault") == [payload(1)] * 2


def test_the_sink_fails_without_the_key_and_writes_strings_once_it_is_lost(make_broker, bucket):
    broker = keyed(make_broker).start()
    set_encryption(broker, "vault")
    push_marked(broker, "vault", 1)
    sink = bucket.settings("vault", **FAST)
    row = restart(broker, OTHER, **sink).wait_sink("vault", lambda row: row["state"] == "failed")
    assert key_id(KEY) in json.dumps(row)
    assert data_keys(bucket.keys()) == []

    set_state(broker, key_id(KEY), "lost")
    push_marked(broker, "vault", 2)
    restart(broker, OTHER, **sink).wait_sink("vault", lambda row: row["records"] == 2)
    lost, readable = (
        json.loads(line)["payload"] for key in data_keys(bucket.keys()) for line in lines_of(bucket.get(key))
    )
    assert json.loads(decrypt(lost, KEY)) == payload(1)
    assert readable == payload(2)
    assert MARK not in broker.log()


def test_no_key_is_in_a_core_dump(make_broker, cores):  # noqa: F811
    current, old = (derive(KEY, label).hex() for label in (b"current", b"old"))
    broker = keyed(make_broker, key=current, QUEEN_ENCRYPTION_OLD_KEYS=old).start()
    set_encryption(broker, "vault")
    push_marked(broker, "vault", 1)
    assert stored_payloads(broker, "vault") == [payload(1)]
    broker.process.send_signal(signal.SIGABRT)
    assert broker.wait_exit() == -signal.SIGABRT
    core = cores()
    assert key_id(current).encode() in core
    for key in (current, old):
        masked = bytes(byte ^ 0xA7 for byte in bytes.fromhex(key))  # as in the table of base/core_scrub.cc
        assert not any(
            form in core for form in (key.encode(), bytes.fromhex(key), derive(key, b"queen envelope key"), masked)
        )
