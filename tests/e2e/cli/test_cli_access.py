"""`queenctl access`, on a node that requires tokens."""

import contextlib
import json
import uuid

import pytest

from ctl_runner import Ctl, scripted_server
from harness import Broker
from tokens import HMAC_SETTINGS, call, token

ADMIN = token(role="admin", sub="ada")


@pytest.fixture(scope="module")
def secured(tmp_path_factory):
    with contextlib.closing(Broker(tmp_path_factory.mktemp("access") / "data", **HMAC_SETTINGS)) as broker:
        yield broker.start()
        assert "request_input_ignored" not in broker.log()


@pytest.fixture
def ctl(secured) -> Ctl:
    return Ctl(secured.url(""), QUEEN_TOKEN=ADMIN)


@pytest.fixture
def subject() -> str:
    return f"spiffe://shop/{uuid.uuid4().hex[:8]}"


def test_grant_and_revoke_decide_what_a_token_may_do(ctl, secured, subject):
    own_ctl = Ctl(secured.url(""), QUEEN_TOKEN=token(role="read-write", sub=subject))
    ctl("access", "show", subject, status=4)
    assert "never had a rule" in ctl.error("access", "revoke", subject, "produce", "--queue", "payroll")
    assert not own_ctl.json("access", "whoami")["restricted"]

    ctl("access", "grant", subject, "produce", "--queue", "orders.*")
    ctl("access", "grant", subject, "read,produce", "--queue", "orders.*")
    ctl("access", "grant", subject, "read", "--queue", "orders.*", status=4)
    assert ctl.table("access", "show", subject)[1:] == [[subject, "produce,read", "queue=orders.*"]]
    assert own_ctl.table("access", "whoami")[2:] == [["rules", "produce,read", "queue=orders.*"]]
    own_ctl("push", "orders.eu", "-d", 1)
    assert "scope_denied" in own_ctl.error("push", "payroll", "-d", 1, status=3)
    own_ctl("access", "grant", subject, "produce", "--queue", "payroll", status=3)

    ctl("access", "revoke", subject, "produce", "--queue", "orders.*", "--partition", "one", status=4)
    assert ctl.json("access", "revoke", subject, "read", "--queue", "orders.*")["grants"] == [
        {"queue": "orders.*", "ops": ["produce"]}
    ]
    assert ctl.table("access", "revoke", subject, "produce", "--queue", "orders.*")[1:] == [[subject, "none", "-"]]
    own_ctl("push", "orders.eu", "-d", 1, status=3)


@pytest.mark.parametrize(
    "op,options,resource",
    [
        ("consume", "--queue q -p p --cg g", {"queue": "q", "partition": "p", "group": "g"}),
        ("write", "--kv n --key k", {"kv": "n", "key": "k"}),
        ("read", "--timers q", {"timers": "q"}),
        ("consume", "--kafka-group g", {"kafkaGroup": "g"}),
        ("write", "--transactional-id t", {"transactionalId": "t"}),
        ("read", "--cluster", {"cluster": "*"}),
        ("manage", "--namespace n", {"namespace": "n"}),
        ("manage", "--task t", {"task": "t"}),
    ],
)
def test_check_names_the_grant_on_each_kind_of_resource(ctl, subject, op, options, resource):
    ctl("access", "set", subject, "-f", "-", stdin="[]")
    ctl("access", "check", subject, op, *options.split(), status=4)
    ctl("access", "grant", subject, op, *options.split())
    assert ctl.json("access", "check", subject, op, *options.split())["by"] == [
        {"source": "rules", "grant": {**resource, "ops": [op]}}
    ]


def test_check_shows_which_source_refuses(ctl, subject):
    ctl("access", "grant", subject, "produce", "--queue", "telemetry")
    question = [
        subject,
        "produce",
        "--queue",
        "telemetry",
        "--sub",
        "dev-1",
        "--grants",
        '[{"queue":"*","partition":"{sub}","ops":["produce"]}]',
    ]
    ctl("access", "check", *question, "-p", "dev-1")
    verdict, _, *sources = ctl.table("access", "check", *question, "-p", "dev-2", status=4)
    assert verdict[0] == "Refused:"
    assert sources == [["credential", "none", "-"], ["rules", "produce", "queue=telemetry"]]


def test_set_replaces_the_rules_and_bad_input_changes_nothing(ctl, subject):
    old = ctl.json("access", "grant", subject, "read", "--cluster")["version"]
    stored = ctl.json(
        "access", "set", subject, "-f", "-", "--expect", old, stdin="- {kv: carts, key: '{sub}/*', ops: [read]}"
    )
    assert stored["grants"] == [{"kv": "carts", "key": "{sub}/*", "ops": ["read"]}]
    assert "409" in ctl.error("access", "set", subject, "-f", "-", "--expect", old, stdin="[]")
    for text, reason in (
        ("", "one list"),
        ("[]\n---\n[]", "one list"),
        ("[{queue: q, partiton: p, ops: [read]}]", "partiton"),
    ):
        assert reason in ctl.error("access", "set", subject, "-f", "-", stdin=text)
    for options, reason in (
        ([], "a resource"),
        (["--queue", "a*b"], "only at its end"),
        (["--queue", "q", "-p", ""], "partition"),
    ):
        assert reason in ctl.error("access", "grant", subject, "read", *options)
    assert ctl.json("access", "show", subject) == stored


def test_an_admin_cannot_lock_itself_out(ctl):
    assert "409" in ctl.error("access", "grant", "ada", "read", "--queue", "q")


def test_grant_keeps_a_change_that_comes_between_its_read_and_its_write(ctl, secured, subject):
    def relay(request, body):
        if request.command == "PUT" and json.loads(body)["version"] == 0:
            ctl("access", "grant", subject, "read", "--queue", "first")
        response = call(secured, ADMIN, request.command, request.path, data=body)
        return response.status_code, {}, response.content

    with scripted_server(relay) as url:
        stored = ctl.json("access", "grant", subject, "read", "--queue", "second", "--server", url)
    assert [grant["queue"] for grant in stored["grants"]] == ["first", "second"]


def test_list_reads_every_page(ctl, secured):
    names = [f"a+{n:03}" for n in range(101)]
    for name in names:
        assert call(secured, ADMIN, "PUT", f"/api/v1/access/rules/{name}", json={"grants": []}).ok
    assert [row["subject"] for row in ctl.lines("access", "list", "-o", "ndjson")[:101]] == names
    assert ctl.table("access", "list")[101] == [names[-1], "none", "-"]
