"""The files of deploy/monitoring: checked by promtool, compared with the documentation, and run
in a real Prometheus."""

import contextlib
import json
import re
import shutil
import subprocess

import pytest
import requests
import yaml

import test_streams as streams
import test_timers as timers
from cluster import Cluster
from harness import ROOT, new_session
from iceberg_readers import ICEBERG
from latest_status import turn_on_latest
from ports import free_port
from queue_ops import push_numbered
from requirements import require
from test_metrics import items
from tokens import HMAC_SETTINGS, bearer, token
from waiting import wait_until

FILES = ROOT / "deploy/monitoring"
ALERTS = {
    rule["alert"]: rule
    for group in yaml.safe_load((FILES / "alerts.yml").read_text())["groups"]
    for rule in group["rules"]
}
# Existing dashboards of Queen MQ use these names, or they follow such a name. promtool prefers seconds.
NOT_IN_BASE_UNITS = {
    "queen_event_loop_lag_avg_milliseconds",
    "queen_queue_pop_lag_milliseconds",
    "queen_clock_lead_milliseconds",
}


def promtool(*arguments: str, **options) -> subprocess.CompletedProcess:
    require(shutil.which("promtool"), "promtool; install it, or run scripts/setup test as root on Debian")
    return subprocess.run(
        ["promtool", *arguments], cwd=FILES, text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, **options
    )


def metric_names(text: str) -> set[str]:
    return set(re.findall(r"\bqueen_[a-z0-9_]+", text))


def documented_metrics() -> set[str]:
    return metric_names(
        "".join((ROOT / "docs" / page).read_text() for page in ("operations/monitoring.md", "reference/proxy.md"))
    )


def test_every_alert_is_tested_firing_and_not_firing():
    result = promtool("test", "rules", "alerts_test.yml")
    assert result.returncode == 0, result.stdout
    tests = yaml.safe_load((FILES / "alerts_test.yml").read_text())["tests"]
    quiet = {case["alertname"] for test in tests for case in test["alert_rule_test"] if not case["exp_alerts"]}
    firing = {
        re.search(r'alertname="(\w+)"', case["expr"])[1]
        for test in tests
        for case in test["promql_expr_test"]
        if case["exp_samples"]
    }
    assert quiet == firing == set(ALERTS)


def test_every_alert_has_its_runbook_entry():
    entries = dict(
        re.findall(r"^### (\w+)\n(.*?)(?=^#|\Z)", (ROOT / "docs/operations/runbook.md").read_text(), re.M | re.S)
    )
    assert set(entries) == set(ALERTS)
    for name, rule in ALERTS.items():
        assert rule["annotations"]["runbook"] == f"docs/operations/runbook.md#{name.lower()}"
        assert all(part in entries[name] for part in ("**Meaning.**", "**Check**", "**Action.**")), name


def test_the_documentation_lists_exactly_the_metrics_of_the_source():
    sources = [
        path
        for module in (
            "app",
            "ops",
            "lake_history",
            "sink_runtime",
            "proxy",
            "kafka",
            "placement",
            "postgres",
            "webhook",
        )
        for path in ROOT.glob(f"src/*/{module}/**/*.cc")
        if "tests" not in path.parts[-2:]
    ]
    declared = {
        name
        for path in sources
        if "MetricsPage" in (text := path.read_text())
        for name in re.findall(r'"(queen_\w+)",', text)
    }
    assert declared == documented_metrics()
    assert metric_names((ROOT / "docs/operations/runbook.md").read_text()) <= declared


class Prometheus:
    """Runs the sample configuration with the addresses of `nodes`, a token and short intervals."""

    def __init__(self, directory, nodes):
        config = yaml.safe_load((FILES / "prometheus.yml").read_text())
        config["global"] = {"scrape_interval": "1s", "evaluation_interval": "1s"}
        (job,) = config["scrape_configs"]
        job["authorization"]["credentials_file"] = str(directory / "queen.token")
        job["static_configs"][0]["targets"] = [node.http_address for node in nodes]
        (directory / "queen.token").write_text(token(role="read-only"))
        (directory / "prometheus.yml").write_text(yaml.safe_dump(config))
        shutil.copy(FILES / "alerts.yml", directory)
        self.address, self.session = f"127.0.0.1:{free_port()}", new_session()
        with open(directory / "prometheus.log", "wb") as log:
            self.process = subprocess.Popen(
                ["prometheus", f"--web.listen-address={self.address}"], cwd=directory, stdout=log, stderr=log
            )

    def close(self) -> None:
        self.process.kill()
        self.process.wait()

    def is_ready(self) -> bool:
        assert self.process.poll() is None, "Prometheus has exited"
        with contextlib.suppress(requests.ConnectionError):
            return self.session.get(f"http://{self.address}/-/ready", timeout=60).ok
        return False

    def api(self, path: str, **params) -> dict:
        response = self.session.get(f"http://{self.address}/api/v1/{path}", params=params, timeout=60)
        assert response.ok, (params, response.text)
        return response.json()["data"]

    def values(self, query: str) -> list[float]:
        return [float(row["value"][1]) for row in self.api("query", query=query)["result"] if row["value"][1] != "NaN"]


