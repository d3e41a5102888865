#include "broker/pipeline/push_encoder.h"

#include <bit>

#include "base/hash.h"
#include "base/message_content.h"
#include "base/table_hash.h"
#include "crypto/payload_cipher.h"
#include "machine/model/topic.h"
#include "qlog/format/sections.h"
#include "qlog/format/stored_batch.h"

namespace queen::broker {
namespace {

// Generates ascending message ids that are above those of all earlier pushes, because readers order the
// messages of one millisecond by id. The bits after the milliseconds hold the sub-millisecond fraction (RFC
// 9562, 6.2, method 3), and the random bits increase from item to item (method 2).
class MessageIds {
 public:
  MessageIds(std::int64_t wall_us, Random& random) : random_(random), next_(make_uuid_v7(wall_us, random)) {
    // The time within the current millisecond, scaled to 12 bits.
    const std::int64_t fraction = (wall_us % 1000 + 1000) % 1000 * 4096 / 1000;
    next_.bytes[6] = static_cast<std::uint8_t>(0x70 | fraction >> 8);
    next_.bytes[7] = static_cast<std::uint8_t>(fraction & 0xFF);
    next_.bytes[8] &= 0x9F;  // clears a high random bit of the UUID, so that next() cannot overflow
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

// Encodes the items of a push as one batch for each partition. It groups and measures the items first, so
// that one buffer of the exact size takes all batches.
class PushEncoder {
 public:
  PushEncoder(std::span<const PushItem> items, const EncodeOptions& options)
      : items_(items), options_(options), slots_(std::bit_ceil(2 * items.size())) {}

  void run(EncodedPush& out) {
    MessageIds ids(options_.wall_us, options_.random);
    out.places.reserve(items_.size());
    std::uint32_t batch = 0;
    for (std::size_t i = 0; i < items_.size(); ++i) {
      const PushItem& item = items_[i];
      if (i == 0 || !same_partition(item, items_[i - 1]) || is_full(batch)) batch = batch_of(item);
      out.places.push_back({batch, layouts_[batch].items, item.message_id ? *item.message_id : ids.next()});
      measure(i, layouts_[batch]);
    }

    SharedBuffer buffer(bytes_);
    auto& batches = out.command.batches;
    batches.reserve(layouts_.size());
    for (Layout& layout : layouts_) add_batch(layout, buffer, batches);
    for (std::size_t i = 0; i < items_.size(); ++i) write(i, out.places[i], batches[out.places[i].batch]);
  }

 private:
  struct Layout {
    const PushItem* first = nullptr;
    bool new_queue = false;  // this batch is the first, or the previous batch is for another queue
    bool encrypted = false;
    std::uint32_t items = 0;
    std::size_t frame_bytes = 0;
    // Where the batch's transaction id hashes and encoded messages go in the shared buffer.
    char *hashes = nullptr, *frames = nullptr;
  };

  static bool same_partition(const PushItem& a, const PushItem& b) {
    return a.partition == b.partition && a.queue == b.queue;
  }

  bool is_full(std::uint32_t batch) const { return layouts_[batch].frame_bytes >= options_.split_bytes; }

  std::uint32_t batch_of(const PushItem& item) {
    const std::size_t mask = slots_.size() - 1;
    std::size_t at = table_hash(item.queue, item.partition) & mask;
    while (slots_[at] != 0 && !same_partition(item, *layouts_[slots_[at] - 1].first)) at = (at + 1) & mask;
    if (slots_[at] == 0 || is_full(slots_[at] - 1)) {
      add_layout(item);
      slots_[at] = static_cast<std::uint32_t>(layouts_.size());
    }
    return slots_[at] - 1;
  }

  void add_layout(const PushItem& item) {
    if (layouts_.size() == layouts_.capacity()) layouts_.reserve(items_.size());
    const bool new_queue = layouts_.empty() || layouts_.back().first->queue != item.queue;
    const bool encrypted =
        new_queue ? options_.encryptor != nullptr && options_.encryptor->should_encrypt(item.queue)
                  : layouts_.back().encrypted;
    layouts_.push_back({.first = &item, .new_queue = new_queue, .encrypted = encrypted});
    bytes_ += item.partition.size() + (new_queue ? item.queue.size() : 0);
  }

  // Adds an item's encoded size to its batch, encrypting the payload first if the queue requires it. A null
  // payload is encrypted as the text `null`, to hide that it is null.
  void measure(std::size_t index, Layout& layout) {
    if (layout.encrypted) {
      envelopes_.resize(items_.size());
      envelopes_[index] =
          options_.encryptor->encrypt(items_[index].null_payload ? "null" : items_[index].payload);
    }
    const std::size_t bytes = qlog::encoded_bytes(frame_of(index, layout));
    ++layout.items;
    layout.frame_bytes += bytes;
    bytes_ += bytes + machine::kHashBytes;
  }

  // Returns the frame (the stored form of a message) of a pushed item, without its message id. If the item
  // has no transactionId, the frame points to `id_text_`, where write() puts the message id as text.
  qlog::MessageFrame frame_of(std::size_t index, const Layout& layout) const {
    const PushItem& item = items_[index];
    qlog::MessageFrame frame;
    frame.encrypted = layout.encrypted;
    frame.null_payload = item.null_payload && !layout.encrypted;
    frame.payload = layout.encrypted ? BytesView(envelopes_[index]) : item.payload;
    frame.transaction_id = item.transaction_id.value_or(BytesView(id_text_.data(), id_text_.size()));
    frame.trace_id = item.trace_id;
    if (!options_.producer_sub.empty()) frame.producer_sub = options_.producer_sub;
    return frame;
  }

  static void add_batch(Layout& layout, SharedBuffer& buffer, std::vector<machine::PushBatch>& batches) {
    SharedBytes queue = layout.new_queue ? buffer.copy(layout.first->queue) : batches.back().queue;
    machine::PushBatch& batch = batches.emplace_back();
    batch.queue = std::move(queue);
    batch.partition = buffer.copy(layout.first->partition);
    batch.encrypted = layout.encrypted;
    if (machine::partition_number(batch.partition)) batch.times.emplace();
    batch.frame_ends.reserve(layout.items);

    layout.hashes = buffer.rest().data();
    batch.hashes = buffer.take(layout.items * machine::kHashBytes);
    layout.frames = buffer.rest().data();
    batch.frames = buffer.take(layout.frame_bytes);
  }

  void write(std::size_t index, const PushItemRef& place, machine::PushBatch& batch) {
    const Layout& layout = layouts_[place.batch];
    if (batch.times) batch.times->add(MessageContent::of(items_[index].payload).timestamp_ms);
    if (!items_[index].transaction_id) id_text_ = place.id.text();
    qlog::MessageFrame frame = frame_of(index, layout);
    frame.message_id = place.id;

    const std::size_t begin = place.index == 0 ? 0 : batch.frame_ends.back();
    const std::size_t bytes = qlog::write_frame({layout.frames + begin, layout.frame_bytes - begin}, frame);
    batch.frame_ends.push_back(static_cast<std::uint32_t>(begin + bytes));
    xxh3_128(frame.transaction_id)
        .view()
        .copy(layout.hashes + place.index * machine::kHashBytes, machine::kHashBytes);
  }

  const std::span<const PushItem> items_;
  const EncodeOptions& options_;
  // A hash table from queue and partition to 1 + the index of the batch. A free slot is 0, and at least half
  // of the slots are free.
  SmallVector<std::uint32_t, 2> slots_;
  SmallVector<Layout, 1> layouts_;  // one for each batch of the push
  std::vector<Bytes> envelopes_;    // each item's encrypted payload; empty if no batch is encrypted
  std::size_t bytes_ = 0;           // the size of the buffer that takes all batches
  Uuid::Text id_text_{};
};

// A log entry keeps alive the buffers that its appends refer to, but only the stored bytes count as its
// memory. Compression leaves unused bytes in two buffers: the original frames of the compressed batches in
// the push's buffer, and the spare room in the compressor's output. The output is always replaced. The push's
// buffer is replaced only if a significant part of it is unused, because that takes a copy of every batch.
void release_compressed_frames(std::span<machine::PushBatch> batches) {
  constexpr std::size_t kUsedPerUnusedMin = 8;
  std::size_t used = 0, unused = 0;
  for (const machine::PushBatch& batch : batches) {
    used += batch.hashes.size();
    (batch.stored->compressed ? unused : used) += batch.frames.size();
  }
  if (used < unused * kUsedPerUnusedMin) return repack_for_entry(batches);

  std::vector<SharedBytes*> compressed;
  for (machine::PushBatch& batch : batches)
    if (batch.stored->compressed) compressed.push_back(&batch.stored->bytes);
  repack(compressed);
}

std::optional<std::size_t> compress_batch(std::span<char> out, const machine::PushBatch& batch,
                                          const EncodeOptions& options) {
  if (qlog::needs_sections(batch.frame_ends) && options.state != nullptr &&
      options.state->upgrade_confirmed())
    return qlog::compress_sections(out, batch.frames, batch.frame_ends, options.compressors,
                                   options.zstd_level);
  return options.compressors.compress_into(out, batch.frames, options.zstd_level);
}

void compress_batches(std::span<machine::PushBatch> batches, const EncodeOptions& options) {
  std::size_t room = 0;
  for (const machine::PushBatch& batch : batches)
    if (qlog::PayloadCompressor::attempts(batch.frames, options.zstd_level)) room += batch.frames.size();

  SharedBuffer buffer(room);
  for (machine::PushBatch& batch : batches) {
    const auto size = compress_batch(buffer.rest(), batch, options);
    batch.stored = machine::StoredPayload{.bytes = size ? buffer.take(*size) : batch.frames,
                                          .compressed = size.has_value(),
                                          .settled = true,
                                          .raw_bytes = static_cast<std::uint32_t>(batch.frames.size())};
  }

  const bool any_compressed = buffer.rest().size() < room;
  if (any_compressed) release_compressed_frames(batches);
}

}  // namespace

EncodedPush encode_push(std::span<const PushItem> items, const EncodeOptions& options) {
  EncodedPush out;
  out.command.batch_bytes_max = options.batch_bytes_max;
  PushEncoder(items, options).run(out);
  compress_batches(out.command.batches, options);
  return out;
}

machine::PushCommand encode_stored_batch(const BatchToStore& given, const EncodeOptions& options) {
  const auto ids = AppendIds::of_batch(MessageIds(options.wall_us, options.random).next(),
                                       static_cast<std::uint32_t>(given.batch.count));
  const std::size_t bytes = qlog::stored_batch_bytes(given.batch, options.producer_sub);
  SharedBuffer buffer(given.queue.size() + given.partition.size() + ids.size() + bytes);

  machine::PushCommand out{.batches = {}, .batch_bytes_max = options.batch_bytes_max};
  machine::PushBatch& batch = out.batches.emplace_back();
  batch.queue = buffer.copy(given.queue);
  batch.partition = buffer.copy(given.partition);
  batch.hashes = buffer.copy({ids.data(), ids.size()});

  qlog::write_stored_batch(buffer.rest(), given.batch, options.producer_sub, given.records_bytes,
                           given.time_ms_max);
  batch.frames = buffer.take(bytes);
  batch.times = store::RecordTimes{given.time_ms_max};
  const auto raw_bytes = static_cast<std::uint32_t>(record_batch::kHeaderBytes + given.records_bytes);
  batch.stored = machine::StoredPayload{.bytes = batch.frames, .settled = true, .raw_bytes = raw_bytes};
  return out;
}

void repack_for_entry(std::span<machine::PushBatch> batches) {
  SmallVector<SharedBytes*, 2> kept;
  kept.reserve(2 * batches.size());
  for (machine::PushBatch& batch : batches) {
    kept.push_back(&batch.hashes);
    if (batch.stored) kept.push_back(&batch.stored->bytes);
  }
  repack(kept);
}

bool PayloadEncryptor::should_encrypt(std::string_view queue) const {
  return keys_.cipher() != nullptr && (all_queues_ || (state_.encrypts(tenant_, queue) && keys_.active()));
}

Bytes PayloadEncryptor::encrypt(std::string_view payload) const {
  return keys_.cipher()->encrypt({crypto::Purpose::payload, tenant_}, payload);
}

}  // namespace queen::broker
