"""The rules that are stored for subjects, and how they combine with roles and with the grants of a token."""

import concurrent.futures
import contextlib
import copy
import http.client
import json
import re
import select
import urllib.parse

import pytest

import kv_ops
from api_errors import status_and_code
from backups import queenctl, restore
from cluster import Cluster
from harness import TENANT, Broker
from mounts import mounted
from tokens import HMAC_SETTINGS, bearer, call, token, verdict
from waiting import wait_until

RULES = "/api/v1/access/rules"
ROOT, WORKER = token(role="admin", sub="root"), token(role="read-write", sub="worker")
EDIT_RULES = {"cluster": "*", "ops": ["alter"]}
DENIED = (403, "scope_denied")


@pytest.fixture
def node(make_broker):
    return make_broker(**HMAC_SETTINGS).start()


def on(*queues: str) -> list[dict]:
    return [{"queue": queue, "ops": ["produce", "consume"]} for queue in queues]


def put_rules(node, subject: str, grants, by: str | None = ROOT, **fields):
    return call(node, by, "PUT", f"{RULES}/{subject}", json={"grants": grants, **fields})


def set_rules(node, subject: str, grants: list[dict], by: str = ROOT, **fields) -> dict:
    response = put_rules(node, subject, grants, by, **fields)
    assert response.ok, response.text
    return response.json()


def try_push_as(node, credential: str, queue: str):
    return call(node, credential, "POST", "/api/v1/push", json={"items": [{"queue": queue, "payload": 1}]})


def reachable(node, credential: str = WORKER) -> str:
    """Returns those of the queues a, b and c to which the credential may push."""
    responses = {queue: try_push_as(node, credential, queue) for queue in "abc"}
    assert all(response.ok or status_and_code(response) == DENIED for response in responses.values()), responses
    return "".join(queue for queue in responses if responses[queue].ok)


def test_a_malformed_grant_is_refused_with_its_field_and_rule_and_so_is_its_token(node):
    [good] = on("a")
    malformed = [
        ({"ops": ["read"]}, ": name exactly one of"),
        ({**good, "kv": "n"}, ": name exactly one of"),
        ({**good, "key": "k"}, ": key can only narrow"),
        ({"kv": "n", "group": "g", "ops": ["read"]}, ": partition and group can only"),
        ({**good, "queue": "a*b"}, ".queue may have a * only at its end"),
        ({**good, "queue": ""}, ".queue must have 1 to 255 bytes"),
        ({**good, "group": "g" * 256}, ".group must have 1 to 255 bytes"),
        ({**good, "partition": "{sub}*"}, ".partition needs a separator"),
        ({**good, "partition": "{sub}{sub}"}, ".partition may have braces only"),
        ({**good, "partition": None}, ".partition must not be null"),
        ({**good, "partition": 1}, ".partition: partition must be a string"),
        ({"queue": "a"}, ".ops must list"),
        ({**good, "ops": ["write"]}, ".ops must list"),
        ({**good, "ops": ["fly"]}, ".ops: each element of ops must be"),
        ("a", " must be an object"),
    ]
    for grants, text in [
        *(([good, grant], "grants[1]" + text) for grant, text in malformed),
        (good, "grants must be an array"),
    ]:
        response = put_rules(node, "worker", grants)
        assert response.status_code == 400, response.text
        assert text in response.json()["error"], response.text
        assert text in verdict(node, token(role="admin", grants=grants))
    misspelled = [{**good, "partitions": "p"}]
    assert "'partitions' in body.grants is unknown" in put_rules(node, "worker", misspelled).text
    assert 'grants[0] has the unknown or repeated field "partitions"' in verdict(
        node, token(role="admin", grants=misspelled)
    )
    assert "grants must be an array" in verdict(node, token(role="admin", grants=None))
    assert verdict(node, token(role="admin", grants=[good] * 64)) == "ok"
    assert "more than 64 grants" in verdict(node, token(role="admin", grants=[good] * 65))
    assert "more than 256 grants" in put_rules(node, "worker", [good] * 257).text
    assert call(node, ROOT, path=RULES).json()["subjects"] == []


