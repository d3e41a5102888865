"""Latest tables in the routes, the catalog, queenctl, the metrics and the advice. test_latest_messages.py has their
rows, and postgres/test_latest_requests.py what depends on a source."""

import contextlib
import json

import pytest

from api_errors import assert_error, status_and_code
from archives import READ_AT_S, build_host_library, extract, releases_with, site_in
from cluster import Cluster
from ctl_runner import Ctl
from erasures import erase, wait_erasure
from harness import Broker
from iceberg_readers import TABLES, PyIceberg, scanned, wait_committed
from lake_directory import LakeDirectory
from latest_status import latest_of, latest_path, turn_on_latest, wait_latest, wait_latest_complete
from proxy import start_proxy
from queue_ops import configure
from sink_status import sink_state
from tenant_sinks import NODE_SETTINGS, sink_body
from test_lake_maintenance import MAINTAINED, PLAIN, ROUTES, data_files
from tokens import HMAC_SETTINGS, bearer, call, token
from waiting import wait_until

pytestmark = pytest.mark.xdist_group("readers")

NAMESPACES = "/iceberg/v1/namespaces"
LATEST_TABLES = f"{NAMESPACES}/latest/tables"


def push_rows(node, queue: str = "orders", **by_partition) -> None:
    node.push([{"queue": queue, "partition": name, "payload": payload} for name, payload in by_partition.items()])


def put_latest(node, queue: str = "orders", **body):
    return node.session.put(node.url(latest_path(queue)), json=body, timeout=60)


def delete(node, path: str):
    return node.session.delete(node.url(path), timeout=60)


def start_table(node, queue: str = "orders", key: str | list[str] = "partition") -> dict:
    """Gives the queue three messages, and a latest table with two rows."""
    push_rows(node, queue, a={"id": 1, "n": 1}, b={"id": 2, "n": 2})
    push_rows(node, queue, a={"id": 1, "n": 3})
    turn_on_latest(node, queue, key)
    return wait_latest_complete(node, queue)


def read_rows(url: str, settings: dict[str, str], table: str = "orders", credential: str | None = None) -> list[tuple]:
    scan = PyIceberg(url, settings, credential).catalog.load_table(("latest", table)).scan()
    return [(partition, json.loads(payload)["n"]) for partition, payload in scanned(scan, ["partition", "payload"])]


def names_in(response) -> list[str]:
    return [table["name"] for table in response.json()["identifiers"]]


def why_missing(node, table: str) -> str:
    error = node.get(f"{LATEST_TABLES}/{table}").json()["error"]
    assert (error["code"], error["type"]) == (404, "NoSuchTableException")
    return error["message"]


def latest_objects(bucket) -> list[str]:
    return [key for key in bucket.keys() if "/latest/" in key]


def write_row(node, key: str, value: dict) -> None:
    response = node.post(
        "/api/v1/system/kv", [{"op": "put", "ns": "queen-s3", "key": key, "value": value, "forever": True}]
    )
    assert response.ok, response.text


def latest_advice(node, queue: str) -> list[dict]:
    return [one for one in node.get("/api/v1/advice", queue=queue).json()["advice"] if one["rule"] == "lake_latest"]


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    """A broker with a lake in a directory. Each test has queues of its own in it, and leaves them healthy."""
    work = tmp_path_factory.mktemp("latest")
    settings = LakeDirectory(work / "lake").settings("*", **MAINTAINED) | {"QUEEN_S3_DELETE_GRACE_MS": "600000"}
    with contextlib.closing(Broker(work / "data", **settings)) as broker:
        yield broker.start()


@pytest.fixture
def ctl(node) -> Ctl:
    return Ctl(node.url(""))


# ---- the catalog ----


