"""`queen --lake DIR`. The crash tests and tests of history and backups also run on a directory, in their own files."""

import shutil
import signal
import subprocess

import pytest

import lake_query
from backups import queenctl
from erasures import erase, populate, wait_erasure
from harness import BINARY, QUEENCTL
from iceberg_readers import ICEBERG, wait_committed
from lake import LakeLocation, PushRecorder, assert_lake_valid
from lake_directory import LakeDirectory, assert_each_record_is_read_once_after_a_kill
from mounts import mounted
from queue_ops import configure, push_ids
from sink_settings import FAST
from test_erasure import objects_of, rows, wait_rows
from test_lake_maintenance import MAINTAINED
from waiting import wait_until

pytestmark = pytest.mark.xdist_group("readers")


@pytest.fixture
def lake(work):
    return LakeDirectory(work / "a lake%20é")


def test_duckdb_and_pyiceberg_read_each_record_once_after_a_kill(make_broker, lake):
    broker = make_broker(QUEEN_LAKE_DIR=str(lake.path), QUEEN_S3_MAX_WINDOW_MS="200", QUEEN_S3_LEASE_TTL_MS="3000")
    assert_each_record_is_read_once_after_a_kill(broker, ["orders", "../../a b%2F?#*é", "é" * 100])
    table = lake.location(LakeLocation("orders").side + "iceberg")
    assert broker.terminate() == 0
    assert lake_query.with_extensions().execute("SELECT count(*) FROM iceberg_scan(?)", [table]).fetchall() == [(30,)]


@pytest.mark.parametrize(
    "place,settings,reason",
    [
        ("data", {}, "overlaps the data directory"),
        ("link/lake", {}, "overlaps the data directory"),
        (".", {}, "overlaps the data directory"),
        ("/", {}, "is the root directory"),
        ("a*", {}, "readers cannot open"),
        ("home", {}, "neither empty nor a lake"),
        ("lake", {"QUEEN_RAFT_REPLICATOR": "raft"}, "is for a single node"),
        ("lake", {"QUEEN_S3_PREFIX": ".queen"}, "must not start with a dot"),
        *(("lake", {name: "aes256"}, f"{name} needs a bucket") for name in ("QUEEN_S3_BUCKET", "QUEEN_S3_SSE")),
        ("lake", {"QUEEN_S3_GLUE_DATABASE": "sales"}, "requires a bucket"),
    ],
)
def test_refusals(make_broker, work, place, settings, reason):
    for folder in ("data", "home/empty"):
        (work / folder).mkdir(parents=True)
    (work / "link").symlink_to("data")
    before = set(work.rglob("*"))
    done = subprocess.run(
        [BINARY, "--data-dir", "data", "--lake", place],
        cwd=work,
        env=make_broker().environment(settings),
        capture_output=True,
        text=True,
        timeout=60,
    )
    assert done.returncode == 1
    assert reason in done.stdout
    assert set(work.rglob("*")) == before


def test_a_second_broker_is_refused(make_broker, lake, work):
    make_broker(**lake.settings("*")).start()
    second = make_broker(**lake.settings("*")).spawn(QUEEN_RAFT_DIR=str(work / "second"))
    assert second.wait_exit() == 1
    assert "in use by another broker" in second.log()


@pytest.mark.full
def test_a_half_written_file_is_no_object_and_is_removed_at_the_next_start(make_broker, lake):
    broker, pushed = make_broker(**lake.settings("orders", **FAST, QUEEN_S3_COMPRESSION="none")), PushRecorder("orders")
    pushed.push_generated(broker.start(QUEEN_S3_EMBEDDED="false"), 18, 1, 1 << 20)
    broker.terminate()
    assert broker.spawn(QUEEN_S3_CRASH_AT="mid_upload").wait_exit() == -signal.SIGABRT
    assert [path.stat().st_size for path in lake.path.rglob("*.tmp")] == [16 << 20]
    assert lake.keys() == []
    wait_committed(broker.start(), "orders", 18)
    broker.terminate()
    assert list(lake.path.rglob("*.tmp")) == []
    assert_lake_valid(lake.objects(), LakeLocation("orders", align="none"), pushed.records)


