#include "base/shared_bytes.h"

#include "base/invariant.h"
#include "base/prefetch.h"

namespace queen {

void repack(std::span<SharedBytes* const> slices) {
  std::size_t bytes = 0;
  for (const SharedBytes* slice : slices) bytes += slice->size();
  SharedBuffer buffer(bytes);
  for (SharedBytes* slice : slices) *slice = buffer.copy(*slice);
}

SharedBuffer::SharedBuffer(std::size_t bytes) {
  if (bytes == 0) return;
  auto memory = std::make_shared_for_overwrite<char[]>(bytes);
  // Counting a slice waits for all earlier writes, so each of their cache misses would be a stall.
  prefetch_bytes(memory.get(), std::min<std::size_t>(bytes, 64 << 10));
  rest_ = {memory.get(), bytes};
  owner_ = std::move(memory);
}

SharedBytes SharedBuffer::take(std::size_t bytes) {
  INVARIANT(bytes <= rest_.size(), "a slice of {} bytes, with {} left", bytes, rest_.size());
  return {owner_, {std::exchange(rest_, rest_.subspan(bytes)).data(), bytes}};
}

SharedBytes SharedBuffer::copy(BytesView bytes) {
  bytes.copy(rest_.data(), rest_.size());
  return take(bytes.size());
}

}  // namespace queen
