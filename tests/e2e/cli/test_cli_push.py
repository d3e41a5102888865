"""`queenctl push` and `tail`."""

import base64
import json
import signal
import threading

import pytest
import requests

from ctl_runner import Ctl, ndjson, scripted_server
from queue_ops import stored_payloads
from waiting import wait_until

PAYLOADS = [
    '{"total":12.50, "id":12345678901234567890123}',
    '"\\u00e9 é \\ud800"',
    "[[11]]",
    "{}",
    "null",
    "-1e+400",
    '{"a":1,"a":2}',
]


@pytest.mark.parametrize("options", [[], ["--trace-id", "6f1d3c548a574a0e9a532f0a4c1b7e11"]], ids=["binary", "json"])
def test_payloads_keep_their_bytes(ctl, queue, options):
    text = "".join(payload + "\n" for payload in PAYLOADS)
    assert ctl.json("push", queue, *options, stdin=text)["queued"] == len(PAYLOADS)
    assert ctl("tail", queue, "--payloads").stdout == text
    popped = ctl("pop", queue, "-n", 100).stdout.splitlines()
    assert all(f'"data":{payload},' in line for payload, line in zip(PAYLOADS, popped, strict=True))
    assert json.loads(popped[0])["traceId"] == ("6f1d3c54-8a57-4a0e-9a53-2f0a4c1b7e11" if options else None)


def test_headers_keys_and_binary_values_are_pushed_shown_and_copied(ctl, queue, work):
    (work / "value").write_bytes(bytes(range(256)))
    ctl(
        "push",
        queue,
        "-H",
        "traceparent=00-4bf9-01",
        "-H",
        "a=",
        "-H",
        "a=b=c,d",
        "--key",
        "k",
        "--timestamp",
        "2026-01-01T00:00:00Z",
        "-d",
        "1",
    )
    ctl("push", queue, "--binary", "-f", work / "value")
    ctl("push", queue + "-copy", "--wrapped", stdin=ctl("tail", queue).stdout)
    first, second = map(json.loads, ctl("pop", queue + "-copy", "-n", 2).stdout.splitlines())
    assert first["headers"] == {"traceparent": "00-4bf9-01", "a": "b=c,d"}
    assert [header["value"] for header in first["headerList"]] == ["00-4bf9-01", "", "b=c,d"]
    assert first["data"] == 1
    assert first["key"] == "k"
    assert first["timestamp"] == 1767225600000
    assert ctl.json("messages", "get", first["partitionId"], first["transactionId"])["headers"] == first["headers"]
    assert base64.b64decode(second["payloadBase64"]) == bytes(range(256))
    assert "binary values" in ctl("tail", queue, "--payloads").stderr
    assert (
        "line 1: key must be"
        in ctl("push", queue, "--wrapped", "--dry-run", stdin='{"data":1,"key":7}', status=1).stderr
    )


def test_data_is_one_message_with_the_given_id(ctl, queue):
    for payload in ("[[11]]", "{}", '{\n"a":1}'):
        ctl("push", queue, "-p", "a/b c", "--data", payload, "--transaction-id", payload)
    assert ctl("tail", queue, "--payloads").stdout == '[[11]]\n{}\n{ "a":1}\n'
    assert ctl.json("push", queue, "-p", "a/b c", "-d", "2", "--transaction-id", "{}")["duplicate"] == 1


def test_a_stream_keeps_the_order_of_each_partition_and_can_be_repeated(ctl, node, queue, work):
    records = [{"key": {"id": n * n % 7}, "n": n} for n in range(3000)]
    (work / "input").write_text(ndjson(records))
    words = [queue, "-f", work / "input", "--partition-key", "key.id", "--batch", 37]
    first = ctl.json("push", *words)
    assert first["queued"] == 3000
    assert first["duplicate"] == 0
    assert ctl.json("push", *words, "--transaction-id", first["transactionId"])["duplicate"] == 3000
    for key in (0, 1, 2, 4):
        assert stored_payloads(node, queue, str(key)) == [record for record in records if record["key"]["id"] == key]


