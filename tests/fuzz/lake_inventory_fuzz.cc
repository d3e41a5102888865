// The documents of maintenance. The key has the input's hash, as that of a forged object would.
#include <cstddef>
#include <cstdint>

#include "base/hash.h"
#include "base/invariant.h"
#include "s3/digests.h"
#include "sink/format/erasure_record.h"
#include "sink/format/inventory.h"

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  using namespace queen::sink;
  const queen::BytesView input(reinterpret_cast<const char*>(data), size);
  const LakePath path{"queen", "t", "q"};
  const auto key_of = [&](queen::BytesView json) {
    return maintenance_key(path, 1, queen::s3::sha256_hex(json), "json");
  };
  if (const auto root = parse_inventory(key_of(input), input))
    INVARIANT(parse_inventory(key_of(encode(*root)), encode(*root)).value() == *root, "the root changed");
  if (const auto page = parse_page(key_of(input), input))
    INVARIANT(parse_page(key_of(encode(*page)), encode(*page)).value() == *page, "the page changed");
  queen::ignore(parse_manifest_at(manifest_key(path, 2), input), "it only must not crash");
  queen::ignore(parse_maintained(input), "it only must not crash");
  queen::ignore(parse_erasure_record("queen/erasures/1.json", input), "it only must not crash");
  queen::Bytes block = "\x01" + queen::Bytes(input);
  queen::append_le(block, queen::xxh3_64(block));
  if (Extents extents; decode_block(block, extents)) {
    IndexSegment segment;
    const queen::Bytes again = encode_segment(extents, segment);
    INVARIANT(segment.block_ends.size() > 1 || again == block, "the block changed");
    normalize(extents);
  }
  return 0;
}
