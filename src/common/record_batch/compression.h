// Compresses and decompresses the records of a batch.
#pragma once

#include <optional>

#include "compression/decompress.h"

namespace queen::record_batch {

enum class Compression : std::uint8_t { none, gzip, snappy, lz4, zstd };

// Returns what a Decompressor reads the records with. `codec` is not `none`.
compression::Format format_of(Compression codec);

// Returns whether Kafka's clients can all decompress the first frame of `input`, which a Decompressor has
// accepted. The libraries that it uses read more forms than the Java client and librdkafka do.
bool is_portable(Compression codec, BytesView input);

// Uses the fastest level. Returns nullopt unless the result is smaller.
std::optional<Bytes> compress(Compression compression, BytesView input);

}  // namespace queen::record_batch
