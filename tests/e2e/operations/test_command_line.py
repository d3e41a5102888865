"""The options of `queen`, `scripts/run` and `cmake --install`."""

import contextlib
import json
import os
import re
import signal
import subprocess

import pytest

from harness import BINARY, ROOT
from kafka_support import Kafka
from ports import free_port, free_port_block, is_listening
from waiting import wait_until


def queen(*options):
    return subprocess.run([BINARY, *options], capture_output=True, text=True, timeout=60)


@pytest.fixture(autouse=True)
def run_uses_the_tested_programs(monkeypatch):
    monkeypatch.setenv("PROGRAMS_DIR", str(BINARY.parent))


@contextlib.contextmanager
def running(*command, **environment):
    with subprocess.Popen(
        [*map(str, command)], env={**os.environ, **environment}, stdout=subprocess.PIPE, text=True
    ) as process:
        try:
            yield process
        finally:
            process.terminate()


def suggested_commands(process):
    commands = []
    for line in process.stdout:
        if "Ctrl-C" in line:
            return commands
        if line.startswith(("  curl", "  (")):
            commands.append(line)
    raise AssertionError("scripts/run ended before the broker was ready")


def shell(command):
    return subprocess.run(["bash", "-c", command], capture_output=True, text=True, timeout=60).stdout


def test_help_lists_the_common_settings_and_help_all_lists_every_one():
    def listed(option):
        return set(re.findall(r"^    (\w+)=", queen(option).stdout, re.M))

    def documented(text):
        return set(re.findall(r"^\| `(\w+)`", text, re.M))

    _, first_section, other_sections = (ROOT / "docs/reference/configuration.md").read_text().split("\n## ", 2)
    assert len(listed("--help")) == 20
    assert listed("--help") == documented(first_section)
    assert listed("--help-all") == documented(other_sections)


def test_help_mentions_kafka_and_clusters():
    summary = queen("--help").stdout.split("OPTIONS")[0]
    assert "Kafka" in summary
    assert "cluster" in summary


def test_the_examples_of_the_help_are_valid(work):
    (work / "cluster.token").write_text("0123456789abcdef" * 4)
    examples = re.split(r"^  #.*\n", queen("--help").stdout.partition("Examples:")[2], flags=re.M)[1:]
    assert len(examples) == 4

    environment = {"PATH": f"{BINARY.parent}:{os.environ['PATH']}", "HOME": str(work)}
    for example in examples:
        done = subprocess.run(
            ["bash", "-c", f"{example.strip()} --check-config"],
            cwd=work,
            env=environment,
            capture_output=True,
            text=True,
            timeout=60,
        )
        assert done.returncode == 0, done.stderr


def test_the_option_kafka_starts_the_listener(work):
    port = free_port()
    with running(
        BINARY, "--data-dir", work, "--port", 0, "--kafka", QUEEN_KAFKA_PORT=str(port), QUEEN_RAFT_DISK_HIGH_PCT="100"
    ) as process:
        assert any(" boot: ready " in line for line in process.stdout)
        assert Kafka(f"127.0.0.1:{port}").produce("clicks", [{"value": b"1"}]) == [0]


def test_options_override_the_environment(work):
    port = free_port()
    with running(
        BINARY,
        "--data-dir",
        work / "option",
        "--port",
        port,
        "--bind",
        "127.0.0.2",
        QUEEN_RAFT_DIR=str(work / "variable"),
        PORT="0",
        QUEEN_BIND_ADDR="127.0.0.1",
    ):
        wait_until(lambda: is_listening(port, "127.0.0.2") and (work / "option/qlog").exists())
        assert not is_listening(port)
        assert not (work / "variable").exists()


@pytest.mark.parametrize(
    "option,value", [("--port", "65536"), ("--port", "-1"), ("--port", "0x50"), ("--data-dir", " "), ("--bind", "")]
)
def test_a_bad_option_is_named(option, value):
    result = queen(option, value)
    assert result.returncode != 0
    assert option in result.stderr


