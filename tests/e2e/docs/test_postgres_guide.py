"""Follows docs/guides/postgres.md with a real PostgreSQL."""

import contextlib

import pytest

from guides import Reader, Step, steps
from harness import ROOT, Broker
from postgres import Postgres
from waiting import wait_until

PAGE = "guides/postgres.md"
# These commands only read, and their output follows a change a moment later.
READERS = ("duckdb ", "queenctl tail ", "psql -At ")


def shows_its_output(reader: Reader, step: Step) -> bool:
    with contextlib.suppress(AssertionError):
        return reader.perform(step)
    return False


def test_the_readme_names_the_table_that_the_guide_queries():
    [query] = [step.bash for step in steps(PAGE) if step.bash.startswith("duckdb ")]
    assert "FROM lake.latest.orders " in query
    assert "`SELECT * FROM lake.latest.orders`" in (ROOT / "README.md").read_text()


@pytest.mark.full
@pytest.mark.long
def test_the_guide_works_with_a_role_that_is_no_superuser(work):
    broker = Broker(work / "data")
    prepare, start, *later = steps(PAGE)
    query = later[1]
    assert query.bash.startswith("duckdb "), "the title promises the query as the fourth command"

    with contextlib.closing(Postgres()) as server, Reader(broker.port, work) as reader:
        database = server.start().create_database("shop")
        reader.substitutions["localhost:5432"] = f"127.0.0.1:{server.port}"
        reader.perform(prepare)
        reader.shell.run(f"{start.bash.strip()} >{broker.log_path} 2>&1 &")
        wait_until(broker.is_healthy, explain=broker.log_tail)

        for step in later:
            if step.bash.startswith(READERS):
                wait_until(lambda step=step: shows_its_output(reader, step), interval=0.5, explain=broker.log_tail)
            else:
                reader.perform(step)
        assert sorted(database.slots()) == ["queen_routed", "queen_shop", "queen_users"]

        # The guide has since changed rows, and truncated and rewritten the table.
        query.json = database.value(
            "SELECT json_agg(json_build_object('id', id, 'total', total::text) ORDER BY id)::text FROM orders"
        )
        wait_until(lambda: shows_its_output(reader, query), interval=0.5, explain=broker.log_tail)
