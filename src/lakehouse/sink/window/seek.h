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

// Until finished(), fetch request() and pass the result to on_response(). The caller retries failed fetches
// and calls give_up() if they keep failing. Not thread-safe.
class Seek {
 public:
  Seek(std::string partition, SeekBounds bounds, std::int64_t t_us);

  bool finished() const { return state_ != State::probing; }
  // Returns the offset, or nullopt while probing or after a failure.
  std::optional<std::uint64_t> result() const;
  // Returns the next probe. Requires !finished().
  FetchRequest request() const;
  void on_response(const FetchedEntry& entry);
  void give_up() { state_ = State::failed; }

 private:
  enum class State : std::uint8_t { probing, found, failed };
  void choose();
  void narrow(const RecordView& record);
  void out_of_range(const FetchedEntry& entry);

  std::string partition_;
  std::int64_t t_;          // µs
  std::int64_t floor_;      // latest known log start
  std::int64_t head_;       // latest known high watermark
  std::int64_t lo_, hi_;    // lo_ is before t (floor_ - 1 if unknown); hi_ is at or after t
  bool has_lower_ = false;  // a record below t was seen
  int gallop_ = 0;          // exponent of the next backward step
  std::int64_t probe_ = 0;
  int probes_ = 0, probes_max_ = 0;
  State state_ = State::probing;
};

}  // namespace queen::sink
