"""The files that queenctl reads, as editors and other programs save them."""

import base64
import gzip
import io
import json
import re
import shlex
import subprocess

import pyarrow
import pyarrow.parquet
import pytest
import requests

from ctl_runner import Ctl, ndjson, scripted_server
from harness import QUEENCTL
from queue_ops import stored_payloads

SAVED_AS = {
    "utf-8 with a mark": lambda text: text.encode("utf-8-sig"),
    "utf-16 with crlf": lambda text: text.replace("\n", "\r\n").encode("utf-16"),
    "carriage returns": lambda text: text.replace("\n", "\r").encode(),
}
saved_differently = pytest.mark.parametrize("save", SAVED_AS.values(), ids=SAVED_AS)


def parquet_file() -> bytes:
    out = io.BytesIO()
    pyarrow.parquet.write_table(pyarrow.table({"n": [1, 2]}), out)
    return out.getvalue()


def advised_id(error: str) -> str:
    return shlex.split(re.search(r"with --transaction-id (.*)", error)[1])[0]


@pytest.fixture(params=["file", "pipe"])
def push(request, ctl, queue, work):
    def run(lines: list[str], *options: str, status: int = 0):
        text = "".join(line + "\n" for line in lines)
        if request.param == "pipe":
            return ctl("push", queue, *options, stdin=text, status=status)
        (work / "input").write_text(text)
        return ctl("push", queue, *options, "-f", work / "input", status=status)

    return run


five_lines = pytest.mark.parametrize("lines", [["1", "2", "3", "4", "5"], ["7"] * 5], ids=["distinct", "equal"])


@five_lines
def test_an_input_with_a_prefix_is_stored_whole_or_not_at_all_and_only_once(push, node, queue, lines):
    error = push([*lines[:2], "{oops", *lines[3:]], "--transaction-id", "import", status=1).stderr
    assert "line 3" in error
    assert "Nothing was pushed" in error

    assert json.loads(push(lines, "--transaction-id", "import").stdout)["queued"] == 5
    assert json.loads(push(lines, "--transaction-id", "import").stdout)["duplicate"] == 5
    assert stored_payloads(node, queue, "Default") == [int(line) for line in lines]


@five_lines
def test_another_input_with_the_same_prefix_is_stored_in_full(push, node, queue, lines):
    push(lines[:2], "--transaction-id", "import")
    push(lines[2:], "--transaction-id", "import")
    assert stored_payloads(node, queue, "Default") == [int(line) for line in lines]


def test_a_file_with_a_bad_line_stores_nothing(ctl, node, queue, work):
    (work / "input").write_text("1\n2\nx\n")
    assert "Nothing was pushed" in ctl.error("push", queue, "-f", work / "input")
    assert node.get(f"/api/v1/resources/queues/{queue}").status_code == 404


def test_a_pipe_that_stops_says_from_which_line_to_continue(ctl, queue):
    error = ctl.error("push", queue, stdin="7\n7\nx\n" + "7\n" * 50_000)
    assert "Lines 1 to 2 are stored; to continue, push from line 3" in error
    assert "--transaction-id" not in error
    assert ctl.json("push", queue, stdin="7\n" * 3) == {"queue": queue, "queued": 3, "duplicate": 0}


@pytest.fixture
def ctl_whose_second_push_fails(node):
    pushes = []

    def forward(request, body):
        pushes.extend([body] if request.command == "POST" else [])
        if request.command == "POST" and len(pushes) == 2:
            return 400, {}, b'{"error":"refused"}'
        response = requests.request(request.command, node.url(request.path), data=body, timeout=60)
        return response.status_code, {}, response.content

    with scripted_server(forward) as url:
        yield Ctl(url)


def test_a_file_that_fails_half_way_continues_with_the_advised_id(ctl_whose_second_push_fails, node, queue, work):
    (work / "input").write_text("7\n" * 5)
    words = ("push", queue, "-f", work / "input", "--batch", 2)
    advised = advised_id(ctl_whose_second_push_fails.error(*words))
    assert ctl_whose_second_push_fails.json(*words, "--transaction-id", advised)["duplicate"] == 2
    assert stored_payloads(node, queue, "Default") == [7] * 5


