"""Bills four orders, in order for each customer, and sums the invoices with SQL. See ../README.md."""

import asyncio
import os
import secrets
import time

import httpx
from pyiceberg.catalog.rest import RestCatalog
from queen import Queen

URL = os.environ.get("QUEEN_URL", "http://localhost:6632")
RUN = secrets.token_hex(3)  # each run has its own queues
ORDERS, INVOICES, REMINDERS = (f"{name}_{RUN}" for name in ("orders", "invoices", "reminders"))
SALES = [("order-1", "ada", 42), ("order-2", "ada", 7.5), ("order-3", "bob", 20), ("order-4", "eve", 5)]


class PaymentError(Exception):
    pass


class Payments:
    """Stands in for a payment provider. An order can be delivered twice, so give a real one its id as
    an idempotency key."""

    def __init__(self):
        self.times_out_once = {"order-1"}
        self.expired_cards = {"bob"}

    def charge(self, order, customer):
        if order in self.times_out_once:
            self.times_out_once.remove(order)
            raise PaymentError("timeout")
        if customer in self.expired_cards:
            raise PaymentError("card expired")


async def receive(queen, queue, group):
    """Waits for a message. Its partition is leased to this worker until the ack."""
    while True:
        for message in await queen.queue(queue).group(group).subscription_mode("all").batch(1).wait(True).pop():
            return message


async def place_orders(queen):
    for order, customer, total in SALES:
        # The broker stores an id once, so a push whose response was lost can be repeated.
        await queen.queue(ORDERS).partition(customer).push({"transactionId": order, "data": {"total": total}})


async def bill_next(queen, payments):
    message = await receive(queen, ORDERS, "billing")
    order, customer = message["transactionId"], message["partition"]
    try:
        payments.charge(order, customer)
    except PaymentError as error:
        # This customer's later orders wait for the retry. Other customers do not.
        await queen.ack(message, False, {"group": "billing", "error": str(error)})
        print(f"{customer}: {order} failed on attempt {message['deliveryAttempt']}: {error}")
        return

    # These three take effect together or not at all, so a crash neither loses nor repeats an invoice.
    transaction = queen.transaction()
    transaction.ack(message, "completed", {"consumer_group": "billing"})
    transaction.queue(INVOICES).partition(customer).push({"transactionId": order, "data": message["data"]})
    transaction.timer(REMINDERS).key(order).partition(customer).payload({"order": order}).after_ms(1000).schedule()
    await transaction.commit()
    print(f"{customer}: {order} invoiced")


async def remind_next(queen):
    message = await receive(queen, REMINDERS, "mailer")
    print(f"{message['partition']}: how was {message['data']['order']}?")
    await queen.ack(message, True, {"group": "mailer"})


async def call(method, path, **options):
    """For the routes that the client has no method for."""
    async with httpx.AsyncClient(base_url=f"{URL}/api/v1", timeout=30) as http:
        return (await http.request(method, path, **options)).raise_for_status().json()


async def process_orders():
    payments = Payments()
    async with Queen(URL) as queen:
        await queen.queue(ORDERS).config({"retry_limit": 2, "retry_delay": 200, "retry_multiplier": 2}).create()
        await queen.queue(INVOICES).create()
        total = {"name": "total", "pointer": "/total", "type": "decimal(10,2)"}
        await call("PUT", f"/lake/queues/{INVOICES}/columns", json={"columns": [total]})

        await place_orders(queen)
        while (await call("GET", f"/resources/queues/{ORDERS}/depth", params={"group": "billing"}))["pending"]:
            await bill_next(queen, payments)

        for dead in (await queen.queue(ORDERS).dlq("billing").get())["messages"]:
            print(f"{dead['partition']}: {dead['transactionId']} is a dead letter; redriving it with a new card")
        payments.expired_cards.clear()
        await call("POST", "/redrives", json={"queue": ORDERS, "error": "card expired"})
        await bill_next(queen, payments)

        for _ in SALES:
            await remind_next(queen)


def report_revenue():
    catalog = RestCatalog(
        "lake",
        uri=f"{URL}/iceberg",
        **{
            "s3.endpoint": os.environ["QUEEN_S3_ENDPOINT"],
            "s3.region": os.environ["QUEEN_S3_REGION"],
            "s3.access-key-id": os.environ["QUEEN_S3_ACCESS_KEY"],
            "s3.secret-access-key": os.environ["QUEEN_S3_SECRET_KEY"],
        },
    )
    table = f"queen.{INVOICES}"
    print("Waiting for the sink to commit the invoices")
    while not catalog.table_exists(table) or catalog.load_table(table).scan().count() < len(SALES):
        time.sleep(0.5)
    database = catalog.load_table(table).scan().to_duckdb("invoices")
    for customer, revenue in database.sql(
        "SELECT partition, sum(total) FROM invoices GROUP BY 1 ORDER BY 1"
    ).fetchall():
        print(f"{customer}: revenue {revenue}")


if __name__ == "__main__":
    if "QUEEN_S3_ENDPOINT" not in os.environ:
        raise SystemExit("QUEEN_S3_ENDPOINT is not set. Source the file lake.env that `scripts/run --lake` names.")
    asyncio.run(process_orders())
    report_revenue()
