"""An automatic column lacks no value that it could hold, as DuckDB and PyIceberg see it."""

import base64
import datetime
import json
import math
import random

import duckdb
import pytest

from column_tables import AUTOMATIC, MAINTENANCE, Table
from erasures import erase, wait_erasure
from iceberg_readers import DuckDb, PyIceberg
from schema_registry import avro_record
from test_lake_maintenance import MAINTAINED, findings
from waiting import wait_until

pytestmark = pytest.mark.xdist_group("readers")

NOON = datetime.datetime(2026, 5, 2, 12, 40, tzinfo=datetime.UTC)


@pytest.fixture
def start(make_broker, bucket):
    return lambda **more: Table(make_broker(**bucket.settings("orders", **AUTOMATIC | more)).start())


@pytest.fixture
def start_held(start):
    """Starts a table with maintenance, whose windows can wait for it."""

    def start_table(**more) -> Table:
        table = start(**MAINTENANCE, **more)
        table.broker.post("/api/v1/configure", {"queue": "orders"})
        table.ctl("queue", "configure", "orders", "--sink-hold", "default")
        return table

    return start_table


def test_every_snapshot_has_the_sum_of_its_payloads(start, bucket):
    table = start(**MAINTENANCE)
    table.ctl("queue", "configure", "orders", "--sink-hold", "default")
    table.commit({"total": 42})
    table.commit({"total": 7.5})

    iceberg, sums = table.iceberg(), []
    for snapshot in iceberg.snapshots():
        totals = iceberg.scan(snapshot_id=snapshot.snapshot_id).to_arrow()["total"].to_pylist()
        assert sorted(table.reader(DuckDb).rows("orders", ["total"], snapshot=snapshot.snapshot_id)) == [
            (total,) for total in sorted(totals)
        ]
        sums.append((len(totals), sum(totals), snapshot.summary.operation.value))

    assert {(rows, total) for rows, total, _ in sums} == {(1, 42), (2, 49.5)}
    assert next(operation for rows, _, operation in sums if rows == 2) == "append"
    assert findings(bucket, "--url", table.broker.url("")) == []


def test_a_query_fails_while_a_column_lacks_a_value_that_could_not_wait(start):
    table = start()
    table.commit({"total": 42})
    table.commit({"total": 7.5})

    assert table.types() == {"total__long": "long", "total__double": "double"}
    with pytest.raises(duckdb.BinderException, match="total"):
        table.sql("SELECT sum(total) FROM orders")

    table.restart(**MAINTENANCE)
    table.wait_rows([{"total": 42}, {"total": 7.5}])


def test_times_with_nine_digits_are_cut_to_microseconds(start):
    table = start()
    table.commit({"at": "2026-05-02T12:40:00Z"})
    table.commit({"at": "2026-05-02T12:40:00.123456789Z"})
    table.assert_rows([{"at": NOON}, {"at": NOON.replace(microsecond=123456)}])


def test_times_and_dates_as_databases_export_them_get_their_types(start):
    table = start()
    table.commit({"at": "2026-05-02 12:40:00+00", "on": "2026-05-02"})
    table.assert_rows([{"at": NOON, "on": NOON.date()}])


def test_text_among_numbers_is_in_a_sibling(start, bucket):
    table = start()
    table.commit({"zip": 10115})
    table.commit({"zip": "01067"})

    table.assert_rows([{"zip": 10115}, {"zip__text": "01067", "_misfits": ["/zip"]}])
    assert findings(bucket, "--url", table.broker.url("")) == []
    assert "name that column" in table.ctl.error("lake", "drop-column", "orders", "zip__text")


def test_declaring_the_type_that_a_column_has_fills_its_misfits(start):
    table = start(**MAINTENANCE)
    table.commit({"total": 1})
    table.commit({"total": "352"})

    table.ctl("lake", "alter-column", "orders", "total", "--type", "long")
    table.wait_rows([{"total": 1}, {"total": 352}])


def test_names_keep_their_letters(start):
    table = start()
    payload = {"名前": "Ada", "住所": {"größe": 1}}
    table.commit(payload)
    table.assert_rows([payload])
    assert table.sql("SELECT 名前, 住所.größe FROM orders") == [("Ada", 1)]


