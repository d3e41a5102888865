"""Follows docs/operations/install.md in a Debian system that systemd-nspawn has booted."""

import os
import pathlib
import secrets
import subprocess

import pytest

from deployment import DeployedNode, count_orders, documented, push_orders, run_script
from waiting import wait_until

pytestmark = [pytest.mark.full, pytest.mark.on_disk, pytest.mark.xdist_group("release")]


@pytest.fixture
def shell(debian_root, private_network, release):
    """Runs a script in the booted system, in a directory that has the archive."""
    subprocess.run(["cp", *release.glob("*.tar.gz"), debian_root / "root"], check=True)
    # The root's own systemd-nspawn, because installing it on the host can upgrade the host's systemd.
    [libraries] = debian_root.glob("usr/lib/*-linux-gnu")
    command = [
        *libraries.glob("ld-linux-*"),
        "--library-path",
        f"{libraries}:{libraries}/systemd",
        debian_root / "usr/bin/systemd-nspawn",
        "--boot",
        "--directory",
        debian_root,
        f"--machine=queen-{secrets.token_hex(4)}",
        "--register=no",
        "--link-journal=no",
    ]
    if not os.path.exists("/run/systemd/system"):
        command.append("--keep-unit")
    with subprocess.Popen(command, stdin=subprocess.DEVNULL) as nspawn:

        def booted() -> list[str]:
            assert nspawn.poll() is None
            children = pathlib.Path(f"/proc/{nspawn.pid}/task/{nspawn.pid}/children").read_text().split()
            return [
                pid
                for pid in children
                if all(os.path.exists(f"/proc/{pid}/root/run/{name}") for name in ("host", "systemd/private"))
            ]

        try:
            [init] = wait_until(booted, interval=0.2)
            yield lambda script: run_script(
                f"cd /root\n{script}", "nsenter", "--all", "--target", init, env={"PATH": "/usr/sbin:/usr/bin"}
            )
        finally:
            nspawn.terminate()


def test_the_unit_runs_restarts_and_restores_a_node(shell):
    def unit(name: str) -> str:
        return shell(f"systemctl show queen --value --property {name}")

    shell("systemctl set-environment QUEEN_RAFT_DISK_HIGH_PCT=100")
    shell(documented("systemctl enable"))
    node = DeployedNode(6632, lambda: shell("journalctl -u queen"))
    push_orders(node)
    process = f"/proc/{unit('MainPID')}"
    assert shell(f"stat --format=%U {process}") == "queen"
    assert "Read-only file system" in shell(f"! touch {process}/root/opt/queen/file 2>&1")

    shell("systemctl kill --signal=KILL queen")
    wait_until(lambda: unit("NRestarts") == "1", interval=0.2)
    assert count_orders(node.wait_ready()) == 3

    shell("/opt/queen/bin/queenctl backup queen.tar")
    push_orders(node)
    shell(documented("raft.old"))
    assert count_orders(node.wait_ready()) == 3

    shell("systemctl stop queen")
    assert unit("Result") == "success"
    assert unit("ExecMainStatus") == "0"

    shell("echo QUEEN_RAFT_REPLICATOR=unknown >> /etc/queen/queen.env; systemctl start queen || true")
    wait_until(lambda: unit("ActiveState") == "failed", interval=0.2)
    assert unit("ExecMainStatus") == "1"
    assert unit("NRestarts") == "0"
