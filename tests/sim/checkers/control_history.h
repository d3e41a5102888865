// Checks the calls of producers, consumers and an operator to one queue. A call takes effect at some moment
// between its request and its response. Each rule has the same form: if one call certainly came before
// another that contradicts it, then a third that explains it must possibly have come in between.
#pragma once

#include <array>
#include <boost/describe/enum.hpp>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <vector>

namespace queen::sim {

// An ack is a `complete` of some messages, followed by a `fail`, a `release` or a `dead_letter`.
BOOST_DEFINE_FIXED_ENUM_CLASS(QueueAction, std::uint8_t, push, deliver, complete, fail, release, skip,
                              dead_letter, seek, pause, resume, purge, delete_partition, redrive, cancel)

struct QueueCall {
  enum class Effect : std::uint8_t { unknown, applied, none };

  QueueAction action = QueueAction::push;
  std::optional<std::string> group{}, partition{};  // unset: all
  std::int64_t first = 0, last = INT64_MAX;         // offsets, inclusive; a seek goes to `first`
  std::uint64_t pid = 0;                            // 0 if the client does not know it
  std::string id{};     // the lease of a delivery or an ack, or the job of a redrive or a cancel
  std::string error{};  // of a dead letter, or the one that a redrive selects
  std::vector<std::string> messages{};  // the transaction ids of a push or a delivery
  Effect effect = Effect::unknown;
  std::int64_t called = 0, returned = INT64_MAX;  // on one clock, in any unit
  std::int64_t before_us = 0, after_us = 0;       // the log times around an applied call
};
std::string to_string(const QueueCall& call);

// What the queue and its consumers use throughout. Each failure doubles the retry delay.
struct QueueContract {
  std::vector<std::string> groups;
  std::int64_t lease_us = 0;
  std::int64_t retry_delay_us = 0, retry_delay_max_us = 0;  // with the most jitter
};

// How often histories reached the situations that the rules are about.
struct ControlCounts {
  std::array<std::uint64_t, static_cast<std::size_t>(QueueAction::cancel) + 1> applied{};
  std::uint64_t unknown = 0, redriven_deliveries = 0, fenced_acks = 0;
  void operator+=(const ControlCounts& other);
};
std::string to_string(const ControlCounts& counts);

struct ControlVerdict {
  std::string rule, what;  // the first violation; empty if none
  ControlCounts counts;
};

// The history must end with every dead letter redriven and every group drained.
ControlVerdict check_controls(std::span<const QueueCall> history, const QueueContract& contract);

// Returns whether the filter of a redrive matches a dead letter.
bool selects(const QueueCall& redrive, const QueueCall& dead_letter);

}  // namespace queen::sim
