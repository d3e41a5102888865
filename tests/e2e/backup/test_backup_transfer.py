"""Who may take a backup, and what remains when either side fails."""

import json
import os
import re
import signal
import socket
import stat
import subprocess

import pytest

from backups import BACKUPS, back_up, held_backups, incompressible, queenctl, restore, spawn_queenctl
from ctl_runner import Ctl, scripted_server
from harness import TENANT
from proxy import start_proxy
from tokens import HMAC_SETTINGS, token
from waiting import wait_until


def with_data(node):
    """More than one chunk and a pipe's buffer."""
    for _ in range(6):
        node.push([{"queue": "q", "partition": "p", "payload": incompressible(500_000)}])
    return node


def stalled_backup(node) -> subprocess.Popen:
    backup = spawn_queenctl("backup", "-", "--server", node.url(""), bufsize=0)
    assert backup.stdout.read(1) == b"b"
    return backup


def test_the_archive_is_a_private_tar_file_that_standard_tools_check(make_broker, work):
    node = with_data(make_broker(QUEEN_RAFT_DURABLE_EVERY_MS="3600000").start())
    (work / "out").mkdir()
    archive = work / "out/queen.tar"
    archive.write_text("an earlier backup")
    taken = json.loads(queenctl("backup", archive, "--server", node.url(""))[0])
    assert list((work / "out").iterdir()) == [archive]
    assert stat.S_IMODE(archive.stat().st_mode) == 0o600
    assert json.loads(queenctl("verify-backup", archive)[0]) == taken
    subprocess.run(
        "tar xf queen.tar && sha256sum --check --strict --quiet SHA256SUMS", shell=True, cwd=work / "out", check=True
    )
    assert (
        sum(file.stat().st_size for file in (work / "out/group0").rglob("*") if file.is_file())
        == taken["bytes"]
        > 2_000_000
    )
    assert held_backups(node) == []


def test_a_node_that_has_never_written_can_be_backed_up(make_broker, work):
    restored = make_broker("restored")
    restore(back_up(make_broker().start(), work / "empty.tar"), restored)
    assert restored.start().push([{"queue": "q", "payload": 1}])[0]["offset"] == 0


def test_only_an_operator_may_take_a_backup_and_it_is_audited(make_broker, work):
    node = make_broker(
        **HMAC_SETTINGS, JWT_TENANT_CLAIM="tenant", QUEEN_TENANCY_HEADER="true", QUEEN_KV_TRUSTED_PROXY="true"
    ).start()
    for credential in (token(role="read-write", tenant="*"), token(role="admin", tenant=TENANT)):
        queenctl("backup", work / "b.tar", "--server", node.url(""), "--token", credential, status=3)
    assert list(work.glob("b.tar*")) == []
    assert "backup_created" not in node.log()
    queenctl(
        "backup", work / "b.tar", "--server", node.url(""), "--token", token(role="admin", tenant="*", sub="alice")
    )
    wait_until(
        lambda: [
            line for line in node.log().splitlines() if all(word in line for word in ("audit", "alice", BACKUPS, "201"))
        ]
    )


def test_a_tenant_of_the_proxy_cannot_read_a_backup(make_broker):
    proxy = start_proxy(make_broker())
    tenant = proxy.provision("acme")
    created = proxy.broker.post(BACKUPS, "").json()["id"]
    assert proxy.broker.get(f"{BACKUPS}/{created}/chunks/0").status_code == 200
    for method, path in (("POST", ""), ("GET", f"/{created}/chunks/0"), ("DELETE", f"/{created}")):
        assert tenant.request(method, BACKUPS + path, None).json()["code"] == "route_blocked"


def test_two_backups_may_be_open_and_requests_name_no_files(broker):
    first, second, third = (broker.post(BACKUPS, "") for _ in range(3))
    assert first.status_code == 201
    assert second.status_code == 201
    assert third.status_code == 429
    route = f"{BACKUPS}/{first.json()['id']}"
    for number in ("1", "-1", "x", "..%2F..%2FLOCK", str(2**64 - 1), str(2**64)):
        assert broker.get(f"{route}/chunks/{number}").status_code == 400
    assert broker.session.delete(broker.url(f"{BACKUPS}/..%2F..%2Fqlog")).json()["code"] == "no_such_backup"
    assert broker.session.delete(broker.url(route)).status_code == 204
    assert len(held_backups(broker)) == 1
    assert broker.get(f"{route}/chunks/0").status_code == 404
    assert broker.post(BACKUPS, "").status_code == 201


