"""API keys with grants, their client tokens and blocks: docs/reference/proxy.md."""

import base64
import concurrent.futures
import contextlib
import datetime
import hmac
import http.client
import json
import struct
import time
import urllib.parse
import uuid

import pytest

from api_errors import status_and_code
from backups import back_up, queenctl, restore
from cluster import Cluster
from harness import Broker
from hostile import try_kafka_login
from kafka_support import bootstrap_of, kafka_env
from login import PASSWORD, SESSION_SECRET, log_in
from proxy import CP_TOKEN, TenantClient, key_hash, new_key, provision_body, start_proxies, start_proxy
from test_console import ADMIN_ROUTES, KEYS, MEMBER_ROUTES, OPERATORS, new_member, new_slug, statuses
from test_kafka_frames import Connection, batch, frame, produce_frame, record, sized
from waiting import wait_until

pytestmark = pytest.mark.xdist_group("client-tokens")

TOKENS = "/api/v1/tokens"
OWN_PARTITION = [{"queue": "telemetry", "partition": "{sub}", "ops": ["produce", "consume"]}]
EVERY_QUEUE = [{"queue": "*", "ops": ["all"]}]
DENIED, BLOCKED, FORBIDDEN, UNAUTHORIZED = (
    (403, "scope_denied"),
    (403, "client_blocked"),
    (403, "forbidden"),
    (401, "unauthorized"),
)
# The method, the path below the key, the body, and what the client `dev-1` gets afterwards.
WITHDRAWALS = {
    "revoke": ("DELETE", "", None, UNAUTHORIZED),
    "block": ("POST", "/blocks", {"sub": "dev-1"}, BLOCKED),
    "edit": ("PUT", "/policy", {"grants": []}, DENIED),
}


@pytest.fixture(scope="module")
def proxy(tmp_path_factory):
    with contextlib.closing(Broker(tmp_path_factory.mktemp("tokens") / "data", **kafka_env())) as broker:
        yield start_proxy(
            broker,
            QUEEN_PROXY_JWT_SECRET=SESSION_SECRET,
            QUEEN_PROXY_ENFORCE="true",
            QUEEN_PROXY_METER_FLUSH_MS="100",
            **OPERATORS,
        )


@pytest.fixture
def tenant(proxy):
    return proxy.provision(new_slug())


@pytest.fixture
def fleet(tenant):
    return tenant.with_new_key(grants=OWN_PARTITION)


def holding(client: TenantClient, credential: str) -> TenantClient:
    return TenantClient(client.proxy, client.slug, credential, client.ids)


def mint(key: TenantClient, sub: str = "dev-1", **fields) -> TenantClient:
    response = key.post(TOKENS, {"sub": sub, **fields})
    assert response.status_code == 200, response.text
    return holding(key, response.json()["token"])


def push_outcome(client: TenantClient, partition: str = "dev-1", queue: str = "telemetry"):
    response = client.post("/api/v1/push", {"items": [{"queue": queue, "partition": partition, "payload": 1}]})
    return "ok" if response.ok else status_and_code(response)


def pop_outcome(client: TenantClient):
    response = client.get("/api/v1/pop/queue/telemetry/partition/dev-1", wait="false")
    return "ok" if response.ok else status_and_code(response)


def control(key: TenantClient, method: str, path: str, body=None):
    return key.proxy.cp(method, f"/keys/{key.ids['key_id']}{path}", body)


def withdraw(key: TenantClient, how: str) -> tuple[int, str]:
    *call, refusal = WITHDRAWALS[how]
    assert control(key, *call).status_code == 200
    return refusal


def set_rules(admin: TenantClient, subject: str, grants: list) -> None:
    assert admin.request("PUT", f"/api/v1/access/rules/{subject}", {"grants": grants}).status_code == 200


@contextlib.contextmanager
def long_poll(client: TenantClient):
    """Yields the future of a pop that is waiting."""

    def parked() -> bool:
        return "queen_proxy_parked_pops 1" in client.proxy.broker.get("/metrics/prometheus").text

    with concurrent.futures.ThreadPoolExecutor() as pool:
        future = pool.submit(client.get, "/api/v1/pop/queue/telemetry/partition/dev-1", wait="true", timeout=40_000)
        wait_until(parked)
        yield future


