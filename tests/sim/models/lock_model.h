// Tracks fencing tokens and the log-time intervals in which each permit was certainly held.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <vector>

#include "sim/models/message_model.h"
#include "sim/runtime/trace.h"

namespace queen::sim {

struct Permit {
  std::string lock;
  std::uint32_t slot = 0;
  auto operator<=>(const Permit&) const = default;
};

class LockModel {
 public:
  explicit LockModel(Trace& trace) : trace_(trace) {}

  struct Hold {
    std::string owner;
    std::int64_t from_us = 0, to_us = 0;  // log times, inclusive
  };
  using HoldId = std::size_t;

  // The virtual times of request and response, and the log times that bound the write.
  struct Times {
    std::int64_t called_us = 0, returned_us = 0, before_us = 0, after_us = 0;
  };
  HoldId granted(const Permit& permit, const std::string& owner, std::uint64_t token, std::int64_t ttl_us,
                 Times times);
  void renewed(const Permit& permit, HoldId id, std::uint64_t token, std::int64_t ttl_us, Times times);
  // Records a renewal with an unknown outcome, sent after the given log time. It may have shortened the TTL.
  void maybe_renewed(const Permit& permit, HoldId id, std::int64_t ttl_us, std::int64_t timestamp_us);
  // Records that a renewal failed although the permit was not released.
  void lost(const Permit& permit, HoldId id, Times times);
  // Records that a release is about to be sent. The hold is uncertain after the given log time.
  void releasing(const Permit& permit, HoldId id, std::int64_t timestamp_us);

  // Returns a log time by which the token had been issued.
  std::int64_t token_issued_by(const Permit& permit, std::uint64_t token) const;

  void check();
  // Checks that fenced messages are stored in token order.
  void check_fences(const std::map<PartitionName, PartitionRead>& logs, const std::string& queue);
  // Returns the transaction id for a fenced message.
  static std::string guarded_id(const Permit& permit, std::uint64_t token, std::uint64_t unique);

 private:
  struct IssuedToken {
    std::uint64_t token = 0;
    std::int64_t returned_us = 0, after_us = 0;
  };
  void record_token(const Permit& permit, std::uint64_t token, Times times);

  Trace& trace_;
  std::map<Permit, std::vector<Hold>> holds_;
  std::map<Permit, std::vector<IssuedToken>> tokens_;
};

}  // namespace queen::sim