def assert_an_outage_only_delays_the_lake(make_broker, lake, begin, end, cause: str) -> None:
    def retained() -> int:
        return broker.get("/api/v1/resources/queues/orders").json()["totals"]["total"]

    broker, pushed = (
        make_broker(**lake.settings("*", **ICEBERG), RETENTION_INTERVAL="50").start(),
        PushRecorder("orders"),
    )
    configure(broker, "orders", retentionEnabled=True, retentionSeconds=1)
    pushed.push_generated(broker, 5)
    wait_until(retained, lambda count: count == 0, interval=0.1)
    begin()
    pushed.push_generated(broker, 5)
    broker.wait_sink("orders", lambda row: cause in str(row["lastError"]))
    pushed.push_generated(broker, 5)
    broker.wait_sink("orders", lambda row: row["lagSeconds"] > 2)
    assert retained() == 10
    end()
    wait_committed(broker, "orders", 15)
    wait_until(retained, lambda count: count == 0, interval=0.1)
    assert broker.terminate() == 0
    assert_lake_valid(lake.objects(), LakeLocation("orders", align="none"), pushed.records)


@pytest.mark.full
def test_retention_waits_while_the_directory_is_missing(make_broker, lake, work):
    assert_an_outage_only_delays_the_lake(
        make_broker,
        lake,
        lambda: lake.path.rename(work / "away"),
        lambda: (work / "away").rename(lake.path),
        str(lake.path),
    )


@pytest.mark.full
def test_retention_waits_while_the_disk_is_full(make_broker):
    with mounted("-t", "tmpfs", "-o", "size=2m", "tmpfs") as volume:
        assert_an_outage_only_delays_the_lake(
            make_broker,
            LakeDirectory(volume / "lake"),
            lambda: subprocess.run(["cp", "/dev/zero", volume]),
            (volume / "zero").unlink,
            "No space left on device",
        )


@pytest.mark.full
@pytest.mark.parametrize("layout", ["merged", "per-partition"])
def test_an_erasure_leaves_no_content_and_no_name(make_broker, lake, work, layout):
    broker = make_broker(**lake.settings("*", **MAINTAINED, QUEEN_S3_LAYOUT=layout)).start()
    for partition in ("cust-7", "cust-8"):
        populate(broker, partition)
    wait_rows(broker, 6)
    assert objects_of(lake, "cust-7", work)
    erase(broker, "cust-7")
    assert wait_erasure(broker, "cust-7")["lake"]["state"] == "erased"
    assert objects_of(lake, "cust-7", work) == []
    assert rows(broker, "partition") == [("cust-8",)] * 3
    broker.terminate()
    assert [
        path for path in lake.path.rglob("*") if "cust-7" in path.name or (path.is_dir() and not any(path.iterdir()))
    ] == []
    queenctl("lake", "verify", "orders", "--lake", lake.path)


@pytest.mark.full
def test_the_tools_work_beside_the_broker_and_on_a_copy(make_broker, lake, work):
    def run(*arguments, code: int = 0) -> str:
        done = subprocess.run(
            [QUEENCTL, *arguments], env={"QUEEN_SERVER": broker.url("")}, capture_output=True, text=True
        )
        assert done.returncode == code, done
        return done.stdout + done.stderr

    broker = make_broker(**lake.settings("orders", **ICEBERG)).start()
    for count in (1, 2, 3):
        push_ids(broker, "orders", str(count), partition="ada")
        wait_committed(broker, "orders", count)
    [hint] = lake.path.rglob("version-hint.text")
    wait_until(lambda: hint.read_text().startswith("0000000003"))
    assert f"parquet in {lake.path}/queen\n" in run("lake", "status", "-o", "table")
    assert f"{lake.path} is readable" in run("doctor", "--lake", lake.path)
    run("lake", "verify", "orders", "--lake", lake.path, "--url", broker.url(""))
    assert "does not exist" in run("lake", "verify", "orders", "--lake", work / "absent", code=2)

    stray = hint.with_name(f"0000000001-{'0' * 32}.manifest.avro")
    stray.touch()
    for grace, kept in (("1h", True), ("0s", False)):
        run("lake", "gc", "orders", "--lake", lake.path, "--grace", grace, "--delete")
        assert stray.exists() == kept

    shutil.copytree(lake.path / "queen", work / "copy/queen")
    run("lake", "restore", "orders", "--lake", work / "copy", "--into", "again")
    assert [record["payload"] for record in broker.fetch_all("again", "ada")] == ["1", "2", "3"]


