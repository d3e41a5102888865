// Fuzzes the blocks of compacted records. One that decodes must be encoded to the same bytes again.
#include <cstddef>
#include <cstdint>

#include "base/invariant.h"
#include "query/read/base_block.h"

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  using namespace queen;
  const BytesView payload(reinterpret_cast<const char*>(data), size);
  const auto block = query::decode_block(payload);
  if (!block) return 0;
  query::BlockWriter writer(Pid{1});
  if (block->previous >= 0) {
    writer.add({block->previous});
    writer.take();
  }
  for (const query::Survivor& survivor : block->survivors) writer.add(survivor);
  INVARIANT(writer.take().ends_with(payload), "a block of {} bytes has two encodings", size);
  return 0;
}