def test_keys_that_change_with_every_event_make_a_map_however_few_a_window_has(start):
    table = start(**MAINTENANCE)
    early = [{"attrs": {f"flag_{n}_{i}": [True, 1, "a"][i] for i in range(3)}} for n in range(85)]
    for first, end in ((0, 2), (2, 10), (10, 85)):
        table.commit(*early[first:end])
    table.commit(*[{"attrs": {"campaign": "spring"}}] * 315)

    wait_until(table.types, lambda types: types == {"attrs": {"*": "string"}})
    assert table.sql("SELECT count(attrs['campaign']) FROM orders") == [(315,)]
    assert [row["attrs"].get("campaign") for row in table.rows()] == [None] * 85 + ["spring"] * 315


def test_objects_of_many_kinds_have_all_their_values_in_columns(start):
    rng = random.Random(5)
    objects = [
        {"id": f"obj{n}"} | {f"kind{n}_field{i}": rng.choice([1, "a", {"b": 1}]) for i in range(12)} for n in range(176)
    ]
    table = start(**MAINTENANCE)
    for first, end in ((0, 5), (5, 40), (40, 176)):
        table.commit(*({"data": {"object": one}} for one in objects[first:end]))

    wait_until(table.types, lambda types: types == {"data": {"object": {"*": "string"}}})
    for engine in (PyIceberg, DuckDb):
        values = [row["data"]["object"] for row in table.rows(engine)]
        assert [{key: json.loads(text) for key, text in one.items()} for one in values] == objects
    wait_until(lambda: table.sql("SELECT count(_misfits) FROM orders"), lambda found: found == [(0,)], interval=0.2)


def test_one_bad_message_does_not_change_a_struct_in_common_use(start):
    table = start(**MAINTENANCE)
    common = [{"address": {"city": "Oslo", "zip": 150}}] * 200
    table.commit(*common)
    table.commit({"address": {"ada@example.com": True}})
    table.assert_rows([*common, {"_misfits": ["/address/?"]}])


def test_a_field_that_gets_its_column_late_has_its_earlier_values(start):
    table = start(**MAINTENANCE)
    table.ctl("queue", "configure", "orders", "--sink-hold", "default")
    table.commit(*[{"m": {"a": 1}}] * 200)
    table.commit({"m": {"2024": 5}})
    table.commit({"m": {"a": 1, "b": 1, "2024": 7}})
    assert table.sql("SELECT sum(m.f2024) FROM orders") == [(12,)]


def test_a_key_of_a_very_wide_stray_has_its_earlier_value_once_it_gets_a_column(start):
    table = start(**MAINTENANCE)
    table.ctl("queue", "configure", "orders", "--sink-hold", "default")
    table.commit(*[{"m": {"a": 1}}] * 200)
    table.commit({"m": {f"k{n}": 5.5 for n in range(300)}})
    table.commit({"m": {"a": 1, "k299": 7}})
    assert table.sql("SELECT sum(m.k299) FROM orders") == [(12.5,)]


@pytest.mark.full
def test_a_map_holds_the_values_that_its_struct_has_left_out(start_held):
    table = start_held()
    table.commit(*[{"m": {"a": 1}}] * 200)
    table.commit({"m": {"2024": 5.5}})
    table.commit(*[{"m": {"2024": 1}}] * 10)
    assert table.sql("SELECT sum(m['2024']) FROM orders") == [(15.5,)]
    assert table.types() == {"m": {"*": "double"}}


@pytest.mark.full
@pytest.mark.parametrize("is_first_window", [False, True])
def test_a_very_wide_stray_keeps_no_frequent_field_from_its_column(start_held, is_first_window):
    table = start_held()
    if not is_first_window:
        table.commit(*[{"m": {"a": 1}}] * 200)
    table.commit({"m": {f"k{n}": 1 for n in range(300)}}, *[{"m": {"a": 1, "b": 2}}] * 200)
    assert table.types() == {"m": {"a": "long", "b": "long"}}
    assert table.sql("SELECT sum(m.b) FROM orders") == [(400,)]


