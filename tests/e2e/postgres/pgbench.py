"""Runs PostgreSQL's own benchmark."""

import subprocess

from postgres import PROGRAMS, Database

PGBENCH_KEYS = {"pgbench_accounts": "aid", "pgbench_branches": "bid", "pgbench_tellers": "tid"}


def pgbench(database: Database, *options: str) -> subprocess.CompletedProcess:
    return subprocess.run([PROGRAMS / "pgbench", *options, database.url()], capture_output=True, text=True)


def run_pgbench_for_a_second(connection, database: Database) -> None:
    done = pgbench(database, "--no-vacuum", "--client=4", "--rate=200", "--time=1")
    if done.returncode != 0:
        connection.execute("SELECT")  # raises if the server has been killed, which is the only accepted reason
        raise AssertionError(done.stderr)
