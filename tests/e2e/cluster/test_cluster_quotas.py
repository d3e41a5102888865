"""Quotas hold on a node that has just started and has not caught up yet."""

import contextlib
import http.client
import json

import kv_ops
from waiting import wait_until


def test_a_node_obeys_a_quota_that_was_set_while_it_was_down(cluster):
    leader, other, away = cluster.roles()
    away.kill9()
    kv_ops.one(leader, kv_ops.put("first"))
    assert leader.post("/api/v1/system/quota", {"kind": "kv", "maxRows": 1}).ok
    for node in (leader, other):
        node.pause()
    away.spawn()
    wait_until(lambda: "openapi" in (away.try_get("/openapi.json") or {}), explain=away.log_tail)

    puts = [kv_ops.put("second")]
    writes = [
        ("POST", "/api/v1/kv", {"operations": puts}),
        ("PUT", "/api/v1/kv/n/second", {"value": 1, "forever": True}),
        ("POST", "/api/v1/transaction", {"kv": puts, "operations": []}),
    ]
    with contextlib.ExitStack() as stack:
        clients = [
            stack.enter_context(contextlib.closing(http.client.HTTPConnection("127.0.0.1", away.port, timeout=60)))
            for _ in writes
        ]
        for client, (method, path, body) in zip(clients, writes):
            client.request(method, path, json.dumps(body), {"Content-Type": "application/json"})
            away.wait_read(client.sock)
        for node in (leader, other):
            node.resume()
        for client in clients:
            response = client.getresponse()
            text = response.read().decode()
            assert response.status == 503 or "kv_quota_exceeded" in text or "kv_unavailable" in text, text

    wait_until(lambda: away.post("/api/v1/kv", {"operations": puts}).status_code == 403)
    assert not kv_ops.one(away, kv_ops.op("get", "second"))["found"]
