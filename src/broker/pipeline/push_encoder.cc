#include "broker/pipeline/push_encoder.h"

#include <unordered_map>

#include "base/hash.h"
#include "base/table_hash.h"
#include "crypto/payload_cipher.h"
#include "qlog/format/record.h"

namespace queen::broker {
namespace {

constexpr std::size_t kFrameExtraBytes = 128;  // upper bound for a frame's ids and lengths
constexpr std::size_t kEnvelopeBytes = 96;     // encryption overhead, excluding base64

// Finds the batch of a (queue, partition). Items of a partition are usually adjacent, so the last result is
// cached.
class BatchIndex {
 public:
  explicit BatchIndex(std::vector<machine::PushBatch>& batches) : batches_(batches) {}

  std::uint32_t of(const PushItem& item) {
    if (last_ && last_->queue == item.queue && last_->partition == item.partition) return at_;
    last_ = &item;
    const Key key{item.queue, item.partition};
    const auto [found, fresh] = by_name_.try_emplace(key, static_cast<std::uint32_t>(batches_.size()));
    if (fresh) {
      machine::PushBatch& batch = batches_.emplace_back();
      batch.queue = item.queue;
      batch.partition = item.partition;
    }
    at_ = found->second;
    return at_;
  }

 private:
  struct Key {
    std::string_view queue, partition;
    bool operator==(const Key&) const = default;
  };
  struct KeyHash {
    std::size_t operator()(const Key& key) const { return table_hash(key.queue, key.partition); }
  };
  std::vector<machine::PushBatch>& batches_;
  std::unordered_map<Key, std::uint32_t, KeyHash> by_name_;
  const PushItem* last_ = nullptr;
  std::uint32_t at_ = 0;
};

// Reserves each batch's buffers, so that appending frames does not reallocate.
void reserve_frames(std::span<const PushItem> items, std::size_t producer_bytes, EncodedPush& out) {
  std::vector<std::size_t> bytes(out.command.batches.size());
  std::vector<std::size_t> counts(out.command.batches.size());
  for (std::size_t i = 0; i < items.size(); ++i) {
    const PushItem& item = items[i];
    std::size_t payload = item.payload.size();
    if (out.command.batches[out.places[i].batch].encrypted) payload += payload / 2 + kEnvelopeBytes;
    bytes[out.places[i].batch] +=
        payload + kFrameExtraBytes + producer_bytes + item.transaction_id.value_or(std::string_view{}).size();
    ++counts[out.places[i].batch];
  }
  for (std::size_t i = 0; i < bytes.size(); ++i) {
    machine::PushBatch& batch = out.command.batches[i];
    batch.frames.reserve(bytes[i]);
    batch.hashes.reserve(counts[i] * sizeof(Hash128));
    batch.frame_ends.reserve(counts[i]);
  }
}

// Buffers that are reused across items.
struct ItemScratch {
  const PayloadEncryptor* encryptor = nullptr;
  std::string id_text;
  Bytes envelope;
  std::string_view producer_sub{};
};

// A null payload is encrypted as the text `null`, to hide that it is null.
void encrypt_payload(const PayloadEncryptor& encryptor, qlog::MessageFrame& frame, Bytes& held) {
  held = encryptor.encrypt(frame.null_payload ? std::string_view("null") : frame.payload);
  frame.payload = held;
  frame.null_payload = false;
  frame.encrypted = true;
}

void append_item(machine::PushBatch& batch, const PushItem& item, const Uuid& id, ItemScratch& scratch) {
  qlog::MessageFrame frame;
  frame.message_id = id;
  frame.null_payload = item.null_payload;
  frame.payload = item.payload;
  frame.trace_id = item.trace_id;
  if (!scratch.producer_sub.empty()) frame.producer_sub = scratch.producer_sub;
  if (item.transaction_id) {
    frame.transaction_id = *item.transaction_id;
  } else {
    scratch.id_text.clear();
    id.append_to(scratch.id_text);
    frame.transaction_id = scratch.id_text;
  }
  if (batch.encrypted) encrypt_payload(*scratch.encryptor, frame, scratch.envelope);
  qlog::append_frame(batch.frames, frame);
  batch.hashes.append(xxh3_128(frame.transaction_id).view());
  batch.frame_ends.push_back(static_cast<std::uint32_t>(batch.frames.size()));
}

void store_batch(machine::PushBatch& batch, const EncodeOptions& options) {
  auto stored = std::make_shared<machine::StoredPayload>();
  stored->raw_bytes = static_cast<std::uint32_t>(batch.frames.size());
  stored->settled = true;
  auto compressed = options.compressors.compress(batch.frames, options.zstd_level);
  stored->compressed = compressed.has_value();
  stored->bytes = compressed ? *std::move(compressed) : batch.frames;
  batch.stored = std::move(stored);
}

// Generates ascending message ids that are above those of all earlier pushes, because readers order the
// messages of one millisecond by id. The bits after the milliseconds hold the sub-millisecond fraction (RFC
// 9562, 6.2, method 3), and the random bits increase from item to item (method 2).
class MessageIds {
 public:
  MessageIds(std::int64_t wall_us, Random& random) : random_(random), next_(make_uuid_v7(wall_us, random)) {
    const std::int64_t fraction = (wall_us % 1000 + 1000) % 1000 * 4096 / 1000;  // of a millisecond, 12 bits
    next_.bytes[6] = static_cast<std::uint8_t>(0x70 | fraction >> 8);
    next_.bytes[7] = static_cast<std::uint8_t>(fraction & 0xFF);
    next_.bytes[8] &= 0x9F;  // headroom for the increments
  }
  Uuid next() {
    const Uuid id = next_;
    std::uint64_t step = (random_.next() & 0xFFFFFFFF) + 1;
    for (std::size_t at = 15; at >= 8 && step > 0; --at) {
      step += next_.bytes[at];
      next_.bytes[at] = static_cast<std::uint8_t>(step & 0xFF);
      step >>= 8;
    }
    return id;
  }

