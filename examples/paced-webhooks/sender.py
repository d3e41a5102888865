"""Sends webhooks from 20 workers, within a limit for each customer and one for all. See ../README.md."""

import argparse
import asyncio
import http.server
import os
import secrets
import threading
import time

import httpx
from queen import Queen

NODES = os.environ.get("QUEEN_URL", "http://localhost:6632").split(",")
QUEUE = f"webhooks_{secrets.token_hex(3)}"  # each run has its own
WORKERS = 20

# The broker enforces these for all workers together, so the workers count nothing.
OPTIONS = {
    "partition_rate_limit": {"messages": 2, "seconds": 1},  # for each customer
    "rate_limit": {"messages": 50, "seconds": 1, "burst": 5},
    "max_concurrency": 10,
    "on_exhausted": "hold",  # after the last retry, the customer's webhooks wait for an operator
    "lease_time": 3,
}
POST_SECONDS = 2  # less than the lease, so that a request ends before its message is delivered again


class Receiver(http.server.BaseHTTPRequestHandler):
    """Stands in for the customers' servers."""

    def do_POST(self):
        self.rfile.read(int(self.headers["Content-Length"]))
        self.send_response_only(204)
        self.end_headers()


def start_receiver():
    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Receiver)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return f"http://127.0.0.1:{server.server_port}/"


async def work(queen, web, url, sent):
    while True:
        # The pop waits until the limits allow a message. It returns none after an error, such as during an election.
        messages = await queen.queue(QUEUE).group("sender").subscription_mode("all").batch(1).wait(True).pop()
        if not messages:
            await asyncio.sleep(0.1)
        for message in messages:
            try:
                headers = {"Idempotency-Key": message["transactionId"]}
                (await web.post(url, json=message["data"], headers=headers)).raise_for_status()
            except httpx.HTTPError as error:
                # The retry counts towards the limits too.
                await queen.ack(message, False, {"group": "sender", "error": repr(error)})
            else:
                await queen.ack(message, True, {"group": "sender"})
                sent.put_nowait(message)


async def send(url, backlog):
    async with (
        Queen(urls=NODES, load_balancing_strategy="round-robin") as queen,
        httpx.AsyncClient(timeout=POST_SECONDS) as web,
    ):
        await queen.queue(QUEUE).config(OPTIONS).create()
        unsent = set()
        for customer, count in backlog.items():
            events = [
                {"transactionId": f"{customer}-{n}", "data": {"customer": customer, "event": n}}
                for n in range(1, count + 1)
            ]
            await queen.queue(QUEUE).partition(customer).push(events)
            unsent.update(event["transactionId"] for event in events)

        began, sent = time.monotonic(), asyncio.Queue()
        workers = [asyncio.create_task(work(queen, web, url, sent)) for _ in range(WORKERS)]
        while unsent:
            message = await sent.get()
            unsent.discard(message["transactionId"])
            print(f"{message['partition']}: event {message['data']['event']} after {time.monotonic() - began:.1f} s")
        for worker in workers:
            worker.cancel()
        await asyncio.gather(*workers, return_exceptions=True)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("backlog", nargs="*", metavar="CUSTOMER=EVENTS", default=["ada=5", "bob=2", "eve=1"])
    parser.add_argument("--url", help="of the receiver; by default the program starts one")
    arguments = parser.parse_args()
    pairs = (item.split("=") for item in arguments.backlog)
    asyncio.run(send(arguments.url or start_receiver(), {customer: int(count) for customer, count in pairs}))
