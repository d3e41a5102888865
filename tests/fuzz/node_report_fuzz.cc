// A node's report on a tenant's sink. Whatever is accepted must survive encoding.
#include <cstddef>
#include <cstdint>

#include "base/invariant.h"
#include "catalog/node_report.h"

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  using namespace queen;
  const auto report = wire::from_json<catalog::NodeReport>({reinterpret_cast<const char*>(data), size}, "it");
  if (!report) return 0;
  const auto again = wire::from_json<catalog::NodeReport>(wire::to_json(*report), "it");
  INVARIANT(again && *again == *report, "the report changed when it was encoded");
  return 0;
}
