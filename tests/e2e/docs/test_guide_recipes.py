"""The recipes of docs/guides/s3.md and docs/reference/readers.md, run as printed over unusual records that a
broker shipped to MinIO.

Every recipe must return every record, and a payload must be the text that was pushed."""

import dataclasses
import decimal
import hashlib
import json
import pathlib
import re

import duckdb
import pytest

from harness import Broker
from lake import PushRecorder
from sink_settings import FAST
from test_readers import reader_case
from test_s3_guide import FIELD_QUERY, QUERIES, reader, rows_of  # noqa: F401 (`reader` is a fixture)

pytestmark = pytest.mark.xdist_group("readers")  # one worker imports the readers and ships the corpora

PARTITION = "caffè"  # the partition that the queries of s3.md select
ORDINARY = '{"total":1.50}'
DEPTH = 1021  # a request may nest 1024 levels, and a push uses three
LARGE_BYTES = 40 << 20
MIXED = [
    '{"total":7}',
    '{"total":"8.25"}',
    '{"total":"unknown"}',
    '{"total":true}',
    '{"total":null}',
    '{"total":[1]}',
    '{"total":{"net":1}}',
    '{"Total":3,"":4}',
    "{}",
    "[]",
    '[1,"a",{"b":null},[]]',
    "null",
    '"null"',
    '""',
    '"NA"',
    "42.00",
    '"42.00"',
    "false",
    r'"{\"a\":1}"',
]
LONE_SURROGATES = [r'{"total":2,"t":"cut \ud83d"}', r'"\udc00"', r'{"\ud83d":"\ude00\ud83d"}']
HOSTILE = [
    *LONE_SURROGATES,
    '{"total":123456789012345678901234567890}',
    '{"total":1e999}',
    "[-0,1E-999,0.1234567890123456789012345]",
    "9" * 5000,
    '{"total":5,"total":6}',
    '{"a":1,"a":"b"}',
    '{"%s":1}' % ("k" * 60_000),
    r'{"\u0000":"a\u0000b\u0001"}',
    r'"\ud83d\ude00 \/ \\N \\"',
    '"😀 \x7f \x85 \u2028 \u2029 \ufeff \uffff # \' ; |"',
    "[" * DEPTH + "]" * DEPTH,
    '{"total":' * DEPTH + "1" + "}" * DEPTH,
    '{\r\n\t"total" : 9.00,\n\t"list": [\r1 ]\n}',
    '{"partition":"other","offset":-1,"transactionId":"x","ts":"never","payload":{"dt":1,"payload":null}}',
]
NAMES = [
    'a,"payload":1}',
    'a","offset":9,',
    "back\\",
    "tab\tline\nreturn\r\x01",
    "😀\x85\u2028",
    "../dt=1/%41*'",
    " caffè ",
    "null",
    "007",
]


def between_ordinary(payloads: list[str]) -> list[tuple]:
    return [(PARTITION, None, payload) for payload in (ORDINARY, *payloads, ORDINARY)]


# For each corpus, a function that returns its (partition, transaction id, payload) items. Each is pushed to
# a queue of its name.
CORPORA = {
    # Polars infers a schema from 100 rows, DuckDB from 20,480 and ClickHouse from 25,000.
    "late_fields": lambda: between_ordinary([ORDINARY] * 100 + ['{"late":1}'] + [ORDINARY] * 25_000 + ['{"later":1}']),
    "mixed": lambda: between_ordinary(MIXED),
    "hostile": lambda: between_ordinary(HOSTILE),
    "large": lambda: between_ordinary(['{"text":"%s"}' % ("x" * size) for size in (900_000, LARGE_BYTES)]),
    "names": lambda: [
        (partition, name, json.dumps([partition, name])) for partition in (PARTITION, *NAMES) for name in NAMES
    ],
}


@dataclasses.dataclass
class Corpus:
    form: str
    pushed: PushRecorder
    objects: dict[str, bytes]

    def copy(self, directory: pathlib.Path, queue: str) -> pathlib.Path:
        """Writes a local copy with the queue name and the date that the guides use. Both are read
        from the path only."""
        for key, body in self.objects.items():
            dated = re.sub("/dt=[^/]+", "/dt=2026-11-07", key)
            renamed = dated.replace(f"/queue={self.pushed.queue}/", f"/queue={queue}/")
            path = directory / "lake" / renamed.split("/", 1)[1]
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(body)
        return directory / "lake"

    def history(self, partition: str) -> list[tuple]:
        """The expected (offset, payload) rows of one partition."""
        return [
            (offset, None if text == "null" else abridged(one_line(text) if self.form == "jsonl" else text))
            for (name, offset), (_, text) in sorted(self.pushed.records.items())
            if name == partition
        ]


