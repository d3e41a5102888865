"""The archive and the image for arm64, under QEMU. `scripts/test arm64` builds their programs and runs this file."""

import json
import shlex
import shutil
import signal
import subprocess
import tarfile

import pytest

from harness import BINARY, ROOT
from iceberg_readers import ICEBERG, PyIceberg, wait_committed
from lake import PushRecorder
from requirements import require

pytestmark = [pytest.mark.full, pytest.mark.xdist_group("arm64")]

BUILD = ROOT / "build/arm64"
EMULATE = ROOT / "scripts/emulate"


@pytest.fixture(scope="module")
def package(tmp_path_factory):
    """The files of scripts/package, the unpacked `bin/` and `lib/`, and `queen` and `queenctl`, which
    emulate those in `bin/`."""
    require((BUILD / "queen").exists(), "the programs for arm64 (scripts/build arm64)")
    directory = tmp_path_factory.mktemp("arm64")
    subprocess.run(
        [ROOT / "scripts/package", "--arch", "arm64", "--image", "--programs", BUILD, "--output", directory], check=True
    )
    subprocess.run(
        ["tar", "-xzf", *directory.glob("*-arm64.tar.gz"), "--strip-components=1", "-C", directory], check=True
    )
    for program in directory.glob("bin/*"):
        (directory / program.name).write_text(f'#!/bin/sh\nexec {shlex.join([str(EMULATE), str(program)])} "$@"\n')
        (directory / program.name).chmod(0o755)
    return directory


def test_the_binaries_suit_pages_of_64_kib_and_do_not_name_the_build_directory(package):
    for path in [*package.glob("bin/*"), *package.glob("lib/*")]:
        headers = subprocess.check_output(["readelf", "--wide", "--segments", path], text=True)
        segments = [line.split() for line in headers.splitlines() if line.startswith("  LOAD")]
        assert {(int(address, 16) - int(offset, 16)) % 65536 for _, offset, address, *_ in segments} == {0}, path
        assert bytes((ROOT / ".toolchain").resolve()) not in path.read_bytes(), path


def test_the_program_in_the_image_starts_with_the_glibc_of_the_image(package, work):
    with tarfile.open(*package.glob("*.image.tar")) as image:
        [manifest] = json.load(image.extractfile("manifest.json"))
        assert json.load(image.extractfile(manifest["Config"]))["architecture"] == "arm64"
        subprocess.run(["tar", "-xz", "-C", work], input=image.extractfile(*manifest["Layers"]).read(), check=True)
    assert subprocess.check_output(
        [EMULATE, "-L", work, work / "opt/queen/bin/queen", "--version"]
    ) == subprocess.check_output([BINARY, "--version"])


def test_the_demo_passes(package):
    subprocess.run([ROOT / "scripts/demo", package], check=True)


@pytest.mark.parametrize("first", ["x86_64", "arm64"])
def test_a_data_directory_and_a_lake_move_to_the_other_architecture_and_back(package, make_broker, work, first):
    """Each move leaves a checkpoint, later entries in the log, and a window that is uploaded but not committed."""
    here, there = (package, BINARY.parent) if first == "arm64" else (BINARY.parent, package)
    node, pushed, consumed = make_broker(QUEEN_LAKE_DIR=str(work / "lake"), **ICEBERG), PushRecorder("orders"), []
    for writer, reader in ((here, there), (there, here)):
        node.binary = writer / "queen"
        node.start(QUEEN_S3_EMBEDDED="false")
        pushed.push_generated(node, 30)
        assert node.terminate() == 0
        node.start(QUEEN_S3_EMBEDDED="false")
        known = ("é\u00ff", f"é-{len(consumed)}", '{"total":0.1,"note":"ü, and after sixteen bytes \\"\\n"}')
        pushed.push(node, [known])
        node.kill9()
        assert node.spawn(QUEEN_S3_CRASH_AT="after_upload").wait_exit(300) == -signal.SIGABRT

        subprocess.run([reader / "queenctl", "data", "verify", node.directory], check=True)
        node.binary = reader / "queen"
        [again] = node.start().push(
            [{"queue": "orders", "partition": known[0], "transactionId": known[1], "payload": 0}]
        )
        assert again["status"] == "duplicate"
        while popped := node.pop("orders", consumerGroup="billing", subscriptionMode="all", batch=100):
            assert all(result["success"] for result in node.ack_all(popped, "billing"))
            consumed += [(message["partition"], message["offset"]) for message in popped["messages"]]
        assert sorted(consumed) == sorted(pushed.records)
        wait_committed(node, "orders", len(pushed.records))
        rows = PyIceberg(node.url(""), node.settings).rows(
            "orders", ["partition", "offset", "transaction_id", "payload"]
        )
        assert rows == sorted((*place, *record) for place, record in pushed.records.items())
        subprocess.run(
            [writer / "queenctl", "lake", "verify", "orders", "--lake", work / "lake", "--url", node.url("")],
            check=True,
        )
        assert node.terminate() == 0


def test_a_backup_is_restored_on_the_other_architecture(package, make_broker, work):
    for number, (writer, reader) in enumerate(((package, BINARY.parent), (BINARY.parent, package))):
        node, archive = make_broker(f"data-{number}"), work / f"{number}.tar"
        node.binary = writer / "queen"
        node.start().push([{"queue": "orders", "payload": "é"}])
        subprocess.run([writer / "queenctl", "backup", archive, "--server", node.url("")], check=True)
        node.kill9()
        shutil.rmtree(node.directory)
        subprocess.run([reader / "queenctl", "restore", archive, node.directory], check=True)
        node.binary = reader / "queen"
        assert [message["data"] for message in node.start().pop("orders")["messages"]] == ["é"]
