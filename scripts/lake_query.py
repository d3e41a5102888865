"""Runs a DuckDB query on a broker's Iceberg tables, which are named lake.queen.<queue>.

The bucket and its keys come from the QUEEN_S3_* variables, and a token, if the broker needs one, from QUEEN_TOKEN."""

import argparse
import importlib.resources
import os
import sys
import urllib.parse

import duckdb


def with_extensions() -> duckdb.DuckDBPyConnection:
    """Loads the extensions from their Python packages, so that nothing is downloaded."""
    connection = duckdb.connect(config={"autoinstall_known_extensions": False})
    for name in ("httpfs", "avro", "iceberg"):
        package = importlib.resources.files(f"duckdb_extension_{name}")
        connection.load_extension(str(package / f"extensions/v{duckdb.__version__}/{name}.duckdb_extension"))
    return connection


def connect(settings) -> duckdb.DuckDBPyConnection:
    """Returns a connection that can read the bucket of the given QUEEN_S3_* settings."""
    connection, endpoint = with_extensions(), urllib.parse.urlsplit(settings["QUEEN_S3_ENDPOINT"])
    connection.execute(
        "CREATE SECRET (TYPE s3, KEY_ID ?, SECRET ?, REGION ?, ENDPOINT ?, USE_SSL ?, URL_STYLE ?)",
        [
            settings["QUEEN_S3_ACCESS_KEY"],
            settings["QUEEN_S3_SECRET_KEY"],
            settings["QUEEN_S3_REGION"],
            endpoint.netloc,
            endpoint.scheme == "https",
            "path" if settings.get("QUEEN_S3_PATH_STYLE") == "true" else "vhost",
        ],
    )
    return connection


def attach(url: str, settings, token: str | None = None) -> duckdb.DuckDBPyConnection:
    connection = connect(settings)
    authorization = f"TOKEN '{token}'" if token else "AUTHORIZATION_TYPE 'none'"
    connection.execute(f"ATTACH '' AS lake (TYPE iceberg, ENDPOINT '{url}/iceberg', {authorization})")
    return connection


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("url", help="the broker, such as http://127.0.0.1:6632")
    parser.add_argument("sql")
    parser.add_argument("--plain", action="store_true", help="print only the values, one row on each line")
    options = parser.parse_args()
    try:
        result = attach(options.url, os.environ, os.environ.get("QUEEN_TOKEN")).sql(options.sql)
        if not options.plain:
            return result.show(max_width=160)
        for row in result.project("COLUMNS(*)::VARCHAR").fetchall():
            print(*row)
    except KeyError as name:
        sys.exit(f"lake_query: set {name}")
    except duckdb.Error as error:
        sys.exit(f"lake_query: {error}")


if __name__ == "__main__":
    main()
