// A model of the state that a node must hold. The workload keeps one per entry, because recovery may also
// keep entries that were never acknowledged.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "crash/mini_node.h"

namespace queen::crash {

// Returns the deterministic payload of message `number`. Some are long enough to be compressed.
std::string message_text(std::uint32_t number);
std::string transaction_id(std::uint32_t number);

machine::PushBatch message_batch(const std::string& queue, const std::string& partition,
                                 const std::vector<std::uint32_t>& numbers);

struct ModelAppend {
  std::int64_t base = 0, end = 0;  // end exclusive
  std::int64_t created_at = 0;
  std::uint64_t raw_bytes = 0;
};

struct ModelPartition {
  std::string queue, partition;
  std::vector<std::uint32_t> numbers;  // by offset
  std::vector<ModelAppend> appends;
  std::int64_t log_start = 0;
  std::int64_t rows_start = 0;  // only appends that end above this have a row
};

struct ModelTimer {
  std::uint32_t number = 0;
  std::int64_t deliver_at = 0;
};

struct Model {
  std::map<std::uint64_t, ModelPartition> partitions;                       // by pid
  std::map<std::pair<std::uint64_t, std::string>, std::int64_t> committed;  // by pid and group
  std::map<std::string, std::string> kv;
  std::map<std::string, std::int32_t> retention_seconds;             // configured, by queue
  std::map<std::pair<std::string, std::string>, ModelTimer> timers;  // pending, by queue and key
  std::set<std::string> unlabeled;  // queues that lack the namespace of their name
  std::set<std::string>
      kept_unlabeled;  // those that had a timer when they were last deleted: one KV row each

  // Updates the model from a command's outcome. `numbers` holds the message numbers of each pushed batch.
  void planned(const machine::Command& command, const machine::Outcome& outcome,
               const std::vector<std::vector<std::uint32_t>>& numbers);
  void entry(const machine::Entry& entry);

 private:
  void appended(const machine::Append& append);
  void queue_deleted(const std::string& queue);
  void transaction(const machine::Command& command, const machine::TransactionOutcome& outcome,
                   const std::vector<std::vector<std::uint32_t>>& numbers);
};

// Returns, by pid, the first offset that `group` has not acknowledged. Omits fully consumed partitions.
std::map<std::uint64_t, std::uint64_t> unfinished(const Model& model, const std::string& queue,
                                                  const std::string& group);

// Whether read errors are tolerated.
enum class Reads : bool { must_succeed, may_fail };

// Describes the first difference between the node and the model. Returns an empty string if there is none.
std::string difference(const Model& model, MiniNode& node, Reads reads = Reads::must_succeed);

// Checks that a new consumer group would receive every retained message, including those whose append rows
// were evicted. Returns the first difference, if any. Plans entries but does not write them.
std::string late_group_differs(const Model& model, MiniNode& node);

}  // namespace queen::crash
