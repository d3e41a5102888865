"""Feature switches, grants, rate limits and quotas of the state APIs."""

import pathlib
import shutil
import tempfile
import time

import pytest

from follower import new_broker
from kv_ops import put
from waiting import wait_until

TENANT = "01b7c0de-0001-7aaa-8bbb-00000000000a"
RATES = ("QUEEN_KV_READ_RATE", "QUEEN_KV_READ_BURST", "QUEEN_KV_WRITE_RATE", "QUEEN_KV_WRITE_BURST")


@pytest.fixture
def make():
    directory = pathlib.Path(tempfile.mkdtemp(prefix="queen-quotas-"))
    made = []

    def start(**settings):
        made.append(new_broker(directory / "data", **settings).start())
        return made[-1]

    yield start
    for broker in made:
        broker.close()
    shutil.rmtree(directory, ignore_errors=True)


def try_kv(broker, *ops, tenant=None):
    headers = {"x-queen-tenant": tenant} if tenant else {}
    return broker.session.post(broker.url("/api/v1/kv"), json=list(ops), headers=headers, timeout=60)


def test_switches_pause_kv_and_survive_a_restart(make):
    broker = make()
    assert broker.get("/api/v1/system/kv-timers").json() == {
        "kvEnabled": True,
        "timersScheduleEnabled": True,
        "timersFireEnabled": True,
        "quotaTenants": 0,
        "quotaAgeMs": 0,
        "quotaHot": False,
    }
    assert broker.post("/api/v1/system/kv-timers", {"kv": False, "timersFire": False}).json()["kvEnabled"] is False
    paused = try_kv(broker, put("k"))
    assert paused.status_code == 503
    assert paused.json()["error"] == "kv_disabled"
    assert paused.headers["Retry-After"] == "1"
    assert broker.get("/api/v1/resources/queues").status_code == 200
    broker.kill9()
    broker.start()
    state = broker.get("/api/v1/system/kv-timers").json()
    assert state["kvEnabled"] is False
    assert state["timersScheduleEnabled"] is True
    assert state["timersFireEnabled"] is False
    assert try_kv(broker, put("k")).status_code == 503
    assert broker.post("/api/v1/system/kv-timers", {"kv": True}).json()["kvEnabled"] is True
    assert try_kv(broker, put("k")).json()["results"][0]["applied"] is True
    assert broker.post("/api/v1/system/kv-timers", {}).status_code == 400
    assert broker.post("/api/v1/system/ephemeral", {"enabled": False}).json() == {
        "ephemeralEnabled": False,
        "mirrored": True,
    }
    assert broker.get("/api/v1/system/ephemeral").json() == {"ephemeralEnabled": False}


@pytest.mark.serial
@pytest.mark.parametrize(
    "tenant,rate,settings",
    [
        (
            TENANT,
            100,
            {"QUEEN_TENANCY_HEADER": "true", "QUEEN_KV_TRUSTED_PROXY": "true", "QUEEN_KV_REQUIRE_GRANT": "false"},
        ),
        (None, 1, {"QUEEN_KV_WRITE_RATE": "1"}),
    ],
    ids=["named", "default"],
)
def test_rates_limit_a_named_tenant_always_and_the_default_tenant_when_set(make, tenant, rate, settings):
    broker = make(**settings)
    began = time.monotonic()
    responses = [try_kv(broker, {"op": "delete", "ns": "n", "key": "k"}, tenant=tenant) for _ in range(400)]
    passed = sum(response.status_code == 200 for response in responses)
    assert 200 <= passed <= 200 + rate * (time.monotonic() - began) + 2
    rejected = [response for response in responses if response.status_code != 200]
    for response in rejected:
        assert response.status_code == 429
        assert response.json()["error"] == "rate_limited"
        assert response.headers["Retry-After"] == "1"
    if not rejected:
        pytest.skip("this machine is slower than the rate")