def test_a_token_reaches_its_own_partition_and_signs_its_messages(tenant, fleet):
    minted = fleet.post(TOKENS, {"sub": "dev-1"}).json()
    device = holding(fleet, minted.pop("token"))
    assert datetime.datetime.fromisoformat(minted.pop("expiresAt")).timestamp() == pytest.approx(
        time.time() + 3600, abs=60
    )
    assert minted == {"sub": "dev-1", "key": fleet.ids["key_id"], "expiresIn": 3600}
    assert [push_outcome(device), push_outcome(device, "dev-12"), push_outcome(device, queue="other")] == [
        "ok",
        DENIED,
        DENIED,
    ]
    assert push_outcome(fleet) == push_outcome(mint(fleet, "*")) == DENIED
    assert [message["producerSub"] for message in device.pop("telemetry", "dev-1")["messages"]] == ["dev-1"]
    assert TOKENS in tenant.get("/openapi.json").json()["paths"]


def test_a_token_is_never_more_than_its_key(proxy, tenant, fleet):
    assert push_outcome(mint(fleet, allow=EVERY_QUEUE), "dev-2") == push_outcome(mint(fleet, allow=[])) == DENIED
    sender = mint(fleet, allow=[{"queue": "*", "ops": ["produce"]}])
    assert push_outcome(sender) == "ok"
    assert pop_outcome(sender) == DENIED
    assert push_outcome(mint(tenant.with_new_key(["consume"], grants=OWN_PARTITION))) == FORBIDDEN
    assert push_outcome(holding(proxy.provision(new_slug()), sender.key)) == FORBIDDEN
    set_rules(tenant, f"key:{fleet.ids['key_id']}", [])
    assert push_outcome(sender) == DENIED


def test_only_a_key_with_grants_mints(proxy, tenant, fleet):
    for client in (tenant, mint(fleet), proxy.broker):
        assert status_and_code(client.post(TOKENS, {"sub": "dev-2"})) == FORBIDDEN
    assert control(tenant, "PUT", "/policy", {"grants": OWN_PARTITION}).ok
    assert push_outcome(tenant) == DENIED
    assert push_outcome(mint(tenant)) == "ok"


def test_bad_input_is_refused_with_its_field(proxy, fleet):
    for field, value in [
        ("sub", None),
        ("sub", ""),
        ("sub", "a" * 129),
        ("sub", "a\n"),
        ("ttlSeconds", 0),
        ("ttlSeconds", 2_592_001),
        ("allow", None),
        ("allow", {}),
        ("allow", [{"queue": "q" * 200, "ops": ["read"]}] * 64),
        ("grants", []),
    ]:
        response = fleet.post(TOKENS, {"sub": "dev-1", field: value})
        assert response.status_code == 400, (field, value)
        assert field in response.json()["error"], (field, value)
    new = {"cluster_id": fleet.ids["cluster_id"], "name": "n", "key_hash": key_hash(new_key()), "scopes": ["read"]}
    for grants in (
        None,
        {},
        EVERY_QUEUE * 65,
        [{"queue": "{sub}*", "ops": ["read"]}],
        [{**EVERY_QUEUE[0], "partiton": "a"}],
    ):
        for response in (
            proxy.cp("POST", "/keys", {**new, "grants": grants}),
            control(fleet, "PUT", "/policy", {"grants": grants}),
        ):
            assert response.status_code == 400, grants
            assert "grants" in response.json()["error"], grants
    assert status_and_code(proxy.cp("PUT", f"/keys/{uuid.uuid4()}/policy", {"grants": []})) == (404, "key_unknown")