@pytest.mark.parametrize(
    "line,options,reason",
    [
        (b"{oops", [], "not one JSON value"),
        (b'{"k":[]}', ["--partition-key", "k"], "the field k"),
        (b'{"k":1}', ["--wrapped"], "--wrapped needs"),
        (b'{"data":1,"traceId":"x"}', ["--wrapped"], "the trace id"),
        (
            b'{"data":1,"partition":"%s"}' % (b"p" * 411),
            ["--wrapped"],
            "the names of the queue and the partition exceed 411 bytes",
        ),
    ],
)
def test_a_bad_line_is_named_and_those_before_it_are_pushed(ctl, queue, line, options, reason):
    good = b'{"k":1,"data":1}'
    error = ctl.error("push", queue, *options, stdin=good + b"\r\n\n" + good + b"\n" + line + b"\n" + good)
    assert f"line 4: {reason}" in error
    assert "2 messages were acknowledged" in error
    assert len(ctl.lines("tail", queue)) == 2


def test_the_lines_before_one_that_is_not_text_are_pushed(ctl, node, queue):
    assert "stdin is not UTF-8 text at line 3" in ctl.error("push", queue, stdin=b'1\n2\n"\xff"\n4\n')
    assert stored_payloads(node, queue, "Default") == [1, 2]


def test_dry_run_and_empty_input_push_nothing(ctl, node, queue):
    assert ctl.json("push", queue, "--dry-run", stdin="1\n2") == {"valid": 2}
    assert "line 2" in ctl.error("push", queue, "--dry-run", stdin="1\nx")
    ctl("push", queue, status=4)
    assert "cannot read /nonexistent" in ctl.error("push", queue, "-f", "/nonexistent")
    assert node.get(f"/api/v1/resources/queues/{queue}").status_code == 404


def test_a_rejected_request_names_its_lines(ctl, queue):
    """A NUL counts as two bytes of a name, which only the broker checks."""
    error = ctl.error("push", queue, "--partition-key", "k", stdin=ndjson([{"k": "\0" * 250}] * 2))
    assert "lines 1 to 2" in error
    assert "name_too_long" in error
    assert "0 messages were acknowledged" in error


def test_lost_responses_cause_neither_duplicates_nor_reordering(node, queue):
    calls = []

    def forward(request, body):
        response = requests.request(request.command, node.url(request.path), data=body, timeout=60)
        if request.command == "GET":
            return response.status_code, {}, response.content
        calls.append(body)
        return {2: None, 4: (503, {}, b"{}"), 6: (429, {"Retry-After": "0"}, b"{}")}.get(
            len(calls), (201, {}, response.content)
        )

    with scripted_server(forward) as url:
        counts = Ctl(url).json("push", queue, "--batch", 10, stdin=ndjson(range(50)))
    assert counts["queued"] + counts["duplicate"] == 50
    assert counts["duplicate"] > 0
    assert stored_payloads(node, queue, "Default") == list(range(50))


def test_a_push_is_not_repeated_if_the_token_cannot_read_the_window():
    pushes = []

    def respond(request, body):
        return (403, {}, b"{}") if request.command == "GET" else pushes.append(body)

    with scripted_server(respond) as url:
        Ctl(url).error("push", "q", stdin="1", status=2)
    assert len(pushes) == 1


def test_a_push_to_a_queue_without_deduplication_is_not_repeated(ctl, node, queue):
    def lose_responses_to_pushes(request, body):
        response = requests.request(request.command, node.url(request.path), data=body, timeout=60)
        return (response.status_code, {}, response.content) if request.command == "GET" else None

    ctl("queue", "configure", queue, "--dedup-window", 0)
    with scripted_server(lose_responses_to_pushes) as url:
        assert "does not deduplicate" in Ctl(url).error("push", queue, stdin=ndjson(range(3)), status=2)
    assert stored_payloads(node, queue, "Default") == [0, 1, 2]


@pytest.mark.parametrize("options", [[], ["--trace-id", "6f1d3c548a574a0e9a532f0a4c1b7e11"]], ids=["binary", "json"])
@pytest.mark.parametrize("reject", [False, True], ids=["accepted", "rejected"])
def test_waiting_batches_are_combined_unless_the_server_rejects_that(node, queue, options, reject):
    """The first response is held back until queenctl has read far enough to have several batches waiting."""
    lines, written, sizes = 6000, threading.Event(), []
    payloads = [f"payload-{n}" for n in range(lines)]

    def forward(request, body):
        written.wait(60)
        sizes.append(body.count(b"payload-"))
        if reject and sizes[-1] > 1000:
            return 413, {}, b'{"error":"too many messages"}'
        return 201, {}, requests.post(node.url(request.path), data=body, timeout=60).content

    with (
        scripted_server(forward) as url,
        Ctl(url).running("push", queue, *options) as push,
    ):
        push.stdin.write(ndjson(payloads))
        push.stdin.write((" " * 1023 + "\n") * 1024)  # more than the pipe and one read hold
        push.stdin.close()
        written.set()
        assert push.wait(60) == 0
        assert json.load(push.stdout)["queued"] == lines
    combined = [size for size in sizes if size > 1000]
    assert len(combined) == 1 if reject else combined
    assert stored_payloads(node, queue, "Default") == payloads


