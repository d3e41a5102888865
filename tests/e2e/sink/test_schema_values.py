"""confluent-kafka's serializers produce, and DuckDB and PyIceberg must return what its deserializers return."""

import base64
import itertools
import json
import math
import struct
import uuid
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal

import pytest

from iceberg_readers import ICEBERG, DuckDb, PyIceberg, wait_committed
from kafka_support import Kafka, bootstrap_of, kafka_env
from schema_registry import avro_record

pytestmark = pytest.mark.xdist_group("readers")

INTS, LONGS = [0, -1, 64, 2**31 - 1, -(2**31)], [0, -1, 2**53 + 1, 2**63 - 1, -(2**63)]
FLOATS = [0.1, -0.0, 3.4028234e38, 1e-45, 16777216.0, math.nan, math.inf, -math.inf]
DOUBLES = [*FLOATS, 1 / 3, 5e-324, 1.7976931348623157e308, 1e21]
STRINGS, BYTES = (
    ["", "ada", '"\\/\n\t\0\x1f\x7f', "é\u2028世界🐝", "x" * 1000],
    [b"", b"\0", b"\xff\xfe", bytes(range(256)) * 80],
)
MOMENTS = [
    datetime(2031, 4, 5, 6, 7, 8, 123456),
    datetime(1970, 1, 1),
    datetime(1969, 12, 31, 23, 59, 59, 999000),
    datetime(1, 1, 2),
    datetime(9999, 12, 30, 23, 59, 59, 999000),
    datetime(2000, 2, 29, 0, 0, 0, 1),
]
DECIMALS = [
    Decimal(text) for text in ("12.50", "0.00", "-0.01", "1.28", "-1.28", "9" * 36 + ".99", "-" + "9" * 36 + ".99")
]


def rotations(fields: dict[str, tuple]) -> list[dict]:
    """Each field is a type and its values. Returns records in which every value occurs."""
    count = max(len(values) for _, values in fields.values())
    return [{name: values[n % len(values)] for name, (_, values) in fields.items()} for n in range(count)]


