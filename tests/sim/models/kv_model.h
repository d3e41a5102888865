// Records KV operations and checks that they are linearizable.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "machine/commands/kv.h"
#include "sim/checkers/linearizable.h"
#include "sim/runtime/log_time.h"
#include "sim/runtime/trace.h"

namespace queen::sim {

class KvModel {
 public:
  KvModel(Trace& trace, LogTime& time) : trace_(trace), time_(time) {}

  // Records a completed call, in virtual time. Keys must be distinct, except in a get_many.
  void completed(const std::vector<machine::KvOp>& ops, const machine::KvOutcome& outcome,
                 std::int64_t called_us, std::int64_t returned_us);
  // Records a call that may take effect at any time or never. It was sent after log time `timestamp_us`.
  void unknown(const std::vector<machine::KvOp>& ops, std::int64_t called_us, std::int64_t timestamp_us);

  // Checks each key's history and final row. Writes must have stopped.
  void check(const std::map<std::string, machine::KvFound>& rows, std::int64_t timestamp_us);

 private:
  struct Operation {
    KvCall call;
    std::optional<std::int64_t> expires_at;  // log time at which the written row expires
    bool expires_from = false;               // `expires_at` is only a lower bound
  };
  struct Key {
    std::vector<Operation> operations;
    std::optional<machine::KvFound> last;  // result of the latest read
  };

  void completed_op(const machine::KvOp& op, const machine::KvOpOutcome& outcome, std::int64_t called_us,
                    std::int64_t returned_us);
  void read(const std::string& key, const std::optional<machine::KvFound>& row, std::int64_t called_us,
            std::int64_t returned_us);
  void wrote(const std::string& key, const machine::KvFound& row, std::int64_t called_us,
             std::int64_t returned_us);
  void check_own_writes(const std::vector<machine::KvOp>& ops, const machine::KvOutcome& outcome);
  void check_row(const std::string& name, const Key& key, const std::map<std::string, machine::KvFound>& rows,
                 std::int64_t timestamp_us);
  std::vector<KvCall> history_of(const Key& key) const;

  Trace& trace_;
  LogTime& time_;
  std::map<std::string, Key> keys_;
  std::map<std::string, std::vector<std::pair<std::int64_t, std::uint64_t>>>
      versions_;  // (response time, version) by key
  std::set<std::uint64_t> issued_versions_;
};

}  // namespace queen::sim
