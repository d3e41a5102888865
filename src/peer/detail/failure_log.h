// Logs why connections ended, at most once per 10 s for each peer and reason. Thread-safe.
#pragma once

#include <map>
#include <mutex>
#include <string>
#include <tuple>

#include "base/clock.h"
#include "base/log.h"
#include "peer/detail/frame.h"
#include "peer/node_id.h"

namespace queen::peer::detail {

// Why a connection ended or could not be made.
struct Failure {
  enum class Kind : std::uint8_t {
    refused,          // by this node
    refused_by_peer,  // the peer sent a refusal
    lost,             // a network error or a timeout
  };
  static Failure lost(std::string text) { return {Kind::lost, {Reason::protocol, std::move(text)}}; }

  Kind kind = Kind::lost;
  Refusal cause;  // of a lost connection, only the text is meaningful
};

class FailureLog {
 public:
  static constexpr std::int64_t kPeriodUs = 10'000'000;
  // Also the most lines that are written in one period.
  static constexpr std::size_t kEntriesMax = 256;

  FailureLog(Logger log, Clock& clock) : log_(std::move(log)), clock_(clock) {}
  // `node` is 0 if it is unknown. `address` must not contain an ephemeral port.
  void write(NodeId node, const std::string& address, const Failure& failure);

 private:
  using Key = std::tuple<NodeId, std::string, Failure::Kind, Reason>;
  bool is_due(Key key);

  Logger log_;
  Clock& clock_;
  std::mutex mutex_;  // guards logged_at_us_
  std::map<Key, std::int64_t> logged_at_us_;
};

}  // namespace queen::peer::detail