def test_a_missing_file_holds_up_no_fill_of_the_others(start, bucket):
    table = start()
    table.commit(*[{"m": {"a": 1}}] * 200)
    table.commit({"total": 1})
    table.commit({"total": 7.5})
    before = table.files()
    table.commit({"m": {"2024": 1}})
    [with_stray] = table.files() - before

    bucket.client.delete_object(Bucket=bucket.name, Key=with_stray.split(f"{bucket.name}/", 1)[1])
    table.restart(**MAINTENANCE)
    wait_until(table.types, lambda types: types.get("total") == "double", explain=table.broker.log_tail)


def test_a_frequent_field_takes_the_place_of_a_rare_one_in_a_full_table(start):
    # Without optimisation, one step for so many columns can take as long as the tests' usual lease.
    table = start(**MAINTENANCE, QUEEN_S3_LEASE_TTL_MS="30000")
    table.commit(*({"id": n, f"rare{n}": 1} for n in range(999)))
    table.commit(*({"id": n, "late": 2} for n in range(999, 1100)))

    wait_until(table.types, lambda types: "late" in types, explain=table.broker.log_tail)
    assert table.sql("SELECT sum(late), count(id) FROM orders") == [(202, 1100)]
    assert sum(row.get("late", 0) for row in table.rows()) == 202


def test_a_field_that_only_older_rows_have_gets_a_column_when_automatic_columns_begin(start):
    table = start(**MAINTENANCE, QUEEN_S3_COLUMNS="manual")
    table.commit({"total": 7.5, "coupon": "a"})
    table.ctl("lake", "columns", "orders", "--mode", "auto")
    table.commit({"total": 1})
    table.wait_rows([{"total": 7.5, "coupon": "a"}, {"total": 1}])


@pytest.mark.full
@pytest.mark.parametrize("older, newer", [("plain", "avro"), ("avro", "plain"), ("avro", "avro"), ("json", "json")])
def test_a_late_column_is_widened_for_older_rows_before_it_is_shown(start_held, registry, bucket, older, newer):
    def order(form: str, avro_type: str, total: float):
        if form == "avro":
            return registry.avro("orders", avro_record("Order", total=avro_type)).encode({"total": total})
        if form == "json":
            return registry.json_schema("orders", {"title": "Open", "type": "object"}).encode({"total": total})
        return {"total": total}

    table = start_held(**registry.settings, QUEEN_S3_COLUMNS="manual")
    table.commit(order(older, "double", 7.5))
    table.ctl("lake", "columns", "orders", "--mode", "auto")
    table.commit(order(newer, "long", 42))

    wait_until(table.types, lambda types: "total" in types, explain=table.broker.log_tail)
    assert table.sql("SELECT sum(total) FROM orders") == [(49.5,)]
    table.wait_rows([{"total": 7.5}, {"total": 42}])  # `_misfits` is cleared after the promotion
    assert findings(bucket, "--url", table.broker.url("")) == []


@pytest.mark.full
def test_a_restored_column_is_widened_for_older_rows(start_held, registry):
    table = start_held(**registry.settings)
    avro = registry.avro("orders", avro_record("Order", id="long", total="long"))
    table.commit(avro.encode({"id": 1, "total": 1}))
    table.commit({"total": 4.5})
    table.ctl("lake", "drop-column", "orders", "total")
    wait_until(table.types, lambda types: "total" not in types)

    # Without maintenance, so that the schema gives the type before a census can guess it.
    table.restart(**registry.settings)
    table.ctl("lake", "restore-column", "orders", "/total")
    table.commit(avro.encode({"id": 2, "total": 2}))
    table.restart(**MAINTENANCE, **registry.settings)

    wait_until(table.types, lambda types: "total" in types, explain=table.broker.log_tail)
    assert table.sql("SELECT sum(total) FROM orders") == [(7.5,)]


