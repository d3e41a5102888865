"""The DuckDB query that returns the current rows of a PostgreSQL table from its events in the lake."""

# `events` are those since the last resync and the last TRUNCATE, and `_at` is their order in the database.
# In `changes`, an update of a key also deletes the former key.
# Each column then takes its newest value that an update has not left out. No column of a struct in the
# lake begins with an underscore, so the pattern selects exactly the table's columns.
CURRENT_ROWS = """
WITH events AS (
  SELECT *, (split_part(transaction_id, ':', -2), seq, op <> 'd') AS _at FROM {events}
  QUALIFY transaction_id[:11] = arg_max(transaction_id[:11], ts) OVER ()
      AND count(*) FILTER (op = 't') OVER (ORDER BY ts DESC, "offset" DESC) = 0
), changes AS (
  SELECT key AS _row, _at, op AS _op, unchanged AS _kept, after.* FROM events
  UNION ALL BY NAME
  SELECT cast_to_type(before, key) AS _row, _at, 'd' AS _op FROM events WHERE _row <> key
)
SELECT arg_max_null(COLUMNS('^[^_]'), _at) FILTER (list_position(_kept, alias(COLUMNS('^[^_]'))) IS NULL)
FROM changes GROUP BY _row HAVING arg_max(_op, _at) <> 'd'
"""


def current_rows_query(events: str) -> str:
    """`events` names the table of a queue that has one source table, such as `lake.queen.orders`."""
    return CURRENT_ROWS.format(events=events)