@pytest.mark.parametrize(
    "padded",
    [" carol", "\ufeffcarol", *("carol" + end for end in " \n\u00a0\u200e\u202c\u2060\u2009\u202f\u3000\u00ad")],
)
def test_a_padded_subject_is_refused_in_a_rule_a_check_and_a_token(node, padded):
    question = {"subject": padded, "op": "produce", "queue": "a"}
    for response in (
        put_rules(node, urllib.parse.quote(padded), []),
        call(node, ROOT, "POST", "/api/v1/access/check", json=question),
    ):
        assert response.status_code == 400
        assert response.json()["error"].endswith("write carol")
    assert "Token claim sub begins or ends" in verdict(node, token(role="admin", sub=padded))


def test_a_blocked_subject_stays_blocked_after_a_purge(make_broker):
    node = make_broker(**HMAC_SETTINGS, JWT_TENANT_CLAIM="tenant", QUEEN_KV_REQUIRE_GRANT="false").start()
    tenant = "01b7c0de-0001-7aaa-8bbb-00000000000a"
    operator, admin, blocked = (
        token(role="admin", sub=subject, tenant=of) for subject, of in [("ops", "*"), ("ada", tenant), ("eve", tenant)]
    )

    set_rules(node, "eve", [], by=admin)
    assert reachable(node, admin) == "abc"
    namespaces = ("0", "z")  # on both sides of the namespace of the rules
    writes = [{"op": "put", "ns": ns, "key": "k", "value": 1, "forever": True} for ns in namespaces]
    assert call(node, admin, "POST", "/api/v1/kv", json={"operations": writes}).ok
    wait_until(lambda: not call(node, operator, "DELETE", f"/api/v1/resources/tenant?tenant={tenant}").json()["found"])
    assert call(node, admin).json()["queues"] == []
    assert [call(node, admin, path=f"/api/v1/kv/{ns}/k").json()["found"] for ns in namespaces] == [False, False]
    assert [rules["subject"] for rules in call(node, admin, path=RULES).json()["subjects"]] == ["eve"]
    assert reachable(node, blocked) == ""


def test_the_largest_rules_are_stored(node):
    grants = [
        {**dict.fromkeys(["queue", "partition", "group"], f"{n:0255}"), "ops": ["consume"]} for n in range(255)
    ] + on("a")
    assert set_rules(node, "worker", grants)["grants"] == grants
    assert reachable(node) == "a"


def test_removing_the_last_rule_leaves_no_access(node):
    assert reachable(node) == "abc"
    for queues in ("ab", "a", ""):
        set_rules(node, "worker", on(*queues))
        assert reachable(node) == queues
    assert call(node, WORKER).json()["queues"] == []
    assert reachable(node, token(role="read-write", sub="another")) == "abc"
    assert reachable(node, token(role="admin", sub="another", grants=[])) == ""


def test_with_the_default_nothing_only_grants_rules_and_the_role_admin_give_access(make_broker):
    node = make_broker(**HMAC_SETTINGS, QUEEN_ACCESS_DEFAULT="nothing").start()
    callers = [
        WORKER,
        token(role="read-write"),
        token(role="read-write", sub="claims", grants=on("b")),
        token(role="admin", sub="boss"),
    ]
    assert [reachable(node, caller) for caller in callers] == ["", "", "b", "abc"]
    for subject, queue in [("worker", "a"), ("boss", "b"), ("*", "c")]:
        set_rules(node, subject, on(queue))
    assert [reachable(node, caller) for caller in callers] == ["ac", "c", "b", "bc"]
    assert call(node, ROOT, path=RULES).json()["default"] == "nothing"


def test_rules_for_everyone_add_to_those_of_a_subject_and_restrict_nobody(node):
    set_rules(node, "*", on("{sub}"))
    assert reachable(node, token(role="read-write", sub="b")) == "abc"
    set_rules(node, "b", on("a"))
    assert reachable(node, token(role="read-write", sub="b")) == "ab"
    assert reachable(node, token(role="read-write", sub="*", grants=on("{sub}"))) == "", "a subject is no pattern"


def test_a_request_needs_the_role_and_the_claim_and_the_rules(node):
    set_rules(node, "worker", on("a", "b"))
    both = token(role="read-write", sub="worker", grants=on("b", "c"))
    assert reachable(node, both) == "b"
    assert try_push_as(node, token(role="read-only", sub="worker", grants=on("b")), "b").status_code == 403
    assert call(node, both, path="/api/v1/access/self").json() == {
        "subject": "worker",
        "restricted": True,
        "grants": {"credential": on("b", "c"), "rules": on("a", "b")},
        "readNodes": False,
        "editRules": False,
    }
    checks = [{"op": "produce", "queue": queue} for queue in "abc"]
    assert call(node, both, "POST", "/api/v1/access/self", json={"checks": checks}).json() == {
        "allowed": [False, True, False]
    }


