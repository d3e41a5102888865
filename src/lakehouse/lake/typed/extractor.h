// Finds the values of all typed columns in one pass over a payload, with simdjson's On-Demand parser.
#pragma once

#include <cstdint>
#include <memory>
#include <span>
#include <vector>

#include "lake/columns.h"
#include "lake/typed/cell.h"

namespace queen::lake {

// A larger payload fits no column. Parsing can take five times the size of the payload.
inline constexpr std::size_t kParsedPayloadBytesMax = 16 << 20;

// Not thread-safe.
class Extractor {
 public:
  // Requires validate_columns(columns).
  explicit Extractor(Columns columns);
  ~Extractor();

  // Sets one cell per column. `payload` is the untrusted text of the payload column, or empty for NULL.
  // The cells borrow from this object until the next call. Throws std::bad_alloc.
  void extract(BytesView payload, std::span<Cell> cells);
  // See RecordWriter::misfits().
  const std::vector<std::uint64_t>& misfits() const { return misfits_; }

 private:
  class Finder;

  const Columns columns_;
  const std::unique_ptr<Finder> finder_;
  std::vector<Bytes> storage_;
  std::vector<std::uint64_t> misfits_;
};

}  // namespace queen::lake