@pytest.mark.full
@pytest.mark.parametrize("waits", [True, False])
def test_more_columns_are_widened_than_can_have_a_successor_at_once(start, start_held, registry, waits):
    names = [f"a{n}" for n in range(17)]
    table = (start_held if waits else start)(**registry.settings)
    avro = registry.avro("orders", avro_record("Order", **dict.fromkeys(names, "long")))
    table.commit(avro.encode(dict.fromkeys(names, 42)))
    table.commit(dict.fromkeys(names, 7.5))

    if not waits:
        assert not set(names) & set(table.types())
        table.restart(**MAINTENANCE, **registry.settings)
        wait_until(table.types, lambda types: types.get("a16") == "decimal(28, 9)", explain=table.broker.log_tail)
    assert table.sql(f"SELECT {', '.join(f'sum({name})' for name in names)} FROM orders") == [(49.5,) * 17]


@pytest.mark.full
def test_a_column_is_widened_while_new_ones_wait_for_snapshots_to_expire(start):
    table = start()
    table.commit({"total": 1} | {f"{'long_' * 11}{n}": 1 for n in range(900)})
    for n in range(60):
        table.commit({f"new{n}": 1})
    assert "new59" not in table.types()

    table.commit({"total": 7.5})
    assert table.sql("SELECT sum(coalesce(total__double, total__long)) FROM orders") == [(8.5,)]


@pytest.mark.full
def test_objects_get_their_columns_although_a_text_came_first(start_held, bucket):
    table = start_held()
    table.commit({"address": "unknown"})
    table.commit(*[{"address": {"zip": 150}}] * 200)
    table.wait_rows([{"address__text": "unknown", "_misfits": ["/address"]}, *[{"address": {"zip": 150}}] * 200])
    assert findings(bucket, "--url", table.broker.url("")) == []


@pytest.mark.full
@pytest.mark.parametrize("restarts", [False, True])
def test_a_field_that_only_older_decoded_rows_have_gets_a_column(start_held, registry, bucket, restarts):
    table = start_held(**registry.settings, QUEEN_S3_COLUMNS="manual")
    older = registry.avro("older", avro_record("Order", total="long", coupon="bytes"))
    table.commit(older.encode({"total": 1, "coupon": b"\1"}))
    if restarts:
        table.restart(**MAINTENANCE, **registry.settings, QUEEN_S3_COLUMNS="manual")

    table.ctl("lake", "columns", "orders", "--mode", "auto")
    table.commit(registry.avro("newer", avro_record("Order", total="long")).encode({"total": 2}))
    table.wait_rows([{"total": 1, "coupon": b"\1"}, {"total": 2}])
    assert findings(bucket, "--url", table.broker.url("")) == []


@pytest.mark.full
def test_dates_and_times_share_a_column_whichever_has_a_schema(start_held, registry, bucket):
    date, time = {"type": "int", "logicalType": "date"}, {"type": "long", "logicalType": "timestamp-millis"}
    midnight = NOON.replace(hour=0, minute=0)
    table = start_held(**registry.settings)
    first = registry.avro("orders", avro_record("Order", due=date, paid=time, sent=date))
    table.commit(first.encode({"due": NOON.date(), "paid": NOON, "sent": NOON.date()}))
    table.commit({"due": "2026-05-02T12:40:00Z", "paid": "2026-05-02"})
    table.commit(registry.avro("others", avro_record("Order", sent=time)).encode({"sent": NOON}))

    table.wait_rows(
        [{"due": midnight, "paid": NOON, "sent": midnight}, {"due": NOON, "paid": midnight}, {"sent": NOON}]
    )
    assert findings(bucket, "--url", table.broker.url("")) == []


@pytest.mark.full
def test_a_guessed_double_holds_a_decoded_nan_but_no_text(start, registry, bucket):
    table = start(**registry.settings)
    table.commit({"ratio": 1.5})
    table.commit(registry.avro("orders", avro_record("Order", ratio="double")).encode({"ratio": math.nan}))
    table.commit({"ratio": "NaN"})

    found = table.sql('SELECT isnan(ratio), ratio__text FROM orders ORDER BY "offset"')
    assert found == [(False, None), (True, None), (None, "NaN")]
    assert findings(bucket, "--url", table.broker.url("")) == []