def test_forged_and_malformed_tokens_are_refused(tenant, fleet):
    def encoded(value) -> str:
        return (
            base64.urlsafe_b64encode(value if isinstance(value, bytes) else json.dumps(value).encode())
            .decode()
            .rstrip("=")
        )

    def signed(text: str, secret: bytes) -> str:
        return f"{text}.{encoded(hmac.digest(secret, text.encode(), 'sha256'))}"

    device = mint(fleet)
    assert push_outcome(device) == "ok"  # so that it is cached
    header, payload, signature = device.key.removeprefix("qt_").split(".")
    claims, wide, hashed = (
        json.loads(base64.urlsafe_b64decode(payload + "==")),
        tenant.with_new_key(grants=EVERY_QUEUE),
        key_hash(fleet.key),
    )
    texts = [
        "",
        "..",
        "a.b.c",
        "a" * 9000,
        f"{header}.{payload}",
        f"{header}.{payload}.",
        f"{encoded({'alg': 'none'})}.{payload}.",
        f"{header}.{encoded(b'[' * 4000)}.{signature}",
        signed(f"{header}.{encoded({**claims, 'iss': tenant.ids['key_id']})}", b""),
    ]
    texts += [
        f"{header}.{encoded({**claims, **change})}.{signature}"
        for change in ({"sub": "dev-2"}, {"iss": wide.ids["key_id"]}, {"iss": 1})
    ]
    texts += [
        signed(f"{header}.{payload}", secret)
        for secret in (b"", hashed.encode(), bytes.fromhex(hashed), SESSION_SECRET.encode())
    ]
    for text in texts:
        assert push_outcome(holding(fleet, "qt_" + text)) == UNAUTHORIZED, text


def test_expiry_ends_a_token_and_its_long_poll(make_broker, clock):
    fleet = start_proxy(make_broker()).provision("acme").with_new_key(grants=OWN_PARTITION)
    device, unused = mint(fleet, ttlSeconds=60), mint(fleet, "dev-2", ttlSeconds=60)
    clock.advance(59)
    with long_poll(device) as poll:
        clock.advance(2)
        assert status_and_code(poll.result(20)) == push_outcome(device) == push_outcome(unused, "dev-2") == UNAUTHORIZED


def test_provisioning_again_keeps_the_grants(proxy, tenant, fleet):
    device, ids = mint(fleet), tenant.ids
    again = {"cluster_id": ids["cluster_id"], "name": "n", "key_hash": key_hash(fleet.key), "scopes": ["produce"]}
    changes = [{}, {"grants": OWN_PARTITION}, {"grants": EVERY_QUEUE}, {"grants": [], "key_hash": key_hash(tenant.key)}]
    assert [proxy.cp("POST", "/keys", {**again, **change}).status_code for change in changes] == [200, 200, 409, 409]
    proxy.cp_ok("POST", "/provision", provision_body(tenant.slug, fleet.key, user_id=ids["user_id"]))
    assert push_outcome(fleet) == DENIED
    assert push_outcome(device) == "ok"
    listed = {key["id"]: key for key in proxy.cp_ok("GET", f"/clusters/{tenant.slug}/keys")["keys"]}
    assert {
        name: value for name, value in listed[fleet.ids["key_id"]].items() if name not in listed[ids["key_id"]]
    } == {"grants": OWN_PARTITION}


def test_a_block_stops_one_subject_and_is_audited(proxy, tenant, fleet):
    device = mint(fleet, "eu/1")
    assert [control(fleet, "POST", "/blocks", {"sub": "eu/1"}).json()["existed"] for _ in range(2)] == [False, True]
    assert control(fleet, "PUT", "/policy", {"grants": EVERY_QUEUE}).ok
    assert push_outcome(device) == BLOCKED
    assert status_and_code(fleet.post(TOKENS, {"sub": "eu/1"})) == BLOCKED
    assert push_outcome(mint(fleet)) == "ok"
    assert [block["sub"] for block in control(fleet, "GET", "/blocks").json()["blocks"]] == ["eu/1"]
    assert [control(fleet, "DELETE", "/blocks/eu%2F1").json()["existed"] for _ in range(2)] == [True, False]
    assert push_outcome(device) == "ok"
    withdraw(fleet, "block")
    withdraw(fleet, "revoke")
    assert control(fleet, "GET", "/blocks").json() == {"blocks": []}
    assert {control(key, "POST", "/blocks", {"sub": "a"}).status_code for key in (tenant, fleet)} == {409}
    for event, detail in [
        ("key_created", "telemetry"),
        ("key_grants_set", "all"),
        ("client_blocked", "eu/1"),
        ("client_unblocked", "eu/1"),
    ]:
        wait_until(
            lambda: any(
                event in line and detail in line and fleet.ids["key_id"] in line
                for line in proxy.broker.log().splitlines()
            )
        )


