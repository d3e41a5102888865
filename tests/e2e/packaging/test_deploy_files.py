"""The files of deploy/. Their own tools check them here; test_image.py and test_systemd_unit.py start them."""

import base64
import json
import os
import re
import shlex
import shutil

import jwt
import kubernetes_validate
import pytest
import yaml

from certificates import Authority
from deployment import ALL_FEATURES, CHART, DEPLOY, GUIDE, TOKEN, only, push_orders, rendered, run
from harness import BINARY, QUEENCTL, ROOT, Broker
from kafka_support import Kafka, bootstrap_of
from ports import free_port
from requirements import require
from tokens import call, verdict
from waiting import wait_until


@pytest.fixture
def start_nodes(work):
    """Starts a node for each {host name: settings}. Only addresses and the data directory are replaced."""
    nodes: list[Broker] = []

    def start(hosts: dict[str, dict[str, str]], pair) -> list[Broker]:
        addresses = {f"{host}:{port}": free_port() for host in hosts for port in (6632, 7400)}
        for number, (host, settings) in enumerate(hosts.items()):
            peers = re.sub(
                r"[\w.-]+:\d+", lambda address: f"127.0.0.1:{addresses[address[0]]}", settings["QUEEN_RAFT_PEERS"]
            )
            kept = {
                name: value
                for name, value in settings.items()
                if name not in ("PORT", "QUEEN_BIND_ADDR", "QUEEN_RAFT_DIR")
            }
            node = Broker(
                work / f"node{number}",
                **{
                    **kept,
                    "QUEEN_RAFT_PEERS": peers,
                    "QUEEN_KAFKA_PORT": str(free_port()),
                    "QUEEN_RAFT_LISTEN": f"127.0.0.1:{addresses[f'{host}:7400']}",
                },
            )
            node.port = addresses[f"{host}:6632"]
            nodes.append(node.with_tls(pair).spawn())
        for node in nodes:
            wait_until(node.is_ready, explain=node.log_tail)
            assert not re.findall(r"WARN\W.*\bsetting\b.*", node.log()), "a setting is unknown or was changed"
        return nodes

    yield start
    for node in nodes:
        node.close()


@pytest.mark.parametrize("values", [{"existingSecret": "queen"}, ALL_FEATURES], ids=["default", "all features"])
def test_the_chart_renders_valid_kubernetes_objects(values):
    for document in rendered(values):
        if document["kind"] != "PodMonitor":  # a custom resource, whose schema is not part of Kubernetes
            kubernetes_validate.validate(document, "1.33", strict=True)


def test_the_chart_passes_helm_lint():
    done = run("helm", "lint", "--strict", CHART, "--set", "existingSecret=queen")
    assert done.returncode == 0, done.stdout


@pytest.mark.parametrize(
    "values, error",
    [
        ({}, "set existingSecret"),
        ({"existingSecret": "queen", "replica": 5}, "replica"),
        ({"existingSecret": "queen", "replicas": 2}, "use 1, or 3 or more"),
        ({"existingSecret": "queen", "settings": {"QUEEN_S3_MEMORY_MB": 1000000}}, "QUEEN_S3_MEMORY_MB"),
        (
            {"existingSecret": "queen", "placement": {"enabled": True, "replicasPerGroup": 5}},
            "at least placement.replicasPerGroup",
        ),
        ({"existingSecret": "queen", "settings": {"PORT": "80"}}, "settings.PORT is set by the chart"),
        ({"existingSecret": "queen", "networkPolicy": {"client": []}}, "client"),
        (
            {
                "existingSecret": "queen",
                "proxy": {"enabled": True},
                "podMonitor": {"enabled": True, "tokenSecret": "metrics"},
            },
            "list Prometheus",
        ),
        ({**ALL_FEATURES, "podMonitor": {"enabled": True}}, "set podMonitor.tokenSecret"),
        ({"existingSecret": "queen", "proxy": {"enabled": True}, "kafka": {"enabled": True}}, "closes port 9092"),
    ],
)
def test_the_chart_rejects_bad_values(values, error):
    done = run("helm", "template", "queen", CHART, "--values", "-", input=json.dumps(values))
    assert done.returncode != 0
    assert error in done.stderr


@pytest.mark.parametrize(
    "values, ports, switches",
    [
        ({}, [6632], ["true", None]),
        ({"proxy": {"enabled": True}}, [6711], ["true", "true"]),
        ({**ALL_FEATURES, "settings": {"QUEEN_PROXY_ENFORCE": "false"}}, [6632, 9092, 6711], ["true", "false"]),
    ],
)
def test_the_proxy_closes_the_broker_port_and_enforces_plans(values, ports, switches):
    documents = rendered({"existingSecret": "queen", **values})
    assert [
        port["port"] for rule in only(documents, "NetworkPolicy")["spec"]["ingress"] for port in rule.get("ports", [])
    ] == ports
    [container] = only(documents, "StatefulSet")["spec"]["template"]["spec"]["containers"]
    settings = {variable["name"]: variable.get("value") for variable in container["env"]}
    assert [settings.get(name) for name in ("JWT_ENABLED", "QUEEN_PROXY_ENFORCE")] == switches


