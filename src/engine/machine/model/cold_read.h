// Cold reads. An append is cold if its row was evicted from memory while it is still in the log; a
// partition's cold range is [txns_start, rows_start). The planner does no I/O, so it returns a ColdRead when
// it needs a cold append. The caller reads the log and resubmits the command with the results in ColdData. In
// a queue that is read beyond retention, all offsets below log_start are cold too, and come from the lake.
// Leased messages below txns_start are also cold; the log keeps them for the lease (leased_range.h).
#pragma once

#include <algorithm>
#include <cstdint>
#include <map>
#include <vector>

#include "base/bytes.h"
#include "base/ids.h"
#include "wire/fields.h"

namespace queen::machine {

struct ColdRead {
  enum class Kind : std::uint8_t {
    start,  // find the first message at or after `since_us`, where a consumer group starts
    // Find the first message that the queue's delivery delay still holds back: the first at or after
    // `since_us`.
    due,
    appends,  // load the offsets, time, size and transaction id hashes of the appends in the range
  };
  Kind kind = Kind::appends;
  Pid pid;
  std::uint64_t queue_id = 0;
  // The offsets to read, both inclusive. `to` is below rows_start, the first offset whose append is still
  // described in memory.
  std::int64_t from = 0, to = 0;
  std::int64_t since_us = 0;  // the time to search for, if `kind` is `start` or `due`
  // Limits a read of the kind `appends`: it stops after this many bytes of messages, and omits the hashes of
  // transaction ids. 0 loads the whole range with the hashes.
  std::uint64_t bytes_max = 0;
  // A value of `bytes_max` that loads the sizes of all appends in the range, without the hashes of
  // transaction ids.
  static constexpr std::uint64_t kAllSizes = 1ULL << 62;
  // A special value of `since_us` in a read of the kind `appends`. It asks the broker to also attach to each
  // item of the ack a copy of its message, which is needed to create a dead letter.
  static constexpr std::int64_t kWithCopies = -1;

  bool wants_copies() const { return kind == Kind::appends && since_us == kWithCopies; }
  bool operator==(const ColdRead&) const = default;
};
BOOST_DESCRIBE_ENUM(ColdRead::Kind, start, due, appends)
BOOST_DESCRIBE_STRUCT(ColdRead, (), (kind, pid, queue_id, from, to, since_us, bytes_max))

// The result of a search of the log for the first message at or after a time (a ColdRead of the kind `start`
// or `due`).
struct ColdStart {
  ColdRead cold_read;
  // The offset of the message that the search by time found, or one past the searched range if every message
  // is older.
  std::int64_t offset = 0;
  std::int64_t timestamp = 0;  // when the message at `offset` was pushed, if there is such a message

  bool operator==(const ColdStart&) const = default;
};
BOOST_DESCRIBE_STRUCT(ColdStart, (), (cold_read, offset, timestamp))

struct ColdAppend {
  std::int64_t end = 0;  // the offset of the append's last message
  std::int64_t created_at = 0;
  std::uint64_t raw_bytes = 0;  // uncompressed size of the append's encoded messages
  // The hashes of the append's transaction ids (see AppendIds). Empty if they were not requested or the log
  // record is corrupt.
  Bytes hashes;

  bool operator==(const ColdAppend&) const = default;
};
BOOST_DESCRIBE_STRUCT(ColdAppend, (), (end, created_at, raw_bytes, hashes))

// What was read from the log or the lake for one command, because the planner did not have it in memory.
// Appends are immutable, so the results stay valid.
struct ColdData {
  struct Key {
    Pid pid;
    std::int64_t base = 0;
    auto operator<=>(const Key&) const = default;
  };
  struct Range {
    Pid pid;
    std::int64_t from = 0, to = 0;  // offsets, both inclusive
    bool operator==(const Range&) const = default;
  };
  std::vector<ColdStart> starts;
  std::map<Key, ColdAppend> appends;
  // The offset ranges that have been read from disk. Every append (pushed batch) found in them is in
  // `appends`.
  std::vector<Range> covered;

  bool operator==(const ColdData&) const = default;
  bool empty() const { return starts.empty() && covered.empty(); }
  bool covers(Pid pid, std::int64_t from, std::int64_t to) const {
    return from > to || std::any_of(covered.begin(), covered.end(), [&](const Range& range) {
             return range.pid == pid && range.from <= from && to <= range.to;
           });
  }
  // Records that the lake has no message of the partition below `offset`.
  void set_history_start(Pid pid, std::int64_t offset) {
    starts.push_back({{ColdRead::Kind::appends, pid}, offset, 0});
  }
  std::int64_t history_start(Pid pid) const {
    std::int64_t offset = 0;
    for (const ColdStart& start : starts)
      if (start.cold_read.kind == ColdRead::Kind::appends && start.cold_read.pid == pid)
        offset = std::max(offset, start.offset);
    return offset;
  }
  // Records that the broker has handled `read`, the planner's request to attach to an ack the message copies
  // that its dead letters need. The planner then does not ask again, even if a message could not be copied.
  void set_copied(const ColdRead& read) { starts.push_back({.cold_read = read}); }
  bool copied(const ColdRead& read) const {
    return std::ranges::any_of(starts, [&read](const ColdStart& start) { return start.cold_read == read; });
  }
  // For a pop: records that the read of the partition's messages from the lake has failed.
  void set_unreadable(Pid pid) { covered.push_back({pid, 0, -1}); }
  Pid last_unreadable() const {
    const auto last =
        std::find_if(covered.rbegin(), covered.rend(), [](const Range& one) { return one.to < 0; });
    return last != covered.rend() ? last->pid : Pid{};
  }
  bool unreadable(Pid pid) const {
    return std::ranges::any_of(covered,
                               [pid](const Range& range) { return range.pid == pid && range.to < 0; });
  }

  // Returns the partition's first append that ends at or after `offset`. If there is none, returns end() or
  // an append of a later partition.
  std::map<Key, ColdAppend>::const_iterator at(Pid pid, std::int64_t offset) const {
    auto next = appends.upper_bound({pid, offset});
    if (next == appends.begin()) return next;
    const auto before = std::prev(next);
    const bool holds = before->first.pid == pid && before->second.end >= offset;
    return holds ? before : next;
  }
};
BOOST_DESCRIBE_STRUCT(ColdData::Key, (), (pid, base))
BOOST_DESCRIBE_STRUCT(ColdData::Range, (), (pid, from, to))
BOOST_DESCRIBE_STRUCT(ColdData, (), (starts, appends, covered))

}  // namespace queen::machine