def dashboard_queries() -> list[str]:
    dashboard = json.loads((FILES / "grafana-dashboard.json").read_text())
    queries = [target["expr"] for panel in dashboard["panels"] for target in panel.get("targets", [])]
    for variable in dashboard["templating"]["list"]:
        if match := re.fullmatch(r"label_values\((.*), (\w+)\)", variable["query"]):
            queries.append(f'{match[1][:-1]}, {match[2]}!=""}}')
    return [
        query.replace("$cluster", "production").replace("$instance", ".*").replace("$__rate_interval", "1m")
        for query in queries
    ]


def alert_selectors() -> set[str]:
    """The series that the alerts read. Only a failing bucket has series with the codes of errors. Those of placement
    are read in cluster/test_placement_balance.py, and those of connectors in postgres/test_meets.py."""
    selectors = {
        selector
        for rule in ALERTS.values()
        for selector in re.findall(r"\b(?:queen_\w+|up)\b(?:\{.*?\})?", rule["expr"])
    }
    elsewhere = ("queen_placement_", "queen_pg_")
    return {re.sub(r"\{code=~.*", '{code!=""}', each) for each in selectors if not each.startswith(elsewhere)}


def use_every_feature(node) -> None:
    """Leaves a lag of 3 in `orders`, 2 dead letters, a held message, a timer, stream state and an ephemeral message."""
    options = {"onExhausted": "hold", "retryLimit": 0, "maxSize": 10}
    wait_until(lambda: node.post("/api/v1/configure", {"queue": "ledger", "options": options}).ok, interval=0.1)
    node.push(items("ledger", 1))
    node.ack_all(node.pop("ledger", consumerGroup="g", subscriptionMode="all"), "g", "failed")
    node.push(items("orders", 5))
    node.ack_all(node.pop("orders", consumerGroup="g", subscriptionMode="all", batch=2), "g", "dlq")
    timers.call(node, timers.schedule_op("far"))
    query = streams.query_of(node)
    push_numbered(node, "in", 1)
    partition, lease, _ = streams.take(node)
    streams.committed(node, query, partition, state_ops=[streams.upsert("a", 1)], ack=streams.ack_leg(lease, 1))
    assert wait_until(
        lambda: node.post("/api/v1/ephemeral/push", {"queue": "e", "messages": [{"payload": 1}]}).ok, interval=0.1
    )


@pytest.mark.full
def test_every_query_has_data_in_a_real_prometheus(work, bucket):
    # Nothing serves the keys, so that /health has a warning.
    security = {
        **HMAC_SETTINGS,
        "JWT_ALGORITHM": "auto",
        "JWT_JWKS_URL": f"http://127.0.0.1:{free_port()}/keys",
        "QUEEN_RAFT_TOKEN": "0123456789abcdef" * 2,
    }
    lake = {**ICEBERG, "QUEEN_S3_MAINTENANCE": "true", "QUEEN_S3_MAX_WINDOW_MS": "1000"}
    with contextlib.ExitStack() as stack:
        cluster = Cluster(
            work / "cluster", METRICS_FLUSH_MS="1000", **security, **bucket.settings("orders,load", **lake)
        )
        stack.callback(cluster.close)
        prometheus = Prometheus(work, cluster)
        stack.callback(prometheus.close)
        cluster.start()
        for node in cluster:
            assert node.get("/metrics/prometheus").status_code == 401
            node.session.headers.update(bearer(token(role="admin")))
        use_every_feature(cluster.followers()[0])
        turn_on_latest(cluster.leader(), "orders", "partition")
        wait_until(prometheus.is_ready, interval=0.1)

        missing = {*dashboard_queries(), *alert_selectors()}
        assert len(missing) > 60

        def without_data() -> set[str]:
            cluster[1].post("/api/v1/push", {"items": [{"queue": "load", "payload": 1}]})
            missing.difference_update([query for query in missing if prometheus.values(query)])
            return missing

        wait_until(without_data, lambda queries: not queries, seconds=120, interval=0.5)
        for total, expected in (
            ("queen_consumer_group_lag_messages", 4),
            ("queen_dlq_depth_by_queue", 2),
            ("queen_timers_pending", 1),
            ("queen_ephemeral_queue_messages", 1),
            ('queen_s3_records_written_total{queue="orders"}', 5),
        ):
            wait_until(lambda: prometheus.values(f"sum({total})"), lambda values: values == [expected], interval=0.2)

        def rule_health() -> dict[str, str]:
            return {
                rule["name"]: rule["health"] for group in prometheus.api("rules")["groups"] for rule in group["rules"]
            }

        wait_until(rule_health, lambda health: health == dict.fromkeys(ALERTS, "ok"), interval=0.2)

        for node in cluster:
            page = node.get("/metrics/prometheus").text
            assert set(re.findall(r"^# TYPE (\w+)", page, re.M)) <= documented_metrics()
            problems = promtool("check", "metrics", input=page).stdout.splitlines()
            assert [
                line for line in problems if line.split()[0] not in NOT_IN_BASE_UNITS or "use base unit" not in line
            ] == []

        victim = cluster.followers()[0]
        victim.kill9()
        for alert in (
            f'alertname="QueenNodeDown", instance="{victim.http_address}"',
            f'alertname="QueenMemberUnreachable", node="{victim.id}"',
        ):
            wait_until(lambda: prometheus.values(f"ALERTS{{{alert}}}"), lambda values: values == [1], interval=0.2)