def test_the_pods_listen_on_every_interface():
    [container] = only(rendered({"existingSecret": "queen"}), "StatefulSet")["spec"]["template"]["spec"]["containers"]
    settings = {variable["name"]: variable.get("value") for variable in container["env"]}
    assert settings["QUEEN_BIND_ADDR"] == "0.0.0.0"
    assert settings["QUEEN_RAFT_LISTEN"] == "0.0.0.0:7400"


def test_prometheus_scrapes_with_the_token_of_the_secret():
    [endpoint] = only(rendered(ALL_FEATURES), "PodMonitor")["spec"]["podMetricsEndpoints"]
    assert endpoint["authorization"] == {"credentials": {"name": "metrics", "key": "token"}}


def test_a_node_accepts_the_placement_of_the_chart_even_without_a_zone():
    stateful_set = only(
        rendered({"existingSecret": "queen", "replicas": 6, "placement": {"enabled": True}}), "StatefulSet"
    )
    kubernetes_validate.validate(stateful_set, "1.33", strict=True)
    settings = {
        variable["name"]: variable.get("value", "")
        for variable in stateful_set["spec"]["template"]["spec"]["containers"][0]["env"]
    }
    assert [settings[f"QUEEN_RAFT_{name}"] for name in ("REPLICAS", "GROUPS", "ZONE")] == ["3", "12", ""]
    done = run(
        BINARY,
        "--check-config",
        env={**settings, "HOSTNAME": "queen-5", "QUEEN_RAFT_TOKEN": TOKEN, "JWT_SECRET": TOKEN},
    )
    assert done.returncode == 0, done.stderr


def test_nodes_with_the_settings_of_the_chart_form_a_cluster(start_nodes, work):
    stateful_set = only(rendered(ALL_FEATURES), "StatefulSet")["spec"]
    [container] = stateful_set["template"]["spec"]["containers"]
    pair = Authority(work / "ca").issue()
    mounts = {mount["mountPath"] for mount in container["volumeMounts"]}
    files = {"tls.crt": pair.cert, "tls.key": pair.key, "ca.crt": pair.ca_file}
    settings = {variable["name"]: variable["value"] for variable in container["env"] if "value" in variable}
    for name, value in settings.items():
        if value.startswith("/"):
            assert os.path.dirname(value) in mounts, name
            settings[name] = str(files.get(os.path.basename(value), value))
    pods = [f"queen-{ordinal}" for ordinal in range(stateful_set["replicas"])]
    nodes = start_nodes(
        {
            f"{pod}.{stateful_set['serviceName']}.default.svc": {
                **settings,
                "HOSTNAME": pod,
                "QUEEN_RAFT_TOKEN": TOKEN,
                "JWT_SECRET": TOKEN,
                "QUEEN_PROXY_PORT": "0",
            }
            for pod in pods
        },
        pair,
    )

    assert nodes[0].get("/api/v1/resources/queues").status_code == 401
    for node in nodes:
        node.session.headers["Authorization"] = "Bearer " + jwt.encode({"sub": "operator", "role": "admin"}, TOKEN)
    push_orders(nodes[0])
    assert len(nodes[2].fetch_all("orders", "p")) == 3
    assert nodes[1].get("/api/v1/system/raft/membership").json()["membership"]["voters"] == [1, 2, 3]
    kafka = Kafka(
        bootstrap_of(*nodes),
        options={
            "security.protocol": "SASL_SSL",
            "ssl.ca.location": str(pair.ca_file),
            "sasl.mechanism": "PLAIN",
            "sasl.username": "operator",
            "sasl.password": nodes[0].session.headers["Authorization"].removeprefix("Bearer "),
        },
    )
    assert kafka.produce("clicks", [{"value": "1"}]) == [0]


def notes_with(*settings: str) -> str:
    values = [word for one in settings for word in ("--set-string", f"settings.{one}")]
    done = run("helm", "install", "queen", CHART, "--dry-run=client", "--set", "existingSecret=queen", *values)
    assert done.returncode == 0, done.stderr
    return done.stdout.partition("NOTES:")[2]


def test_the_notes_of_the_chart_warn_only_if_authentication_is_turned_off():
    assert "can read and delete all data" in notes_with("JWT_ENABLED=false")
    assert "can read and delete all data" not in notes_with()


