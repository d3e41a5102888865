"""Search in a queue, through queenctl and its route."""

import pytest

import qlog_file
from ctl_runner import Ctl


def found(ctl, queue, *options) -> str:
    done = ctl.json("messages", "search", queue, *options, status=None)
    return "".join(row["transactionId"] for row in done["messages"])


def fill(node, queue) -> None:
    for name, partition, fields in [
        (
            "a",
            "p",
            {
                "payload": {"n": 42, "who": ["Zoë"]},
                "headers": [{"name": "h", "value": "1"}, {"name": "h", "value": "x=y"}],
            },
        ),
        ("b", "q", {"payload": {"n": "42"}, "key": "k", "headers": {"h": ""}}),
        ("c", "p", {"payload": {"n": 42.0, "none": None}}),
        ("d", "q", {"payloadBase64": "eyJuIjo0Mn0=", "keyBase64": "AP8="}),
        ("e", "p", {"payload": {"n": 2**63 + 1}}),
    ]:
        node.push([{"queue": queue, "partition": partition, "transactionId": name, **fields}])


def test_a_message_is_found_without_its_partition(ctl, node, queue):
    fill(node, queue)
    [row] = ctl.lines("messages", "search", queue, "--id", "c", "-o", "ndjson")
    assert row in node.get("/api/v1/messages", queue=queue).json()["messages"]
    assert found(ctl, queue, "--field", "/n=42") == "acb"
    assert found(ctl, queue, "--field", "/n", "--header", "h=x=y") == "a"
    ctl("messages", "search", queue, "--key", "other", status=4)
    for parameters, expected in [
        ({"id": row["id"]}, "c"),
        ({"key": "k"}, "b"),
        ({"key": b"\0\xff"}, "d"),
        ({"header": "h"}, "ab"),
        ({"header": "h", "headerValue": ""}, "b"),
        ({"pointer": "/who/0", "value": "Zoë"}, "a"),
        ({"pointer": "/none", "value": "null"}, "c"),
        ({"pointer": "/n", "partition": "q"}, "b"),
        ({"pointer": "/n", "value": 2**63}, ""),
        ({"pointer": "/n", "value": 2**63 + 1}, "e"),
        ({"pointer": "/n", "from": (stored := node.fetch_all(queue, "p")[1]["ts"])}, "ce"),
        ({"pointer": "/n", "to": stored}, "ab"),
    ]:
        page, names = {"next": ""}, ""
        while page["next"] is not None:
            page = node.get(
                f"/api/v1/resources/queues/{queue}/search", cursor=page["next"], limit=1, **parameters
            ).json()
            names += "".join(message["transactionId"] for message in page["messages"])
        assert names == expected, parameters


@pytest.mark.parametrize(
    "parameters,status,text",
    [
        ({}, 400, "at least one"),
        ({"pointer": "n"}, 400, "pointer must"),
        ({"pointer": "/~2"}, 400, "~0"),
        ({"pointer": "/" * 257}, 400, "256"),
        ({"value": 1}, 400, "needs pointer"),
        ({"headerValue": 1}, 400, "needs header"),
        ({"id": 1, "cursor": "1.-1.0.0"}, 400, "cursor"),
        ({"id": 1, "limit": 1001}, 400, "1000"),
        ({"id": 1, "from": "2030-01-02", "to": "2030-01-01"}, 400, "from"),
        ({"id": 1, "partition": "x"}, 404, "partition"),
    ],
)
def test_bad_input_names_the_field(node, queue, parameters, status, text):
    node.push([{"queue": queue, "payload": 1}])
    response = node.get(f"/api/v1/resources/queues/{queue}/search", **parameters)
    assert response.status_code == status
    assert text in response.json()["error"]


def test_a_search_of_an_encrypted_queue_continues_after_a_restart(make_broker):
    broker = make_broker(QUEEN_ENCRYPTION_KEY="7" * 64).start()
    broker.post("/api/v1/configure", {"queue": "q", "options": {"encryptionEnabled": True}})
    fill(broker, "q")
    first = Ctl(broker.url("")).json("messages", "search", "q", "--header", "h", "-n", 1)
    assert [(row["data"]["n"], row["isEncrypted"]) for row in first["messages"]] == [(42, True)]
    broker.kill9()
    assert found(Ctl(broker.start().url("")), "q", "--header", "h", "--cursor", first["next"]) == "b"


def test_a_damaged_record_is_reported_and_hides_no_other(broker):
    fill(broker, "q")
    [log] = [path for path in broker.directory.rglob("*.qlog") if b'"none"' in path.read_bytes()]
    qlog_file.flip(log, log.read_bytes().index(b'"none"'))
    done = Ctl(broker.url("")).json("messages", "search", "q", "--field", "/n", status=2)
    assert [row["transactionId"] for row in done["messages"]] == ["a", "e", "b"]
    assert done["unreadable"] == 1