def test_run_serves_kafka_clients(work):
    port = free_port()
    with running(
        ROOT / "scripts/run", "--no-build", "--port", free_port(), "--data-dir", work, "--kafka", "--kafka-port", port
    ) as process:
        suggested_commands(process)
        assert Kafka(f"127.0.0.1:{port}").produce("clicks", [{"value": b"1"}]) == [0]


def test_run_suggests_commands_that_work_and_keeps_data_between_runs(work):
    command = [ROOT / "scripts/run", "--no-build", "--port", free_port(), "--data-dir", work]
    with running(*command) as process:
        push, pop, queues = suggested_commands(process)
        assert json.loads(shell(push))[0]["status"] == "queued"
        second = subprocess.run([*map(str, command)], capture_output=True, text=True, timeout=60)
        assert second.returncode == 1
        assert "--port" in second.stderr
        process.send_signal(signal.SIGINT)
        assert process.wait(60) == 0
    with running(*command) as process:
        suggested_commands(process)
        assert json.loads(shell(pop))["messages"][0]["data"] == {"total": 42}
        assert json.loads(shell(queues))["queues"][0]["name"] == "orders"


@pytest.mark.full
def test_run_with_a_lake_mirrors_a_push_and_stops_both_servers(work):
    port, s3_port = free_port(), free_port()
    with running(
        ROOT / "scripts/run", "--no-build", "--lake", "--port", port, "--s3-port", s3_port, "--data-dir", work
    ) as process:
        push, _, read_lake, query = suggested_commands(process)
        shell(push)
        wait_until(lambda: '"total":42' in shell(read_lake), interval=0.5)
        wait_until(lambda: '"total":42' in shell(query), interval=0.5)
    assert process.returncode == 0
    assert not is_listening(port)
    assert not is_listening(s3_port)


@pytest.mark.full
def test_run_with_three_nodes_and_a_lake_restarts_a_killed_node_and_stops_all(work):
    first, s3_port = free_port_block(), free_port()
    command = [ROOT / "scripts/run", "--no-build", "--nodes", 3, "--port", first, "--data-dir", work]
    with running(
        *command, "--peer-port", first + 5, "--lake", "--s3-port", s3_port, QUEEN_S3_LEASE_TTL_MS="3000"
    ) as process:
        pid = next(int(found[1]) for line in process.stdout if (found := re.search(r"Node 3 .*pid (\d+)", line)))
        push, pop, read_lake, _ = suggested_commands(process)
        assert json.loads(shell(push))[0]["status"] == "queued"
        os.kill(pid, signal.SIGKILL)
        assert any("started node 3 again" in line for line in process.stdout)
        wait_until(lambda: '"total":42' in shell(pop), interval=0.5)
        wait_until(lambda: '"total":42' in shell(read_lake), interval=0.5)
    assert process.returncode == 0
    assert not any(map(is_listening, [*range(first, first + 10), s3_port]))
    moved = subprocess.run(
        [*map(str, command), "--peer-port", str(first + 6)], capture_output=True, text=True, timeout=60
    )
    assert moved.returncode == 1
    assert f"--peer-port {first + 5}" in moved.stderr


def test_run_locks_its_directory_and_the_broker_does_not_outlive_it(work):
    command, port = [ROOT / "scripts/run", "--no-build", "--data-dir", work, "--port"], free_port()
    with running(*command, port) as process:
        suggested_commands(process)
        second = subprocess.run([*command, str(free_port()), "--lake"], capture_output=True, text=True, timeout=60)
        assert "--data-dir" in second.stderr
        assert not (work / "lake.env").exists()
        process.kill()
        wait_until(lambda: not is_listening(port))


def test_installed_programs_run(work):
    subprocess.run(["cmake", "--install", BINARY.parent, "--prefix", work], check=True, timeout=60)
    for name in ("queen", "queenctl"):
        assert subprocess.check_output([work / "bin" / name, "--version"], env={}, text=True).startswith(f"{name} ")
