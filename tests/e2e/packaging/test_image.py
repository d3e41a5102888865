"""Runs the image with Podman: alone and under Docker Compose by the commands of docs/operations/install.md, and
as the chart's pods."""

import base64
import json
import os
import shutil
import subprocess

import jwt
import pytest
import yaml

import lake_query
from certificates import Authority
from deployment import (
    ALL_FEATURES,
    DEPLOY,
    TOKEN,
    DeployedNode,
    count_orders,
    documented,
    only,
    push_orders,
    rendered,
    run_script,
)
from iceberg_readers import wait_committed
from kafka_support import Kafka
from requirements import require
from waiting import wait_until

pytestmark = [pytest.mark.full, pytest.mark.xdist_group("release")]

# These also work on a host that has no systemd, has both versions of cgroups (which crun rejects), or may
# not raise its limits.
CONTAINERS_CONF = """
[containers]
default_ulimits = ["nofile=4096:4096", "nproc=4096:4096"]
env = ["QUEEN_RAFT_DISK_HIGH_PCT=100"]
http_proxy = false
log_driver = "k8s-file"
[engine]
cgroup_manager = "cgroupfs"
events_logger = "file"
exit_command_delay = 10
lock_type = "file"
runtime = "runc"
tmp_dir = "{work}/libpod"
[network]
network_backend = "netavark"
network_config_dir = "{work}/networks"
"""
STORAGE_CONF = """
[storage]
driver = "overlay"
graphroot = "{work}/storage"
runroot = "{work}/run"
"""
DOCKER = 'docker() { if [[ $1 == compose ]]; then docker-compose "${@:2}"; else podman "$@"; fi; }\n'


class Podman:
    """An engine whose images, containers and volumes are all in `work`."""

    def __init__(self, work):
        self.work = work
        (work / "containers.conf").write_text(CONTAINERS_CONF.format(work=work))
        (work / "storage.conf").write_text(STORAGE_CONF.format(work=work))
        self.environment = {
            "PATH": os.environ["PATH"],
            "HOME": work,
            "DOCKER_HOST": f"unix://{work}/socket",
            "CONTAINERS_CONF": work / "containers.conf",
            "CONTAINERS_STORAGE_CONF": work / "storage.conf",
        }

    def shell(self, script: str, directory: str = ".") -> str:
        return run_script(DOCKER + script, cwd=self.work / directory, env=self.environment)

    def node(self, container: str, port: int, ca_file=None) -> DeployedNode:
        return DeployedNode(port, lambda: self.shell(f"podman logs {container} 2>&1"), ca_file).wait_ready()


@pytest.fixture
def podman(private_network, release, work):
    require(
        shutil.which("podman") and shutil.which("runc"), "Podman and runc, which scripts/setup full installs as root"
    )
    [image] = release.glob("*.image.tar")
    (work / image.name).symlink_to(image)
    engine = Podman(work)
    with subprocess.Popen(
        ["podman", "system", "service", "--time=0", engine.environment["DOCKER_HOST"]], env=engine.environment
    ) as service:
        try:
            wait_until((work / "socket").exists)
            yield engine
        finally:
            service.terminate()
            engine.shell("podman pod rm --all --force --time 0; podman rm --all --force --time 0")
    subprocess.run(["umount", "--quiet", "--lazy", work / "storage/overlay"])


def voters_of(node: DeployedNode) -> list[int]:
    return node.get("/api/v1/system/raft/membership").json()["membership"]["voters"]


def test_queenctl_follows_the_port_and_a_volume_of_root_names_the_user(podman):
    podman.shell(documented("docker load").replace("--detach", "--detach --env PORT=7001"))
    assert "uid 10001" in podman.shell(
        "mkdir of-root; ! docker run --rm -v $PWD/of-root:/var/lib/queen queen:0.3.0 2>&1"
    )


def test_a_container_stops_on_sigterm_and_leaves_its_data_in_the_volume(podman):
    start = documented("docker load")
    podman.shell(start)
    node = podman.node("queen", 6632)
    assert podman.shell("stat --format=%u /proc/$(podman inspect --format '{{.State.Pid}}' queen)") == "10001"
    assert "<title>" in node.get("/").text
    push_orders(node)
    podman.shell("docker exec queen queenctl backup - > queen.tar")
    push_orders(node)

    assert podman.shell("docker kill --signal TERM queen > /dev/null; docker wait queen") == "0"
    podman.shell(f"docker rm queen; {start}")
    assert count_orders(node.wait_ready()) == 6

    podman.shell(documented("queen-restored"))
    podman.shell("docker rm --force queen;" + start.replace("-v queen:", "-v queen-restored:"))
    assert count_orders(node.wait_ready()) == 3


def test_the_file_is_also_an_archive_in_the_format_of_docker(podman):
    assert podman.shell("podman pull docker-archive:$(ls *.image.tar)") == podman.shell(
        "podman pull oci-archive:$(ls *.image.tar)"
    )