def protobuf_order(registry, subject: str, fields: str, **values: int) -> bytes:
    codec = registry.protobuf(subject, {"order.proto": f'syntax = "proto3"; message Order {{ {fields} }}'}, "Order")
    return codec.encode(codec.message(**values))


@pytest.mark.full
@pytest.mark.parametrize("fields", ["int64 net = 1; int64 amount = 2;", "int64 amount = 2; int64 net = 1;"])
def test_one_protobuf_version_can_rename_a_field_and_reuse_its_name(start, registry, fields):
    table = start(**registry.settings)
    first = protobuf_order(registry, "first", "int64 amount = 1;", amount=1)
    table.commit(first)
    table.commit(protobuf_order(registry, "second", fields, net=3, amount=30))
    table.commit(first)
    table.assert_rows([{"net": 1}, {"net": 3, "amount": 30}, {"net": 1}])


@pytest.mark.full
@pytest.mark.parametrize("order", [(0, 1, 0), (1, 0, 1)])
def test_protobuf_fields_can_exchange_their_names_whichever_version_comes_first(start, registry, bucket, order):
    versions = [
        protobuf_order(registry, "first", "int64 net = 1; int64 gross = 2;", net=10, gross=1),
        protobuf_order(registry, "second", "int64 gross = 1; int64 net = 2;", gross=20, net=2),
    ]
    table = start(**MAINTENANCE, **registry.settings)
    for version in order:
        table.commit(versions[version])

    expected = [{"gross": 10 * (version + 1), "net": version + 1} for version in order]
    table.assert_rows(expected)
    table.ctl("lake", "compact", "orders")
    wait_until(table.files, lambda files: len(files) == 1)
    table.assert_rows(expected)
    assert findings(bucket, "--url", table.broker.url("")) == []


@pytest.mark.full
def test_older_protobuf_rows_are_filled_by_their_numbers(start_held, registry):
    table = start_held(**registry.settings, QUEEN_S3_COLUMNS="manual")
    table.commit(protobuf_order(registry, "first", "int64 amount = 1;", amount=1))
    table.ctl("lake", "columns", "orders", "--mode", "auto")
    table.commit(protobuf_order(registry, "second", "int64 net = 1; int64 amount = 2;", net=3, amount=30))
    table.wait_rows([{"net": 1}, {"net": 3, "amount": 30}])


def renamed(name: str, former: str, **more: str) -> dict:
    """An Avro record whose `long` field `former` is now called `name`."""
    record = avro_record("Order", **{name: "long"}, **more)
    record["fields"][0]["aliases"] = [former]
    return record


def test_values_stay_with_their_field_when_another_takes_its_former_name(start, registry, bucket):
    table = start(**MAINTENANCE, **registry.settings)
    first = registry.avro("orders", avro_record("Order", amount="long"))
    table.commit(first.encode({"amount": 1}))
    table.commit(registry.avro("orders", renamed("net", "amount")).encode({"net": 2}))
    table.commit(
        registry.avro("orders", avro_record("Order", net="long", amount="long")).encode({"net": 3, "amount": 30})
    )
    table.commit(first.encode({"amount": 4}))

    expected = [{"net": 1}, {"net": 2}, {"net": 3, "amount": 30}, {"net": 4}]
    table.assert_rows(expected)
    table.ctl("lake", "compact", "orders")
    wait_until(table.files, lambda files: len(files) == 1)
    table.assert_rows(expected)
    assert findings(bucket, "--url", table.broker.url("")) == []


def test_only_what_a_schema_has_encoded_is_decoded_as_base64(start, registry):
    table = start(**registry.settings)
    table.commit(registry.avro("orders", avro_record("Order", name="bytes")).encode({"name": b"\1\2"}))
    table.commit({"name": "Anna"})
    table.assert_rows([{"name": b"\1\2"}, {"name__text": "Anna", "_misfits": ["/name"]}])