@pytest.mark.full
def test_a_key_has_at_most_a_thousand_blocks(fleet):
    assert [control(fleet, "POST", "/blocks", {"sub": f"{n:0128}"}).status_code for n in range(1001)] == [
        200
    ] * 1000 + [409]


def test_minting_is_limited_and_metered(proxy):
    fleet = proxy.provision(new_slug(), overrides={"max_req_per_sec": 1, "req_burst": 3}).with_new_key(grants=[])
    codes = [fleet.post(TOKENS, {"sub": "dev-1"}).status_code for _ in range(20)]
    assert set(codes) == {200, 429}
    wait_until(
        lambda: (
            sum(row["reqs"] for row in proxy.cp_ok("GET", f"/clusters/{fleet.ids['cluster_id']}/usage")["minutes"])
            == codes.count(200)
        )
    )


def test_a_quota_does_not_tell_whether_a_queue_exists(proxy):
    tenant = proxy.provision(new_slug(), overrides={"max_queues": 1})
    device = mint(tenant.with_new_key(grants=OWN_PARTITION))
    assert push_outcome(tenant, queue="present") == "ok"
    for queue in ("present", "absent"):
        assert push_outcome(device, queue=queue) == status_and_code(device.get(f"/api/v1/pop/queue/{queue}")) == DENIED
        assert status_and_code(device.post("/api/v1/configure", {"queue": queue})) == DENIED


def test_a_check_uses_the_grants_of_a_key_of_the_same_cluster(proxy, tenant, fleet):
    question = {
        "subject": f"key:{fleet.ids['key_id']}",
        "sub": "dev-1",
        "op": "produce",
        "queue": "telemetry",
        "partition": "dev-1",
    }
    assert tenant.post("/api/v1/access/check", question).json()["by"] == [
        {"source": "credential", "grant": OWN_PARTITION[0]}
    ]
    assert proxy.provision(new_slug()).post("/api/v1/access/check", question).json()["by"] == []
    withdraw(fleet, "revoke")
    assert tenant.post("/api/v1/access/check", question).json()["allowed"] is False


def test_a_subject_that_no_credential_has_is_refused_with_the_right_one(tenant):
    key_id = tenant.with_new_key(name="Reports").ids["key_id"]
    key, user = f"key:{key_id}", "user:carol@a.example"
    for written, remedy in [
        ("carol@a.example", user),
        ("User:Carol@a.example ", user),
        ("Reports", key),
        ("key:reports", key),
        (key_id, key),
        (key.upper(), key),
        (f"{key}/dev-1", "block it"),
        ("dev-1", "block it"),
    ]:
        for response in (
            tenant.request("PUT", "/api/v1/access/rules/" + urllib.parse.quote(written, safe=""), {"grants": []}),
            tenant.post("/api/v1/access/check", {"subject": written, "op": "read", "queue": "q"}),
        ):
            assert response.status_code == 400, written
            assert response.json()["error"].endswith(remedy), written
    assert tenant.get("/api/v1/access/rules").json()["subjects"] == []


@pytest.mark.parametrize("form", ["{}", "key:{}", "{} ", "Bearer {}"])
def test_an_api_key_is_refused_as_a_subject_and_not_repeated(proxy, tenant, form):
    secret = "qk_live_" + "5ecre7" * 6
    written = form.format(secret)
    for response in (
        tenant.request("PUT", "/api/v1/access/rules/" + urllib.parse.quote(written, safe=""), {"grants": []}),
        tenant.post("/api/v1/access/check", {"subject": written, "op": "read", "queue": "q"}),
    ):
        assert response.status_code == 400
        assert "write key:<id>" in response.text
        assert secret not in response.text
    assert secret not in proxy.broker.log()


def test_a_padded_client_can_be_neither_blocked_nor_minted(fleet):
    assert control(fleet, "POST", "/blocks", {"sub": "dev-1 "}).status_code == 400
    assert fleet.post(TOKENS, {"sub": "dev-1 "}).status_code == 400


