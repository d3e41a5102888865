// Chooses the compression of the batches that are built for consumers: of keyed and encrypted topics, of
// pushes and of the lake. For `compression.type=producer` it is what this node last received for the topic.
// Forgetting that costs only bandwidth.
#pragma once

#include <algorithm>
#include <array>
#include <atomic>
#include <optional>

#include "base/hash.h"
#include "kafka/protocol/record_batch.h"
#include "machine/model/topic.h"

namespace queen::kafka {

// Thread-safe.
class TopicCompression {
 public:
  // What a request keeps of a topic, so that it can choose the compression once it has records.
  struct Setting {
    Uuid topic;
    std::optional<Compression> fixed;  // none for `producer`
  };

  static Setting setting_of(const machine::Topic& topic) {
    constexpr std::array<std::string_view, 5> kNames{"uncompressed", "gzip", "snappy", "lz4", "zstd"};
    const auto named = std::ranges::find(kNames, topic.config(machine::kCompressionConfig).value_or(""));
    if (named == kNames.end()) return {topic.id, std::nullopt};
    return {topic.id, static_cast<Compression>(named - kNames.begin())};
  }

  // Even a producer that compresses sends small batches as they are, so those change nothing.
  void received(const Uuid& topic, Compression compression) {
    if (compression == Compression::none) return;
    const std::uint64_t tag = tag_of(topic);
    slots_[tag % slots_.size()] = tag << 8 | static_cast<std::uint8_t>(compression);
  }

  Compression of(const Setting& setting) const {
    if (setting.fixed) return *setting.fixed;
    const std::uint64_t tag = tag_of(setting.topic), slot = slots_[tag % slots_.size()];
    return slot >> 8 == tag ? static_cast<Compression>(slot & 0xFF) : Compression::none;
  }

 private:
  static std::uint64_t tag_of(const Uuid& topic) { return xxh3_64(topic.view()) >> 8; }

  std::array<std::atomic<std::uint64_t>, 16'384> slots_{};  // a topic's tag, then its compression
};

}  // namespace queen::kafka
