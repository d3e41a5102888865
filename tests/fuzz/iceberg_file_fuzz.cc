// The files of an Iceberg table, which a tenant's bucket can replace with anything.
#include <cstddef>
#include <cstdint>

#include "base/invariant.h"
#include "iceberg/manifest.h"
#include "iceberg/manifest_list.h"

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  using namespace queen::iceberg;
  const queen::BytesView input(reinterpret_cast<const char*>(data), size);
  if (const auto metadata = parse_table_metadata(input))
    INVARIANT(parse_table_metadata(encode(*metadata)).value() == *metadata,
              "the metadata changed in a round trip");
  if (const auto files = decode_manifest(input))
    INVARIANT(encode_manifest({}, 1, Partitioning::hour, *files).has_value(), "a manifest cannot be merged");
  queen::ignore(decode_manifest_list(input), "it only must not crash");
  return 0;
}
