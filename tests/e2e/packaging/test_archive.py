"""The release archive of scripts/package."""

import contextlib
import json
import pathlib
import re
import shutil
import subprocess

import pytest

from certificates import Authority
from harness import ROOT, Broker
from iceberg_readers import PyIceberg, wait_committed
from lake_directory import assert_each_record_is_read_once_after_a_kill
from postgres import Postgres
from sink_settings import FAST
from sources import Source, table
from waiting import wait_until

pytestmark = [pytest.mark.full, pytest.mark.xdist_group("release")]

GLIBC = re.compile(r"(linux-vdso|ld-linux-(x86-64|aarch64)|lib(c|m|dl|rt|pthread|resolv|util))\.so")


@pytest.fixture(scope="module")
def archive(release):
    [path] = release.glob("*.tar.gz")
    return path


def unpack(archive: pathlib.Path, directory: pathlib.Path) -> pathlib.Path:
    directory.mkdir(parents=True)
    subprocess.run(["tar", "-xzf", archive, "--strip-components=1", "-C", directory], check=True)
    return directory


@pytest.fixture(scope="module")
def unpacked(archive, tmp_path_factory):
    return unpack(archive, tmp_path_factory.mktemp("archive") / "any directory")


def test_every_file_has_its_checksum(release):
    checked = subprocess.check_output(["sha256sum", "--check", "--strict", "SHA256SUMS"], cwd=release, text=True)
    assert checked.splitlines() == [f"{path.name}: OK" for path in sorted(release.glob("queen-*"))]


def test_the_pages_lead_only_to_what_the_archive_has(unpacked):
    assert "scripts/" not in (unpacked / "README.md").read_text()
    assert "install.md#from-the-archive" in (unpacked / "examples/README.md").read_text()
    pages = set(unpacked.rglob("*.md")) - set(unpacked.glob("licenses/**/*.md"))
    assert [
        (page, link)
        for page in pages
        for link in re.findall(r"\]\(([\w./-]+)[)#]", page.read_text())
        if not (page.parent / link).exists()
    ] == []


def test_the_programs_need_only_glibc_from_the_system(unpacked):
    for program in ("queen", "queenctl", "queenctl-full"):
        for line in subprocess.check_output(["ldd", unpacked / "bin" / program], text=True).splitlines():
            assert f"=> {unpacked}/" in line or GLIBC.search(line), line


def test_binaries_are_stripped_and_do_not_name_the_build_directory(unpacked):
    for path in [*unpacked.glob("bin/*"), *unpacked.glob("lib/*")]:
        assert bytes((ROOT / ".toolchain").resolve()) not in path.read_bytes(), path
        assert ".symtab" not in subprocess.check_output(["readelf", "--section-headers", path], text=True), path


def test_every_component_is_listed_and_comes_with_a_licence_text(unpacked, release):
    rows = re.findall(r"^\| (\S+) \| (\d\S*) \|", (unpacked / "licenses/README.md").read_text(), re.M)
    assert {"libarrow", "aws-sdk-cpp", "openssl", "lmdb", "raft", "apache-avro", "svelte", "swagger-ui-dist"} <= {
        name for name, _ in rows
    }
    assert [name for name, version in rows if not any((unpacked / "licenses" / f"{name}-{version}").rglob("*"))] == []
    in_archive, in_image = (
        {(entry["name"], entry["version"]) for entry in json.loads(path.read_text())["components"]}
        for path in sorted(release.glob("*.cdx.json"))
    )
    assert in_archive == set(rows)
    assert {name.replace("aarch64", "64") for name, _ in in_image ^ in_archive} == {
        "ca-certificates",
        "sysroot_linux-64",
    }


@pytest.mark.on_disk
def test_the_archive_alone_makes_a_lake(unpacked, make_broker, work):
    node = make_broker(QUEEN_LAKE_DIR=str(work / "lake"), PATH="", LD_LIBRARY_PATH="")
    node.binary = unpacked / "bin/queen"
    assert_each_record_is_read_once_after_a_kill(node, ["orders"])


def test_the_archive_alone_runs_a_connector_and_has_the_licence_of_libpq(unpacked, make_broker):
    """libpq is linked statically, so no file in lib/ shows that the archive contains it."""
    node = make_broker(PATH="", LD_LIBRARY_PATH="")
    node.binary = unpacked / "bin/queen"
    with contextlib.closing(Postgres()) as server:
        server.start().sql("CREATE TABLE orders (id int PRIMARY KEY); INSERT INTO orders VALUES (1)")
        source = Source(node.start(), server.database()).start(table("orders"))
        server.sql("INSERT INTO orders VALUES (2)")

        assert [(event["op"], event["key"]["id"]) for event in source.all_events("orders")] == [("r", 1), ("c", 2)]
    assert any(unpacked.glob("licenses/libpq-*/COPYRIGHT"))


class ChrootedBroker(Broker):
    """Runs as an unprivileged user in `root`, with nothing but its settings in the environment."""

    def __init__(self, root: pathlib.Path, **settings: str):
        super().__init__(root / "data", **settings)
        self.root = root
        self.directory.mkdir()
        shutil.chown(self.directory, 65534, 65534)

    def command(self, *words: str) -> list:
        # The loader reads /proc/self/exe to find the libraries beside the program.
        script = 'mount -t proc proc "$0/proc" && exec chroot --userspec=65534:65534 "$0" env -i "$@"'
        return ["unshare", "--mount", "sh", "-c", script, self.root, *words]

    def spawn(self) -> ChrootedBroker:
        settings = {
            "PORT": self.port,
            "QUEEN_BIND_ADDR": "127.0.0.1",
            "QUEEN_RAFT_DIR": "/data",
            "QUEEN_RAFT_DISK_HIGH_PCT": 100,
            **self.settings,
        }
        with self.log_path.open("ab") as log:
            self.process = subprocess.Popen(
                self.command(*(f"{name}={value}" for name, value in settings.items()), "/srv/queen/bin/queen"),
                stdout=log,
                stderr=log,
            )
        return self

    def queenctl(self, *arguments: str, **options) -> str:
        return subprocess.check_output(
            self.command("/srv/queen/bin/queenctl", "--server", self.url(""), *arguments), text=True, **options
        )


@pytest.mark.on_disk
def test_the_archive_runs_in_a_bare_debian_root(archive, bucket, debian_root):
    root = debian_root
    unpack(archive, root / "srv/queen")
    # queenctl must find this authority in the system's bundle, without being told.
    pair = Authority(root / "etc/queen").issue()
    with (root / "etc/ssl/certs/ca-certificates.crt").open("a") as bundle:
        bundle.write(pair.ca_file.read_text())
    settings = bucket.settings("orders", QUEEN_S3_FORMAT="parquet", QUEEN_S3_TABLE="iceberg", **FAST)
    node = ChrootedBroker(root, **settings)
    try:
        node.start()
        node.queenctl("push", "orders", input='{"total": 42.00}\n')
        wait_committed(node, "orders", 1)
        assert PyIceberg(node.url(""), settings).rows("orders", ["payload"]) == [('{"total": 42.00}',)]
        assert "<title>" in node.get("/").text
        node.kill9()

        node.with_tls(pair).settings.update({name: path.removeprefix(str(root)) for name, path in pair.env.items()})
        wait_until(node.spawn().is_ready, explain=node.log_tail)
        assert json.loads(node.queenctl("pop", "orders"))["data"] == {"total": 42}
        assert node.terminate() == 0
    finally:
        node.close()
