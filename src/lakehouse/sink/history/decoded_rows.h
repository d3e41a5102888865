// A row group of a data object, as the messages that a consumer receives. No I/O.
#pragma once

#include <span>

#include "base/function_ref.h"
#include "lake/record_writer.h"
#include "query/message.h"

namespace queen::sink {

class DecodedRows {
 public:
  struct Run {
    std::string partition;
    std::size_t begin = 0, end = 0;
  };

  // Adds untrusted records until the rows have grown by `step_bytes`, or `next` returns null. Returns true in
  // the second case; only then may the rows be read. Responses embed payloads as they are, so a record is
  // rejected unless a push would have accepted it. Errors: those of `next`, corrupt.
  Result<bool> decode(FunctionRef<Result<const lake::Record*>()> next, std::uint64_t step_bytes);

  // In name order; never empty.
  const std::vector<Run>& runs() const { return runs_; }
  // In time order.
  std::span<const query::Message> of(const Run& run) const {
    return std::span(all_.messages).subspan(run.begin, run.end - run.begin);
  }
  std::span<const query::Message> of(std::string_view partition) const;
  std::uint64_t memory_bytes() const { return bytes_; }

 private:
  query::Messages all_;
  std::vector<Run> runs_;
  Bytes* buffer_ = nullptr;  // the last one of `all_`
  std::uint64_t bytes_ = 0;
};

// Appends copies, so that a few messages do not keep their row group in memory.
void copy_messages(std::span<const query::Message> messages, query::Messages& to);

}  // namespace queen::sink
