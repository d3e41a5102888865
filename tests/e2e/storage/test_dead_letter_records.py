"""A dead letter keeps its message in the log, after retention has removed the others."""

import pytest

from backups import back_up, queenctl, restore
from expired_messages import FAILED, SETTINGS, dead_letter_and_expire, dead_letter_rows
from queue_ops import configure
from waiting import wait_until


@pytest.mark.sample(1)
@pytest.mark.long
@pytest.mark.parametrize("encrypted", [False, True])
def test_a_dead_letter_survives_compaction_a_crash_and_a_backup(make_broker, tmp_path, encrypted):
    broker = make_broker(**SETTINGS).start()
    failed = dead_letter_and_expire(broker, encryptionEnabled=encrypted)
    assert dead_letter_rows(broker) == failed
    assert not broker.files_with("store", "payload-3.")
    assert bool(broker.files_with("qlog", "payload-3.")) != encrypted

    restored = make_broker("restored", **SETTINGS)
    restore(back_up(broker, tmp_path / "backup"), restored)
    assert dead_letter_rows(restored.start()) == failed

    broker.kill9()
    queenctl("data", "verify", broker.directory)
    assert dead_letter_rows(broker.start()) == failed
    configure(broker, "q", retentionEnabled=False)
    oldest = broker.get("/api/v1/dlq").json()["messages"][-1]
    [original] = broker.files_with("qlog", "id-3.")  # the copy will have this id too, in a header
    assert broker.post(f"/api/v1/dlq/{oldest['id']}/replay", "").json()["result"] == "moved"
    assert broker.pop("q")["messages"][0]["data"] == failed[0][2]
    wait_until(lambda: original not in broker.files_with("qlog", "id-3."), interval=0.5)
    assert dead_letter_rows(broker) == failed[1:]


@pytest.mark.full
def test_a_missing_record_of_a_dead_letter_is_reported(make_broker):
    broker = make_broker(**SETTINGS).start()
    dead_letter_and_expire(broker)
    assert broker.terminate() == 0
    for path in (broker.directory / "qlog").rglob("*.qlog"):
        path.write_bytes(path.read_bytes().replace(b"payload-3.", b"payload-X."))
    report, _ = queenctl("data", "verify", broker.directory, status=1)
    assert b"offset 3 of partition 1 is missing from the logs, and a dead letter refers to it" in report

    response = broker.start().get("/api/v1/dlq", queue="q")
    assert response.status_code == 500
    assert "offset 3 of partition 1 is damaged" in response.text
    assert broker.session.delete(broker.url("/api/v1/dlq?queue=q")).json()["deleted"] == len(FAILED)


@pytest.mark.full
def test_a_redriven_message_keeps_its_record_until_it_is_settled(make_broker, tmp_path):
    broker = make_broker(**SETTINGS).start()
    failed = dead_letter_and_expire(broker, encryptionEnabled=True)
    assert broker.post("/api/v1/redrives", {"queue": "q"}).ok
    popped = broker.pop("q", batch=1, wait="true")
    assert [broker.ack_all(popped)[0]["success"] for _ in range(2)] == [True, True]
    wait_until(lambda: not broker.files_with("qlog", "id-3."), interval=0.5)

    restored = make_broker("restored", **SETTINGS)
    restore(back_up(broker, tmp_path / "backup"), restored)
    broker.kill9()
    queenctl("data", "verify", broker.directory)
    for node in (broker.start(), restored.start()):
        assert dead_letter_rows(node) == []
        for _ in failed[1:]:
            assert node.ack_all(node.pop("q"), status="dlq")[0]["dlq"]
        assert dead_letter_rows(node) == failed[1:]
