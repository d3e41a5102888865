// What the broker knows that bears on a queue's latest table. Times are log times in µs.
#pragma once

#include <boost/unordered/unordered_flat_map.hpp>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "latest_format/documents.h"
#include "sink_format/erased_keys.h"
#include "sink_runtime/context/sink_context.h"

namespace queen::latest {

// How far the history table is.
struct History {
  sink::Committed pointer = {};
  std::int64_t complete_through = 0, now = 0;
};

// Messages that never reached the history table.
struct Loss {
  Gap gap;
  std::int64_t acknowledged_at = 0;  // by `queenctl lake ack-loss`; 0 if not all of them are
};

struct Situation {
  History history = {};
  std::optional<Request> request = {};
  std::vector<machine::CheckedTable> sources = {};
  bool is_on_for_sources = false;  // without a request
  bool decodes = false;            // the sink has a schema registry for the queue
  sink::TablePolicy policy = {};
  std::int64_t mirrored_from = 0;  // older messages may have left the log uncounted
  std::vector<Loss> losses = {};
  bool has_erasures = false;  // at any stage
};

// Reads this node's applied state, which costs no call.
Situation applied_situation(sink::QueueContext& context, const History& history);
// Reads the sink's rows from the leader, so that it has every loss up to `history`. What a source has checked
// may be older, which only holds a table back.
Task<sink::JobResult<Situation>> current_situation(sink::QueueContext& context, History history);

// The erasures whose messages the history table may still have.
class OpenErasures {
 public:
  // Read them in the same step of the executor as `history`. An erasure that has ended is then not in its
  // files.
  OpenErasures(sink::QueueContext& context, const sink::Committed& history);

  // Every erasure up to this index of the log is among these, or has ended.
  std::uint64_t index() const { return index_; }
  // Returns whether one of these is above `index`.
  bool has_any_after(std::uint64_t index) const { return newest_index_ > index; }
  // The same rule as in the history table (maintenance/erase_job.h).
  bool covers(std::string_view partition, std::int64_t ts) const;

  // These gather findings(). Call the first for each row that is removed, and the second for each row or
  // message that stays. The key is unset if it is not known, as for a row of Debezium.
  void note_removed(std::string_view partition, std::int64_t ts);
  void note_key(std::optional<BytesView> key, std::int64_t ts);
  bool has_earlier_queues() const { return earlier_before_ != INT64_MIN; }
  // Returns what has been noted, together with those of `known` whose erasures are still open.
  std::vector<ErasureFinding> findings(std::span<const ErasureFinding> known) const;

 private:
  struct Erasure {
    std::int64_t before = 0;
    sink::EarlierQueues earlier = {};
    ErasureFinding finding = {};
  };
  struct NameHash : std::hash<std::string_view> {
    using is_transparent = void;  // NOLINT(readability-identifier-naming): the standard's name
  };

  std::uint64_t index_ = 0, newest_index_ = 0;
  boost::unordered_flat_map<std::string, Erasure, NameHash, std::equal_to<>> by_partition_;
  std::vector<sink::AbandonedSpan> abandoned_;
  std::int64_t expired_before_ = 0;
  std::int64_t earlier_before_ = INT64_MIN;  // no earlier queue has a later record
  std::int64_t oldest_keyless_ = INT64_MAX;  // of the rows whose key no table has
  bool has_generated_names_ = false;
};

// Returns the index of the log's last erasure, of any queue.
std::uint64_t last_erasure_index(sink::QueueContext& context);

}  // namespace queen::latest
