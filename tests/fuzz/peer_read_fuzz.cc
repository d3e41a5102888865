// What nodes tell each other about consumers and lag. Whatever is accepted must encode to the same bytes.
#include <cstddef>
#include <cstdint>

#include "base/invariant.h"
#include "broker/consume/consumers.h"
#include "broker/metrics/time_buckets.h"
#include "wire/binary.h"

template <class T>
static T decoded(queen::BytesView bytes) {
  T value;
  if (!queen::wire::read_binary(bytes, value)) return {};
  INVARIANT(queen::wire::to_binary(value) == bytes, "the value changed when it was encoded");
  return value;
}

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  using namespace queen::broker;
  const queen::BytesView bytes(reinterpret_cast<const char*>(data), size);
  decoded<ConsumerQuery>(bytes);
  decoded<LagQuery>(bytes);
  ConsumerList().merge(decoded<ConsumerList>(bytes));
  lag_peaks(decoded<std::vector<LagPoint>>(bytes), 3);
  return 0;
}
