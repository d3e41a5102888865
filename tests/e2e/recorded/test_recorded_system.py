"""The operator's routes: switches, quotas, encryption keys, backups, the tenant purge and the cluster."""

import re
import socket

SYSTEM = "/api/v1/system"
MEMBERSHIP = f"{SYSTEM}/raft/membership"
OTHER = "00000000-0000-0000-0000-0000000000aa"
RESERVED = "00000000-0000-0000-0000-00000000fffe"
AS_OTHER = {"x-queen-tenant": OTHER}
TENANCY = {"QUEEN_TENANCY_HEADER": "true", "QUEEN_KV_TRUSTED_PROXY": "true"}
LIMITS = (
    "max_rows max_bytes max_timers max_timer_horizon_seconds max_reads_per_second max_writes_per_second max_queues "
    "max_messages_per_second max_queries"
).split()


def test_switches_and_quotas(make_api):
    api = make_api(**TENANCY)
    api.post_each(
        f"{SYSTEM}/kv-timers",
        "",
        "[]",
        "{",
        {},
        {"kvEnabled": True},
        {"kv": None},
        {"kv": 1},
        {"kv": True, "timersFire": "no"},
        {"timers_fire": True},
        {"kv": False},
        {"kv": True, "timersSchedule": False},
        {"timersFire": False},
    )
    api.get(f"{SYSTEM}/kv-timers")
    api.post_each(f"{SYSTEM}/ephemeral", "", {}, {"enabled": 0}, {"enabled": None}, {"enabled": False})
    api.get(f"{SYSTEM}/ephemeral")

    api.post_each(
        f"{SYSTEM}/quota",
        "",
        "[]",
        {},
        {"kind": "timers"},
        {"kind": 1},
        *(
            {"kind": "kv", name: value}
            for name, value in [
                ("tenant", "x"),
                ("tenant", ""),
                ("tenant", 1),
                ("tenant", RESERVED),
                ("tenant", None),
                ("enabled", 1),
                ("maxRows", -1),
                ("max_rows", 1.5),
                ("maxQueries", "1"),
                ("maxRow", 1),
                ("maxBytes", 9.0),
                ("maxTimers", None),
            ]
        ),
    )
    api.post(
        f"{SYSTEM}/quotas",
        {"kind": "ephemeral", "tenantId": OTHER.upper(), "enabled": False} | dict(zip(LIMITS, range(1, 10))),
    )
    api.post("/api/v1/resources/quota", {"kind": "streams", "tenant_id": OTHER, "maxQueries": 1, "max_queries": 2})

    purge = "/api/v1/resources/tenant"
    for query in (
        "",
        "tenant=",
        "tenant=x",
        f"tenant={RESERVED}",
        f"tenant={OTHER}&dryRun=x",
        "tenantId=x",
        f"tenant={OTHER}&dryRun=1",
    ):
        api.delete(f"{purge}?{query}")
    for body in ("[]", "{", {"tenant": None}, {"tenant": 1}, {"name": "x"}, {}):
        api.delete(f"{purge}?dryRun=true", body, headers=AS_OTHER)
    api.delete(purge, {"tenant": OTHER})
    api.delete(f"{purge}?tenant={OTHER}", {"tenant": RESERVED})


def test_keys_and_backups(make_api):
    api = make_api(QUEEN_ENCRYPTION_KEY=bytes(range(32)).hex())
    keys = f"{SYSTEM}/encryption-keys"
    api.broker.post("/api/v1/configure", {"queue": "q", "options": {"encryptionEnabled": True}})
    api.broker.push([{"queue": "q", "payload": 1}])
    own = api.get(keys).json()["nodeKeyIds"][0]
    api.post_each(
        keys,
        "",
        "[]",
        {"state": "lost"},
        *({"keyId": key, "state": "lost"} for key in ("ABCDEF01", 1, own)),
        {"keyId": "abcdef01"},
        *({"keyId": "abcdef01", "state": state} for state in ("inUse", 1, "retired", "lost")),
    )
    for query in ("group=0", "group=1", "group=x"):
        api.get(f"{keys}?{query}")

    backups = f"{SYSTEM}/backups"
    backup = api.post(
        backups, mask="id", edit=lambda text: re.sub(r'"manifest":\{.*\}(?=\}$)', '"manifest":{...}', text)
    ).json()["id"]
    api.recording.alias(backup, "backup")
    api.get(f"{backups}/{backup}/chunks/0", edit=lambda text: "...")
    for target in (f"{backup}/chunks/-1", f"{backup}/chunks/1x", "none/chunks/0"):
        api.get(f"{backups}/{target}")
    api.delete(f"{backups}/{backup}")
    api.delete(f"{backups}/{backup}")


def test_cluster(make_api):
    api = make_api(**TENANCY)
    api.recording.alias(f"{socket.gethostname()}:{api.broker.port}", "address")
    api.mask = r"\w+Index|matched|inflight|files|bytes|\w+Bytes|usedPct|mapUsedPct|version|uptimeSeconds"
    for route in ("/api/v1/raft/status", "/api/v1/raft/members", "/api/v1/raft/liveness", MEMBERSHIP):
        api.get(route, edit=lambda text: re.sub(r'"warnings":\[.*?\]', '"warnings":[...]', text))
        api.get(f"{route}?group=1")
    api.get(MEMBERSHIP, headers=AS_OTHER)
    api.delete(f"{MEMBERSHIP}/members/2", headers=AS_OTHER)

    learner = {"id": 4, "raft": "d:1", "http": "d:2"}
    api.post_each(
        f"{MEMBERSHIP}/learners",
        "",
        "[]",
        learner,
        *(
            learner | change
            for change in (
                {"id": None, "nodeId": 4.0},
                {"id": None},
                {"id": 0},
                {"id": "4"},
                {"raft": "d"},
                {"raft": 1},
                {"http": None},
            )
        ),
    )
    api.post_each(
        f"{MEMBERSHIP}/promote",
        {},
        {"id": 4},
        {"id": 0},
        {"ids": [1, "2"]},
        {"ids": [], "id": 4},
        {"ids": [1] * 65},
        {"ids": [1], "force": 1},
    )
    api.post(f"{MEMBERSHIP}/promote?force=x", {"id": 4})
    for body in ({"voters": [4, 1, 4], "force": True}, {"voters": []}, {"voters": [0]}, {"voters": 1}, {}):
        api.put(f"{MEMBERSHIP}/voters", body)
    for target in (
        "2",
        "0",
        "-1",
        "x",
        str(2**63),
        "1?timeoutMs=120001",
        "1?timeoutMs=0",
        "1?timeoutMs=x",
        "1?force=1",
    ):
        api.delete(f"{MEMBERSHIP}/members/{target}")