def test_a_string_of_a_json_schema_is_not_decoded_as_base64(start, registry, bucket):
    table = start(**registry.settings)
    table.commit(registry.avro("orders", avro_record("Order", name="bytes")).encode({"name": b"\1\2"}))
    table.commit(registry.json_schema("others", {"title": "Open", "type": "object"}).encode({"name": "Anna"}))

    table.assert_rows([{"name": b"\1\2"}, {"name__text": "Anna", "_misfits": ["/name"]}])
    assert findings(bucket, "--url", table.broker.url("")) == []


def test_a_value_that_a_schemas_type_cannot_hold_goes_to_a_sibling(start, registry):
    table = start(**registry.settings)
    table.commit(registry.avro("orders", avro_record("Order", total="long")).encode({"total": 1}))
    table.commit({"total": "many"})
    table.assert_rows([{"total": 1}, {"total__text": "many", "_misfits": ["/total"]}])


def test_a_plain_fraction_under_a_schemas_integer_is_in_the_first_sum(start, registry):
    large = 2**53 + 1
    table = start(**MAINTENANCE, **registry.settings)
    table.ctl("queue", "configure", "orders", "--sink-hold", "default")
    table.commit(registry.avro("orders", avro_record("Order", total="long")).encode({"total": large}))
    table.commit({"total": 7.5})
    table.assert_rows([{"total": large}, {"total": 7.5}])


@pytest.mark.parametrize(
    "dropped, expected",
    [("amount", [{"net": 1}, {"net": 2}, {"net": 3}]), ("net", [{}, {}, {"amount": 30}])],
)
def test_dropping_one_of_two_fields_that_have_had_a_name_leaves_the_other_alone(start, registry, dropped, expected):
    table = start(**MAINTENANCE, **registry.settings)
    table.commit(registry.avro("orders", avro_record("Order", amount="long")).encode({"amount": 1}))
    table.commit(registry.avro("orders", renamed("net", "amount")).encode({"net": 2}))
    both = registry.avro("orders", avro_record("Order", net="long", amount="long"))
    table.commit(both.encode({"net": 3, "amount": 30}))

    table.ctl("lake", "drop-column", "orders", dropped)
    wait_until(table.types, lambda types: dropped not in types)
    table.ctl("lake", "compact", "orders")
    wait_until(table.files, lambda files: len(files) == 1)
    table.assert_rows(expected)


def test_a_field_below_a_list_of_lists_keeps_its_values_when_it_is_renamed(start, registry):
    def grid(cell: dict):
        return registry.avro(
            "orders", avro_record("Grid", rows={"type": "array", "items": {"type": "array", "items": cell}})
        )

    table = start(**MAINTENANCE, **registry.settings)
    table.commit(grid(avro_record("Order", amount="long")).encode({"rows": [[{"amount": 1}]]}))
    table.commit(grid(renamed("net", "amount")).encode({"rows": [[{"net": 2}]]}))
    table.wait_rows([{"rows": [[{"net": 1}]]}, {"rows": [[{"net": 2}]]}])


def test_queues_whose_names_differ_only_in_case_have_tables_that_differ_in_more(make_broker, bucket):
    broker = make_broker(**bucket.settings("*", **AUTOMATIC)).start()

    def tables() -> dict[str, str]:
        queues = broker.get("/api/v1/lake").json()["queues"]
        return {one["name"]: one.get("tableName", one["name"]) for one in queues if (one["contents"] or {}).get("rows")}

    for queue in ("orders", "Orders"):
        broker.push([{"queue": queue, "payload": {"source": queue}}])
        names = wait_until(tables, lambda found, queue=queue: queue in found)

    assert names["orders"] == "orders" != names["Orders"].lower()
    for engine in (DuckDb, PyIceberg):
        reader = engine(broker.url(""), broker.settings)
        assert sorted(reader.tables()) == sorted(names.values())
        for queue, name in names.items():
            assert reader.rows(name, ["source"]) == [(queue,)]