def one_line(text: str) -> str:
    return text.replace("\r", " ").replace("\n", " ")


def abridged(payload):
    """Replaces the end of a long text with a hash, so that a failed comparison can be printed."""
    if isinstance(payload, str) and len(payload) > 200:
        return f"{payload[:40]}... {hashlib.sha1(payload.encode()).hexdigest()}"
    return payload


def assert_same_rows(found: list, expected: list) -> None:
    for found_row, expected_row in zip(found, expected):
        assert found_row == expected_row
    assert len(found) == len(expected) > 0


@pytest.fixture(scope="module")
def corpora(module_bucket, tmp_path_factory) -> dict[tuple[str, str], Corpus]:
    """All corpora by name and format. The last window of each holds one ordinary record, so its
    files differ in shape."""
    bucket = module_bucket
    shipped = {}
    for form in ("jsonl", "parquet"):
        settings = {
            **bucket.settings(",".join(CORPORA), form),
            **FAST,
            "QUEEN_S3_ALIGN": "hour",
            "QUEEN_S3_FORMAT": form,
        }
        queues = [PushRecorder(name) for name in CORPORA]
        broker = Broker(tmp_path_factory.mktemp(form) / "data", **settings)
        try:
            broker.start()
            for last in (False, True):
                for pushed in queues:
                    pushed.push(broker, [(PARTITION, None, ORDINARY)] if last else CORPORA[pushed.queue]())
                for pushed in queues:
                    broker.wait_sink(pushed.queue, lambda row: row["records"] == len(pushed.records))
        finally:
            broker.close()
        objects = bucket.objects(f"{form}/")
        for pushed in queues:
            own = {key: body for key, body in objects.items() if f"/queue={pushed.queue}/" in key}
            shipped[pushed.queue, form] = Corpus(form, pushed, own)
    return shipped


def history(name: str, query: str, lake: pathlib.Path, reader) -> list[tuple]:  # noqa: F811
    query = re.sub(r"(?<=['\"])lake(?=[/'\"])", str(lake), query)
    # pandas represents NULL as NaN, which is not equal to itself.
    return [
        (offset, abridged(payload) if payload == payload else None)
        for offset, _, payload in rows_of(name, query, reader)
    ]


@pytest.mark.full
@pytest.mark.parametrize("corpus_name", CORPORA)
@pytest.mark.parametrize("name,form", [reader_case(*key) for key in QUERIES])
def test_a_query_returns_every_payload_as_pushed(corpora, reader, work, name, form, corpus_name):  # noqa: F811
    corpus = corpora[corpus_name, form]
    assert_same_rows(history(name, QUERIES[name, form], corpus.copy(work, "rides"), reader), corpus.history(PARTITION))


@pytest.mark.full
@pytest.mark.parametrize("name,form", [reader_case(*key) for key in QUERIES])
def test_a_query_selects_a_partition_with_an_unusual_name(corpora, reader, work, name, form):  # noqa: F811
    corpus = corpora["names", form]
    lake = corpus.copy(work, "rides")
    sql_text = {"duckdb": "decode(unhex('%s'))", "spark": "string(unhex('%s'))"}.get(name, "unhex('%s')")
    for partition in NAMES:
        query = (
            QUERIES[name, form]
            .replace(f"'{PARTITION}'", sql_text % partition.encode().hex())
            .replace(f'"{PARTITION}"', repr(partition))
        )
        assert_same_rows(history(name, query, lake, reader), corpus.history(partition))


@pytest.mark.full
@pytest.mark.parametrize("corpus_name", CORPORA)
def test_the_query_of_a_field_returns_every_record_and_marks_unparsed_payloads(corpora, work, corpus_name):
    totals = {
        ORDINARY: "1.5",
        '{"total":7}': "7",
        '{"total":"8.25"}': "8.25",
        '{"total":5,"total":6}': "5",
        '{"total":123456789012345678901234567890}': "123456789012345678901234567890",
        '{\r\n\t"total" : 9.00,\n\t"list": [\r1 ]\n}': "9",
    }
    corpus = corpora[corpus_name, "jsonl"]
    with duckdb.connect() as connection:
        connection.execute(f"SET VARIABLE lake = '{corpus.copy(work, 'orders')}'")
        rows = connection.sql(FIELD_QUERY).fetchall()
    expected = [
        (*place, decimal.Decimal(totals[text]) if text in totals else None, text not in LONE_SURROGATES)
        for place, (_, text) in sorted(corpus.pushed.records.items())
    ]
    assert_same_rows([(partition, offset, *rest) for _, _, _, partition, offset, _, *rest in rows], expected)
