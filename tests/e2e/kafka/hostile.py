"""What one tenant, or a client without a login, can do to harm the others. Each function sends one such input."""

import contextlib
import gzip
import socket
import struct

from hostile_lake import empty_deflate_blocks
from proxy import TenantClient
from schemas import Encoded, Layout, call, error_codes
from test_kafka_frames import Connection, batch, frame, record, sized

# ---- requests that ask for much memory or work ----
# Each returns the response, which `Layout.response` of the constant beside it reads, or None if the node has
# closed the connection.

OFFSET_FETCH, DESCRIBE_CONFIGS, PRODUCE = Layout("OffsetFetch", 5), Layout("DescribeConfigs", 1), Layout("Produce", 8)
TOPIC, TOPIC_ALREADY_EXISTS = b"t", 36


def create_topic(connection: Connection) -> None:
    topic = dict(
        name=TOPIC,
        num_partitions=1,
        replication_factor=-1,
        configs=[dict(name=b"max.message.bytes", value=b"16777216")],
    )
    assert error_codes(call(connection, "CreateTopics", 2, topics=[topic])) <= {TOPIC_ALREADY_EXISTS}


@contextlib.contextmanager
def connection_with_topic(tenant: TenantClient):
    with kafka_connections(tenant, 1) as [connection]:
        create_topic(connection)
        yield connection


def fetch_one_offset_repeatedly(tenant: TenantClient, count: int = 99_990) -> bytes | None:
    """The offset has 4 KiB of metadata."""
    with connection_with_topic(tenant) as connection:
        topics = [dict(name=TOPIC, partitions=[dict(committed_metadata=b"m" * 4096)])]
        assert not error_codes(call(connection, "OffsetCommit", 2, group_id=b"g", topics=topics))
        return connection.call(
            OFFSET_FETCH.frame(
                dict(group_id=b"g", topics=[dict(name=TOPIC, partition_indexes=Encoded(count, bytes(4 * count)))])
            )
        )


def describe_one_topic_repeatedly(tenant: TenantClient, count: int = 100_000) -> bytes | None:
    resource = DESCRIBE_CONFIGS.element(DESCRIBE_CONFIGS.api.request[0], dict(resource_type=2, resource_name=TOPIC))
    with connection_with_topic(tenant) as connection:
        return connection.call(
            DESCRIBE_CONFIGS.frame(dict(resources=Encoded(count, resource * count), include_synonyms=True))
        )


def produce_batches(tenant: TenantClient, records: bytes, count: int) -> bytes | None:
    partitions = Encoded(count, (bytes(4) + sized(records)) * count)
    with connection_with_topic(tenant) as connection:
        return connection.call(
            PRODUCE.frame(dict(acks=-1, timeout_ms=60_000, topic_data=[dict(name=TOPIC, partition_data=partitions)]))
        )


def produce_empty_deflate_blocks(tenant: TenantClient) -> bytes | None:
    """Sends 16 batches of 1 MB, each of which is valid gzip of one record."""
    return produce_batches(tenant, batch(empty_deflate_blocks(1_000_000) + gzip.compress(record()), 1, 1), 16)


def produce_tiny_zstd_batches(tenant: TenantClient, count: int = 99_990) -> bytes | None:
    """Each frame declares a window of 128 MiB, and has one record as its only block."""
    header, last_raw_block = (
        b"\x28\xb5\x2f\xfd\0" + bytes([(27 - 10) << 3]),
        (len(record()) << 3 | 1).to_bytes(3, "little"),
    )
    return produce_batches(tenant, batch(header + last_raw_block + record(), 1, 4), count)


# ---- connections and the log ----


def kafka_port(tenant: TenantClient) -> int:
    return int(tenant.proxy.broker.settings["QUEEN_KAFKA_PORT"])


def try_kafka_login(connection: Connection, tenant: TenantClient) -> bool:
    return (
        connection.call(frame(17, 1, sized(b"PLAIN", 2))) is not None
        and connection.call(frame(36, 0, sized(f"\0\0{tenant.key}".encode()))) is not None
    )


@contextlib.contextmanager
def silent_connections(port: int, count: int = 600):
    """Yields the sockets. The kernel completes a connection even if the node does not accept it."""
    with contextlib.ExitStack() as stack:
        yield [stack.enter_context(socket.create_connection(("127.0.0.1", port), timeout=60)) for _ in range(count)]


@contextlib.contextmanager
def kafka_connections(tenant: TenantClient, count: int = 319):
    """Tries `count` logins, and yields the connections of those that succeed. A rate limit of the
    tenant delays each."""
    with contextlib.ExitStack() as stack:
        connections = (stack.enter_context(Connection(f"127.0.0.1:{kafka_port(tenant)}")) for _ in range(count))
        yield [connection for connection in connections if try_kafka_login(connection, tenant)]


def delete_groups_with_long_names(tenant: TenantClient, hidden: str | None = None) -> bytes | None:
    """Sends a DeleteGroups of 15 MB, whose names the audit log escapes, with `hidden` in the middle.
    Returns the response."""
    names = [b"%03d" % number + b"=" * 30_000 for number in range(500)]
    names[250:250] = [hidden.encode()] if hidden else []
    with Connection(f"127.0.0.1:{kafka_port(tenant)}") as connection:
        assert try_kafka_login(connection, tenant)
        return connection.call(frame(42, 0, struct.pack(">i", len(names)) + b"".join(sized(name, 2) for name in names)))


# ---- what outlives a request ----


def join_group(connection: Connection, group: str, metadata_bytes: int) -> tuple[int | None, bytes]:
    """Adds a member whose session lasts 30 minutes. Returns the error code, or None if the node closes the connection,
    and the member's id."""
    response = call(
        connection,
        "JoinGroup",
        0,
        group_id=group.encode(),
        session_timeout_ms=1_800_000,
        protocol_type=b"any",
        protocols=[dict(name=b"any", metadata=bytes(metadata_bytes))],
    )
    return (response["error_code"], response["member_id"]) if response else (None, b"")


def join_groups_with_large_metadata(tenant: TenantClient) -> list[int | None]:
    """Sends 16 JoinGroups with 4 MiB of metadata. Returns their error codes."""
    with kafka_connections(tenant, 1) as [connection]:
        return [join_group(connection, f"large{number}", 4 << 20)[0] for number in range(16)]


def fill_with_members(tenant: TenantClient) -> int:
    """Joins groups with less and less metadata, until the tenant has no room left. Returns the bytes
    that were accepted."""
    accepted = 0
    with kafka_connections(tenant, 1) as [connection]:
        for size in (1 << 20, 1 << 17, 1 << 14):
            while accepted < 64 << 20 and join_group(connection, f"filler{accepted}", size)[0] == 0:
                accepted += size
    return accepted
