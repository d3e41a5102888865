// Decompresses untrusted bytes, in time and memory that are proportional to the output.
//
// A limit on the output alone does not achieve that: a block of a dozen bytes can make a decoder build its
// Huffman tables and yield nothing, and a zstd header can ask for a window of 128 MiB. So frames, blocks and
// input bytes have a cost, in bytes of ordinary output that take as long. The output must pay for it, apart
// from an allowance.
#pragma once

#include <cstdint>
#include <memory>
#include <span>

#include "base/bytes.h"
#include "base/function_ref.h"
#include "base/result.h"

namespace queen::compression {

enum class Format : std::uint8_t {
  deflate,  // RFC 1951
  gzip,     // RFC 1952
  lz4,      // the frame format
  snappy,   // one raw block, or the framing of snappy-java
  zstd,     // RFC 8878
};

// What an input may always cost: enough for one frame with a block or two.
inline constexpr std::int64_t kInputAllowance = 640;
// What the inputs of one Decompressor may cost together beyond that. It admits streams that are flushed after
// each small record.
inline constexpr std::int64_t kSharedAllowance = 2 << 20;

struct Limits {
  std::uint64_t output_bytes = UINT64_MAX;
  // Of zstd; a power of two. A frame may declare more if its content does not need it.
  std::uint64_t window_bytes = 128 << 20;
  bool one_frame = false;  // otherwise frames, or members of gzip, may follow each other
};

// Use one for all inputs of a request or a file: they share the decoders, which it creates when they are
// first needed, and the allowance. After an error it can take the next input. Not thread-safe.
//
// Errors: corrupt (damaged, truncated or too costly), full (more output than the limit).
class Decompressor {
 public:
  // Is asked before the output grows by that many bytes. Its error ends the call.
  using Reserve = FunctionRef<Status(std::size_t)>;

  Decompressor();
  ~Decompressor();

  // Returns the whole output. In all, it reserves at most one byte more than the limit.
  Result<Bytes> decompress(Format format, BytesView input, Limits limits, Reserve reserve);
  Result<Bytes> decompress(Format format, BytesView input, Limits limits);

  // Begins to read `input` in pieces, and borrows it until the last read(). `format` must not be snappy.
  void open(Format format, BytesView input, Limits limits);
  // Returns the number of bytes that it has put into `out`, which is less than its size only at the end.
  Result<std::size_t> read(std::span<char> out);

  // Returns whether the last input was one frame, and left half of the shared allowance at all times. A new
  // Decompressor then accepts it too, whatever the steps in which it reads.
  bool was_plain() const { return plain_; }

  class Decoder;

 private:
  Status charge(std::uint64_t cost, std::size_t consumed, std::size_t produced);
  Result<Bytes> decompress_snappy(BytesView input, std::uint64_t bytes_max, Reserve reserve);

  Format format_ = Format::deflate;
  std::unique_ptr<Decoder> decoders_[static_cast<std::size_t>(Format::zstd) + 1];
  BytesView input_;
  Limits limits_;
  std::uint64_t produced_ = 0;
  bool ended_ = true, plain_ = true;
  std::int64_t credit_ = kSharedAllowance;
};

// The cost of the frames and blocks of `input`, for a caller that passes it to another decoder. Bytes that
// are not frames count as the most expensive blocks. Allocates nothing.
std::uint64_t zstd_cost(BytesView input);
// The error for an input that costs more than it may.
Error too_costly();

}  // namespace queen::compression