@pytest.mark.parametrize("bucket", ["directory", pytest.param("minio", marks=pytest.mark.full)], indirect=True)
def test_a_table_is_served_from_when_it_is_built_until_it_is_turned_off(make_broker, bucket):
    broker = make_broker(**bucket.settings("orders", **MAINTAINED)).start()
    assert "turn it on with `queenctl lake latest" in why_missing(broker, "orders")
    assert_error(broker.get(latest_path("orders")), 404, "has no latest table")

    building = put_latest(broker, key="partition").json()
    assert (building["phase"], building["metadata"], building["completeThrough"]) == ("building", None, None)
    assert "still being built" in why_missing(broker, "orders")
    assert names_in(broker.get(LATEST_TABLES)) == []

    state = start_table(broker)
    assert (state["phase"], state["healthy"], state["reason"], state["key"]) == ("current", True, None, "partition")
    assert (state["rows"], state["files"], state["keyless"]) == (2, 1, 0)
    assert broker.get(latest_path("orders")).json().keys() == state.keys()
    assert broker.get(f"{LATEST_TABLES}/orders").json()["metadata-location"] == state["metadata"]
    assert broker.get(LATEST_TABLES).json()["identifiers"] == [{"namespace": ["latest"], "name": "orders"}]
    assert read_rows(broker.url(""), broker.settings) == [("a", 3), ("b", 2)]

    assert delete(broker, latest_path("orders")).json() == {"queue": "orders", "changed": True}
    assert delete(broker, latest_path("orders")).json() == {"queue": "orders", "changed": False}
    assert "turned off" in why_missing(broker, "orders")
    assert latest_of(broker, "orders") == {}
    wait_until(lambda: latest_objects(bucket), lambda left: not left, explain=broker.log_tail)
    assert broker.get(f"{TABLES}/orders").ok


def test_the_namespaces_are_listed_in_pages(node):
    first = node.get(NAMESPACES, pageSize=1).json()
    second = node.get(NAMESPACES, pageSize=1, pageToken=first["next-page-token"]).json()

    assert node.get(NAMESPACES).json() == {"namespaces": [["queen"], ["latest"]], "next-page-token": None}
    assert (first["namespaces"], second) == ([["queen"]], {"namespaces": [["latest"]], "next-page-token": None})
    assert node.get(f"{NAMESPACES}/latest").json()["namespace"] == ["latest"]
    assert node.get(NAMESPACES, parent="latest").json()["namespaces"] == []


def test_a_table_has_the_name_of_its_history_table_and_pages_list_each_once(node):
    push_rows(node, "Cased", a=1)
    wait_committed(node, "Cased", 1)
    start_table(node, "cased")
    start_table(node, "cased two")
    [name] = [queue["tableName"] for queue in node.get("/api/v1/lake").json()["queues"] if queue["name"] == "cased"]

    listed, page_token = [], ""
    while page_token is not None:
        page = node.get(LATEST_TABLES, pageSize=1, pageToken=page_token)
        listed, page_token = listed + names_in(page), page.json()["next-page-token"]

    assert [one for one in listed if one.lower().startswith("cased")] == [name, "cased two"]
    assert node.get(f"{LATEST_TABLES}/{name}").json()["metadata-location"] == latest_of(node, "cased")["metadata"]
    assert name in why_missing(node, "cased")
    assert "no latest table" in why_missing(node, "Cased")
    assert node.session.head(node.url(f"{LATEST_TABLES}/cased+two")).status_code == 204


def test_the_etag_changes_with_the_rows(node):
    def load(etag: str):
        return node.session.get(node.url(f"{LATEST_TABLES}/tagged"), headers={"If-None-Match": etag}, timeout=60)

    start_table(node, "tagged")
    etag = load("").headers["ETag"]
    assert load(etag).status_code == 304

    push_rows(node, "tagged", c={"n": 4})
    wait_latest(node, "tagged", rows=3)
    assert load(etag).status_code == 200


def test_a_pointer_to_another_folder_is_not_followed(node):
    location = start_table(node, "pointed")["metadata"]
    history = node.get(f"{TABLES}/pointed").json()["metadata-location"]
    pointer = sink_state(node, "latest-table:default:pointed")

    # No task works for a queue that does not exist, so nothing corrects these rows.
    write_row(node, "latest:stray", {"queue": "stray", "key": "partition"})
    own_folder = location.replace("queue=pointed", "queue=stray").rpartition("/")[0]
    for wrong in (location, history, f"{own_folder}/../../../queue=pointed/latest/metadata/{location.split('/')[-1]}"):
        swept = {"stamp": pointer["stamp"]}
        write_row(node, "latest-table:default:stray", pointer | {"queue": "stray", "table": wrong, "swept": swept})
        assert "still being built" in why_missing(node, "stray")
        assert node.get(latest_path("stray")).json()["metadata"] is None


