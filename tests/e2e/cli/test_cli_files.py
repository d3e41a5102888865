"""The files that queenctl reads, as editors and other programs save them."""

import base64
import gzip
import io
import json
import re
import shlex

import pyarrow
import pyarrow.parquet
import pytest

from ctl_runner import Ctl, ndjson, scripted_server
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


@pytest.mark.parametrize("lines", [["1", "2", "3", "4", "5"], ["7"] * 5], ids=["distinct", "equal"])
def test_a_push_continues_with_the_whole_input_and_refuses_its_rest(push, node, queue, lines):
    advised = advised_id(push([*lines[:2], "{oops", *lines[3:]], status=1).stderr)

    refusal = push(lines[2:], "--transaction-id", advised, status=1).stderr
    assert "at least 5 lines, but this one has 3" in refusal
    assert len(stored_payloads(node, queue, "Default")) == 2

    assert json.loads(push(lines, "--transaction-id", advised).stdout)["duplicate"] == 2
    assert stored_payloads(node, queue, "Default") == [int(line) for line in lines]


def test_a_bad_line_may_be_left_empty(push, node, queue):
    advised = advised_id(push(["1", "x", "3"], "--transaction-id", "it's mine", status=1).stderr)
    push(["1", "", "3"], "--transaction-id", advised)
    assert stored_payloads(node, queue, "Default") == [1, 3]


def test_the_rest_of_an_input_is_stored_under_the_prefix_of_the_whole(push, node, queue):
    push(["1", "2", "x", "4", "5"], "--transaction-id", "import", status=1)
    push(["3", "4", "5"], "--transaction-id", "import")
    assert stored_payloads(node, queue, "Default") == [1, 2, 3, 4, 5]


def test_a_rest_that_is_too_large_to_count_in_advance_fails_afterwards(ctl, queue):
    advised = advised_id(ctl.error("push", queue, stdin="7\n" + "x\n" * 100))
    error = ctl.error("push", queue, "--transaction-id", advised, stdin="7\n" + (" " * 2**20 + "\n") * 66)
    assert "the 1 that counted as duplicates may not be stored" in error


def test_the_ids_of_a_stream_do_not_reveal_the_prefix_that_keys_their_hash(ctl, queue):
    prefix = ctl.json("push", queue, stdin="1234\n")["transactionId"]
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