def test_the_console_is_no_way_around_grants_or_rules(proxy):
    tenant, ops = proxy.provision("console", password=PASSWORD), proxy.provision("ops", password=PASSWORD)
    admin = log_in(tenant)
    created = admin.post(KEYS, {"name": "fleet", "scopes": ["produce", "admin"], "grants": OWN_PARTITION}).json()
    assert created["grants"] == OWN_PARTITION
    fleet = holding(tenant, created["key"])
    for client in (fleet, mint(fleet)):
        assert statuses(client, MEMBER_ROUTES + ADMIN_ROUTES) == {403}
        assert statuses(client, [("GET", "/auth/me"), ("GET", "/auth/session-token"), ("GET", "/api/cp/clusters")]) == {
            401
        }
        assert status_and_code(client.request("PUT", "/api/v1/access/rules/x", {"grants": []})) == DENIED
    for op, reads, edits in [("describe", {403}, {403}), ("read", {200}, {403}), ("alter", {403}, {200, 400, 404})]:
        set_rules(tenant, "user:admin@console.example", [*EVERY_QUEUE, {"cluster": "*", "ops": [op]}])
        assert statuses(admin, MEMBER_ROUTES) == reads
        assert statuses(admin, ADMIN_ROUTES) == edits
    set_rules(tenant, "user:admin@ops.example", [])
    assert statuses(log_in(tenant, "admin@ops.example"), MEMBER_ROUTES) == {200}
    set_rules(ops, "user:admin@ops.example", [])
    assert ops.post("/api/v1/access/check", {"subject": "user:admin@ops.example", "op": "read", "queue": "q"}).json()[
        "allowed"
    ]

    email, member = new_member(admin, "consumer")
    with long_poll(member) as poll:
        assert admin.request("DELETE", "/api/console/members", {"email": email}).ok
        assert status_and_code(poll.result(20)) == UNAUTHORIZED


def test_the_console_reads_the_rules_of_every_raft_group(make_broker):
    proxy = start_proxy(make_broker(QUEEN_RAFT_GROUPS="4"), QUEEN_PROXY_JWT_SECRET=SESSION_SECRET)
    for tenant in [proxy.provision(new_slug(), password=PASSWORD) for _ in range(3)]:
        admin = log_in(tenant)
        assert admin.get(KEYS).ok
        set_rules(tenant, f"user:admin@{tenant.slug}.example", [])
        assert status_and_code(admin.get(KEYS)) == DENIED


@pytest.mark.parametrize("how", WITHDRAWALS)
def test_a_body_that_was_held_back_gets_no_old_rights(tenant, fleet, how):
    body = json.dumps({"items": [{"queue": "telemetry", "partition": "dev-1", "payload": 1}]}).encode()
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", fleet.port, timeout=60)) as connection:
        connection.request(
            "POST",
            "/api/v1/push",
            headers={**mint(fleet).session.headers, "Content-Length": len(body), "Expect": "100-continue"},
        )
        assert b" 100 " in connection.sock.recv(100)
        status, _ = withdraw(fleet, how)
        connection.send(body)
        assert connection.getresponse().status == (503 if how == "edit" else status)
    assert tenant.pop("telemetry") is None


@pytest.mark.parametrize("how", WITHDRAWALS)
def test_a_withdrawal_reaches_a_kafka_connection_and_its_waiting_fetch(proxy, tenant, how):
    fleet, address = tenant.with_new_key(grants=EVERY_QUEUE), bootstrap_of(proxy.broker)
    produce, topic = produce_frame("t", batch(record())), struct.pack(">i", 1) + sized(b"t", 2)
    with Connection(address) as producer, Connection(address) as consumer:
        assert try_kafka_login(consumer, mint(fleet))
        assert producer.call(frame(17, 1, sized(b"PLAIN", 2)))
        login = producer.call(frame(36, 1, sized(f"\0\0{mint(fleet, ttlSeconds=600).key}".encode())))
        assert int.from_bytes(login[-8:]) == pytest.approx(600_000, abs=60_000)  # the lifetime of the session
        assert producer.call(frame(3, 1, topic))
        assert producer.produced(produce) == (0, 0)
        consumer.socket.sendall(
            frame(1, 4, struct.pack(">iiiib", -1, 40_000, 1, 1000, 0) + topic + struct.pack(">iiqi", 1, 0, 1, 1000))
        )
        wait_until(lambda: "queen_proxy_parked_pops 1" in proxy.broker.get("/metrics/prometheus").text)
        withdraw(fleet, how)
        consumer.socket.settimeout(20)
        consumer.call()
        if how == "edit":
            assert producer.produced(produce)[0] == 29  # TOPIC_AUTHORIZATION_FAILED
        else:
            wait_until(lambda: producer.call(produce) is None)
    assert len(tenant.fetch_all("t", "0")) == 1