@pytest.mark.parametrize("mode", ["auto", "manual"])
def test_a_declared_column_follows_an_alias(start, registry, mode):
    table = start(**registry.settings, QUEEN_S3_COLUMNS=mode)
    table.broker.post("/api/v1/configure", {"queue": "orders"})
    table.ctl("lake", "add-column", "orders", "cents", "/amount", "long")
    table.commit(registry.avro("orders", avro_record("Order", amount="long")).encode({"amount": 1}))
    table.commit(registry.avro("orders", renamed("net", "amount")).encode({"net": 2}))
    table.commit(
        registry.avro("orders", avro_record("Order", net="long", amount="long")).encode({"net": 3, "amount": 30})
    )

    for engine in (DuckDb, PyIceberg):
        assert [row["cents"] for row in table.rows(engine)] == [1, 2, 3]
        assert [row.get("amount") for row in table.rows(engine)] == [None, None, 30 if mode == "auto" else None]


def test_infinity_is_a_value(start, registry, bucket):
    table = start(**registry.settings)
    avro = registry.avro("orders", avro_record("Order", wide="double", narrow="float"))
    rows = [{"wide": math.inf, "narrow": -math.inf}, {"wide": 1.5, "narrow": 1.5}]
    table.commit(*map(avro.encode, rows))

    table.assert_rows(rows)
    assert table.sql("SELECT count(*) FROM orders WHERE wide > 2 AND narrow < 0") == [(1,)]
    assert len(table.iceberg().scan(row_filter="wide > 2").to_arrow()) == 1
    assert findings(bucket, "--url", table.broker.url("")) == []


def test_nan_is_a_value_that_no_bound_hides(start, registry, bucket):
    table = start(**registry.settings)
    avro = registry.avro("orders", avro_record("Order", wide="double", narrow="float"))
    table.commit(avro.encode({"wide": math.nan, "narrow": math.nan}), avro.encode({"wide": 1.5, "narrow": 1.5}))

    assert table.sql("SELECT isnan(wide), isnan(narrow), _misfits FROM orders WHERE wide > 2") == [(True, True, None)]
    assert len(table.iceberg().scan(row_filter="narrow is nan").to_arrow()) == 1
    assert findings(bucket, "--url", table.broker.url("")) == []


def objects_with(bucket, text: bytes) -> list[str]:
    def has_it(key: str) -> bool:
        try:
            return text in bucket.client.get_object(Bucket=bucket.name, Key=key)["Body"].read()
        except bucket.client.exceptions.NoSuchKey:
            return False

    return list(filter(has_it, bucket.keys()))


def test_an_erased_name_leaves_the_footers_and_manifests_of_other_files_also_in_manual_mode(start, bucket):
    table = start(**MAINTAINED)
    table.commit({"consent": {"ada.lovelace": True}}, partition="cust-7")
    table.commit({"consent": {"newsletter": True}}, partition="cust-8")
    table.ctl("lake", "columns", "orders", "--mode", "manual")
    table.commit({"consent": {"newsletter": False}}, partition="cust-8")

    erase(table.broker, "cust-7")
    wait_erasure(table.broker, "cust-7")
    assert table.types() == {"consent": {"newsletter": "boolean"}}
    wait_until(lambda: objects_with(bucket, b"lovelace"), lambda keys: keys == [], interval=0.3)


@pytest.mark.full
def test_an_erased_name_leaves_other_files_after_its_struct_has_become_a_map(start, bucket):
    def large(consent: dict) -> dict:
        """A payload whose file is too large to be merged with that of the erased rows."""
        return {"consent": consent, "padding": base64.b64encode(random.randbytes(900_000)).decode()}

    table = start(**MAINTAINED, QUEEN_S3_TARGET_MB="1")
    table.commit(large({"ada.lovelace": True}), partition="cust-7")
    for _ in range(2):
        table.commit(large({"newsletter": True}), partition="cust-8")
    table.commit(*[{"consent": {f"user{n}": True}} for n in range(40)], partition="cust-9")
    wait_until(table.types, lambda types: types.get("consent") == {"*": "boolean"})

    erase(table.broker, "cust-7")
    wait_erasure(table.broker, "cust-7")
    wait_until(lambda: objects_with(bucket, b"lovelace"), lambda keys: keys == [], interval=0.3)


