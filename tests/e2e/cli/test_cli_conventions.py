"""What all commands share: output, confirmation, exit statuses, retries, credentials and contexts."""

import json
import re
import resource
import stat
import subprocess

import pytest
import yaml

from certificates import Authority
from ctl_runner import Ctl, ndjson, scripted_server
from harness import QUEENCTL, TENANT
from ports import free_port
from tokens import HMAC_SETTINGS, token

OTHER_TENANT = "6f1d3c54-8a57-4a0e-9a53-2f0a4c1b7e11"
HOSTILE = "x\x1b]0;title\x07\x9b2J\u202e\n\r\x7f"


def test_a_terminal_gets_an_aligned_table_and_a_pipe_json(ctl, node, queue):
    node.push([{"queue": queue, "partition": name, "payload": 1} for name in ("日本語の名前", "a", "a")])
    lines = ctl.on_terminal("queue", "stats", queue).splitlines()
    assert re.match(r"\x1b\[1mPARTITION {5}MESSAGES", lines[0])
    assert sorted(line[: line.index(" 0 ")].rstrip() for line in lines[1:]) == [
        "a" + " " * 20 + "2           2",
        "日本語の名前" + " " * 9 + "1           1",
    ]
    assert ctl.on_terminal("queue", "depth", queue, "--no-color").startswith("QUEUE ")
    assert ctl.on_terminal("--no-headers", "queue", "depth", queue).startswith(queue)
    assert ctl.json("queue", "stats", queue)["name"] == queue


def test_yaml_has_the_values_of_json(ctl, queue):
    value = {
        "yes": "no",
        "1": "1",
        "date": "2026-01-01",
        "a: b": ["x #y", "", None, True, 1.5, {}, []],
        "text": HOSTILE,
    }
    ctl("kv", "put", queue, "k", json.dumps(value))
    assert yaml.safe_load(ctl("kv", "get", queue, "k", "-o", "yaml").stdout) == ctl.json("kv", "get", queue, "k")
    ctl("push", queue, stdin=ndjson([1, value]))
    assert list(yaml.safe_load_all(ctl("tail", queue, "--payloads", "-o", "yaml").stdout)) == [1, value]


def test_control_characters_do_not_reach_a_terminal(ctl, node, queue):
    name = queue + HOSTILE
    ctl("push", name, "-p", HOSTILE, "-d", json.dumps(HOSTILE, ensure_ascii=False))
    for words, status in (
        (["queue", "list"], 0),
        (["queue", "describe", name], 0),
        (["queue", "stats", name, "-o", "json"], 0),
        (["queue", "stats", name, "-o", "yaml"], 0),
        (["tail", name], 0),
        (["tail", name + "?"], 1),
        (["queue", "delete", name], 0),
    ):
        shown = ctl.on_terminal(*words, "--no-color", typed="y\n", status=status)
        assert "title" in shown, words
        assert not re.search("[\x00-\x09\x0b-\x1f\x7f-\x9f\u202e]", shown), words


def test_a_destructive_command_asks_on_a_terminal_and_needs_yes_elsewhere(ctl, queue):
    ctl("queue", "configure", queue)
    assert "--yes" in ctl.error("queue", "delete", queue, stdin="y\n")
    assert f"Delete queue {queue} and all its messages at http://" in ctl.on_terminal(
        "queue", "delete", queue, typed="\n", status=1
    )
    ctl("queue", "describe", queue)
    assert ctl.on_terminal("queue", "delete", queue, typed="y\n").endswith(f"Deleted {queue}\n")
    ctl("queue", "describe", queue, status=1)


def test_progress_is_shown_only_on_a_terminal(ctl, queue, work):
    (work / "input").write_text("1\n")
    shown = ctl.on_terminal("push", queue, "-f", work / "input")
    assert re.search(r"push \[.*\] +\d+%", shown)
    assert shown.endswith(f"\r\x1b[KPushed to {queue}: 1 queued, 0 duplicate\n")
    assert ctl.on_terminal("push", queue, "-f", work / "input", "-q").startswith("Pushed")
    assert ctl("push", queue, "-f", work / "input").stderr == ""


@pytest.mark.sample(4)
@pytest.mark.parametrize(
    "words,reason",
    [
        ([], "see queenctl --help"),
        (["queue", "lst"], "unexpected argument lst"),
        (["queue", "describe"], "QUEUE is required"),
        (["queue", "list", "--bogus"], "--bogus"),
        (["ping", "-o", "xml"], "--output"),
        (["pop", "q", "-n", "x"], "--limit"),
        (["pop", "q", "--timeout", "10"], "a duration"),
        (["pop", "q", "--timeout", "9" * 18 + "d"], "a duration"),
        (["pop"], "a QUEUE"),
        (["tail", "q", "--from", "soon"], "a time"),
        (["push", "q", "-d", "text"], "JSON"),
        (["push", "q", "--batch", "0"], "--batch"),
        (["ping", "-s", "localhost:6632"], "http(s)://host[:port]"),
        (["ping", "--token", "a\r\nX: y"], "single line"),
        (["ping", "--tenant", "acme"], "not a UUID"),
        (["queue", "delete", "q", "-y", "--tenant", ""], "--tenant is empty"),
        (["replay", "q", "--cg", "g", "--to", "20261107"], "a time"),
        (["tail", "q", "--from", "2026"], "a time"),
    ],
)
def test_bad_usage_is_status_1(words, reason):
    assert reason in Ctl().error(*words)


