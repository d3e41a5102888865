// A node's report on a tenant's sink. Whatever is accepted must survive encoding.
#include <cstddef>
#include <cstdint>

#include "base/invariant.h"
#include "catalog/routes/node_report.h"

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  using namespace queen::catalog;
  const auto report = parse_node_report({reinterpret_cast<const char*>(data), size});
  if (!report) return 0;
  const auto again = parse_node_report(encode(*report));
  INVARIANT(again && *again == *report, "the report changed when it was encoded");
  return 0;
}
