"""The clients of the cluster in scripts/demo. Commands: ports COUNT, produce URL..., consume URL."""

import concurrent.futures
import http.client
import itertools
import json
import signal
import socket
import sys
import threading
import time
import urllib.error
import urllib.request

QUEUES = ("payments", "refunds", "invoices")
PRODUCERS = 6
RETRY_FOR_S = 60
OPENER = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def call(url: str, body=None):
    """Returns the JSON response, or None if it is empty."""
    with OPENER.open(url, None if body is None else json.dumps(body).encode(), timeout=40) as response:
        return json.loads(response.read() or "null")


def push(urls: list[str], item: dict) -> int:  # noqa: RET503 (the loop is endless)
    """Repeats the push through one node after another until it is acknowledged. Returns the number of repeats.

    A repeat is safe even if the failed attempt was stored, because the transactionId is the same."""
    deadline = time.monotonic() + RETRY_FOR_S
    for repeats in itertools.count():
        try:
            [result] = call(f"{urls[0]}/api/v1/push", {"items": [item]})
            if result["status"] not in ("queued", "duplicate"):
                raise RuntimeError(f"the push failed: {result}")
            return repeats
        except (OSError, http.client.HTTPException) as error:
            if time.monotonic() > deadline or (isinstance(error, urllib.error.HTTPError) and error.code != 503):
                raise
        urls.append(urls.pop(0))
        time.sleep(0.05)


def produce(urls: list[str]) -> None:
    """Prints the id of each acknowledged message until SIGTERM. No push is left with an unknown outcome."""
    stop, lock, acknowledged_at = threading.Event(), threading.Lock(), []
    signal.signal(signal.SIGTERM, lambda *_: stop.set())

    def producer(number: int) -> int:
        own_urls, repeats = urls[number % len(urls) :] + urls[: number % len(urls)], 0
        for serial in itertools.takewhile(lambda _: not stop.is_set(), itertools.count()):
            item = {
                "queue": QUEUES[serial % len(QUEUES)],
                "partition": f"cust-{number}",
                "transactionId": f"{number}-{serial}",
                "payload": {"total": serial},
            }
            repeats += push(own_urls, item)
            with lock:
                acknowledged_at.append(time.monotonic())
                print(item["transactionId"], flush=True)
        return repeats

    with concurrent.futures.ThreadPoolExecutor(PRODUCERS) as pool:
        repeats = sum(pool.map(producer, range(PRODUCERS)))
    pause = max(later - earlier for earlier, later in itertools.pairwise(acknowledged_at))
    print(
        f"  the longest pause between acknowledgments was {pause:.1f} s; {repeats} requests were repeated",
        file=sys.stderr,
    )


def consume(url: str) -> None:
    """Pops and acks until the queues are empty, and prints the id of each message."""
    for queue in QUEUES:
        pop = (
            f"{url}/api/v1/pop/queue/{queue}?consumerGroup=audit&subscriptionMode=all&batch=500&partitions={PRODUCERS}"
        )
        while popped := call(pop):
            acks = [
                {"status": "completed", **{name: message[name] for name in ("transactionId", "partitionId", "leaseId")}}
                for message in popped["messages"]
            ]
            if not all(
                result["success"]
                for result in call(f"{url}/api/v1/ack/batch", {"consumerGroup": "audit", "acknowledgments": acks})
            ):
                sys.exit("an ack was rejected")
            print(*(ack["transactionId"] for ack in acks), sep="\n")


def main() -> None:
    command, *arguments = sys.argv[1:]
    if command == "ports":
        servers = [socket.create_server(("127.0.0.1", 0)) for _ in range(int(arguments[0]))]
        print(*(server.getsockname()[1] for server in servers))
    elif command == "produce":
        produce(arguments)
    elif command == "consume":
        consume(arguments[0])
    else:
        sys.exit(f"no command {command}")


if __name__ == "__main__":
    main()