def test_a_password_in_the_url_is_refused_and_not_shown():
    message = Ctl("http://user:sesame@127.0.0.1:1").error("ping")
    assert "--token" in message
    assert "sesame" not in message


@pytest.mark.parametrize("text", [",\n", "a: 1\n---\n,\n", "[1],\n"])
def test_yaml_on_which_the_parser_makes_no_progress_is_an_error(work, text):
    (work / "file").write_text(text)
    for words in (["apply", "--dry-run", "-f", work / "file"], ["ping", "--config", work / "file"]):
        done = subprocess.run(
            [QUEENCTL, *words],
            env=Ctl().env,
            capture_output=True,
            text=True,
            preexec_fn=lambda: resource.setrlimit(resource.RLIMIT_CPU, (10, 10)),
        )
        assert done.returncode == 1
        assert "line " in done.stderr


def test_an_unreachable_server_and_a_full_disk_are_status_2(ctl):
    nobody = Ctl(f"http://127.0.0.1:{free_port()}")
    assert "--server" in nobody.error("ping", status=2)
    assert "--server" in nobody.error("push", "q", "-d", 1, status=2)
    with open("/dev/full", "w") as full:
        assert subprocess.run([QUEENCTL, "ping"], env=ctl.env, stdout=full, stderr=subprocess.DEVNULL).returncode == 2


@pytest.mark.parametrize(
    "words,first,requests,status",
    [
        (["queue", "list"], (503, {}), 2, 0),
        (["queue", "list"], None, 2, 0),
        (["dlq", "retry", "1"], (429, {}), 2, 0),
        (["dlq", "retry", "1"], (503, {}), 1, 2),
        (["dlq", "retry", "1"], None, 1, 2),
        (["pop", "q"], (503, {}), 1, 2),
        (["queue", "list"], (429, {"Retry-After": "3600"}), 1, 2),
        (["queue", "list"], (500, {}), 1, 2),
    ],
)
def test_only_safe_requests_are_repeated(words, first, requests, status):
    seen = []

    def respond(request, body):
        seen.append(request.path)
        return (200, {}, b"{}") if len(seen) > 1 else first and (*first, b'{"error":"no"}')

    with scripted_server(respond) as url:
        Ctl(url)(*words, status=status)
    assert len(seen) == requests


def test_tail_fails_if_the_lake_cannot_serve_a_partition():
    def respond(request, body):
        entry = {"error": "LAKE_UNAVAILABLE", "detail": "the reason", "records": [], "logStartOffset": 0}
        if request.path.endswith("/changed"):
            entry = {"partitions": [{"name": "p", "id": "1", "logStart": 0, "lastOffset": 3}]}
        return 200, {}, json.dumps({"entries": [entry]}).encode()

    with scripted_server(respond) as url:
        assert "the reason" in Ctl(url).error("tail", "q", status=2)


@pytest.mark.parametrize("words,status", [(["tail", "q"], 503), (["backup", "-"], 503), (["backup", "-"], 429)])
def test_tail_and_backup_do_not_wait_long(words, status):
    seen = []

    def respond(request, body):
        seen.append(request.path)
        return status, {"Retry-After": "6"}, b'{"error":"the reason"}'

    with scripted_server(respond) as url:
        assert "the reason" in Ctl(url).error(*words, status=2)
    assert len(seen) == 1


def test_tokens_and_tls(make_broker, work):
    pair = Authority(work / "ca").issue()
    broker = make_broker(**HMAC_SETTINGS).with_tls(pair).start()
    ctl = Ctl(broker.url(""), QUEEN_CA_FILE=str(pair.ca_file))
    assert "--ca-file" in Ctl(broker.url("")).error("ping", status=2)
    Ctl(broker.url(""))("ping", "--insecure")
    assert "--token" in ctl.error("queue", "list", status=3)
    ctl("push", "q", "-d", 1, "--token", token(role="read-only"), status=3)
    ctl("push", "q", "-d", 1, "--token", token(role="write-only"))
    (work / "token").write_text(token(role="read-only") + "\n")
    assert Ctl(broker.url(""), QUEEN_TOKEN_FILE=str(work / "token")).lines(
        "tail", "q", "--payloads", "--ca-file", pair.ca_file
    ) == [1]

    def findings(*options, status: int) -> dict[str, str]:
        return {row["check"]: row["result"] for row in ctl.json("doctor", *options, status=status)}

    assert findings(status=1).items() >= {"authentication": "failure", "tls": "ok", "cluster": "skipped"}.items()
    assert (
        findings("--insecure", "--token", token(role="read-only"), status=0).items()
        >= {"authentication": "ok", "tls": "warning"}.items()
    )


