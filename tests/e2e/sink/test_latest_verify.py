"""What `queenctl lake verify` finds in a latest table, and what it must not."""

import concurrent.futures
import json
import pathlib
import shutil
import threading

import pytest
from blake3 import blake3

from erasures import erase, wait_erasure
from lake import iso
from lake_directory import LakeDirectory
from test_lake_verify import ctl
from test_latest_messages import FOLDER, SHORT_GRACE, LatestTable, start_latest
from waiting import wait_until

pytestmark = pytest.mark.parametrize("bucket", ["directory"], indirect=True)


def latest_findings(report: dict) -> list[tuple[str, str]]:
    return [(one["reason"], one["what"]) for one in report["findings"] if one["reason"].startswith("latest")]


class StoppedLake:
    """The table has the rows of ada and eve. Before `middle`, it had those of ada and bob."""

    def __init__(self, table: LatestTable):
        self.table, self.folder = table, table.bucket.path / FOLDER
        table.push({"name": "SECRET-1"}, partition="ada")
        table.push({"name": "SECRET-2"}, partition="bob")
        table.turn_on("partition")
        table.wait_complete()
        self.middle = self.state()["working"]["through"]

        table.push({"name": "SECRET-3"}, partition="ada")
        table.push(None, partition="bob")
        table.push({"name": "SECRET-4"}, partition="eve")
        table.wait_complete()
        assert table.broker.terminate() == 0

    def newest(self, pattern: str) -> pathlib.Path:
        return max(self.folder.glob(pattern))

    def state(self) -> dict:
        return json.loads(self.newest("states/*").read_text())

    def add_state(self, state: dict) -> None:
        """Stores a newer state, under the hash of its content."""
        stamp, text = int(self.newest("states/*").name.split("-")[0]) + 1, json.dumps(state)
        (self.folder / f"states/{stamp:016}-{blake3(text.encode()).hexdigest()[:32]}.json").write_text(text)

    def findings(self, *options: str) -> list[tuple[str, str]]:
        report = self.table.verify(*options)
        assert "SECRET" not in json.dumps(report)
        return latest_findings(report)


@pytest.fixture
def lake(make_broker, bucket) -> StoppedLake:
    return StoppedLake(start_latest(make_broker, bucket))


def test_rows_that_are_not_those_of_their_time_are_found(lake, bucket):
    assert "2 rows, 2 of them compared with history\nright" in ctl(bucket, "verify", "orders").stdout

    state = lake.state()
    state["working"]["through"] = lake.middle
    lake.add_state(state)
    found = sorted(what for reason, what in lake.findings() if reason == "latestRow")
    assert [what.split(" at ")[0] for what in found] == [
        "history has no row for the key of row 1, which last changed",
        "no row has the key of the message",
        "row 0 has other values than the message",
    ]


@pytest.mark.full
def test_from_leaves_older_rows_out(lake):
    state = lake.state()
    for time, compared in ((lake.middle, 2), (state["working"]["through"], 0)):
        report = lake.table.verify("--from", iso(time))
        assert report["findings"] == []
        assert report["latest"] == {
            "metadata": FOLDER + state["metadata"][-1],
            "through": iso(state["working"]["through"]),
            "files": 1,
            "rows": 2,
            "rowsCompared": compared,
        }


@pytest.mark.full
def test_each_object_that_is_missing_or_altered_is_found(lake):
    state = lake.state()
    names = [state["working"]["files"][0]["name"], *state["metadata"]]
    for path in (lake.newest("states/*"), *(lake.folder / name for name in names)):
        content = path.read_bytes()
        path.write_bytes(content + b" ")
        assert lake.findings() == [("latestObject", "the content does not have the hash in its name")], path
        if path.parent.name != "states":
            path.unlink()
            assert lake.findings() == [("latestObject", "not found in the bucket")], path
        path.write_bytes(content)

    (lake.folder / "pointer.json").write_text("{}")
    (lake.folder / "metadata/version-hint.text").write_text("nonsense")
    assert sorted(what for _, what in lake.findings()) == [
        "does not name a metadata file",
        "is not the copy of a pointer",
    ]