def test_the_grants_are_those_of_the_history_table(make_broker, work):
    broker = make_broker(**LakeDirectory(work / "lake").settings("*", **MAINTAINED), **HMAC_SETTINGS).start()
    broker.session.headers.update(bearer(token(role="admin")))
    for queue in ("mine", "other", "shared"):
        push_rows(broker, queue, a=1)
        turn_on_latest(broker, queue, "partition")
    for queue in ("mine", "other", "shared"):
        wait_latest(broker, queue, rows=1)

    grants = [{"queue": "mine", "ops": ["read"]}, {"queue": "shared", "partition": "a", "ops": ["read"]}]
    reader = token(role="admin", sub="reader", grants=grants)
    assert names_in(call(broker, reader, "GET", LATEST_TABLES)) == ["mine"]
    for queue, status in [("mine", 200), ("other", 403), ("shared", 403), ("none", 403)]:
        for path in (f"{TABLES}/{queue}", f"{LATEST_TABLES}/{queue}", latest_path(queue)):
            assert call(broker, reader, "GET", path).status_code == status, path
    assert call(broker, reader, "PUT", latest_path("mine"), json={"key": "key"}).status_code == 403
    assert call(broker, reader, "DELETE", latest_path("mine")).status_code == 403


# ---- requests ----


def test_only_another_key_or_a_rebuild_begins_the_table_anew(node):
    def requested_at() -> int:
        return sink_state(node, "latest:keyed")["requestedAt"]

    start_table(node, "keyed")
    first = requested_at()
    for body in ({}, {"key": "partition"}, {"force": True}):
        assert put_latest(node, "keyed", **body).json()["key"] == "partition"
    assert requested_at() == first

    assert put_latest(node, "keyed", key=["/n"]).json()["key"] == ["/n"]
    wait_latest(node, "keyed", phase="current", rows=3)
    second = requested_at()
    assert put_latest(node, "keyed", rebuild=True).json()["key"] == ["/n"]
    assert first < second < requested_at()

    delete(node, latest_path("keyed"))
    assert put_latest(node, "keyed").json()["key"] == ["/n"]
    wait_latest(node, "keyed", phase="current", rows=3)


@pytest.mark.parametrize(
    "body, status, reason",
    [
        ({}, 400, "key is required"),
        ({"rebuild": True}, 400, "key is required"),
        ({"key": "source"}, 409, "no PostgreSQL source sends a table"),
        ({"key": "pointers"}, 400, "key must be"),
        ({"key": "/id"}, 400, "a list of JSON pointers"),
        ({"key": 1}, 400, "key must be"),
        ({"key": [1]}, 400, "key must be"),
        ({"key": []}, 400, "from 1 to 16"),
        ({"key": [f"/f{n}" for n in range(17)]}, 400, "17 JSON pointers"),
        ({"key": [""]}, 400, "is not a JSON pointer"),
        ({"key": ["id"]}, 400, "is not a JSON pointer"),
        ({"key": ["/a~2"]}, 400, "is not a JSON pointer"),
        ({"key": ["/" + "a" * 1024]}, 400, "the limit is 1024"),
        ({"key": ["/a", "/b", "/a"]}, 400, "twice"),
        ({"key": "key", "rebuild": "yes"}, 400, "rebuild must be"),
    ],
)
def test_a_request_that_cannot_work_is_refused_with_the_reason(node, body, status, reason):
    configure(node, "refused")
    assert_error(put_latest(node, "refused", **body), status, reason)
    assert sink_state(node, "latest:refused") is None


def test_a_queue_that_is_not_mirrored_gets_no_request(node):
    assert status_and_code(put_latest(node, "absent", key="key")) == (404, "queue_not_mirrored")
    assert status_and_code(delete(node, latest_path("absent"))) == (404, "queue_not_mirrored")


