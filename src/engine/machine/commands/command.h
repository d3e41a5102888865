// What every command is made of. Commands are the planner's input and outcomes are its results. A command
// carries everything that the planner cannot compute deterministically, such as generated ids and encoded
// payloads. Timestamps are µs since the epoch. CONTRIBUTING.md shows how to add one.
#pragma once

#include <concepts>
#include <cstdint>
#include <string>

#include "base/request_error.h"
#include "machine/bounds.h"
#include "machine/model/charged_up_to.h"
#include "machine/model/cold_read.h"
#include "machine/model/effects.h"
#include "wire/fields.h"

namespace queen::machine {

struct Command;
namespace detail {
struct Cycle;
}

inline constexpr std::string_view kQueueMode = "__QUEUE_MODE__";  // the default consumer group

// For estimates: what a command, one of its items, and a deleted dead letter or cursor add to an entry.
inline constexpr std::uint64_t kCommandBytes = 256, kItemBytes = 32, kDeletionBytes = 128;

// The outcome of a command that has nothing to report.
struct Nothing {
  static constexpr std::size_t kOutcomeId = 0;
};
BOOST_DESCRIBE_STRUCT(Nothing, (), ())

// Remembers the first rule that a command breaks.
class CommandRules {
 public:
  // Bounds offsets, sizes and microseconds, so that adding a timestamp or a count to one cannot overflow.
  static constexpr std::int64_t kMagnitudeMax = std::int64_t{1} << 62;

  void require(bool holds, std::string_view problem);
  void within(std::string_view name, std::int64_t value, std::int64_t min, std::int64_t max = kMagnitudeMax);
  void cold_data(const ColdData& cold);
  // Empty if no rule was broken.
  const std::string& problem() const { return problem_; }

 private:
  std::string problem_;
};

// No part has a default, so that a new command does not compile until somebody has decided each. It also
// needs an overload of detail::plan() that returns its Outcome, or a RequestResult of it. If its rows may
// exceed the tenant's limit, it says how far in a constant `kChargedUpTo` or a member `charged_up_to()`.
template <class T>
concept CommandBody = requires(const T& body, CommandRules& rules) {
  // The numbers under which it and its outcome are encoded. Both count from 0 without gaps, and never change.
  T::kCommandId;
  T::Outcome::kOutcomeId;
  // Checks, in a command from another node, what the planner, apply and the log take for granted: sizes that
  // must agree, indexes, and numbers that they calculate with. Names need no check, because the planner rolls
  // back a command with an empty or oversized one.
  body.check(rules);
  // The bytes that it adds to an entry, for batching and admission control.
  { body.estimated_bytes() } -> std::same_as<std::uint64_t>;
  // Whether it adds data, and is refused when the node is full. False for whatever is needed to drain a node:
  // pops, acks, positions, lease renewals, deletions and maintenance.
  { body.grows() } -> std::same_as<bool>;
};

// When the broker stops submitting the steps of a command that has not ended.
enum class StopsAt : std::uint8_t {
  deadline,  // the caller's
  end,       // the deadline only limits the wait for the first step, so what has begun is completed
  slice,     // the deadline, or after kStepSliceUs with an outcome that tells the caller to repeat it
};
inline constexpr std::int64_t kStepSliceUs = 5'000'000;

// A command whose work takes several entries, so that other commands run in between. After each step the
// broker calls advance() with its outcome, and submits the command again if that returns true. The result is
// the last outcome; if that has a member `add(earlier)`, it is first given the total of the steps before it.
template <class T>
concept SteppedCommand = requires(T& body, const typename T::Outcome& last) {
  { body.advance(last) } -> std::same_as<bool>;
};

// A command whose outcome may ask for evicted append rows. The broker reads them into `cold` and submits the
// command again, after calling `repeat(outcome)` if the command has that member.
template <class T>
concept ColdCommand = requires(T& body, const typename T::Outcome& outcome) {
  body.cold;
  outcome.cold_reads;
};

// The commands of one header.
template <CommandBody... Bodies>
using Family = boost::mp11::mp_list<Bodies...>;

}  // namespace queen::machine