@pytest.mark.full
def test_an_erasure_drops_a_name_whose_rows_have_expired(start, bucket):
    table = start(**MAINTAINED)
    table.commit({"consent": {"ada.lovelace": True}}, partition="cust-7")
    table.ctl("lake", "retention", "orders", "1s")
    wait_until(table.status, lambda queue: queue["contents"]["rows"] == 0)
    table.ctl("lake", "retention", "orders", "0")
    table.pushed = 0
    table.commit({"consent": {"newsletter": True}}, partition="cust-8")

    erase(table.broker, "cust-7")
    wait_erasure(table.broker, "cust-7")
    assert table.types() == {"consent": {"newsletter": "boolean"}}
    wait_until(lambda: objects_with(bucket, b"lovelace"), lambda keys: keys == [], interval=0.3)


def test_an_erasure_ends_only_once_its_search_for_empty_columns_has_succeeded(start, bucket):
    table = start()
    table.commit({"consent": {"newsletter": True}}, partition="cust-8")
    [other] = (path.split(f"{bucket.name}/", 1)[1] for path in table.files())
    table.commit({"consent": {"ada.lovelace": True}}, partition="cust-7")
    body = bucket.client.get_object(Bucket=bucket.name, Key=other)["Body"].read()
    bucket.client.delete_object(Bucket=bucket.name, Key=other)

    table.restart(**MAINTAINED)
    erase(table.broker, "cust-7")
    wait_until(table.status, lambda queue: queue["contents"]["rows"] == 1)
    bucket.client.put_object(Bucket=bucket.name, Key=other, Body=body)
    table.restart(**MAINTAINED)

    wait_erasure(table.broker, "cust-7")
    assert table.types() == {"consent": {"newsletter": "boolean"}}


def test_the_columns_of_a_deleted_queue_are_listed_after_their_key_is_retired(make_broker, bucket):
    old, new = "7" * 64, "8" * 64
    table = Table(make_broker(**bucket.settings("*", **AUTOMATIC), QUEEN_ENCRYPTION_KEY=old).start())
    table.broker.post("/api/v1/configure", {"queue": "orders", "options": {"encryptionEnabled": True}})
    table.commit({"total": 1})
    [key] = table.broker.get("/api/v1/system/encryption-keys").json()["keys"]
    assert table.broker.session.delete(table.broker.url("/api/v1/resources/queues/orders")).ok

    # A sink that ran for the queue would seal its tree again.
    table.restart(QUEEN_S3_QUEUES="others", QUEEN_ENCRYPTION_KEY=new, QUEEN_ENCRYPTION_OLD_KEYS=old)
    assert table.broker.post("/api/v1/system/encryption-keys", {"keyId": key["keyId"], "state": "retired"}).ok
    table.restart(QUEEN_S3_QUEUES="others", QUEEN_ENCRYPTION_KEY=new)

    listed = wait_until(lambda: table.broker.get("/api/v1/lake/queues/orders/columns"), lambda reply: reply.ok)
    assert [column["name"] for column in listed.json()["schema"]] == ["total"]


def test_the_names_of_an_encrypted_queues_fields_are_sealed_and_go_with_an_erasure(start):
    def files_with_the_name() -> list:
        files = [path for path in table.broker.directory.rglob("*") if path.is_file()]
        return [path for path in files if b"lovelace" in path.read_bytes()]

    table = start(**MAINTAINED, QUEEN_ENCRYPTION_KEY="7" * 64)
    table.broker.post("/api/v1/configure", {"queue": "orders", "options": {"encryptionEnabled": True}})
    table.commit({"consent": {"ada.lovelace": True}}, partition="cust-7")
    table.commit({"consent": {"newsletter": True}}, partition="cust-8")
    table.restart(**MAINTAINED)
    assert table.types() == {"consent": {"ada_lovelace": "boolean", "newsletter": "boolean"}}
    assert files_with_the_name() == []

    erase(table.broker, "cust-7")
    wait_erasure(table.broker, "cust-7")
    assert "lovelace" not in table.iceberg().metadata.model_dump_json()
    table.assert_rows([{"consent": {"newsletter": True}}])