def test_without_maintenance_a_table_is_refused_and_no_longer_served(make_broker, work):
    broker = make_broker(**LakeDirectory(work / "lake").settings("orders", **PLAIN))
    start_table(broker.start(**MAINTAINED))
    broker.terminate()
    broker.start()

    assert status_and_code(put_latest(broker, key="key")) == (409, "lake_not_maintained")
    assert broker.get(NAMESPACES).json()["namespaces"] == [["queen"]]
    assert "QUEEN_S3_MAINTENANCE=true" in why_missing(broker, "orders")
    wait_latest(broker, "orders", phase="refused", healthy=False, metadata=None)
    assert [one["severity"] for one in latest_advice(broker, "orders")] == ["failure"]

    assert delete(broker, latest_path("orders")).ok
    wait_until(lambda: broker.get("/api/v1/lake").json()["ok"])


@pytest.mark.full
def test_a_table_is_refused_until_the_upgrade_is_complete(work, bucket):
    lake = bucket.settings("new", **MAINTAINED, QUEEN_RAFT_CLUSTER_VERSION_MS="0")
    extract(releases_with("cluster")[-1], "cluster", work)
    with site_in(work, "cluster", build_host_library(work)) as site:
        for one in site.nodes:
            one.settings |= lake
        site.set_clock(READ_AT_S)
        upgraded = site.start().nodes[0]

        assert_error(put_latest(upgraded, "new", key="partition"), 503, "upgrade in progress")
        assert_error(delete(upgraded, latest_path("new")), 503, "upgrade in progress")


def test_a_rebuild_that_would_lose_rows_asks_first(node, ctl):
    start_table(node, "expired")
    assert node.session.put(node.url("/api/v1/lake/queues/expired/retention"), json={"retentionSeconds": 1}).ok
    wait_until(lambda: node.get("/api/v1/lake/queues/expired/retention").json()["rows"] == 0, explain=node.log_tail)

    assert_error(put_latest(node, "expired", key="key"), 409, "have expired from the history table")
    assert "--force" in ctl.error("lake", "latest", "expired", "--rebuild")
    assert put_latest(node, "expired", key="partition").json()["rows"] == 2

    assert ctl.json("lake", "latest", "expired", "--rebuild", "--force", "--wait")["rows"] == 0


@pytest.mark.full
def test_a_rebuild_that_could_bring_back_an_erased_key_asks_first(make_broker, bucket):
    broker = make_broker(**bucket.settings("orders", **MAINTAINED)).start()
    start_table(broker, key=["/id"])
    erase(broker, "a")
    wait_erasure(broker, "a")

    assert_error(put_latest(broker, rebuild=True), 409, "older row of an erased key")
    assert put_latest(broker, rebuild=True, force=True).ok
    assert put_latest(broker, key="partition").ok
    assert_error(put_latest(broker, key="key"), 409, "older row of an erased key")


@pytest.mark.full
@pytest.mark.parametrize("route, keeps_history", [("latest", True), ("table", False)])
def test_the_table_of_a_deleted_queue_can_be_removed_after_a_restart(make_broker, bucket, route, keeps_history):
    def is_idle() -> bool:
        pointer = sink_state(broker, "latest-table:default:orders")
        progress = sink_state(broker, "maintenance:default:orders") or {}
        return pointer["swept"]["stamp"] == pointer["stamp"] and progress.get("idleUntil", 0) > 0

    broker = make_broker(**bucket.settings("*", **MAINTAINED)).start()
    start_table(broker)
    assert delete(broker, "/api/v1/resources/queues/orders").ok
    wait_until(is_idle, explain=broker.log_tail)
    broker.terminate()
    state = broker.start().get(latest_path("orders")).json()
    assert (state["phase"], state["healthy"], state["rows"]) == ("stopped", True, 2)

    assert delete(broker, f"{ROUTES}/{route}").ok
    wait_until(lambda: latest_objects(bucket), lambda left: not left, explain=broker.log_tail)
    wait_until(lambda: bool(data_files(bucket)) == keeps_history, explain=broker.log_tail)
    assert (sink_state(broker, "latest:orders") is not None) == keeps_history


# ---- health ----


