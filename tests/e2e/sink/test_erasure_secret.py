"""The secret that signs erasures, and the KV namespaces of the broker."""

import hashlib
import hmac
import json
import time

import xxhash

from harness import TENANT
from tokens import HMAC_SETTINGS, call, token
from waiting import wait_until

ROW = {"ns": "queen-s3", "key": "erasures"}
ADMIN = token(role="admin")


def reads_of(ns: str, key: str) -> list[tuple[str, str, object]]:
    """Every kind of request that can return a value without changing it."""
    row = {"ns": ns, "key": key}
    single = [
        {"op": "get", **row},
        {"op": "getMany", "ns": ns, "keys": [key]},
        {"op": "check", **row, "expect": 0},
        {"op": "check", **row, "expect": 0, "required": True},
    ]
    return [
        ("GET", f"/api/v1/kv/{ns}/{key}", None),
        ("POST", "/api/v1/resources/kv/list", {"namespace": ns}),
        ("POST", "/api/v1/kv", [{"op": "getPrefix", "ns": ns, "prefix": key[0]}]),
        *(("POST", "/api/v1/kv", [op]) for op in single),
        *(("POST", "/api/v1/transaction", {"kv": [op]}) for op in single),
    ]


def test_no_response_has_the_secret(make_broker, bucket):
    broker = make_broker(**bucket.settings("orders"), **HMAC_SETTINGS).start()
    wait_until(lambda: "erasures_repeated" in broker.log(), explain=broker.log_tail)
    writes = [
        {"op": "putIfAbsent", "value": 1, "forever": True},
        {"op": "put", "value": 1, "forever": True, "expect": 0, "required": True},
        {"op": "incr", "delta": 1, "forever": True},
        {"op": "delete", "expect": 0},
        {"op": "delete"},
    ]
    for method, path, body in reads_of(**ROW) + [("POST", "/api/v1/system/kv", [{**ROW, **op}]) for op in writes]:
        response = call(broker, ADMIN, method, path, json=body)
        assert response.ok, (path, body, response.text)
        assert '"value":null' in response.text, (path, body, response.text)
        assert "secret" not in response.text, (path, body, response.text)
    assert '"secret"' not in broker.log()


def test_the_namespaces_of_the_broker_need_admin_except_for_a_guard(make_broker):
    broker, client = make_broker(**HMAC_SETTINGS).start(), token(role="read-write")
    [lock] = call(
        broker, client, "POST", "/api/v1/locks", json=[{"op": "acquire", "name": "k", "ttlSeconds": 3600}]
    ).json()["results"]
    for ns in ("queen-s3", "queen-kafka", "queen-locks", "queen-restore"):
        for method, path, body in [
            *reads_of(ns, "k"),
            ("PUT", f"/api/v1/kv/{ns}/k", {"value": 1, "forever": True}),
            ("DELETE", f"/api/v1/kv/{ns}/k", None),
        ]:
            is_guard = ns == "queen-locks" and "check" in str(body)
            assert call(broker, client, method, path, json=body).status_code == (200 if is_guard else 403), (path, body)
        assert [
            call(broker, who, path=f"/api/v1/kv/{ns}/k").status_code for who in (token(role="read-only"), ADMIN)
        ] == [403, 200]
    assert call(broker, client, "POST", "/api/v1/transaction", json={"kv": [lock["guard"]]}).json()["success"]
    assert [
        len(call(broker, who, path="/api/v1/resources/kv/namespaces").json()["namespaces"]) for who in (client, ADMIN)
    ] == [0, 1]


def test_a_replaced_secret_erases_only_mirrored_queues_and_the_old_one_none(make_broker, bucket):
    def now() -> int:
        return time.time_ns() // 1000

    def forge(queue: str, partition: str, secret: str) -> str:
        record = {"queue": queue, "partition": partition, "before": now(), "signature": ""}
        record["signature"] = hmac.new(
            secret.encode(), json.dumps(record, separators=(",", ":")).encode(), hashlib.sha256
        ).hexdigest()
        key = (
            f"{folder}{record['before']:016}-{xxhash.xxh3_128_hexdigest(partition.encode())}-"
            f"{xxhash.xxh3_128_hexdigest(queue.encode())}.json"
        )
        bucket.client.put_object(Bucket=bucket.name, Key=key, Body=json.dumps(record))
        return key

    broker, folder = (
        make_broker(**bucket.settings("orders")).start(QUEEN_S3_EMBEDDED="false"),
        f"queen/_queen/tenant={TENANT}/erasures/",
    )
    entities = [("orders", "new"), ("orders", "old"), ("private", "new")]
    broker.push([{"queue": queue, "partition": partition, "payload": 1} for queue, partition in entities])
    row = {"secret": "new", "bucket": bucket.name, "folder": folder, "signedFrom": now(), "knownBefore": now()}
    assert broker.post("/api/v1/system/kv", [{"op": "put", **ROW, "value": row, "forever": True}]).ok
    keys = [forge(queue, partition, secret=partition) for queue, partition in entities]
    broker.terminate()
    broker.start()
    wait_until(lambda: "erasures_repeated" in broker.log(), explain=broker.log_tail)
    assert [(one["queue"], one["partition"]) for one in broker.get("/api/v1/erasures").json()["erasures"]] == entities[
        :1
    ]
    assert [key in broker.log() for key in keys] == [False, True, True]
