// Merges files that are in lake order, in short steps. No I/O; not thread-safe.
#pragma once

#include <deque>
#include <functional>
#include <vector>

#include "sink/decoding/value_decoder.h"
#include "sink/merge/file_scan.h"

namespace queen::sink {

// Returns whether to leave a record out.
using RecordFilter = std::function<bool(const lake::Record&)>;

// Orders records by partition and then by input, which is the order of the log.
class Merge {
 public:
  enum class Step : std::uint8_t {
    paused,
    wants_range,  // the scan of input() needs more bytes
    output_full,  // records remain; continue with another writer
    out_of_memory,
    done,
  };
  struct Limits {
    std::uint64_t output_bytes = UINT64_MAX;
    std::uint64_t input_memory_bytes = UINT64_MAX;
  };

  // `inputs` are opened, and outlive the merge. `drops` may be empty. A `decoder` outlives it too, and is
  // given the records that have no decoded value.
  Merge(std::deque<FileScan>& inputs, Limits limits, RecordFilter drops, ValueDecoder* decoder = nullptr);

  // Handles about `step_bytes` of records.
  // Errors: those of FileScan and of `output`, which rejects the records of input() if they are out of order.
  Result<Step> step(lake::RecordWriter& output, std::uint64_t step_bytes);
  // The index of the input that was used last.
  std::size_t input() const { return current_.input; }
  std::uint64_t input_memory_bytes() const { return memory_bytes_; }
  const RecordDigest& dropped() const { return dropped_; }
  // What the decoder has added to the digest of the records.
  const RecordDigest& filled() const { return filled_; }

 private:
  struct Head {
    std::size_t input = 0;
    const lake::Record* record = nullptr;
    std::uint64_t memory_bytes = 0;
    bool operator>(const Head& other) const;
  };
  void fill(lake::Record& record);
  Status read_current();
  bool choose_current();

  std::deque<FileScan>& inputs_;
  const Limits limits_;
  const RecordFilter drops_;
  ValueDecoder* const decoder_;
  Head current_;             // has the next record to write, or must be read
  std::vector<Head> heap_;   // the other inputs that have started and not ended
  std::size_t started_ = 1;  // inputs
  std::uint64_t memory_bytes_ = 0;
  RecordDigest dropped_, filled_;
};

// What a record counts towards the size of a step.
inline std::uint64_t step_bytes_of(const lake::Record& record) {
  return 64 + record.partition.size() + record.transaction_id.size() + record.payload.size() +
         record.decoded.size();
}

}  // namespace queen::sink
