"""Two tenants mirror a queue of the same name into their own buckets, from three nodes."""

import contextlib
import secrets

import pytest

import s3_server
from campaign.host import Host, build_library
from campaign.runner import wait_for_lake
from harness import Bucket
from lake_check import check_lake
from ledger import Ledger
from proxy import start_proxies
from tenant_sinks import NODE_SETTINGS, OTHER_KEY, sink_body, sink_of, wait_no_sink, wait_sink
from waiting import wait_until


def call(proxy, method: str, path: str, body=None) -> dict:
    """Repeats a call of the control plane, which fails during an election."""
    return wait_until(
        lambda: proxy.cp(method, path, body), lambda response: response.status_code == 200, interval=0.1
    ).json()


class Mirrored:
    """A tenant, its bucket, and the ledger of its queue."""

    def __init__(self, proxy, slug: str, bucket: Bucket):
        self.slug, self.bucket, self.ledger = slug, bucket, Ledger("q")
        self.client = proxy.provision(slug)
        self.ledger.session = self.client.session
        self.put_sink(proxy)

    def put_sink(self, proxy) -> None:
        call(proxy, "PUT", f"/clusters/{self.slug}/s3", sink_body(self.bucket))

    def push(self, proxy, count: int = 3) -> None:
        self.ledger.push(self.client.through(proxy), count)

    def check(self, cluster) -> None:
        wait_for_lake(self.bucket, len(self.ledger.names), cluster.log_tails)
        check_lake(self.bucket, {("q", "p"): self.ledger.names})
        assert all(f"/tenant={self.client.ids['broker_tenant_uuid']}/" in key for key in self.bucket.keys())


def change_secret(bucket: Bucket, directory) -> None:
    """Restarts the bucket's server with a new secret, so that the old one stops working."""
    bucket.close()
    info = bucket.server_info
    info["secretKey"] = secrets.token_hex(20)
    bucket.server.enter_context(s3_server.minio(bucket.name, int(info["endpoint"].rpartition(":")[2]), directory, info))
    bucket.client = s3_server.client("s3", info["endpoint"], info["accessKey"], info["secretKey"])


@pytest.mark.full
def test_each_record_reaches_the_bucket_of_its_tenant_once(make_cluster, bucket, work):
    cluster = make_cluster(**NODE_SETTINGS)
    proxies = dict(zip(cluster, start_proxies(cluster)))
    _, entry, third = cluster.roles()
    proxy = proxies[entry]
    with contextlib.closing(Bucket("acme-lake", directory=work / "minio")) as own_bucket:
        acme, globex = Mirrored(proxy, "acme", own_bucket), Mirrored(proxy, "globex", bucket)

        def push_and_check() -> None:
            acme.push(proxy, 2)
            globex.push(proxy, 3)
            acme.check(cluster)
            globex.check(cluster)

        push_and_check()
        for node in cluster:
            for slug in ("acme", "globex"):
                wait_sink(node, slug, lambda sink: sink["phase"] == "running")

        # The store revokes acme's secret. Only acme waits for the new one.
        change_secret(own_bucket, work / "minio")
        acme.push(proxy)
        globex.push(proxy)
        globex.check(cluster)
        acme.put_sink(proxy)
        acme.check(cluster)

        # A suspended tenant's sink stops on every node, and continues where it was.
        acme.push(proxy)
        call(proxy, "PUT", "/tenants/acme/status", {"status": "suspended"})
        for node in cluster:
            wait_no_sink(node, "acme")
        objects = own_bucket.objects()
        globex.push(proxy)
        globex.check(cluster)
        assert own_bucket.objects() == objects
        call(proxy, "PUT", "/tenants/acme/status", {"status": "active"})
        push_and_check()

        # A node with another key runs no queue. The others continue, also when the leader is killed.
        assert third.terminate() == 0
        third.start(QUEEN_ENCRYPTION_KEY=OTHER_KEY)
        for slug in ("acme", "globex"):
            assert "QUEEN_ENCRYPTION_KEY" in wait_sink(third, slug, lambda sink: sink["phase"] == "error")["error"]
        refused = wait_until(
            lambda: proxies[third].wait_ready().cp("PUT", "/clusters/acme/s3", sink_body(own_bucket)).json(),
            lambda body: body.get("code") != "unavailable",
        )
        assert refused.get("code") == "encryption_key_missing"
        push_and_check()
        assert "queue_owned" not in third.log().rpartition("sink_started")[2]
        leader = cluster.leader()
        survivor = next(node for node in cluster.others(leader) if node is not third)
        proxy = proxies[survivor]
        with (
            acme.ledger.pushing(acme.client.through(proxy), 0.1),
            globex.ledger.pushing(globex.client.through(proxy), 0.1),
        ):
            leader.kill9()
        push_and_check()
        leader.start()

        # A purge removes the sink and its state, and no object.
        objects = own_bucket.objects()
        call(proxy, "PUT", "/tenants/acme/status", {"status": "deleting"})
        wait_until(lambda: call(proxy, "POST", "/tenants/acme/purge")["done"])
        for node in cluster:
            wait_no_sink(node, "acme")
        wait_until(
            lambda: call(proxy, "POST", "/tenants/acme/purge")["done"] and proxy.cp("DELETE", "/tenants/acme").ok
        )
        assert objects.items() <= own_bucket.objects().items()
        acme.check(cluster)
        globex.push(proxy)
        globex.check(cluster)
        assert sink_of(survivor, "globex")["phase"] == "running"
        assert not any(own_bucket.server_info["secretKey"] in node.log() for node in cluster)


def test_a_queue_is_new_although_the_sink_was_defined_on_a_node_whose_clock_is_ahead(make_cluster, bucket):
    cluster = make_cluster(**NODE_SETTINGS)
    proxies = dict(zip(cluster, start_proxies(cluster)))
    node = cluster.followers()[0]
    node.terminate()
    host = Host(build_library(cluster.directory), node.directory)
    host.control.clock_offset_us = 300_000_000  # less than the skew that S3 accepts
    node.start(**host.environment)
    client = proxies[node].wait_ready().provision("acme")
    call(proxies[node], "PUT", "/clusters/acme/s3", sink_body(bucket, start="new"))
    client.push([{"queue": "q", "payload": n} for n in range(3)])  # the nodes look for new sinks only every 2 s
    wait_for_lake(bucket, 3, cluster.log_tails)