def test_a_pipe_that_fails_half_way_names_only_acknowledged_lines(ctl_whose_second_push_fails, queue):
    error = ctl_whose_second_push_fails.error("push", queue, "--batch", 2, stdin="7\n" * 5)
    assert "Lines 1 to 2 are stored. From line 3 on, some lines may be stored" in error


def test_a_file_that_is_stdin_is_pushed_from_its_position(ctl, node, queue, work):
    (work / "input").write_text("header\n1\n2\n")
    with open(work / "input", "rb", buffering=0) as file:
        file.seek(len("header\n"))
        subprocess.run([QUEENCTL, "push", queue], env=ctl.env, stdin=file, check=True, timeout=60)
    assert stored_payloads(node, queue, "Default") == [1, 2]


def test_a_pipe_that_cannot_be_copied_is_not_pushed(node, queue):
    error = Ctl(node.url(""), TMPDIR="/nonexistent").error("push", queue, "--transaction-id", "a", stdin="1")
    assert "set TMPDIR" in error
    assert "Nothing was pushed" in error


def test_the_ids_of_a_file_do_not_reveal_the_prefix_that_keys_their_hash(ctl, queue, work):
    (work / "input").write_text("1234\n")
    prefix = ctl.json("push", queue, "-f", work / "input")["transactionId"]
    assert prefix not in ctl("tail", queue).stdout


@saved_differently
def test_pushed_lines_are_decoded(ctl, node, queue, save):
    ctl("push", queue, stdin=save('{"name":"Zoë"}\n"😀"\n'))
    assert stored_payloads(node, queue, "Default") == [{"name": "Zoë"}, "😀"]


def test_a_binary_value_is_not_decoded(ctl, queue):
    value = b"\xef\xbb\xbfa\r\n"
    ctl("push", queue, "--binary", stdin=value)
    assert base64.b64decode(ctl.lines("tail", queue)[0]["payloadBase64"]) == value


@pytest.mark.parametrize(
    "content,cause",
    [
        (json.dumps([{"n": 1}, {"n": 2}], indent=2), "jq -c '.[]'"),
        (json.dumps({"n": 1}, indent=2), "jq -c ."),
        ('{"n":1},\n{"n":2}\n', "unexpected `,` at column 8, after a complete value"),
        ("{“n”:1}\n", "unexpected U+201C at column 2"),
        (gzip.compress(b"1\n", mtime=0), "stdin is compressed with gzip"),
        (parquet_file(), "stdin is a Parquet file"),
        ('"Zoë"\n'.encode("cp1252"), "stdin is not UTF-8 text at line 1"),
    ],
    ids=["array", "indented", "commas", "typographic quotes", "gzip", "parquet", "windows-1252"],
)
def test_an_input_of_another_format_is_refused_with_the_cause(ctl, queue, content, cause):
    error = ctl.error("push", queue, stdin=content)
    assert cause in error
    assert "Nothing was pushed" in error


@pytest.mark.parametrize(
    "wrong,right", [("transaction_id", "transactionId"), ("Partition", "partition"), ("heders", "headers")]
)
def test_a_misspelled_field_of_a_wrapped_line_is_refused(ctl, queue, wrong, right):
    error = ctl.error("push", queue, "--wrapped", stdin=ndjson([{"data": 1, wrong: "a"}]))
    assert f"line 1: unknown field {wrong}; write {right}" in error


def test_a_repeated_field_of_a_line_is_refused(ctl, queue):
    line = '{"data":1,"transactionId":"a","partitionId":"1","partition":"a","partition":"b"}'
    assert "partition occurs twice" in ctl.error("push", queue, "--wrapped", stdin=line)
    assert "partition occurs twice" in ctl.error("ack", "--batch", "-", stdin=line)