def test_lost_messages_show_everywhere_but_in_the_health_of_the_node_until_they_are_acknowledged(node, ctl):
    def gauge(name: str) -> float:
        series = f'queen_s3_latest_{name}{{queue="lossy"}} '
        return float(node.get("/metrics/prometheus").text.split(series)[1].split()[0])

    start_table(node, "lossy")
    assert gauge("healthy") == 1
    assert gauge("lag_seconds") >= 0
    assert gauge("interval_seconds") > 0

    write_row(node, "lost:default:lossy:total", {"queue": "lossy", "records": 1, "uncommitted": 0, "k": 0})
    state = wait_latest(node, "lossy", healthy=False)
    assert (state["phase"], state["rows"]) == ("waiting", 2)
    assert not node.get("/api/v1/lake").json()["ok"]
    assert node.get("/health").ok
    assert gauge("healthy") == 0
    assert node.sink_row("lossy")["latest"]["phase"] == "waiting"
    assert "lake ack-loss" in latest_advice(node, "lossy")[0]["remedy"]
    assert "messages are missing" in ctl.error("lake", "latest", "lossy", status=2)
    assert "is not complete" in ctl.error("lake", "latest", "lossy", "--wait", "--timeout", "1ms", status=2)

    request = sink_state(node, "latest:lossy")
    assert ctl.json("lake", "ack-loss", "lossy")["latest"]
    assert sink_state(node, "latest:lossy") | {"acknowledgedAt": 0} == request
    wait_latest(node, "lossy", phase="current", healthy=True)


def test_an_acknowledgment_needs_no_lost_record_and_turns_no_table_on(node):
    start_table(node, "whole")
    assert delete(node, "/api/v1/lake/queues/whole/loss").json()["latest"]
    assert sink_state(node, "latest:whole")["acknowledgedAt"] > 0

    configure(node, "plain")
    assert "latest" not in delete(node, "/api/v1/lake/queues/plain/loss").json()
    assert sink_state(node, "latest:plain") is None


def test_messages_without_the_key_are_counted_and_get_advice(node):
    assert start_table(node, "keyless", ["/none"])["keyless"] == 3
    [advice] = latest_advice(node, "keyless")
    assert (advice["severity"], advice["command"]) == ("warning", "queenctl lake latest keyless")
    assert "3 messages" in advice["title"]


# ---- queenctl ----


def test_queenctl_turns_a_table_on_waits_for_it_shows_it_and_turns_it_off(node, ctl):
    push_rows(node, "cli", a={"shop": 1, "sku": 1}, b={"shop": 1, "sku": 2}, c={"shop": 1, "sku": 1})
    assert "has no latest table" in ctl.error("lake", "latest", "cli")

    state = ctl.json("lake", "latest", "cli", "--key", "/shop", "--key", "/sku", "--wait")
    assert (state["phase"], state["key"], state["rows"]) == ("current", ["/shop", "/sku"], 2)
    assert ctl.json("lake", "latest", "cli", "--key", "partition", "--wait")["rows"] == 3
    push_rows(node, "cli", d=1)
    assert ctl.json("lake", "latest", "cli", "--wait")["rows"] == 4

    assert ["rows", "4"] in ctl.table("lake", "latest", "cli")
    assert ["cli", "current"] in [row[:2] for row in ctl.table("lake", "status", status=None)]

    ctl("lake", "latest", "cli", "--off")
    ctl("lake", "latest", "cli", "--off", status=4)


@pytest.mark.parametrize(
    "options, reason",
    [
        (["--key", "id"], "JSON pointers such as"),
        (["--key", "partition", "--key", "/id"], "JSON pointers such as"),
        (["--off", "--key", "key"], "--off cannot"),
        (["--force"], "--force needs"),
        (["--timeout", "1s"], "--timeout needs"),
    ],
)
def test_queenctl_refuses_options_that_do_not_go_together(ctl, options, reason):
    assert reason in ctl.error("lake", "latest", "refused", *options)