def test_tenant_option_selects_a_broker_tenant(make_broker):
    broker = make_broker(QUEEN_TENANCY_HEADER="true", QUEEN_KV_TRUSTED_PROXY="true").start()
    ctl, tenant = Ctl(broker.url("")), OTHER_TENANT
    ctl("push", "q", "-d", 1, "--tenant", tenant)
    assert ctl.json("queue", "list")["queues"] == []
    assert len(ctl.json("queue", "list", "--tenant", tenant)["queues"]) == 1


def test_a_tenant_that_the_node_would_ignore_is_refused(ctl, node, queue):
    ctl("queue", "configure", queue)
    for words in (["queue", "delete", queue, "-y"], ["push", queue, "-d", 1], ["pop", queue], ["backup", "-"]):
        assert "QUEEN_TENANCY_HEADER" in Ctl(node.url(""), QUEEN_TENANT=OTHER_TENANT).error(*words)
    assert "Correct --tenant" in ctl("doctor", "--tenant", OTHER_TENANT, status=1).stdout
    assert ctl.json("queue", "depth", queue)["pending"] == 0


def test_a_tenant_other_than_that_of_the_token_is_refused(make_broker):
    broker = make_broker(
        **HMAC_SETTINGS, JWT_TENANT_CLAIM="tenant", QUEEN_TENANCY_HEADER="true", QUEEN_KV_TRUSTED_PROXY="true"
    ).start()
    ctl = Ctl(broker.url(""), QUEEN_TOKEN=token(role="admin", tenant=OTHER_TENANT))
    ctl("queue", "configure", "q", "--tenant", OTHER_TENANT.upper())
    assert f"would act on the tenant {OTHER_TENANT}" in ctl.error("queue", "delete", "q", "-y", "--tenant", TENANT)
    ctl("queue", "describe", "q", "--tenant", OTHER_TENANT, "--token", token(role="admin", tenant="*"))
    for credential in ("", "a.b.c"):
        ctl("queue", "list", "--tenant", OTHER_TENANT, "--token", credential, status=3)


def test_the_tokens_of_the_current_context_go_only_to_its_server(work):
    seen = []

    def respond(request, body):
        seen.append(request.headers["Authorization"] or request.headers["x-queen-cp-token"])
        return 200, {}, b"{}"

    ctl = Ctl(QUEEN_CONFIG=str(work / "config.yaml"))
    with scripted_server(respond) as own, scripted_server(respond) as other:
        ctl("config", "set-context", "prod", "--server", own, "--token", "secret", "--cp-token", "secret")
        ctl("queue", "list", "--server", other)
        ctl("tenant", "list", "--server", other)
        Ctl(other, QUEEN_CONFIG=str(work / "config.yaml"))("queue", "list")
        ctl("queue", "list", "--server", own + "/")
        ctl("queue", "list", "--server", other, "--context", "prod")
    assert seen == [None] * 3 + ["Bearer secret"] * 2


def test_contexts(node, work):
    path, nobody = work / "home/.queen/config.yaml", f"http://127.0.0.1:{free_port()}"
    ctl = Ctl(HOME=str(work / "home"))
    del ctl.env["QUEEN_CONFIG"]
    ctl("config", "current-context", status=4)
    ctl("config", "set-context", "up", "--server", node.url(""))
    ctl("config", "set-context", "down", "--server", nobody, "--insecure")
    ctl("config", "set-context", "down", "--token-file", "-", stdin="0123\n")
    assert [stat.S_IMODE(each.stat().st_mode) for each in (path, path.parent)] == [0o600, 0o700]
    assert len(list(path.parent.iterdir())) == 1
    assert yaml.safe_load(path.read_text())["contexts"][0] == {
        "name": "down",
        "server": nobody,
        "token": "0123",
        "insecure": "true",
    }
    assert ctl.json("config", "view")["contexts"][0]["token"] == "(hidden)"
    assert [(row["name"], row["current"]) for row in ctl.json("config", "get-contexts")] == [
        ("down", False),
        ("up", True),
    ]
    ctl("ping")
    ctl("config", "use-context", "down")
    assert ctl("config", "current-context").stdout == "down\n"
    ctl("ping", status=2)
    ctl.env["QUEEN_SERVER"] = node.url("")
    ctl("ping")
    ctl("ping", "--context", "down", status=2)
    ctl("ping", "--context", "down", "--server", node.url(""))
    assert ctl("__complete", "ping", "--context", "d").stdout.split() == ["down", "context"]
    ctl("config", "delete-context", "down", "-y")
    assert "the contexts are [up]" in ctl.error("config", "use-context", "down")
    path.write_text("contexts: [{name: a, sever: x}]")
    assert "unknown field sever" in ctl.error("ping")
