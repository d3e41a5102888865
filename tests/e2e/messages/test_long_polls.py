"""Long polls: high concurrency, idle cost, shutdown and crashes."""

import asyncio
import collections
import http.client
import json
import resource
import threading
import time

import pytest

from memory import cpu_seconds
from requirements import require
from waiting import async_wait_until, wait_until

CLIENT_COUNT = 5000


@pytest.fixture
def many_sockets():
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    wanted = CLIENT_COUNT + 500
    require(hard == resource.RLIM_INFINITY or hard >= wanted, f"a limit of {wanted} open files")
    resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, wanted), hard))
    yield
    resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))


async def read_response(reader: asyncio.StreamReader) -> tuple[int, bytes]:
    head = await reader.readuntil(b"\r\n\r\n")
    status = int(head.split(b" ", 2)[1])
    length = next(
        (int(line.split(b":")[1]) for line in head.split(b"\r\n") if line.lower().startswith(b"content-length:")), 0
    )
    return status, await reader.readexactly(length) if length else b""


async def send_request(port: int, request: bytes, semaphore: asyncio.Semaphore):
    async with semaphore:
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        writer.write(request)
        await writer.drain()
    return reader, writer


def get(path: str) -> bytes:
    return f"GET {path} HTTP/1.1\r\nHost: localhost\r\n\r\n".encode()


def post(path: str, body: dict) -> bytes:
    text = json.dumps(body).encode()
    return f"POST {path} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {len(text)}\r\n\r\n".encode() + text


@pytest.mark.full
def test_five_thousand_waiting_pops_each_get_their_message(make_broker, many_sockets):
    """No wake-up is lost, and 5,000 idle clients use almost no CPU."""
    broker = make_broker().start()

    async def run() -> float:
        semaphore = asyncio.Semaphore(200)

        # Half of them wait for a partition of their own, half as workers of ten groups of one queue.
        def request(n: int) -> bytes:
            if n % 2 == 0:
                return get(f"/api/v1/pop/queue/own/partition/p{n}?wait=true&timeout=60000&batch=1")
            return get(f"/api/v1/pop/queue/shared?wait=true&timeout=60000&batch=1&consumerGroup=g{n % 20}")

        started = time.monotonic()
        waiting = await asyncio.gather(*(send_request(broker.port, request(n), semaphore) for n in range(CLIENT_COUNT)))
        await async_wait_until(broker.parked_pops, lambda parked: sum(parked.values()) == CLIENT_COUNT, interval=0.2)
        before = cpu_seconds(broker.process.pid)
        await asyncio.sleep(10)
        idle = cpu_seconds(broker.process.pid) - before
        reader, writer = await asyncio.open_connection("127.0.0.1", broker.port)
        per_group = CLIENT_COUNT // 20
        for start in range(0, CLIENT_COUNT, 100):
            items = [{"queue": "own", "partition": f"p{n}", "payload": n} for n in range(start, start + 100, 2)]
            if start // 100 < per_group // 5:
                items += [{"queue": "shared", "partition": f"s{start + i}", "payload": 0} for i in range(5)]
            writer.write(post("/api/v1/push", {"items": items}))
            status, _ = await read_response(reader)
            assert status == 201
        responses = await asyncio.wait_for(asyncio.gather(*(read_response(r) for r, _ in waiting)), 50)
        wrong = collections.Counter(
            ("shared" if n % 2 else "own", status) for n, (status, _) in enumerate(responses) if status != 200
        )
        assert not wrong, f"{wrong} after {time.monotonic() - started:.0f} s; the pops time out after 60 s"
        for n in range(0, CLIENT_COUNT, 2):
            assert json.loads(responses[n][1])["messages"][0]["data"] == n
        seen = [
            (json.loads(body)["consumerGroup"], json.loads(body)["messages"][0]["partition"])
            for _, body in responses[1::2]
        ]
        assert len(seen) == len(set(seen)), "a message went to two workers of one group"
        writer.close()
        for _, each in waiting:
            each.close()
        return idle

    idle = asyncio.run(run())
    assert idle < 1.0, f"5,000 waiting clients cost {idle:.2f} s of CPU in 10 s"