def test_apply_changes_the_table_only_if_its_field_differs(node, ctl):
    def apply(*options: str, status: int = 0, **fields) -> tuple[str, str]:
        manifest = json.dumps({"kind": "Queue", "name": "applied", **fields})
        [row] = ctl.json("apply", "-f", "-", *options, stdin=manifest, status=status)
        return row["action"], row["detail"]

    assert apply(latest="partition") == ("create", 'latest: "partition"')
    assert apply(latest="partition", status=4) == apply(status=4) == ("unchanged", "")
    assert apply("--dry-run", latest="off") == ("update", 'latest: "partition" -> off')
    assert apply(latest="/id") == ("update", 'latest: "partition" -> ["/id"]')
    assert apply(latest=["/id"], status=4) == ("unchanged", "")

    apply(latest="off")
    assert apply(latest=False, status=4) == ("unchanged", "")
    assert node.get(latest_path("applied")).status_code == 404

    for wrong in ("id", "true", "[]", "{a: 1}", "[/a, 1]"):
        manifest = f"{{kind: Queue, name: applied, latest: {wrong}}}"
        assert "latest must be off or a key" in ctl.error("apply", "-f", "-", stdin=manifest)


# ---- clusters and tenants ----


@pytest.mark.full
def test_every_node_serves_the_table_before_and_after_its_owner_is_killed(work, bucket):
    settings = bucket.settings("orders", **MAINTAINED) | {"QUEEN_S3_DELETE_GRACE_MS": "600000"}
    with contextlib.closing(Cluster(work / "cluster", **settings)) as cluster:
        start_table(cluster.start().followers()[0])
        for one in cluster:
            assert read_rows(one.url(""), settings) == [("a", 3), ("b", 2)]
            wait_until(lambda: one.get(latest_path("orders")).json()["phase"] == "current")

        owner = cluster[wait_until(lambda: cluster[1].get("/api/v1/lake").json()["queues"][0]["ownerNode"])]
        owner.kill9()
        survivors = cluster.others(owner)
        assert latest_of(survivors[0], "orders")["rows"] == 2

        push_rows(cluster.leader(survivors), b=None, c={"n": 4})
        for one in survivors:
            assert wait_latest_complete(one, "orders")["healthy"]
            assert read_rows(one.url(""), settings) == [("a", 3), ("c", 4)]


@pytest.mark.full
def test_a_tenant_has_its_own_tables_and_a_purge_removes_their_rows(make_broker, bucket):
    def row_keys(tenant) -> list[str]:
        listing = [{"op": "getPrefix", "ns": "queen-s3", "prefix": "latest"}]
        headers = {"x-queen-tenant": tenant.ids["broker_tenant_uuid"]}
        response = broker.session.post(broker.url("/api/v1/system/kv"), json=listing, headers=headers, timeout=60)
        assert response.ok, response.text
        return [row["key"] for row in response.json()["results"][0]["rows"]]

    broker = make_broker(**NODE_SETTINGS)
    proxy = start_proxy(broker, QUEEN_PROXY_SHARED_HOSTS="127.0.0.1")
    acme, neighbour = proxy.provision("acme"), proxy.provision("neighbour")
    sink = sink_body(bucket, queues="orders", format="parquet", table="iceberg", maxWindowMs=200, maintenance=True)
    for tenant in (acme, neighbour):  # with the same bucket, prefix and keys
        proxy.cp_ok("PUT", f"/clusters/{tenant.slug}/s3", sink)
        wait_until(lambda: tenant.get("/api/v1/lake").json().get("ok"))

    start_table(acme)
    reader = acme.with_new_key(["read"])
    assert read_rows(proxy.url(""), bucket.settings(""), credential=reader.key) == [("a", 3), ("b", 2)]
    assert put_latest(reader, rebuild=True).status_code == 403
    assert acme.with_new_key(["produce"]).request("HEAD", f"{LATEST_TABLES}/orders").status_code == 403

    neighbour.session.headers["x-queen-tenant"] = acme.ids["broker_tenant_uuid"]
    assert "no latest table" in why_missing(neighbour, "orders")
    assert names_in(neighbour.get(LATEST_TABLES)) == []

    assert put_latest(neighbour, key="key").ok
    proxy.purge("acme")
    broker.terminate()
    broker.start(
        QUEEN_PROXY_EMBEDDED="false",
        QUEEN_TENANCY_HEADER="true",
        QUEEN_KV_TRUSTED_PROXY="true",
        QUEEN_KV_REQUIRE_GRANT="false",
    )
    assert row_keys(neighbour) == ["latest:orders"]
    assert row_keys(acme) == []