def test_a_check_names_the_deciding_grant_of_each_list(node):
    def check(**question) -> tuple:
        decision = call(
            node, ROOT, "POST", "/api/v1/access/check", json={"subject": "worker", "op": "produce", **question}
        ).json()
        return decision["allowed"], {one["source"]: one["grant"] for one in decision["by"]}

    assert check(queue="a") == (True, {})
    whole, own = set_rules(node, "worker", [*on("a"), {"queue": "b*", "partition": "{sub}", "ops": ["produce"]}])[
        "grants"
    ]
    assert check(queue="a") == (True, {"rules": whole})
    assert check(queue="b1", partition="worker") == check(queue="b", partition="x", sub="x") == (True, {"rules": own})
    assert check(queue="b") == check(queue="a", op="manage") == (False, {"rules": None})
    assert check(queue="a", grants=on("c")) == (False, {"credential": None, "rules": whole})


def test_rules_are_listed_in_pages_and_a_stale_version_changes_nothing(node):
    assert call(node, ROOT, path=f"{RULES}/x").json() == {"subject": "x", "grants": [], "version": 0}
    stored = [set_rules(node, subject, on("a"), version=0) for subject in "xyz"]
    assert status_and_code(put_rules(node, "x", [], version=0)) == (409, "conflict")
    assert call(node, ROOT, path=f"{RULES}?limit=2").json() == {"default": "role", "subjects": stored[:2], "next": "y"}
    assert call(node, ROOT, path=f"{RULES}?limit=1&after=y").json() == {
        "default": "role",
        "subjects": stored[2:],
        "next": None,
    }

    def replace(queue: str) -> int:
        client = copy.copy(node)
        client.reset_session()
        return put_rules(client, "x", on(queue), version=stored[0]["version"]).status_code

    with concurrent.futures.ThreadPoolExecutor(8) as pool:
        assert sorted(pool.map(replace, "bcdefghi")) == [200] + [409] * 7


def test_an_administrator_can_neither_lock_itself_out_nor_widen_its_rules(node):
    assert status_and_code(put_rules(node, "root", on("a"))) == (409, "conflict")
    assert reachable(node, ROOT) == "abc"
    set_rules(node, "*", [EDIT_RULES])
    set_rules(node, "root", on("a"))
    assert status_and_code(put_rules(node, "*", [])) == (409, "conflict")
    set_rules(node, "*", [], by=token(role="admin", sub="colleague"))
    assert status_and_code(put_rules(node, "root", [EDIT_RULES])) == DENIED


def test_rules_are_refused_without_authentication(broker):
    response = put_rules(broker, "worker", [], by=None)
    assert response.status_code == 409
    assert "JWT_ENABLED" in response.text


def test_the_routes_of_the_node_need_a_grant_on_the_cluster(make_broker):
    node = make_broker(**HMAC_SETTINGS, JWT_SKIP_PATHS="/health").start()
    paths = ["/status", "/metrics", "/metrics/prometheus", "/api/v1/system/settings"]
    for grant, statuses in [
        ({"queue": "*", "ops": ["all"]}, [403] * 4),
        ({"cluster": "*", "ops": ["read"]}, [200, 200, 200, 403]),
        ({"cluster": "*", "ops": ["read", "manage"]}, [200] * 4),
    ]:
        set_rules(node, "boss", [grant])
        for credential in (token(role="admin", sub="boss"), token(role="admin", grants=[grant])):
            assert [call(node, credential, path=path).status_code for path in paths] == statuses


def test_changes_and_refusals_are_audited(node):
    set_rules(node, "worker", on("a", "b"))
    assert reachable(node) == "ab"
    node.terminate()
    [change], [refusal] = (
        re.findall(f" audit: {event} (.*)", urllib.parse.unquote(node.log()).replace('"', ""))
        for event in ("rules_changed", "scope_denied")
    )
    assert re.search(f"tenant={TENANT} actor=token:root subject=worker grants=.*queue:a.*queue:b.* result=ok", change)
    assert re.search(
        f"tenant={TENANT} actor=token:worker address=127.0.0.1 call=/api/v1/push reason=.*produce on queue c", refusal
    )
    assert WORKER not in node.log()