def test_a_client_that_leaves_before_the_response_holds_nothing(make_broker):
    node = make_broker(QUEEN_TEST_BACKUP_IDLE_MS="3600000").start()

    def released_by_the_node() -> bool:
        """The node may respond before it notices the close. Such an attempt is cleaned up and repeated."""
        earlier = len(node.log())
        with socket.create_connection(("127.0.0.1", node.port)) as client:
            node.process.send_signal(signal.SIGSTOP)
            os.waitpid(node.process.pid, os.WUNTRACED)
            client.sendall(f"POST {BACKUPS} HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n".encode())
        node.process.send_signal(signal.SIGCONT)
        created = wait_until(
            lambda: re.search(r"backup_created id=(\w+) .*status=201", node.log()[earlier:], re.DOTALL),
            explain=node.log_tail,
        )
        released = node.session.delete(node.url(f"{BACKUPS}/{created[1]}")).status_code == 404
        wait_until(lambda: held_backups(node) == [])
        return released

    wait_until(released_by_the_node, explain=node.log_tail)


def test_a_stalled_or_killed_client_loses_its_backup(make_broker):
    node = with_data(make_broker(QUEEN_TEST_BACKUP_IDLE_MS="500").start())
    stalled, killed = stalled_backup(node), stalled_backup(node)
    killed.kill()
    killed.communicate()
    wait_until(lambda: node.log().count("backup_expired") == 2 and held_backups(node) == [], explain=node.log_tail)
    rest, errors = stalled.communicate(timeout=60)
    assert stalled.returncode != 0
    assert b"it was not read for 500 ms" in errors
    queenctl("verify-backup", "-", stdin=b"b" + rest, status=1)


@pytest.mark.parametrize("ending", ["interrupt", "closed pipe"])
def test_a_client_that_gives_up_releases_its_backup(make_broker, ending):
    node = with_data(make_broker(QUEEN_TEST_BACKUP_IDLE_MS="3600000").start())
    backup = stalled_backup(node)
    if ending == "interrupt":
        backup.send_signal(signal.SIGINT)
    else:
        backup.stdout.close()
    backup.communicate(timeout=60)
    assert backup.returncode == (130 if ending == "interrupt" else 2)
    assert held_backups(node) == []


def test_a_killed_node_fails_the_backup_and_removes_its_files_at_the_next_start(make_broker):
    node = with_data(make_broker().start())
    backup = stalled_backup(node)
    node.kill9()
    assert len(held_backups(node)) == 1
    node.start()
    assert held_backups(node) == []
    assert len(node.fetch_all("q", "p")) == 6
    rest, errors = backup.communicate(timeout=60)
    assert backup.returncode != 0
    assert b"restarted" in errors
    queenctl("verify-backup", "-", stdin=b"b" + rest, status=1)


@pytest.mark.parametrize("number", [signal.SIGKILL, signal.SIGTERM])
def test_an_unfinished_backup_does_not_replace_the_previous_one(work, number):
    archive = work / "queen.tar"
    archive.write_text("an earlier backup")
    with socket.create_server(("127.0.0.1", 0)) as silent:
        backup = spawn_queenctl("backup", archive, "--server", f"http://127.0.0.1:{silent.getsockname()[1]}")
        wait_until(lambda: list(work.glob("queen.tar.partial-*")))
        backup.send_signal(number)
        backup.communicate(timeout=60)
    assert archive.read_text() == "an earlier backup"
    assert len(list(work.iterdir())) == (2 if number == signal.SIGKILL else 1)


@pytest.mark.parametrize("fault", ["a lost connection", "a changed byte"])
def test_a_lost_chunk_is_requested_again_and_a_damaged_one_fails_the_backup(broker, work, fault):
    pending = [fault]

    def relay(request, body):
        response = broker.session.request(request.command, broker.url(request.path), timeout=60)
        if "/chunks/" not in request.path or not pending:
            return response.status_code, {}, response.content
        return None if pending.pop() == "a lost connection" else (200, {}, response.content.replace(b"LANES", b"LINES"))

    with scripted_server(relay) as url:
        _, errors = queenctl("backup", work / "b.tar", "--server", url, status=0 if fault == "a lost connection" else 2)
    assert not pending
    assert held_backups(broker) == []
    assert (work / "b.tar").exists() != ("damaged in transit" in errors)


def test_a_terminal_shows_progress_and_receives_no_archive(broker, work):
    ctl = Ctl(broker.url(""))
    shown = ctl.on_terminal("backup", work / "b.tar")
    assert "%" in shown
    assert "Backed up" in shown
    assert "terminal" in ctl.on_terminal("backup", "-", status=1)


def test_a_device_is_not_replaced(work):
    (work / "null").symlink_to("/dev/null")
    assert "not a regular file" in queenctl("backup", work / "null", status=1)[1]