def import_minio(podman: Podman) -> None:
    """Makes the image that the Compose file names from the toolchain's MinIO, so that the test needs no registry."""
    name = yaml.safe_load((DEPLOY / "docker/compose.yaml").read_text())["services"]["minio"]["image"]
    assert name.split(":")[1] in podman.shell("minio --version")
    podman.shell(f"""tar --create --dereference /bin/sh /bin/mkdir \
                     $(ldd /bin/sh /bin/mkdir | grep -o '/[^ ]*lib[^ ]*' | sort -u) \
                     -C "$(dirname "$(which minio)")/.." bin/minio | podman import --change ENV=PATH=/bin - {name}""")


def test_compose_runs_a_cluster_with_kafka_and_a_lake_and_restores_it(podman, work):
    def shell(script: str) -> str:
        return podman.shell(script, "deploy/docker")

    def ready_nodes() -> list[DeployedNode]:
        return [podman.node(f"queen-queen-{number}-1", 6631 + number) for number in (1, 2, 3)]

    shutil.copytree(DEPLOY, work / "deploy")
    import_minio(podman)
    podman.shell("podman load --input *.image.tar;" + documented("cd deploy/docker"))
    nodes = ready_nodes()
    shell("podman healthcheck run queen-queen-1-1")
    push_orders(nodes[0])
    assert Kafka("127.0.0.1:9093").produce("clicks", [{"value": '{"page":1}'}]) == [0]
    wait_committed(nodes[1], "clicks", 1)
    settings = json.loads(shell("docker compose config --format json"))["services"]["queen-1"]["environment"]
    with lake_query.attach(nodes[2].url(""), {**settings, "QUEEN_S3_ENDPOINT": "http://127.0.0.1:9000"}) as lake:
        assert lake.sql("SELECT payload FROM lake.queen.clicks").fetchall() == [('{"page":1}',)]

    # The new container has another IP address, so its peers must resolve its name again.
    shell("docker compose up --detach --no-deps --force-recreate queen-3")
    push_orders(ready_nodes()[2])

    wait_committed(nodes[0], "orders", 6)
    shell("docker compose exec -T queen-1 queenctl backup - > queen.tar")
    shell(documented("docker compose down"))
    nodes = ready_nodes()
    assert voters_of(nodes[0]) == [1, 2, 3]
    assert [count_orders(node) for node in nodes] == [6, 6, 6]
    push_orders(nodes[1])
    wait_committed(nodes[2], "orders", 9)


def play_pod(podman: Podman, ordinal: int) -> None:
    """Does what the StatefulSet's controller and the headless Service would, and publishes the HTTP
    port as 6632 + ordinal."""
    stateful_set = only(rendered(ALL_FEATURES), "StatefulSet")["spec"]
    name, spec = f"queen-{ordinal}", stateful_set["template"]["spec"]
    for volume in spec["volumes"]:
        if secret := volume.pop("secret", None):  # Podman 4.3 crashes on these
            volume["hostPath"] = {"path": str(podman.work / "ca" / secret["secretName"])}
    spec["volumes"].append({"name": "data", "persistentVolumeClaim": {"claimName": f"data-{name}"}})
    [container] = spec["containers"]
    container["ports"] = [{"containerPort": 6632, "hostPort": 6632 + ordinal}]
    del container["startupProbe"], container["livenessProbe"]  # Podman would run nc in the container
    (podman.work / "pod.yaml").write_text(
        yaml.dump({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec})
    )
    podman.shell(f"podman kube play --network pods:alias={name}.{stateful_set['serviceName']}.default.svc pod.yaml")


def test_the_pods_of_the_chart_form_a_cluster_that_a_replaced_pod_rejoins(podman, work):
    def ready_node(ordinal: int) -> DeployedNode:
        node = podman.node(f"queen-{ordinal}-queen", 6632 + ordinal, authority.ca_file)
        assert node.get("/api/v1/resources/queues").status_code == 401
        node.session.headers["Authorization"] = "Bearer " + jwt.encode({"sub": "operator", "role": "admin"}, TOKEN)
        return node

    authority = Authority(work / "ca")
    for name in ALL_FEATURES["tls"].values():
        shutil.copy(authority.ca_file, authority.issue(name).cert.parent)
    (work / "secret.json").write_text(
        json.dumps(dict.fromkeys(("QUEEN_RAFT_TOKEN", "JWT_SECRET"), base64.b64encode(TOKEN.encode()).decode()))
    )
    podman.shell(
        "chmod -R a+rX ca; podman load --input *.image.tar; podman network create pods; "
        "podman secret create queen secret.json; podman secret create queen-jwt secret.json"
    )
    for ordinal in range(3):
        play_pod(podman, ordinal)
    nodes = [ready_node(ordinal) for ordinal in range(3)]
    assert voters_of(nodes[1]) == [1, 2, 3]
    push_orders(nodes[0])

    assert podman.shell("podman stop --time 90 queen-0-queen > /dev/null; podman wait queen-0-queen") == "0"
    podman.shell("podman pod rm --force queen-0")
    push_orders(ready_node(1))
    play_pod(podman, 0)
    assert count_orders(ready_node(0)) == 6
