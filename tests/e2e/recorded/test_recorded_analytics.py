"""The status and analytics routes."""

import re
import time

from waiting import wait_until

ANALYTICS = "/api/v1/analytics"
WITH_RANGE = ["/api/v1/status"] + [
    f"{ANALYTICS}/{name}"
    for name in (
        "system-metrics worker-metrics queue-ops queue-lag queue-parked-replicas throughput workload retention"
    ).split()
]
PAST = "from=2001-01-01T00:00:00.123456Z&to=2001-01-01T00:02:00Z"


def without_timing(text: str) -> str:
    text = re.sub(r'"lastRunAt":("[^"]*"|null),"cpuMs":\d+', '"lastRunAt":#,"cpuMs":#', text)
    return re.sub(r'LagMs":\[[^]]*', lambda series: re.sub(r"[\d.]+", "#", series[0]), text)


def test_history(make_api):
    wait_until(lambda: time.time() % 3600 < 3570, interval=0.5)  # so that all activity falls into one bucket
    hour = time.time() // 3600 * 3600
    day = "from={}&to={}".format(*(time.strftime("%FT%TZ", time.gmtime(hour + offset)) for offset in (-86400, 3599)))
    api = make_api(RETENTION_INTERVAL="50", METRICS_FLUSH_MS="1000")
    api.mask = r"\w+LagMs|queen\w+|statsAge|avg|min|max|last|sampleCount|port|retainedBytes|\w+Index"
    broker = api.broker
    api.get(f"{ANALYTICS}/workload?{PAST}")

    broker.post("/api/v1/configure", {"queue": "orders", "namespace": "shop", "task": "ship"})
    broker.post("/api/v1/configure", {"queue": "aged", "options": {"maxWaitTimeSeconds": 1}})
    broker.post("/api/v1/configure", {"queue": "idle"})
    broker.push([{"queue": "aged", "payload": 1}] * 3)
    broker.push([{"queue": "orders", "partition": "ab"[n % 2], "payload": n} for n in range(360)])
    broker.ack_all(broker.pop("orders", "a", batch=70))
    broker.ack_all(broker.pop("orders", "a", batch=1), status="dlq")
    broker.pop("orders", "b", batch=40)
    wait_until(lambda: broker.get(f"{ANALYTICS}/retention").json()["totals"]["totalMsgs"] == 3)
    wait_until(lambda: broker.get(f"{ANALYTICS}/system-metrics").json()["pointCount"])

    for route in WITH_RANGE:
        for query in (day, f"{day}&queue=orders", f"{PAST}&queue=", "from=yesterday", "to=17"):
            api.get(f"{route}?{query}", edit=without_timing)
    api.get(f"/api/v1/status?{PAST}&namespace=&task=none", edit=without_timing)
    for target in (
        f"system-metrics?{day}&hostname=other",
        f"system-metrics?{day}&workerId=0",
        f"worker-metrics?{day}&workerId=1",
        f"worker-metrics?{PAST}&workerId=&hostname=",
        "worker-metrics?workerId=one",
        f"workload?{PAST}&groupBy=queue&task=ship",
        f"workload?{PAST}&groupBy=&namespace=",
        "workload?groupBy=x",
        "workload?from=1980-01-01T00:00:00Z",
        "workload?from=2001-01-01T00:00:00Z&to=2021-01-01T00:00:00Z&groupBy=queue",
        f"retention?{day}&groupBy=queue",
        f"retention?{PAST}&groupBy=task",
        f"retention?{PAST}&groupBy=",
        "retention?groupBy=x",
        "partition-liveness?limit=",
        "partition-liveness?limit=0&task=",
        "partition-liveness?limit=x",
    ):
        api.get(f"{ANALYTICS}/{target}")
    api.get("/api/v1/status/analytics")
    api.get("/api/v1/status/buffers", mask="pending")
    api.get("/api/v1/system/shared-state")
    api.post_each("/api/v1/stats/refresh", None, {"force": True}, "x")
