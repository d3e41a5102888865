"""A large push is stored in sections. Every feature that reads or rewrites the log must understand them."""

import random

import pytest

from backups import back_up, restore
from erasures import erase, wait_erasure
from queue_ops import ack, acked, configure, data_of, dead_letters, pop_as, push, stored_payloads

MESSAGES = 1000
KEY = {"QUEEN_ENCRYPTION_KEY": "ab" * 32}


def push_large(broker, partition: str) -> list[dict]:
    """Half of each payload is random, so the record is large enough to be read in parts."""
    noise = random.Random(partition).randbytes
    payloads = [{"n": number, "noise": noise(100).hex(), "same": "x" * 200} for number in range(MESSAGES)]
    push(broker, "orders", *payloads, partition=partition)
    return payloads


def count_sectioned(broker) -> int:
    return sum(path.read_bytes().count(b"QSEC") for path in broker.directory.rglob("*.qlog"))


def assert_delivered_in_parts(broker, partition: str, payloads: list[dict]) -> None:
    """One message in the middle becomes a dead letter."""
    for first, count, status in [
        (0, 400, "completed"),
        (400, 1, "dlq"),
        (401, 1, "completed"),
        (402, 598, "completed"),
    ]:
        popped = pop_as(broker, "orders", partition=partition, batch=count)
        assert data_of(popped) == payloads[first : first + count]
        assert acked(ack(broker, popped["messages"], status, group="g"))
    assert [letter["data"] for letter in dead_letters(broker, "orders")] == [payloads[400]]


@pytest.mark.parametrize("is_encrypted", [False, True])
def test_a_large_push_is_delivered_in_parts_from_a_restored_backup(make_broker, work, is_encrypted):
    original = make_broker(**KEY).start()
    configure(original, "orders", encryptionEnabled=is_encrypted)
    payloads = push_large(original, "ada")
    assert is_encrypted or count_sectioned(original) == 1

    restored = make_broker("restored", **KEY)
    restore(back_up(original, work / "queen.tar"), restored)

    assert_delivered_in_parts(restored.start(), "ada", payloads)


def test_an_erasure_removes_one_large_push_and_keeps_its_neighbour(make_broker):
    broker = make_broker().start()
    push_large(broker, "erased")
    kept = push_large(broker, "kept")
    assert count_sectioned(broker) == 2

    erase(broker, "erased")
    wait_erasure(broker, "erased")
    assert count_sectioned(broker) == 1

    broker.kill9()
    assert stored_payloads(broker.start(), "orders", "kept") == kept
    assert_delivered_in_parts(broker, "kept", kept)