@pytest.mark.full
def test_with_the_broker_a_hint_that_readers_cannot_follow_is_found(make_broker, bucket):
    table = start_latest(make_broker, bucket)
    table.push({"id": 1})
    table.turn_on("partition")
    table.wait_complete()

    # The broker writes the hint after the commit that the status shows.
    hint = bucket.path / FOLDER / "metadata/version-hint.text"
    wait_until(hint.exists)
    hint.write_text(f"0000000001-{'0' * 32}.gz")
    assert latest_findings(table.verify("--url", table.broker.url(""))) == [("latestObject", "not found in the bucket")]


@pytest.mark.full
def test_a_state_that_differs_from_its_files_is_found(lake):
    def found_after(change) -> set[str]:
        state = json.loads(original)
        change(state["working"], state["working"]["files"][0])
        lake.add_state(state)
        return {what for reason, what in lake.findings() if reason == "latestObject"}

    original, in_iceberg = json.dumps(lake.state()), "its data files are not those of the state"
    assert found_after(lambda version, _: version["files"].clear()) == {in_iceberg}
    assert found_after(lambda _, file: file.update(firstKey="00")) == {"its first key is not that in the state"}
    assert found_after(lambda version, file: version["files"].append(file)) == {
        in_iceberg,
        "the key of row 0 is out of order",
    }
    assert found_after(lambda _, file: file["statistics"][0].update(nulls=1)) == {
        in_iceberg,
        "the state's column statistics differ from the object's",
    }
    assert found_after(lambda version, _: version["shape"].update(messageColumns=True)) == {
        "its schema is not that of the state"
    }


@pytest.mark.full
def test_the_other_tools_leave_the_folder_alone_and_a_copy_is_verified(lake, bucket, make_broker, work):
    objects = bucket.objects(FOLDER)
    assert ctl(bucket, "gc", "orders", "--grace", "0s", "--delete").returncode == 0
    assert len(ctl(bucket, "cat", "orders").stdout.splitlines()) == 5
    assert ctl(bucket, "ls", "orders").returncode == 0

    target = make_broker("target").start()
    assert ctl(bucket, "restore", "orders", "--server", target.url("")).returncode == 0
    assert [len(target.fetch_all("orders", name)) for name in ("ada", "bob", "eve")] == [2, 2, 1]
    assert bucket.objects(FOLDER) == objects

    shutil.move(bucket.path / "queen", work / "copy/other")
    lake.table.bucket = LakeDirectory(work / "copy")
    report = lake.table.verify("--prefix", "other")
    assert (report["findings"], report["latest"]["rowsCompared"]) == ([], 2)


@pytest.mark.full
def test_refreshes_sweeps_and_an_erasure_beside_it_cause_no_finding(make_broker, bucket):
    table = start_latest(make_broker, bucket, **SHORT_GRACE)
    table.push({"id": 0})
    table.turn_on(["/id"])
    table.wait_complete()
    done = threading.Event()

    def verify_repeatedly() -> int:
        runs = 0
        while not done.is_set():
            # History's own check needs a grace period that is longer than it takes.
            report = ctl(bucket, "verify", "orders", "--json", "--url", url).stdout
            assert not report or latest_findings(json.loads(report)) == []
            runs += bool(report)
        return runs

    url = table.broker.url("")
    with concurrent.futures.ThreadPoolExecutor() as pool:
        runs = pool.submit(verify_repeatedly)
        try:
            for n in range(12):
                table.push({"id": n % 5, "n": n}, partition=f"p{n % 3}")
                table.wait_complete()
                if n == 6:
                    erase(table.broker, "p0")
            wait_erasure(table.broker, "p0")
        finally:
            done.set()
    assert runs.result() > 0
