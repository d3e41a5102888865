// Reuses zstd contexts, because creating one costs more than compressing a small payload.
#pragma once

#include <memory>
#include <vector>

#include "base/mutex.h"
#include "qlog/format/record.h"

namespace queen::qlog {

// A pool of reusable zstd compressors, which grows to the peak number of concurrent calls. Thread-safe.
class CompressorPool {
 public:
  // Each call borrows an idle PayloadCompressor and runs its method of the same name.
  std::optional<Bytes> compress(BytesView raw, int level) {
    if (!PayloadCompressor::attempts(raw, level)) return std::nullopt;
    auto compressor = take();
    auto out = compressor->compress(raw, level);
    put_back(std::move(compressor));
    return out;
  }
  std::optional<std::size_t> compress_into(std::span<char> out, BytesView raw, int level) {
    if (!PayloadCompressor::attempts(raw, level)) return std::nullopt;
    auto compressor = take();
    const auto size = compressor->compress_into(out, raw, level);
    put_back(std::move(compressor));
    return size;
  }

 private:
  void put_back(std::unique_ptr<PayloadCompressor> compressor) {
    MutexLock lock(mutex_);
    free_.push_back(std::move(compressor));
  }
  std::unique_ptr<PayloadCompressor> take() {
    MutexLock lock(mutex_);
    if (free_.empty()) return std::make_unique<PayloadCompressor>();
    auto out = std::move(free_.back());
    free_.pop_back();
    return out;
  }
  Mutex mutex_;
  std::vector<std::unique_ptr<PayloadCompressor>> free_ GUARDED_BY(mutex_);
};

}  // namespace queen::qlog
