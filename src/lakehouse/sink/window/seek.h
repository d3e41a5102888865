// Finds the first offset whose timestamp is at or after a given time. The caller performs the fetches.
// Timestamps never decrease within a partition, so the result is exact.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "sink/io/broker_port.h"

namespace queen::sink {

struct SeekBounds {
  std::uint64_t log_start = 0;
  std::int64_t last_offset = -1;
};

// Searches a partition for the first offset at or after a timestamp. Until finished(), the caller fetches
// request() and passes the result to on_response(). It retries failed fetches and calls give_up() if they
// keep failing. Not thread-safe.
class Seek {
 public:
  Seek(std::string partition, SeekBounds bounds, std::int64_t t_us);

  bool finished() const { return state_ != State::probing; }
  // Returns the first offset at or after the target time, or nullopt while the search is running or after a
  // failure.
  std::optional<std::uint64_t> result() const;
  // Returns the next fetch that the search needs. Requires !finished().
  FetchRequest request() const;
  void on_response(const FetchedEntry& entry);
  void give_up() { state_ = State::failed; }

 private:
  enum class State : std::uint8_t { probing, found, failed };
  void choose();
  void narrow(const RecordView& record);
  void out_of_range(const FetchedEntry& entry);

  std::string partition_;
  std::int64_t t_;      // the timestamp to search for, in µs
  std::int64_t floor_;  // the partition's first retained offset, as last reported
  std::int64_t head_;   // the partition's high watermark, as last reported
  // The bounds of the search: offset `lo_` is older than the target time (`floor_` - 1 if none is known), and
  // `hi_` is at or after it.
  std::int64_t lo_, hi_;
  bool has_lower_ = false;  // a record older than the target time has been seen
  int gallop_ = 0;          // the next backward probe is 2^gallop_ offsets before the partition's end
  std::int64_t probe_ = 0;
  int probes_ = 0, probes_max_ = 0;
  State state_ = State::probing;
};

}  // namespace queen::sink
