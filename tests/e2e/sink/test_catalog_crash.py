"""A reader polls a table while the broker aborts at each point of the commit sequence."""

import pytest

from iceberg_readers import ICEBERG, PollingReader, wait_committed
from lake import PushRecorder
from s3_servers import UNCONDITIONAL_CASES, on_directory_and
from test_sink_crash import POINTS, RetryingPusher, push_until_the_abort

pytestmark = pytest.mark.xdist_group("readers")


@pytest.mark.full
@pytest.mark.long
@on_directory_and("minio", *UNCONDITIONAL_CASES)
def test_a_reader_sees_only_whole_windows_and_each_record_once(make_broker, bucket):
    broker, pushed = make_broker(**bucket.settings("crash", **ICEBERG)), PushRecorder("crash")
    pusher = RetryingPusher(pushed)
    with PollingReader([broker], bucket, "crash") as reader:
        for point in POINTS:
            broker.start(QUEEN_S3_CRASH_AT=point)
            push_until_the_abort(broker, lambda: pusher.push(broker))
            # A sink that mirrors another queue does not redo the window, so the reader gets the table
            # as the crash left it.
            broker.start(QUEEN_S3_QUEUES="other")
            reader.wait_polled()
            broker.kill9()
            broker.start()
            pusher.push(broker)
            wait_committed(broker, "crash", len(pushed.records))
            reader.wait_rows(len(pushed.records))
            assert broker.terminate() == 0
    reader.check(pushed.records)
