// The steps of ShareFetch and ShareAcknowledge (KIP-932).
//
// A Kafka broker locks ranges of offsets in one partition for a share consumer. A queue has many partitions,
// each of which must be processed in order, and it has no offset across them. So a share consumer sees the
// queue as partition 0 of a topic, and its requests become those of a queue's consumer:
//
//   ShareFetch         a pop that leases one message from each of many partitions
//   accept             an ack with `completed`
//   release, gap       an ack with `failed`, after which the queue's retry policy applies
//   reject             an ack with `dlq`
//   renew              a renewal of the lease
//   end of a session   an ack with `retry` for each record that is left
//
// The offset of a record is a delivery number, which this node counts up for each tenant. The consumer's
// session maps it back to the lease. For example, a pop leases offset 7 of "alice" and offset 0 of "bob".
// They are sent as the offsets 100 and 101, and accepting 101 acks the message of "bob".
//
// Only the planner decides who holds a message. Leases are replicated, and sessions are not. A session that
// is lost or out of date therefore loses no message: its leases expire, and the messages are delivered again.
// A delivery number must never be used twice, however, or a late acknowledgement of the first record would
// settle the second.
//
// A consumer gets one message of a partition at a time, because it may acknowledge its records in any order,
// and an ack moves the partition's cursor. A message that was leased but does not fit the session or the
// response is released at once, without counting as a delivery.
//
// Any node serves these requests, because commands are forwarded to the leader.
#pragma once

#include "kafka/groups/coordinator.h"

namespace queen::kafka {

// One request of a share consumer. All functions start on Context::executor.
struct ShareCall {
  Call& call;
  std::string group, member;
  std::map<TopicPartition, share_fetch_response::PartitionData> results{};
  std::int32_t lease_seconds = 0;  // of the records that it acquires or renews

  // Returns null if the session has been closed. The pointer is valid until the caller next waits.
  ShareSession* session() const;
  share_fetch_response::PartitionData& result(TopicPartition partition);

  // Settles or renews deliveries, and sets their results. With kCloseEpoch it also ends the session, and
  // releases its other deliveries. Ends on Context::executor, once all that is durable.
  Task<void> acknowledge(const std::vector<share_acknowledge_request::AcknowledgeTopic>& topics,
                         std::int32_t epoch);
  // Leases records of one of the session's topics, and adds them to the results. Ends on any thread.
  Task<void> acquire(const ShareFetchRequest& request);
};

}  // namespace queen::kafka