def read_like(judged, found, name: str = "") -> None:
    """Reads a JSON value as docs/reference/schemas.md describes the type of `judged`, and fails
    unless they are equal."""
    match judged:
        case dict():
            assert found.keys() == judged.keys(), name
            for key in judged:
                read_like(judged[key], found[key], key)
            return
        case list():
            for pair in zip(judged, found, strict=True):
                read_like(*pair, name)
            return
        case float():
            assert isinstance(found, str) != math.isfinite(judged), name
            width = "f" if name.startswith("float") else "d"
            found, judged = struct.pack(width, float(found)), struct.pack(width, judged)
        case bytes():
            found = base64.b64decode(found, validate=True)
        case date() | time():
            found = type(judged).fromisoformat(found)
        case timedelta():
            found, judged = (
                struct.unpack("<3I", base64.b64decode(found)),
                (0, judged.days, judged % timedelta(days=1) // timedelta(milliseconds=1)),
            )
        case Decimal():
            judged = f"{judged:f}"
        case uuid.UUID():
            judged = str(judged)
    assert type(found) is type(judged), name
    assert found == judged, name


@pytest.fixture
def check(make_broker, bucket, registry):
    """Takes versions, each a list of a value and what was deserialized from it, and typed columns as pointer ->
    (type, conversion)."""
    broker = make_broker(**kafka_env(), **bucket.settings("orders", **ICEBERG), **registry.settings).start()
    kafka = Kafka(bootstrap_of(broker))

    def cell(judged, pointer: str, convert):
        for name in pointer.split("/")[1:]:
            judged = judged.get(name) if isinstance(judged, dict) else None
        return None if judged is None else convert(judged)

    def run(versions: list[list[tuple]], typed: dict[str, tuple]) -> None:
        kafka.topic(name="orders")
        columns = [
            {"name": f"c{n}", "pointer": pointer, "type": kind} for n, (pointer, (kind, _)) in enumerate(typed.items())
        ]
        assert broker.session.put(broker.url("/api/v1/lake/queues/orders/columns"), json={"columns": columns}).ok
        sent = []
        for batch in (versions[0], list(itertools.chain(*versions))):  # the second has a stored schema and new ones
            kafka.produce("orders", [{"value": value} for value, _ in batch])
            sent += batch
            wait_committed(broker, "orders", len(sent))
        for engine in (DuckDb, PyIceberg):
            rows = engine(broker.url(""), broker.settings).rows(
                "orders", ["offset", "_value", "payload", *(one["name"] for one in columns)]
            )
            for (value, judged), (_, kept, payload, *cells) in zip(sent, rows, strict=True):
                assert kept == value, broker.sink_row("orders")
                assert payload, broker.sink_row("orders")
                read_like(
                    judged,
                    json.loads(
                        payload, parse_constant=pytest.fail, parse_int=lambda text: -0.0 if text == "-0" else int(text)
                    ),
                )
                assert cells == [cell(judged, pointer, convert) for pointer, (_, convert) in typed.items()]
        assert len({path for path in registry.requests if "/ids/" in path}) >= 3

    return run


def logical(kind: str, name: str, **more) -> dict:
    return {"type": kind, "logicalType": name, **more}


def chain(length: int) -> dict | None:
    return {"next": chain(length - 1)} if length else None


CUSTOMERS = [{"name": name, "address": {"city": "Oslo"}} for name in STRINGS]
AVRO_REFERENCES = {
    "geo.Address": avro_record("geo.Address", city="string"),
    "crm.Customer": avro_record("crm.Customer", name="string", address="geo.Address"),
}
AVRO_FIELDS = {
    "null": ("null", [None]),
    "boolean": ("boolean", [True, False]),
    "int": ("int", INTS),
    "long": ("long", LONGS),
    "float": ("float", FLOATS),
    "double": ("double", DOUBLES),
    "string": ("string", STRINGS),
    "bytes": ("bytes", BYTES),
    "customer": ("crm.Customer", CUSTOMERS),
    "enum": ({"type": "enum", "name": "State", "symbols": ["NEW", "PAID"]}, ["PAID", "NEW"]),
    "fixed": ({"type": "fixed", "name": "Pair", "size": 2}, [b"\0\xff"]),
    "array": ({"type": "array", "items": {"type": "array", "items": ["null", "long"]}}, [[], [[]], [LONGS, [None]]]),
    "map": (
        {"type": "map", "values": {"type": "map", "values": "State"}},
        [{}, {key: {"b": "NEW", "a": "PAID"} for key in STRINGS}],
    ),
    "union": (["null", "boolean", "long", "string", "geo.Address"], [None, True, 7, "7", {"city": "Rome"}]),
    "recursive": (avro_record("Link", next=["null", "Link"]), [chain(1), chain(40)]),
    "decimal": (logical("bytes", "decimal", precision=38, scale=2), DECIMALS),
    "fixed_decimal": ({**logical("fixed", "decimal", size=16, precision=38, scale=2), "name": "Amount"}, DECIMALS),
    "named_decimal": (["null", "Amount"], DECIMALS),
    "wide_decimal": (logical("bytes", "decimal", precision=60), [Decimal(10**59), Decimal(-1)]),
    "uuid": (logical("string", "uuid"), [uuid.UUID(int=2**127 + 10)]),
    "date": (logical("int", "date"), [one.date() for one in MOMENTS]),
    "time_millis": (logical("int", "time-millis"), [one.time() for one in MOMENTS]),
    "time_micros": (logical("long", "time-micros"), [one.time() for one in MOMENTS]),
    **{
        unit: (logical("long", f"timestamp-{unit}"), [one.replace(tzinfo=UTC) for one in MOMENTS])
        for unit in ("millis", "micros")
    },
    **{f"local_{unit}": (logical("long", f"local-timestamp-{unit}"), MOMENTS) for unit in ("millis", "micros")},
    "duration": ({**logical("fixed", "duration", size=12), "name": "Span"}, [timedelta(days=2, milliseconds=3)]),
    "unknown_logical": (logical("string", "postcode"), ["0150"]),
    "connect": ({"type": "long", "connect.name": "io.debezium.time.MicroTimestamp", "connect.version": 1}, LONGS),
}


def test_avro(registry, check):
    second = {**AVRO_FIELDS, "int": ("long", LONGS), "note": (["null", "string"], [None, "gift"])}
    third = {name: field for name, field in {"note": second["note"], **second}.items() if name != "long"}
    versions = []
    for fields in (AVRO_FIELDS, second, third):
        avro = registry.avro(
            "orders", avro_record("shop.Order", **{name: kind for name, (kind, _) in fields.items()}), AVRO_REFERENCES
        )
        versions.append([(value, avro.decode(value)) for value in map(avro.encode, rotations(fields))])
    for kind, values in (
        ({"type": "string"}, STRINGS),
        (["null", "long"], LONGS),
        ({"type": "array", "items": "int"}, [INTS]),
    ):
        avro = registry.avro("other", kind)
        versions.append([(value, avro.decode(value)) for value in map(avro.encode, values)])
    check(
        versions,
        {
            "/int": ("long", int),
            "/long": ("long", int),
            "/boolean": ("boolean", bool),
            "/note": ("string", str),
            "/decimal": ("decimal(38,2)", Decimal),
            "/micros": ("timestamp", lambda moment: moment),
            "/customer/name": ("string", str),
        },
    )


def finite_or_named(numbers: list[float]) -> list:
    return [one if math.isfinite(one) else json.dumps(one) for one in numbers]


PROTO_REFERENCES = {
    "geo/address.proto": (
        'syntax = "proto2"; package geo; message Address { required string city = 1; '
        "optional int32 floor = 2 [default = 3]; repeated int32 unpacked = 3; "
        "optional group Door = 4 { optional string code = 1; } }"
    ),
    "crm/customer.proto": (
        'syntax = "proto3"; package crm; import "geo/address.proto"; message Customer { string name = 1; '
        "geo.Address address = 2; }"
    ),
}
PROTO_IMPORTS = [
    "crm/customer",
    "confluent/type/decimal",
    "google/type/money",
    "google/type/date",
    *(
        f"google/protobuf/{name}"
        for name in ("timestamp", "duration", "wrappers", "struct", "empty", "any", "field_mask")
    ),
]
PROTO_FIELDS = {
    **{
        f"{kind}_{bits}": (f"{kind}{bits}", values)
        for kind in ("int", "sint", "sfixed")
        for bits, values in ((32, INTS), (64, LONGS))
    },
    **{f"{kind}_{bits}": (f"{kind}{bits}", [0, 2**bits - 1]) for kind in ("uint", "fixed") for bits in (32, 64)},
    "float_1": ("float", finite_or_named(FLOATS)),
    "double_1": ("double", finite_or_named(DOUBLES)),
    "flag": ("bool", [True, False]),
    "camelCase": ("string", STRINGS),
    "blob": ("bytes", [base64.b64encode(one).decode() for one in BYTES]),
    "state": ("State", ["PAID", "NEW", 9, -1]),
    "present": ("optional int32", [None, 0]),
    "packed": ("repeated sint64", [[], LONGS]),
    "texts": ("repeated string", [STRINGS, []]),
    "lines": ("repeated Line", [[], [{}, {"sku": "a"}]]),
    "by_name": ("map<string, Line>", [{}, {key: {"sku": key} for key in STRINGS}]),
    "by_number": ("map<int64, State>", [{str(key): "NEW" for key in LONGS}]),
    "by_flag": ("map<bool, double>", [{"true": 0, "false": 1.5}]),
    "customer": (
        "crm.Customer",
        [None, *CUSTOMERS, {"address": {"city": "", "floor": 3, "unpacked": INTS, "door": {"code": "7"}}}],
    ),
    "choice": ("Choice", [{}, {"text": ""}, {"number": 0}]),
    "recursive": ("Link", [chain(40), None]),
    "at": ("google.protobuf.Timestamp", [None, *(f"{one.isoformat()}Z" for one in MOMENTS)]),
    "precise": ("google.protobuf.Timestamp", ["2031-04-05T06:07:08.000000009Z"]),
    "span": ("google.protobuf.Duration", ["0s", "1.5s", "-0.000000001s", "315575999999s"]),
    "wrapped": ("google.protobuf.Int64Value", [None, *LONGS]),
    "wrapped_text": ("google.protobuf.StringValue", STRINGS),
    "free": ("google.protobuf.Struct", [{}, {"b": [1.5, None, {"c": []}], "a": True, "": "x"}]),
    "nothing": ("google.protobuf.Empty", [{}]),
    "money": ("google.type.Money", [{"currency_code": "EUR", "units": -3, "nanos": -5}]),
    "day": ("google.type.Date", [{"year": 2031, "month": 4}]),
    "mask": ("google.protobuf.FieldMask", [None, "a.b,cD"]),
    "anything": (
        "google.protobuf.Any",
        [None, {"@type": "type.googleapis.com/google.protobuf.Duration", "value": "1s"}],
    ),
    "decimal": (
        "confluent.type.Decimal",
        [{"value": base64.b64encode(n.to_bytes(9, signed=True)).decode(), "scale": 2} for n in LONGS],
    ),
}


def proto_files(fields: dict[str, tuple]) -> dict[str, str]:
    numbers = {name: 100 * n + 1 for n, name in enumerate([*PROTO_FIELDS, "note"])}
    return {
        **PROTO_REFERENCES,
        "order.proto": f"""
        syntax = "proto3";
        package shop;
        {" ".join(f'import "{name}.proto";' for name in PROTO_IMPORTS)}
        option java_package = "com.example.shop";
        enum State {{ NEW = 0; PAID = 1; }}
        message Order {{
          {" ".join(f"{kind} {name} = {numbers[name]};" for name, (kind, _) in fields.items())}
        }}
        message Line {{ string sku = 1 [json_name = "SKU"]; }}
        message Link {{ Link next = 1; }}
        message Choice {{
          message First {{ bool unused = 1; }}
          message Second {{ message Inner {{ string note = 1; }} sint32 int_32 = 1; }}
          oneof kind {{ string text = 1; int32 number = 2; }}
        }}""",
    }


def proto_json(message) -> dict:
    """ProtoJSON, with the exceptions of docs/reference/schemas.md."""
    from confluent_kafka.schema_registry.common.protobuf import protobuf_to_decimal
    from google.protobuf.json_format import MessageToDict

    exceptions = {
        "decimal": protobuf_to_decimal,
        "mask": lambda mask: {"paths": list(mask.paths)},
        "anything": lambda packed: {"type_url": packed.type_url, "value": packed.value},
    }
    out = MessageToDict(message, preserving_proto_field_name=True, always_print_fields_with_no_presence=True)
    return out | {name: convert(getattr(message, name)) for name, convert in exceptions.items() if name in out}


@pytest.mark.full
@pytest.mark.parametrize("form", ["source", "descriptor"])
def test_protobuf(registry, check, form):
    from google.protobuf.json_format import ParseDict

    second = {**PROTO_FIELDS, "int_32": ("int64", LONGS), "note": ("string", ["", "gift"])}
    third = {name: field for name, field in reversed(second.items()) if name != "int_64"}
    cases = [(fields, "Order", rotations(fields)) for fields in (PROTO_FIELDS, second, third)]
    cases += [
        (third, "Line", [{"sku": "a"}, {}]),
        (third, "Choice.Second", [{"int_32": -5}]),
        (third, "Choice.Second.Inner", [{"note": "inner"}]),
    ]
    versions = []
    for fields, name, documents in cases:
        protobuf = registry.protobuf("orders", proto_files(fields), f"shop.{name}")
        messages = [ParseDict(document, protobuf.message()) for document in documents]
        values = [protobuf.encode(message) for message in messages]
        values.append(values[-1] + messages[1 % len(messages)].SerializeToString())  # a parser merges them
        versions.append([(value, proto_json(protobuf.decode(value))) for value in values])
    assert versions[-1][0][0][5:9] == bytes(2 * n for n in (3, 3, 1, 0)), "three message indexes"
    if form == "descriptor":
        registry.sources.clear()
    check(
        versions,
        {
            "/int_32": ("long", int),
            "/int_64": ("long", int),
            "/uint_64": ("decimal(20,0)", Decimal),
            "/note": ("string", str),
            "/decimal": ("decimal(38,9)", Decimal),
            "/at": ("timestamp", datetime.fromisoformat),
            "/customer/name": ("string", str),
        },
    )


@pytest.mark.full
def test_json_schema(registry, check):
    references = {
        "address.json": {"type": "object", "properties": {"city": {"type": "string"}}},
        "customer.json": {
            "type": "object",
            "properties": {"name": {"type": "string"}, "address": {"$ref": "address.json"}},
        },
    }
    first = {
        "id": ({"type": "integer"}, LONGS),
        "ratio": ({"type": "number"}, list(filter(math.isfinite, DOUBLES))),
        "customer": ({"$ref": "customer.json"}, CUSTOMERS),
        "free": ({}, [None, True, [], [chain(40)]]),
    }
    second = {**first, "note": ({"type": ["string", "null"]}, [None, "gift"])}
    versions = []
    for fields in (first, second, {name: field for name, field in second.items() if name != "id"}):
        document = {
            "title": "Order",
            "type": "object",
            "properties": {name: kind for name, (kind, _) in fields.items()},
        }
        codec = registry.json_schema("orders", document, references)
        versions.append([(value, codec.decode(value)) for value in map(codec.encode, rotations(fields))])
    check(
        versions,
        {
            "/id": ("long", int),
            "/ratio": ("double", float),
            "/note": ("string", str),
            "/customer/name": ("string", str),
        },
    )