def test_the_chart_is_closed_by_default_and_its_notes_give_a_token(make_broker):
    documents = rendered({"existingSecret": "queen"})
    [container] = only(documents, "StatefulSet")["spec"]["template"]["spec"]["containers"]
    secret = only(documents, "Secret")
    assert [source["secretRef"]["name"] for source in container["envFrom"]] == [secret["metadata"]["name"], "queen"]
    assert secret["data"] != only(rendered({"existingSecret": "queen"}), "Secret")["data"]

    settings = {name: base64.b64decode(value).decode() for name, value in secret["data"].items()}
    settings |= {one["name"]: one["value"] for one in container["env"] if one["name"].startswith("JWT_")}
    node = make_broker(**settings).start()
    assert verdict(node, None) == "Authentication required"

    minted = run(QUEENCTL, *shlex.split(re.search(r"exec queen-0 -- queenctl (.*)", notes_with())[1]), env=settings)
    assert minted.returncode == 0, minted.stderr
    assert call(node, minted.stdout.strip(), path="/api/v1/system/settings").ok


@pytest.mark.parametrize(
    "settings", [{"JWT_ENABLED": "false"}, {"JWT_ALGORITHM": "auto", "JWT_JWKS_URL": "https://keys.example/"}]
)
def test_the_chart_generates_no_secret_that_the_values_do_not_need(settings):
    documents = rendered({"existingSecret": "queen", "settings": settings})
    [container] = only(documents, "StatefulSet")["spec"]["template"]["spec"]["containers"]
    assert "Secret" not in [document["kind"] for document in documents]
    assert container["envFrom"] == [{"secretRef": {"name": "queen"}}]


def test_the_restore_steps_match_the_chart():
    guide = GUIDE.read_text()
    stateful_set = only(rendered({"existingSecret": "queen"}), "StatefulSet")["spec"]
    pod = stateful_set["template"]["spec"]
    settings = {variable["name"]: variable.get("value") for variable in pod["containers"][0]["env"]}
    assert set(re.findall(r"[\w.-]+\.svc:\d+", guide)) == set(re.findall(r"[\w.-]+:\d+", settings["QUEEN_RAFT_PEERS"]))
    assert set(re.findall(r"restore - (\S+)", guide)) == {settings["QUEEN_RAFT_DIR"]}
    claim, restorer = yaml.safe_load_all(re.search(r"<<'END'\n(.*?)\nEND", guide, re.DOTALL)[1])
    for document in (claim, restorer):
        kubernetes_validate.validate(document, "1.33", strict=True)
    assert claim["metadata"]["name"] == stateful_set["volumeClaimTemplates"][0]["metadata"]["name"] + "-queen-0"
    assert settings["QUEEN_RAFT_DIR"] in restorer["spec"]["containers"][0]["command"]
    assert restorer["spec"]["securityContext"].items() <= pod["securityContext"].items()


def test_the_compose_file_has_no_default_secrets():
    done = run(
        "docker-compose",
        "--file",
        DEPLOY / "docker/compose.yaml",
        "--env-file",
        os.devnull,
        "config",
        env={"PATH": os.environ["PATH"]},
    )
    assert done.returncode != 0
    assert "openssl rand" in done.stderr


@pytest.mark.full
def test_actionlint_accepts_the_workflows():
    require(shutil.which("actionlint"), "actionlint (scripts/setup full)")
    done = run("actionlint", *ROOT.glob(".github/workflows/*"))
    assert done.returncode == 0, done.stdout + done.stderr


def test_the_files_name_the_version_of_the_programs():
    version = run(QUEENCTL, "--version").stdout.split()[-1]
    assert yaml.safe_load((CHART / "Chart.yaml").read_text())["appVersion"] == version
    for path in (DEPLOY / "docker/compose.yaml", GUIDE):
        assert set(re.findall(r"queen[:-](\d+\.\d+\.\d+)", path.read_text())) == {version}, path


def test_systemd_accepts_the_unit(work):
    require(shutil.which("systemd-analyze"), "systemd-analyze")
    unit = work / "queen.service"
    unit.write_text((DEPLOY / "systemd/queen.service").read_text().replace("/opt/queen/bin/queen", str(BINARY)))
    done = run("systemd-analyze", "verify", "--man=no", unit)
    assert done.returncode == 0, done.stderr
    assert "queen.service" not in done.stderr, done.stderr


def test_systemd_does_not_restart_a_node_that_refuses_to_start(work):
    refused = run(BINARY, env={"QUEEN_RAFT_DIR": str(work / "data"), "QUEEN_RAFT_REPLICATOR": "unknown"}, timeout=60)
    assert f"\nRestartPreventExitStatus={refused.returncode}\n" in (DEPLOY / "systemd/queen.service").read_text()