def test_a_withdrawal_reaches_every_node_and_its_long_polls(work):
    with contextlib.closing(Cluster(work / "cluster")) as cluster:
        first, second, third = start_proxies(cluster, QUEEN_PROXY_INVAL_POLL_MS="500")  # the default
        tenant = first.provision("acme")
        for how in WITHDRAWALS:
            fleet = tenant.with_new_key(grants=OWN_PARTITION)
            device = mint(fleet.through(second))
            with long_poll(device.through(third)) as poll:
                refusal = withdraw(fleet, how)
                assert poll.result(20).status_code == (204 if how == "edit" else refusal[0])
            for node in (first, second, third):
                wait_until(lambda: pop_outcome(device.through(node)) == refusal)


def test_tokens_and_blocks_survive_a_restart_and_a_restore(make_broker, work):
    proxy, copy = start_proxy(make_broker()), make_broker("copy")
    fleet = proxy.provision("acme").with_new_key(grants=OWN_PARTITION)
    blocked, device = mint(fleet), mint(fleet, "dev-2")
    withdraw(fleet, "block")
    restore(back_up(proxy.broker, work / "archive"), copy)
    proxy.broker.kill9()
    for node in (start_proxy(proxy.broker), start_proxy(copy)):
        assert [
            push_outcome(blocked.through(node)),
            push_outcome(device.through(node)),
            push_outcome(device.through(node), "dev-2"),
        ] == [
            BLOCKED,
            DENIED,
            "ok",
        ]


def test_queenctl_scopes_mints_and_blocks(make_broker):
    tenant = start_proxy(make_broker(), QUEEN_PROXY_DEFAULT_CLUSTER="acme").provision("acme")

    def ctl(*arguments: str) -> bytes:
        return queenctl(*arguments, "--server", tenant.url(""), "--cp-token", CP_TOKEN)[0]

    key = json.loads(ctl("tenant", "create-key", "acme", "--name", "fleet", "--scope", "produce", "--grants", "[]"))
    minted = json.loads(
        ctl(
            "tenant",
            "mint-token",
            "dev-1",
            "--ttl",
            "2h",
            "--allow",
            json.dumps(OWN_PARTITION),
            "--token",
            key["api_key"],
        )
    )
    device = holding(tenant, minted["token"])
    assert minted["expiresIn"] == 7200
    assert push_outcome(device) == DENIED
    ctl("tenant", "set-grants", key["id"], "--grants", json.dumps(EVERY_QUEUE))
    assert b'"queue"' in ctl("tenant", "keys", "acme", "-o", "table")
    ctl("tenant", "block", key["id"], "dev-1")
    assert push_outcome(device) == BLOCKED
    assert b"dev-1" in ctl("tenant", "blocks", key["id"])
    ctl("tenant", "unblock", key["id"], "dev-1")
    assert push_outcome(device) == "ok"
    assert push_outcome(device, "dev-2") == DENIED


def test_rules_need_the_exact_subject_and_only_shrink_above_the_storage_quota(proxy, tenant):
    def put(subject: str, grants: list) -> int:
        return tenant.request("PUT", f"/api/v1/access/rules/{subject}", {"grants": grants}).status_code

    ada, bob = "user:ada@a.example", "user:bob@a.example"
    assert [put("user:Ada@a.example", []), put(ada, OWN_PARTITION)] == [400, 200]
    assert proxy.cp("PUT", f"/clusters/{tenant.ids['cluster_id']}/overrides", {"max_retained_bytes": 1}).ok
    wait_until(lambda: push_outcome(tenant) == (403, "storage_quota_exceeded"), interval=0.2)
    assert [put(ada, OWN_PARTITION + EVERY_QUEUE), put(ada, []), put(bob, [])] == [403, 200, 200]