def kv_statuses(node, credential: str, ns: str) -> set[int]:
    """Tries every way to read and write the key `worker`."""
    operations = [kv_ops.put("worker", [], ns=ns), kv_ops.get("worker", ns=ns), kv_ops.op("delete", "worker", ns)]
    calls = [
        *(("POST", path, [one]) for path in ("kv", "system/kv") for one in operations),
        *(("POST", "transaction", {"kv": [one]}) for one in operations),
        ("POST", "resources/kv/list", {"namespace": ns}),
        ("GET", f"kv/{ns}/worker", None),
        ("DELETE", f"kv/{ns}/worker", None),
        ("PUT", f"kv/{ns}/worker", {"value": [], "forever": True}),
    ]
    return {call(node, credential, method, f"/api/v1/{path}", json=body).status_code for method, path, body in calls}


def namespaces(node, credential: str) -> list[str]:
    return [
        row["namespace"] for row in call(node, credential, path="/api/v1/resources/kv/namespaces").json()["namespaces"]
    ]


def test_no_grant_covers_the_namespaces_of_the_broker(node):
    granted = token(role="admin", grants=[{"kv": "*", "ops": ["read", "write"]}, {"cluster": "*", "ops": ["all"]}])
    assert kv_statuses(node, granted, "n") == {200}
    for ns in ("queen-s3", "queen-kafka", "queen-locks"):
        assert call(node, ROOT, "POST", "/api/v1/system/kv", json=[kv_ops.put(ns=ns)]).ok
        assert kv_statuses(node, granted, ns) == {403}, ns
    assert namespaces(node, granted) == ["n"]


def test_nobody_reaches_rules_as_keys(node):
    set_rules(node, "worker", on("a"))
    assert kv_statuses(node, ROOT, "_access") == {400}
    assert namespaces(node, ROOT) == []
    assert call(node, ROOT, path=f"{RULES}/worker").json()["grants"] == on("a")


@pytest.mark.parametrize(
    "method, path, body",
    [
        ("GET", "/api/v1/pop/queue/a/partition/empty?wait=true&timeout=60000", None),
        ("GET", "/api/v1/ephemeral/pop?queue=a&wait=true&timeout=60000", None),
        ("POST", "/api/v1/fetch", {"maxWaitMs": 30_000, "entries": [{"queue": "a", "offset": 1}]}),
    ],
    ids=["pop", "ephemeral", "fetch"],
)
def test_a_change_of_rules_ends_a_long_poll(node, method, path, body):
    assert try_push_as(node, WORKER, "a").ok
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", node.port, timeout=25)) as poll:
        poll.request(method, path, body and json.dumps(body), {**bearer(WORKER), "Content-Type": "application/json"})
        node.wait_read(poll.sock)
        assert not select.select([poll.sock], [], [], 0.7)[0], "it outlasts a check of unchanged rules"
        set_rules(node, "worker", [])
        assert poll.getresponse().status in (200, 204)
    assert status_and_code(call(node, WORKER, method, path, json=body)) == DENIED


def test_rules_survive_a_kill_and_a_restore(node, make_broker, work):
    stored = [set_rules(node, "former", []), set_rules(node, "worker", on("a"))]
    node.kill9()
    node.start()
    queenctl("backup", work / "queen.tar", "--server", node.url(""), "--token", ROOT)
    restore(work / "queen.tar", restored := make_broker("restored", **HMAC_SETTINGS))
    for one in (node, restored.start()):
        assert reachable(one) == "a"
        assert reachable(one, token(role="admin", sub="former")) == ""
        assert call(one, ROOT, path=RULES).json()["subjects"] == stored


def test_rules_belong_to_one_tenant_and_can_be_purged_with_it(make_broker):
    node = make_broker(**HMAC_SETTINGS, JWT_TENANT_CLAIM="tenant").start()
    tenants = {queue: f"01b7c0de-0001-7aaa-8bbb-00000000000{queue}" for queue in "ab"}
    for queue, tenant in tenants.items():
        set_rules(node, "worker", on(queue), by=token(role="admin", tenant=tenant))
    assert [reachable(node, token(role="read-write", sub="worker", tenant=tenant)) for tenant in tenants.values()] == [
        "a",
        "b",
    ]
    wait_until(
        lambda: (
            call(
                node,
                token(role="admin", tenant="*"),
                "DELETE",
                f"/api/v1/resources/tenant?tenant={tenants['a']}&withRules=true",
            )
            .json()
            .get("found")
            is False
        )
    )
    assert [
        len(call(node, token(role="admin", tenant=tenant), path=RULES).json()["subjects"])
        for tenant in tenants.values()
    ] == [0, 1]