def test_a_slow_producer_is_not_held_back_and_ctrl_c_reports_the_count(ctl, node, queue):
    with ctl.running("push", queue) as push:
        push.stdin.write("1\n2")
        push.stdin.flush()
        wait_until(lambda: node.pop(queue))
        push.send_signal(signal.SIGINT)
        assert push.wait(60) == 130
        assert "messages were acknowledged" in push.stderr.read()
    assert stored_payloads(node, queue, "Default") == [1]


def test_tail_into_push_copies_a_queue(ctl, queue):
    ctl("push", queue, "--partition-key", "k", stdin=ndjson({"k": n % 3, "n": n} for n in range(40)))
    ctl("push", queue + "-copy", "--wrapped", stdin=ctl("tail", queue, "--from", "beginning").stdout)

    def contents(name: str) -> list:
        return sorted(
            (row["partition"], row["offset"], row["transactionId"], row["data"]["n"])
            for row in ctl.lines("tail", name, "--last", 99)
        )

    original = contents(queue)
    assert contents(queue + "-copy") == original
    assert len(original) == 40


def test_tail_selects_messages_and_takes_none(ctl, node, queue):
    node.push([{"queue": queue, "partition": "a", "payload": n} for n in range(15)])
    node.push([{"queue": queue, "partition": "b", "payload": 99}])
    assert ctl.lines("tail", queue, "--payloads") == [*range(5, 15), 99]
    assert ctl.lines("tail", queue, "--payloads", "--last", 1, "-p", "a") == [14]
    assert ctl.lines("tail", queue, "--payloads", "--from", "1h ago", "-n", 2) == [0, 1]
    ctl("tail", queue, "--from", "2999-01-01", status=4)
    assert "no queue" in ctl.error("tail", queue + "-missing")
    assert not [group for group in node.get("/api/v1/consumer-groups").json() if group["queueName"] == queue]
    assert len(node.pop(queue, "a", batch=100)["messages"]) == 15


def test_tail_reads_every_page_of_partitions(ctl, node, queue):
    node.push([{"queue": queue, "partition": f"p{n}", "payload": n} for n in range(1100)])
    assert sorted(ctl.lines("tail", queue, "--payloads", "--from", "beginning")) == list(range(1100))


@pytest.mark.parametrize("end", ["ctrl-c", "closed pipe"])
def test_follow_sees_new_partitions_and_ends_cleanly(ctl, node, queue, end):
    node.push([{"queue": queue, "payload": 0}])
    with ctl.running("tail", queue, "--follow", "--payloads") as tail:
        assert tail.stdout.readline() == "0\n"
        for n, partition in enumerate(["Default", "new", "Default"], 1):
            node.push([{"queue": queue, "partition": partition, "payload": n}])
            assert tail.stdout.readline() == f"{n}\n"
        tail.send_signal(signal.SIGINT) if end == "ctrl-c" else tail.stdout.close()
        assert tail.wait(60) == 0
        assert tail.stderr.read() == ""


def test_bench_consumes_what_it_pushed_and_deletes_its_queue(ctl):
    rows = ctl.json("bench", "-n", 500, "--batch", 50, "--partitions", 3)
    assert [(row["phase"], row["messages"]) for row in rows] == [("push", 500), ("pop and ack", 500)]
    assert not [row for row in ctl.json("queue", "list")["queues"] if row["name"].startswith("queenctl-bench")]


def test_the_deepest_payload_can_be_read_copied_and_acknowledged(ctl, queue):
    deepest = "[" * 1024 + "]" * 1024
    assert "line 2: not one JSON value: it is nested more than 1024 levels deep" in ctl.error(
        "push", queue, stdin=f"{deepest}\n[{deepest}]\n"
    )
    ctl("push", queue + "-copy", "--wrapped", stdin=ctl("tail", queue).stdout)
    assert ctl("tail", queue + "-copy", "--payloads").stdout == deepest + "\n"
    for output in ("json", "ndjson", "table", "yaml"):
        assert queue in ctl("messages", "list", "--queue", queue, "-o", output).stdout
    ctl("ack", "--batch", "-", "--dlq", stdin=ctl("pop", queue).stdout)
    assert deepest in ctl("dlq", "list", "--queue", queue).stdout
