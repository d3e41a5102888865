#include "broker/pipeline/push_encoder.h"

#include <unordered_map>

#include "base/hash.h"
#include "base/table_hash.h"
#include "qlog/format/record.h"

namespace queen::broker {
namespace {

constexpr std::size_t kFrameExtraBytes = 128;  // ids and lengths of a frame, generously
constexpr std::size_t kEnvelopeBytes = 96;     // of a sealed payload, beside a third on top of it

// Finds the batch of a (queue, partition). Items of one partition mostly stand together, so the last one is
// tried before the table.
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

// Frames are appended straight from the body; their room is reserved beforehand, so that no copy is made
// again.
void reserve_frames(std::span<const PushItem> items, EncodedPush& out) {
  std::vector<std::size_t> bytes(out.command.batches.size());
  std::vector<std::size_t> counts(out.command.batches.size());
  for (std::size_t i = 0; i < items.size(); ++i) {
    const PushItem& item = items[i];
    std::size_t payload = item.payload.size();
    if (out.command.batches[out.places[i].batch].sealed) payload += payload / 2 + kEnvelopeBytes;
    bytes[out.places[i].batch] +=
        payload + kFrameExtraBytes + item.transaction_id.value_or(std::string_view{}).size();
    ++counts[out.places[i].batch];
  }
  for (std::size_t i = 0; i < bytes.size(); ++i) {
    machine::PushBatch& batch = out.command.batches[i];
    batch.frames.reserve(bytes[i]);
    batch.hashes.reserve(counts[i] * sizeof(Hash128));
    batch.frame_ends.reserve(counts[i]);
  }
}

// What appending an item needs beside it, kept from one to the next.
struct ItemScratch {
  const PayloadEncryptor* encryptor = nullptr;
  std::string id_text;
  Bytes sealed;
};

// A null is sealed as its text: that a message is empty is nobody's to see. A batch of which one payload
// could not be sealed is not `sealed`, and the planner refuses it where its queue wants it so.
void seal_payload(machine::PushBatch& batch, const PayloadEncryptor& encryptor, qlog::MessageFrame& frame,
                  Bytes& held) {
  auto sealed = encryptor.seal(frame.null_payload ? std::string_view("null") : frame.payload);
  batch.sealed = sealed.has_value();
  if (!sealed) return;
  held = *std::move(sealed);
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
  if (item.transaction_id) {
    frame.transaction_id = *item.transaction_id;
  } else {
    scratch.id_text.clear();
    id.append_to(scratch.id_text);
    frame.transaction_id = scratch.id_text;
  }
  if (batch.sealed) seal_payload(batch, *scratch.encryptor, frame, scratch.sealed);
  qlog::append_frame(batch.frames, frame);
  batch.hashes.append(xxh3_128(frame.transaction_id).view());
  batch.frame_ends.push_back(static_cast<std::uint32_t>(batch.frames.size()));
}

void store_batch(machine::PushBatch& batch, const EncodeOptions& mint) {
  auto stored = std::make_shared<machine::StoredPayload>();
  stored->raw_bytes = static_cast<std::uint32_t>(batch.frames.size());
  stored->settled = true;
  auto compressed = mint.compressors.compress(batch.frames, mint.zstd_level);
  stored->compressed = compressed.has_value();
  stored->bytes = compressed ? *std::move(compressed) : batch.frames;
  batch.stored = std::move(stored);
}

// Ids of one push, ascending, and above those of every push that was answered before it: readers sort
// messages of one millisecond by their ids, and count places in that order. So the bits behind the
// milliseconds are the fraction (RFC 9562, 6.2, method 3), and from one item to the next the random bits grow
// (method 2).
class MessageIds {
 public:
  MessageIds(std::int64_t wall_us, Random& random) : random_(random), next_(make_uuid_v7(wall_us, random)) {
    const std::int64_t fraction = (wall_us % 1000 + 1000) % 1000 * 4096 / 1000;  // of a millisecond, 12 bits
    next_.bytes[6] = static_cast<std::uint8_t>(0x70 | fraction >> 8);
    next_.bytes[7] = static_cast<std::uint8_t>(fraction & 0xFF);
    next_.bytes[8] &= 0x9F;  // leaves room to grow
  }
  Uuid mint() {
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

EncodedPush encode_push(std::span<const PushItem> items, const EncodeOptions& mint) {
  EncodedPush out;
  out.command.batch_bytes_max = mint.batch_bytes_max;
  out.places.resize(items.size());
  BatchIndex index(out.command.batches);
  for (std::size_t i = 0; i < items.size(); ++i) out.places[i].batch = index.of(items[i]);
  for (machine::PushBatch& batch : out.command.batches)
    batch.sealed = mint.encryptor != nullptr && mint.encryptor->wants(batch.queue);
  reserve_frames(items, out);
  ItemScratch scratch{mint.encryptor, {}, {}};
  MessageIds ids(mint.wall_us, mint.random);
  for (std::size_t i = 0; i < items.size(); ++i) {
    PushPlace& place = out.places[i];
    machine::PushBatch& batch = out.command.batches[place.batch];
    place.index = static_cast<std::uint32_t>(batch.items());
    place.id = items[i].message_id ? *items[i].message_id : ids.mint();
    append_item(batch, items[i], place.id, scratch);
  }
  for (machine::PushBatch& batch : out.command.batches) store_batch(batch, mint);
  return out;
}

}  // namespace queen::broker