def test_a_device_cannot_decide_where_a_group_starts_for_the_others(node):
    device = token(role="read-write", sub="d1", grants=[{"queue": "a", "partition": "{sub}", "ops": ["consume"]}])
    position = {"positions": [{"queue": "a", "partition": "d1", "consumerGroup": "g", "offset": 0}]}

    def statuses() -> list[int]:
        return [
            call(node, device, path="/api/v1/pop/queue/a/partition/d1?consumerGroup=g&conflation=true").status_code,
            call(node, device, "POST", "/api/v1/transaction", json=position).status_code,
        ]

    assert try_push_as(node, ROOT, "a").ok
    assert statuses() == [403, 403]
    assert call(node, ROOT, path="/api/v1/pop/queue/a?consumerGroup=g").ok
    assert statuses() == [200, 200]


def test_refusals_tell_a_writer_neither_a_group_nor_a_value(node):
    writer = token(role="read-write", grants=[{"queue": "a", "ops": ["produce"]}, {"kv": "n", "ops": ["write"]}])
    assert call(node, ROOT, "POST", "/api/v1/configure", json={"queue": "a", "options": {"maxSize": 1}}).ok
    assert call(node, ROOT, path="/api/v1/pop/queue/a?consumerGroup=payroll").ok
    assert try_push_as(node, writer, "a").ok
    assert [
        (full.status_code, "payroll" in full.text)
        for full in (try_push_as(node, ROOT, "a"), try_push_as(node, writer, "a"))
    ] == [(429, True), (429, False)]
    increment = {"op": "incr", "ns": "n", "key": "k", "delta": 1, "forever": True}
    assert [
        call(node, writer, "POST", "/api/v1/kv", json=[op]).status_code for op in (increment, {**increment, "max": 5})
    ] == [200, 403]


def test_access_can_be_taken_away_on_a_full_disk():
    with (
        mounted("-t", "tmpfs", "-o", "size=24m", "tmpfs") as volume,
        contextlib.closing(
            Broker(
                volume / "data", **HMAC_SETTINGS, QUEEN_RAFT_DISK_HIGH_PCT="50", QUEEN_RAFT_DISK_LOW_PCT="40"
            ).start()
        ) as node,
    ):
        set_rules(node, "worker", on("a"))
        (volume / "ballast").write_bytes(bytes(13 << 20))
        wait_until(lambda: try_push_as(node, WORKER, "a").status_code == 507, interval=0.1)
        assert put_rules(node, "worker", on("a", "b")).status_code == 507
        for subject in ("worker", "without-rules"):
            set_rules(node, subject, [])
            assert (
                status_and_code(call(node, token(role="read-write", sub=subject), path="/api/v1/pop/queue/a")) == DENIED
            )


@pytest.mark.full
def test_rules_hold_on_three_nodes_and_after_a_leader_change(work):
    with contextlib.closing(Cluster(work, **HMAC_SETTINGS)) as cluster:
        leader, first, second = cluster.start().roles()
        set_rules(first, "worker", on("a*"))
        wait_until(lambda: [reachable(node) for node in cluster] == ["a"] * 3)
        for queue in (f"a{number}" for number in range(20)):
            second.pause()  # so that it is behind when it is asked about the new partition and lease
            assert try_push_as(first, WORKER, queue).ok
            [message] = call(first, WORKER, path=f"/api/v1/pop/queue/{queue}").json()["messages"]
            second.resume()
            if queue.endswith(("0", "5")):
                assert (
                    call(second, WORKER, "POST", f"/api/v1/lease/{message['leaseId']}/extend", json={}).json()[
                        "renewed"
                    ]
                    == 1
                )
            acked = call(
                second,
                WORKER,
                "POST",
                "/api/v1/ack",
                json={name: message[name] for name in ("transactionId", "partitionId", "leaseId")},
            )
            assert acked.ok, acked.text
            assert acked.json()[0]["success"], acked.text

        leader.kill9()
        wait_until(lambda: try_push_as(first, ROOT, "a").ok and try_push_as(second, ROOT, "a").ok)
        assert reachable(first) == reachable(second) == "a"
        set_rules(second, "worker", on("b"))
        leader.start()
        wait_until(lambda: [reachable(node) for node in cluster] == ["b"] * 3)
        assert not cluster.crashes()
