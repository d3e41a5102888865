"""Timers, alone and in a transaction."""

from recording import variants

TIMERS = "/api/v1/timers"
CANCEL = {"op": "cancel", "queue": "q", "timerKey": "k"}
SCHEDULE = CANCEL | {"op": "schedule", "delayMs": 3_600_000, "txn": "x", "payload": "MQ=="}
LARGEST_PAYLOAD = "A" * (2**20 // 3 * 4)
SERVER_OWNED = (
    "_x _ producerSub producer_sub messageId message_id tenant tenantId tenant_id deliverAt deliver_at delaySeconds "
    "delay_seconds attempts claimToken claim_token claimedUntil"
).split()


def test_validation(make_api):
    api = make_api(QUEEN_ENCRYPTION_KEY="7" * 64)
    api.broker.post("/api/v1/configure", {"queue": "secret", "options": {"encryptionEnabled": True}})
    api.post_each(TIMERS, "", "7", "{}", {"operations": {}}, [], *([SCHEDULE | {name: None}] for name in SERVER_OWNED))
    operations = [
        1,
        *variants(
            CANCEL,
            op=[..., "create", None],
            queue=[..., "", 7],
            timerKey=[..., "", "\ud800", "k" * 500],
            txn=[7, "", None],
            delayMs=["unused"],
        ),
        *variants(
            SCHEDULE,
            delayMs=[..., None, "7", 7776000000, 7776000000.001, 7776000001, 1e300, 10**400],
            txn=[..., "", "x" * 65536],
            partition=[None, "", 7, "p" * 500],
            payloadZstd=[1, True],
            encrypted=["yes", True],
            payload=[..., None, 7, "M", "_-==", LARGEST_PAYLOAD, LARGEST_PAYLOAD + "AAAA"],
            other=[1],
            _x=[1],
            partiton=["p"],
        ),
        *variants(SCHEDULE | {"queue": "secret"}, encrypted=[True, False, None]),
    ]
    for batch in [
        *([operation] for operation in operations),
        [CANCEL, SCHEDULE],
        [CANCEL | {"timerKey": str(i)} for i in range(257)],
    ]:
        api.post(TIMERS, batch)
        api.post("/api/v1/transaction", {"timers": batch})
    api.get(f"{TIMERS}/secret/k")
    api.get(f"{TIMERS}/secret")
    for path in ("/k", "q/", "q/%ff", "%ff/k", "q/" + "k" * 500, "q/none?txn=%ff", "q/none?other=1"):
        api.get(f"{TIMERS}/{path}")
        api.delete(f"{TIMERS}/{path}")
    for query in (
        "",
        "&prefix=",
        "&prefix=a%00",
        "&prefix=%ff",
        "&prefix=" + "a" * 129,
        "&prefix=a&limit=1",
        "&prefix=a&after=",
    ):
        api.get(f"{TIMERS}/q?mode=count{query}")
    for path in ("q?mode=all", "q?mode=", "%ff", "q" * 500):
        api.get(f"{TIMERS}/{path}")


def test_results(api):
    api.post(TIMERS, variants(SCHEDULE, timerKey=["in/1", "in/2", "k", "out"]))
    api.post(
        TIMERS,
        {
            "operations": [
                SCHEDULE | {"op": "reschedule", "partition": "p", "encrypted": True},
                *variants(CANCEL, timerKey=["out", "none"]),
                CANCEL | {"timerKey": "other", "txn": "s"},
            ]
        },
    )
    for path in (
        "q/k",
        "q/in/1",
        "q/none",
        "q",
        "none",
        "q?limit=2",
        "q?limit=0",
        "q?after=in%2F2",
        "q?limit=many",
        "q?prefix=a",
        "q?mode=count&prefix=in%2F",
    ):
        api.get(f"{TIMERS}/{path}")
    for path in ("q/in/1", "q/in/1", "q/in/1?txn=s"):
        api.delete(f"{TIMERS}/{path}")
    api.post("/api/v1/system/kv-timers", {"timersSchedule": False})
    api.post_each(TIMERS, [SCHEDULE], [SCHEDULE, CANCEL | {"timerKey": "other"}], [CANCEL])
    api.post("/api/v1/transaction", {"timers": [SCHEDULE]})