 private:
  Random& random_;
  Uuid next_;
};

}  // namespace

EncodedPush encode_push(std::span<const PushItem> items, const EncodeOptions& options) {
  EncodedPush out;
  out.command.batch_bytes_max = options.batch_bytes_max;
  out.places.resize(items.size());
  BatchIndex index(out.command.batches);
  for (std::size_t i = 0; i < items.size(); ++i) out.places[i].batch = index.of(items[i]);
  for (machine::PushBatch& batch : out.command.batches)
    batch.encrypted = options.encryptor != nullptr && options.encryptor->should_encrypt(batch.queue);
  reserve_frames(items, options.producer_sub.size(), out);
  ItemScratch scratch{options.encryptor, {}, {}};
  scratch.producer_sub = options.producer_sub;
  MessageIds ids(options.wall_us, options.random);
  for (std::size_t i = 0; i < items.size(); ++i) {
    PushItemRef& ref = out.places[i];
    machine::PushBatch& batch = out.command.batches[ref.batch];
    ref.index = static_cast<std::uint32_t>(batch.items());
    ref.id = items[i].message_id ? *items[i].message_id : ids.next();
    append_item(batch, items[i], ref.id, scratch);
  }
  for (machine::PushBatch& batch : out.command.batches) store_batch(batch, options);
  return out;
}

bool PayloadEncryptor::should_encrypt(std::string_view queue) const {
  return keys_.cipher() != nullptr && (all_queues_ || (state_.encrypts(tenant_, queue) && keys_.active()));
}

Bytes PayloadEncryptor::encrypt(std::string_view payload) const {
  return keys_.cipher()->encrypt({crypto::Purpose::payload, tenant_}, payload);
}

}  // namespace queen::broker
