"""KV versions and fencing tokens only rise, in whichever way a node returns to an earlier state."""

import shutil

import pytest

import kv_ops
from backups import back_up, restore


def issue(node, name: str) -> list[int]:
    """Returns the new version of a key, and the token of the lock `name`."""
    version = kv_ops.one(node, kv_ops.put())["version"]
    [lock] = node.post("/api/v1/locks", [{"op": "acquire", "name": name, "ttlSeconds": 3600}]).json()["results"]
    return [version, lock["token"]]


@pytest.mark.parametrize("source", ["backup", "disk_snapshot", "nothing"])
def test_a_node_that_goes_back_issues_higher_versions_and_tokens(make_broker, work, source):
    node, successor = make_broker().start(), make_broker("successor")
    issued = issue(node, "kept")
    if source == "backup":
        restore(back_up(node, work / "queen.tar"), successor)
    if source == "disk_snapshot":
        node.kill9()
        shutil.copytree(node.directory, successor.directory, dirs_exist_ok=True)
        node.start()
    issued += issue(node, "lost")
    node.kill9()

    issued += issue(successor.start(), "lost")
    assert issued == sorted(set(issued))
    assert issued[-1] < 2**53, "a JSON number of JavaScript holds it"