@pytest.mark.full
def test_a_sink_continues_only_its_own_lake(make_broker, lake, work):
    def mirror(path, count: int, **more: str) -> None:
        push_ids(broker.start(QUEEN_LAKE_DIR=str(path), **more), "orders", str(count), partition="ada")
        wait_rows(broker, count)
        assert rows(broker, "partition") == [("ada",)] * count
        assert broker.terminate() == 0

    def assert_refused(path, earlier, **more: str) -> None:
        assert broker.spawn(QUEEN_LAKE_DIR=str(path), **more).wait_exit() == 1
        assert (
            f"{path} is not the lake that this data directory last wrote at {earlier}: it lacks the id" in broker.log()
        )

    broker = make_broker(**lake.settings("*", **ICEBERG))
    broker.start().kill9()
    assert_refused(work / "typo", lake.path)
    mirror(lake.path, 1)
    mirror(lake.path, 2)
    lake.path.rename(work / "moved")
    assert_refused(lake.path, lake.path)
    mirror(work / "moved", 3)
    mirror(work / "new", 4, QUEEN_S3_SINK="new")
    assert_refused(work / "new", work / "moved")

    queenctl("backup", work / "backup.tar", "--server", broker.start(QUEEN_LAKE_DIR=str(work / "moved")).url(""))
    broker.terminate()
    queenctl("restore", work / "backup.tar", work / "restored")
    assert_refused(work / "typo", work / "moved", QUEEN_RAFT_DIR=str(work / "restored"))
    broker.start(QUEEN_LAKE_DIR=str(work / "moved"), QUEEN_RAFT_DIR=str(work / "restored"))


@pytest.mark.full
def test_the_receipt_on_a_copy_says_that_the_original_remains(make_broker, lake, work):
    broker, copy = make_broker(**lake.settings("*", **MAINTAINED)).start(), LakeDirectory(work / "copy")
    populate(broker, "cust-7")
    wait_rows(broker, 3)
    broker.terminate()
    shutil.copytree(lake.path, copy.path)
    erase(broker.start(QUEEN_LAKE_DIR=str(copy.path)), "cust-7")
    assert "lakes that no sink writes any more" in str(wait_erasure(broker, "cust-7")["remains"])
    assert objects_of(lake, "cust-7", work)
    assert not objects_of(copy, "cust-7", work)


@pytest.mark.full
def test_verify_reports_the_table_of_a_sink_on_a_renamed_prefix(make_broker, lake):
    broker = make_broker(**lake.settings("*", **ICEBERG)).start()
    push_ids(broker, "orders", "1", partition="ada")
    wait_rows(broker, 1)
    broker.terminate()
    (lake.path / "queen").rename(lake.path / "other")
    broker.start(QUEEN_S3_PREFIX="other").wait_sink("orders", lambda row: "the lake is behind" in str(row["lastError"]))
    queenctl("lake", "continue", "orders", "--yes", "--server", broker.url(""))
    command = [QUEENCTL, "lake", "verify", "orders", "--lake", lake.path, "--prefix", "other"]
    done = wait_until(
        lambda: subprocess.run(command, capture_output=True, text=True),
        lambda done: "1 windows omitted" in done.stdout,
        interval=0.2,
    )
    assert done.returncode == 1
    assert "cannot continue a copy" in done.stdout
