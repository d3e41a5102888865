// What a sink remembers about a partition, in the database that it writes to. sink.cc says why it is enough.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace queen::postgres {

// A set of offsets, each below 2^63 - 1.
class OffsetSet {
 public:
  bool contains(std::uint64_t offset) const;
  void add(std::uint64_t offset);
  // Adds the offsets from `first` to just before `end`, which must be above all others.
  void append(std::uint64_t first, std::uint64_t end);
  void remove(std::uint64_t offset);
  // Removes `offset` and all above it.
  void cut(std::uint64_t offset);
  std::optional<std::uint64_t> last() const;
  // Returns the lowest offset of the set that is at least `offset`.
  std::optional<std::uint64_t> first_from(std::uint64_t offset) const;
  // Returns into how many runs of consecutive offsets the set falls.
  std::size_t ranges() const { return ranges_.size(); }

  // The text form of PostgreSQL's int8multirange, as in `{[0,4),[5,9)}`.
  std::string text() const;
  static std::optional<OffsetSet> parse(std::string_view text);

  bool operator==(const OffsetSet&) const = default;

 private:
  struct Range {
    std::uint64_t first = 0, end = 0;
    bool operator==(const Range&) const = default;
  };
  std::vector<Range> ranges_;  // ascending; no two touch
};

struct Progress {
  OffsetSet applied;  // the offsets of the messages that have been written
  // The highest offset and the latest createdAt of the messages that the sink has written or refused.
  std::int64_t last_offset = -1;
  std::int64_t newest_us = 0;

  // Records that the sink has met a message. If it is newer than all before, forgets what `applied` says
  // about its offset and those above.
  void see(std::uint64_t offset, std::int64_t created_us);
  // Forgets the messages from `offset` on, which a restored broker has replaced.
  void forget_from(std::int64_t offset);
  // Returns the offset after the highest that has been written.
  std::int64_t written_end() const;
  // Calls see(). Returns false if the message has been written before, and otherwise records it as written.
  bool admit(std::uint64_t offset, std::int64_t created_us);
  // Like admit(), for a message of which it is only known that it was created by `by_us`.
  bool admit_undated(std::uint64_t offset, std::int64_t by_us);

  bool operator==(const Progress&) const = default;
};

}  // namespace queen::postgres