@pytest.mark.serial
def test_a_waiting_worker_gets_the_messages_of_an_expired_lease(broker):
    """The worker is waiting before the lease starts, and no push wakes it."""
    broker.post("/api/v1/configure", {"queue": "q", "options": {"delayedProcessing": 1}})
    broker.push([{"queue": "q", "partition": "p", "payload": 1}])
    responses = []

    def worker():
        own = type(broker)(broker.directory)
        own.port = broker.port
        responses.append((own.pop("q", wait="true", timeout=15000, leaseSeconds=1), time.monotonic()))

    threads = [threading.Thread(target=worker) for _ in range(2)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    (first, at), (second, later) = sorted(responses, key=lambda response: response[1])
    assert first["messages"][0]["deliveryAttempt"] == 1
    assert second["messages"][0]["deliveryAttempt"] == 2
    assert 0.8 < later - at < 3


@pytest.mark.parametrize("status", ["retry", "failed"])
def test_a_released_lease_wakes_a_waiting_pop(broker, status):
    broker.post("/api/v1/configure", {"queue": "q", "options": {"retryDelay": 0}})
    broker.push([{"queue": "q", "partition": "p", "transactionId": "a", "payload": 1}])
    held = broker.pop("q")
    got = []

    def worker():
        own = type(broker)(broker.directory)
        own.port = broker.port
        got.append(own.pop("q", wait="true", timeout=20000))

    thread = threading.Thread(target=worker)
    thread.start()
    broker.wait_parked("q")
    broker.ack_all(held, status=status)
    thread.join()
    assert got[0]["messages"][0]["transactionId"] == "a"


@pytest.mark.serial
def test_waiting_fetches_and_pops_are_released_at_sigterm(make_broker):
    broker = make_broker().start()
    broker.push([{"queue": "q", "partition": "p", "payload": 1}])
    fetch, pop = (http.client.HTTPConnection("127.0.0.1", broker.port, timeout=60) for _ in range(2))
    fetch.request(
        "POST",
        "/api/v1/fetch",
        json.dumps({"entries": [{"queue": "q", "partition": "p", "offset": 1}], "maxWaitMs": 30000}),
    )
    broker.wait_read(fetch.sock)
    pop.request("GET", "/api/v1/pop/queue/other?wait=true&timeout=30000")
    broker.wait_parked("other")
    started = time.monotonic()
    assert broker.terminate() == 0
    assert time.monotonic() - started < 10
    fetched = fetch.getresponse()
    assert fetched.status == 200
    assert json.load(fetched)["entries"][0]["records"] == []
    assert pop.getresponse().status == 204


def test_kill9_with_leases_out_and_polls_parked_delivers_everything(make_broker):
    """Clients only retry. Nothing is pending at the end."""
    lease, messages = 3, 200
    broker = make_broker().start()
    broker.post("/api/v1/configure", {"queue": "q", "options": {"leaseTime": lease}})
    for start in range(0, messages, 20):
        broker.push(
            [
                {"queue": "q", "partition": f"p{n % 10}", "transactionId": f"m{n}", "payload": n}
                for n in range(start, start + 20)
            ]
        )
    delivered: set[str] = set()
    stop = threading.Event()
    lock = threading.Lock()

    def consume():
        own = type(broker)(broker.directory)
        own.port = broker.port
        while not stop.is_set():
            try:
                got = own.pop("q", wait="true", timeout=2000, batch=3)
                with lock:
                    for message in got["messages"] if got else []:
                        delivered.add(message["transactionId"])
                if got:
                    own.ack_all(got)
            except Exception:  # the node is down; retry
                time.sleep(0.05)

    held = [broker.pop("q", batch=5, partitions=1) for _ in range(3)]  # leases whose holder never comes back
    assert all(held)
    threads = [threading.Thread(target=consume) for _ in range(6)]
    for thread in threads:
        thread.start()
    wait_until(lambda: delivered)
    broker.kill9()
    broker.start()

    def counts() -> dict:
        return next(q for q in broker.get("/api/v1/resources/queues").json()["queues"] if q["name"] == "q")["messages"]

    # An ack whose response was lost may not have been applied. Its batch is then redelivered when the lease expires.
    try:
        wait_until(counts, lambda now: now["pending"] + now["processing"] == 0, interval=0.1)
    finally:
        stop.set()
    for thread in threads:
        thread.join()
    assert len(delivered) == messages
    left = counts()
    assert left["pending"] == 0
    assert left["processing"] == 0