def test_rows_and_bytes_stop_at_their_caps(make):
    broker = make()
    response = broker.post("/api/v1/system/quota", {"kind": "kv", "maxRows": 5, "maxBytes": 100})
    assert response.status_code == 200
    assert response.json()["maxRows"] == 5
    assert response.json()["success"] is True
    assert try_kv(broker, *[put(f"k{i}") for i in range(4)]).status_code == 200
    assert try_kv(broker, put("a"), put("b")).json()["error"] == "kv_quota_exceeded"
    assert try_kv(broker, {"op": "get", "ns": "n", "key": "k1"}).json()["results"][0]["found"] is True
    assert try_kv(broker, *[{"op": "delete", "ns": "n", "key": f"k{i}"} for i in range(4)]).status_code == 200
    wait_until(lambda: try_kv(broker, put("a", "x" * 90)).status_code == 200)
    assert try_kv(broker, put("b", "x" * 20)).status_code == 403
    broker.kill9()
    broker.start()
    assert try_kv(broker, put("b", "x" * 20)).status_code in (403, 503)
    wait_until(lambda: try_kv(broker, put("b", "x" * 20)).status_code == 403)
    assert broker.get("/api/v1/system/kv-timers").json()["quotaTenants"] == 1
    assert broker.post("/api/v1/resources/quota", {"kind": "kv"}).status_code == 200
    assert try_kv(broker, put("b", "x" * 20)).status_code == 200


def test_tenants_need_a_grant_when_the_tenant_header_is_enabled(make):
    broker = make(QUEEN_TENANCY_HEADER="true", QUEEN_KV_TRUSTED_PROXY="true")
    rejected = try_kv(broker, put("k"), tenant=TENANT)
    assert rejected.status_code == 403
    assert rejected.json()["error"] == "feature_gated"
    assert try_kv(broker, put("k")).status_code == 200
    granted = broker.post("/api/v1/system/quotas", {"kind": "kv", "tenantId": TENANT, "max_writes_per_second": 1})
    assert granted.json()["tenant"] == TENANT
    assert granted.json()["enabled"] is True
    responses = [try_kv(broker, put("k"), tenant=TENANT).status_code for _ in range(4)]
    assert responses[:2] == [200, 200]
    assert 429 in responses
    assert broker.post("/api/v1/system/quotas", {"kind": "kv", "tenant": TENANT, "enabled": False}).status_code == 200
    assert try_kv(broker, put("k"), tenant=TENANT).status_code == 403


def test_the_number_of_tracked_tenants_is_bounded(make):
    broker = make(
        QUEEN_TENANCY_HEADER="true",
        QUEEN_KV_TRUSTED_PROXY="true",
        QUEEN_KV_REQUIRE_GRANT="false",
        QUEEN_KV_MAX_TENANTS="1",
    )
    assert try_kv(broker, put("k"), tenant=TENANT).status_code == 200
    full = try_kv(broker, put("k"))
    assert full.status_code == 503
    assert full.json()["error"] == "kv_unavailable"
    assert full.headers["Retry-After"] == "1"


def test_kv_inside_a_transaction_has_no_rate_and_obeys_switch_and_quota(make):
    broker = make(**dict.fromkeys(RATES, "1"))

    def transact(key):
        return broker.post("/api/v1/transaction", {"kv": [put(key)], "operations": []})

    for i in range(10):
        assert transact(f"k{i}").json()["success"] is True
    assert broker.post("/api/v1/system/quota", {"kind": "kv", "maxRows": 11}).status_code == 200
    assert transact("last").json()["success"] is True
    full = transact("more").json()
    assert full["success"] is False
    assert full["reason"] == "kv_quota_exceeded"
    assert broker.post("/api/v1/system/kv-timers", {"kv": False}).status_code == 200
    paused = transact("k1")
    assert paused.json()["success"] is False
    assert paused.json()["reason"] == "kv_disabled"
    assert paused.status_code == 403
    assert "Retry-After" not in paused.headers
