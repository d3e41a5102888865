// The steps of ShareFetch and ShareAcknowledge. A fetch is a pop of one message from each of many partitions,
// and an acknowledgement is an ack, so order, retries and dead letters are those of the queue.
//
// Any node serves them, because commands are forwarded to the leader.
#pragma once

#include "kafka/groups/coordinator.h"

namespace queen::kafka {

// One request of a share consumer. All functions start on Context::executor.
struct ShareCall {
  Call& call;
  std::string group, member;
  std::map<TopicPartition, share_fetch_response::PartitionData> results{};
  std::int32_t lease_seconds = 0;  // of the records that it acquires or renews

  // Returns null if it has been closed. It is valid until the caller next waits.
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
