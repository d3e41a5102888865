"""Checks a lake after the sink has caught up: each record is in one object, and each object is in one manifest."""

import hashlib
import itertools
import json
import urllib.parse

from harness import Bucket, data_keys, lines_of, window_keys

LakeLocation = tuple[str, str, int]


def queue_of(key: str) -> str:
    return next(urllib.parse.unquote(part[6:]) for part in key.split("/") if part.startswith("queue="))


def records_of(objects: dict[str, bytes]) -> dict[LakeLocation, str]:
    """(queue, partition, offset) -> transactionId over all data objects, each in one object only."""
    found: dict[LakeLocation, str] = {}
    for key in data_keys(objects):
        for line in lines_of(objects[key]):
            record = json.loads(line)
            place = (queue_of(key), record["partition"], record["offset"])
            assert place not in found, f"{place} is there twice, again in {key}"
            found[place] = record["transactionId"]
    return found


def check_manifests(objects: dict[str, bytes]) -> None:
    """Checks that windows are numbered from 1, cover time without gaps, and describe every data object exactly once."""
    named: list[str] = []
    by_queue: dict[str, list[dict]] = {}
    for key in window_keys(objects):
        by_queue.setdefault(queue_of(key), []).append(json.loads(objects[key]))

    for queue, manifests in by_queue.items():
        manifests.sort(key=lambda manifest: manifest["k"])
        assert [manifest["k"] for manifest in manifests] == list(range(1, len(manifests) + 1)), queue
        for before, after in itertools.pairwise(manifests):
            assert before["tEnd"] == after["tStart"], f"{queue}: windows {before['k']} and {after['k']} do not meet"

        for manifest in manifests:
            for item in manifest["objects"]:
                body = objects[item["key"]]
                assert len(body) == item["bytes"], item["key"]
                assert hashlib.sha256(body).hexdigest() == item["sha256"], item["key"]
                assert len(lines_of(body)) == item["records"], item["key"]
                named.append(item["key"])
            assert manifest.get("lost", []) == []

    assert sorted(named) == data_keys(objects)


def check_lake(bucket: Bucket, log: dict[tuple[str, str], list[str]]) -> None:
    objects = bucket.objects()
    check_manifests(objects)
    committed = {
        (queue, partition, offset): transaction
        for (queue, partition), transactions in log.items()
        for offset, transaction in enumerate(transactions)
    }
    assert records_of(objects) == committed