@pytest.mark.parametrize("outcome", [{"status": "failed"}, {"error": "timeout"}])
def test_an_acknowledgment_with_its_own_outcome_is_not_completed(ctl, node, queue, outcome):
    ctl("push", queue, "--data", 1)
    message = ctl.json("pop", queue)
    assert "--failed" in ctl.error("ack", "--batch", "-", stdin=ndjson([message | outcome]))
    ctl("ack", "--batch", "-", "--dlq", stdin=ndjson([message]))
    assert len(node.get("/api/v1/dlq", queue=queue).json()["messages"]) == 1


def test_a_misspelled_group_in_a_batch_of_acknowledgments_is_refused(ctl):
    line = {"transactionId": "a", "partitionId": "b", "consumer_group": "audit"}
    assert "write consumerGroup" in ctl.error("ack", "--batch", "-", stdin=ndjson([line]))


@saved_differently
def test_a_manifest_is_decoded(ctl, node, queue, save):
    ctl("apply", "-f", "-", stdin=save(f"# Zoë's\nkind: Queue\nname: {queue}\noptions:\n  leaseTime: 77\n"))
    assert node.get(f"/api/v1/resources/queues/{queue}").json()["options"]["leaseTime"] == 77


@pytest.mark.parametrize(
    "more,cause",
    [
        ("options: {leaseTime: 5}\noptions: {retryLimit: 1}\n", "line 4: options is set twice"),
        ("options:\n  leaseTime: 5\n  leaseTime: 6\n", "line 5: leaseTime is set twice"),
        ("kind: Queue\nname: second\n", "line 3: kind is set twice; keep one, or put a line with ---"),
        ("options:\n\tleaseTime: 5\n", "line 4 is indented with a tab"),
        ("options:\u00a0{}\nfrom: now\n", "line 3 has a no-break space"),
        ("options: {lease_time: 5}\n", "unknown field lease_time; write leaseTime"),
        ("---\nKind: Queue\nname: second\n", "document 2: unknown field Kind; write kind"),
    ],
)
def test_an_ambiguous_manifest_changes_nothing(ctl, node, queue, more, cause):
    assert cause in ctl.error("apply", "-f", "-", stdin=f"kind: Queue\nname: {queue}\n{more}")
    assert node.get(f"/api/v1/resources/queues/{queue}").status_code == 404


@saved_differently
def test_a_transaction_is_decoded(ctl, node, queue, save):
    body = {"operations": [{"type": "push", "items": [{"queue": queue, "payload": "Zoë"}]}]}
    ctl("tx", "-f", "-", stdin=save(json.dumps(body, indent=2, ensure_ascii=False)))
    assert stored_payloads(node, queue, "Default") == ["Zoë"]


def test_a_syntax_error_in_a_transaction_is_located(ctl):
    assert "unexpected `}` at line 3, column 1" in ctl.error("tx", "-f", "-", stdin='{\n"operations": [],\n}')


@saved_differently
def test_a_token_is_the_text_of_its_file(work, save):
    sent = []

    def respond(request, body):
        sent.append(request.headers["Authorization"])
        return 200, {}, b'{"queues":[]}'

    with scripted_server(respond) as url:
        ctl = Ctl(QUEEN_CONFIG=str(work / "config.yaml"))
        ctl("config", "set-context", "a", "--server", url, "--token-file", "-", stdin=save("abc\n\n"))
        ctl("--context", "a", "queue", "list", status=None)
    assert sent == ["Bearer abc"]


@pytest.mark.parametrize(
    "text,cause",
    [
        ("current_context: a\ncontexts: [{name: a}]\n", "write current-context"),
        ("contexts: [{name: a}, {name: a}]\n", "two contexts named a"),
        ("contexts: [{name: a}]\n---\ncontexts: [{name: b}]\n", "one YAML document"),
    ],
)
def test_an_ambiguous_file_of_contexts_is_refused(node, work, text, cause):
    (work / "config.yaml").write_text(text)
    assert cause in Ctl(node.url(""), QUEEN_CONFIG=str(work / "config.yaml")).error("ping")
