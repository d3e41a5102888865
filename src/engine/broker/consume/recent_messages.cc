#include "broker/consume/recent_messages.h"

#include <algorithm>
#include <cstring>

#include "base/prefetch.h"
#include "qlog/format/sections.h"
#include "query/read/reader.h"

namespace queen::broker {
namespace {

constexpr std::uint64_t kRecentBlockBytesMax = 256 << 10;
// A cached append is indexed at its first offset and at each offset that is a multiple of this, so that a
// read that starts inside the append finds it in a few steps back.
constexpr std::uint64_t kRecentKeyStride = 16;
// The index of the message cache takes 1/16 of the cache's memory, which gives one key for every 128 bytes.
constexpr std::uint64_t kRecentIndexShare = 16;
// The low bits of a key in the message cache's index are a part of the hash. That leaves 56 bits for the
// record's position in the cache, which last for 64 PiB of appends. After that, lookups find nothing and pops
// read the log.
constexpr unsigned kRecentTagBits = 8;

// Hashes a message's partition and offset so that two consecutive offsets fall into the same set of the
// set-associative index, and so into one CPU cache line.
std::uint64_t recent_hash(Pid pid, std::uint64_t offset) {
  const std::uint64_t mixed = (pid.value * 0xD6E8'FEB8'6659'FD93ULL + offset / 2) * 0x9E37'79B9'7F4A'7C15ULL;
  return mixed ^ mixed >> 32 ^ offset % 2;
}

}  // namespace

std::size_t expected_messages(std::span<const machine::PopClaim> claims) {
  constexpr std::size_t kReservedMax = 1024;
  std::size_t count = 0;
  for (const machine::PopClaim& claim : claims) count += claim.last - claim.deliver_from + 1;
  return std::min(count, kReservedMax);
}

RecentMessages::RecentMessages(std::uint64_t bytes_max, Executor& timers)
    : bytes_max_(bytes_max), block_bytes_(std::min(bytes_max / 8, kRecentBlockBytesMax)), timers_(timers) {}

void RecentMessages::add(std::span<const qlog::MessageToWrite> records) {
  const std::int64_t now_us = timers_.clock().mono_us();
  const MutexLock lock(mutex_);
  index_.resize(bytes_max_ / kRecentIndexShare / sizeof(Set));
  if (index_.empty()) return;

  for (const qlog::MessageToWrite& record : records)
    prefetch_bytes(&index_[set_of(recent_hash(record.pid, record.base_offset))], 1);

  for (const qlog::MessageToWrite& record : records) {
    if (sizeof(Append) + record.payload.size() > block_bytes_) continue;
    if (!form_allows(AppendIds{record.hashes}.form(), RecordUse::cache)) continue;

    Append append{.pid = record.pid,
                  .base_offset = record.base_offset,
                  .created_at = record.created_at,
                  .count = record.count,
                  .stored_bytes = static_cast<std::uint32_t>(record.payload.size()),
                  .decompressed_bytes = 0};
    if (record.compressed && qlog::section_head(record.payload)) {
      insert_sections(record, now_us);
      continue;
    }

    if (record.compressed) {
      const auto size = qlog::decompressed_size(record.payload);
      if (!size || *size > kCopyBytesMax) continue;
      append.decompressed_bytes = static_cast<std::uint32_t>(*size);
    }
    insert(append, record.payload, now_us);
  }
  schedule_expiry();
}

// Each section is cached as an append of its own, so a pop copies and decompresses only those that it needs.
void RecentMessages::insert_sections(const qlog::MessageToWrite& record, std::int64_t now_us) {
  const auto table = qlog::decode_section_table(record.payload, record.count, record.payload.size());
  if (!table) return;

  for (const qlog::Section& section : *table) {
    if (section.raw_bytes > kCopyBytesMax) continue;
    const Append append{.pid = record.pid,
                        .base_offset = record.base_offset + section.first,
                        .created_at = record.created_at,
                        .count = section.messages,
                        .stored_bytes = section.stored_bytes,
                        .decompressed_bytes = section.compressed() ? section.raw_bytes : 0};
    insert(append, record.payload.substr(section.position, section.stored_bytes), now_us);
  }
}

void RecentMessages::insert(const Append& append, BytesView stored, std::int64_t now_us) {
  if (blocks_.empty() || blocks_.back().records.size() + sizeof append + stored.size() > block_bytes_) {
    blocks_.push_back(used_bytes() + block_bytes_ > bytes_max_ ? take_oldest() : Block{});
    blocks_.back().records.reserve(block_bytes_);
  }

  Block& block = blocks_.back();
  const std::uint64_t position =
      (first_block_ + blocks_.size() - 1) * kRecentBlockBytesMax + block.records.size();
  block.records.append(reinterpret_cast<const char*>(&append), sizeof append).append(stored);
  block.written_mono_us = now_us;

  const std::uint64_t end = append.base_offset + append.count;
  for (std::uint64_t offset = append.base_offset; offset < end;
       offset += kRecentKeyStride - offset % kRecentKeyStride) {
    const std::uint64_t hash = recent_hash(append.pid, offset);
    auto& keys = index_[set_of(hash)].keys;
    std::shift_right(keys.begin(), keys.end(), 1);
    keys.front() = position << kRecentTagBits | static_cast<std::uint8_t>(hash);
  }
}

RecentMessages::Block RecentMessages::take_oldest() {
  Block block = std::move(blocks_.front());
  blocks_.pop_front();
  ++first_block_;
  block.records.clear();
  return block;
}

void RecentMessages::schedule_expiry() {
  if (index_.empty() || std::exchange(expiry_scheduled_, true)) return;
  timers_.post_after(kKeepUs, [this] {
    const std::int64_t before_us = timers_.clock().mono_us() - kKeepUs;
    const MutexLock lock(mutex_);
    while (!blocks_.empty() && blocks_.front().written_mono_us <= before_us) take_oldest();
    if (blocks_.empty()) index_ = std::vector<Set>();
    expiry_scheduled_ = false;
    schedule_expiry();
  });
}

std::uint64_t RecentMessages::used_bytes() const {
  return blocks_.size() * block_bytes_ + index_.size() * sizeof(Set);
}

std::uint64_t RecentMessages::bytes() const {
  const MutexLock lock(mutex_);
  return used_bytes();
}

RecentMessages::Copy::Part RecentMessages::part_at(const char* record) {
  Append append;
  std::memcpy(&append, record, sizeof append);
  return {append, {record + sizeof append, append.stored_bytes}};
}

std::size_t RecentMessages::set_of(std::uint64_t hash) const {
  return (hash >> 32) * index_.size() >> 32;
}

// Visits the cached appends whose index key matches the hash of `pid` and `offset`, without reading them. The
// match may be false.
void RecentMessages::each_candidate(Pid pid, std::uint64_t offset, const auto& visit) const {
  const std::uint64_t hash = recent_hash(pid, offset);
  for (const std::uint64_t key : index_[set_of(hash)].keys) {
    if (static_cast<std::uint8_t>(key ^ hash) != 0) continue;
    const std::uint64_t position = key >> kRecentTagBits, block = position / kRecentBlockBytesMax;
    if (block >= first_block_)
      visit(BytesView(blocks_[block - first_block_].records).substr(position % kRecentBlockBytesMax));
  }
}

void RecentMessages::prefetch(std::span<const machine::PopClaim> claims) const {
  constexpr std::size_t kMessagesPerClaim = 8, kBytesPerRecord = 384;
  const auto end_of = [](const machine::PopClaim& claim) {
    return std::min(claim.last + 1, claim.deliver_from + kMessagesPerClaim);
  };
  for (const machine::PopClaim& claim : claims)
    for (std::uint64_t at = claim.deliver_from; at < end_of(claim); ++at)
      prefetch_bytes(&index_[set_of(recent_hash(claim.pid, at))], 1);
  for (const machine::PopClaim& claim : claims)
    for (std::uint64_t at = claim.deliver_from; at < end_of(claim); ++at)
      each_candidate(claim.pid, at, [&](BytesView record) {
        prefetch_bytes(record.data(), std::min(record.size(), kBytesPerRecord));
      });
}

std::optional<RecentMessages::Copy::Part> RecentMessages::find(Pid pid, std::uint64_t offset) const {
  std::optional<Copy::Part> found;
  for (std::uint64_t back = 0; !found && back <= offset % kRecentKeyStride; ++back) {
    each_candidate(pid, offset - back, [&](BytesView record) {
      const Copy::Part part = part_at(record.data());
      if (part.append.pid == pid && offset - part.append.base_offset < part.append.count) found = part;
    });
  }
  return found;
}

// Adds the cached appends that hold the leased offset range `claim` to `parts`, and returns the bytes that a
// copy of them needs. Adds nothing and returns nullopt if one is missing or they exceed `bytes_max`.
std::optional<std::size_t> RecentMessages::find_claim(const machine::PopClaim& claim, std::size_t bytes_max,
                                                      std::vector<Copy::Part>& parts) const {
  const std::size_t parts_before = parts.size();
  std::size_t bytes = 0;
  for (std::uint64_t next = claim.deliver_from; next <= claim.last;) {
    const auto part = find(claim.pid, next);
    if (part) bytes += part->append.stored_bytes + part->append.decompressed_bytes;
    if (!part || bytes > bytes_max) {
      parts.resize(parts_before);
      return std::nullopt;
    }
    parts.push_back(*part);
    next = part->append.base_offset + part->append.count;
  }
  return bytes;
}

RecentMessages::Copy RecentMessages::copy(std::span<const machine::PopClaim> claims) const {
  Copy out;
  out.parts_.reserve(expected_messages(claims));
  std::size_t bytes = 0;
  MutexLock lock(mutex_);
  if (blocks_.empty()) return out;

  prefetch(claims);
  for (const machine::PopClaim& claim : claims) {
    const auto found = find_claim(claim, kCopyBytesMax - bytes, out.parts_);
    bytes += found.value_or(0);
    out.claims_ += found ? 1U : 0U;
  }
  if (out.claims_ == 0) return out;

  out.buffer_ = std::make_shared<Bytes>();
  out.buffer_->reserve(bytes);  // `parts_` will point into the buffer, so it must not reallocate
  for (Copy::Part& part : out.parts_) {
    const std::size_t at = out.buffer_->size();
    part.frames = BytesView(out.buffer_->append(part.frames)).substr(at);
  }
  lock.unlock();

  if (!out.decompress()) out = {};
  return out;
}

bool RecentMessages::Copy::decompress() {
  for (auto& [append, frames] : parts_) {
    if (append.decompressed_bytes == 0) continue;
    const std::size_t at = buffer_->size();
    buffer_->resize(at + append.decompressed_bytes);
    if (!qlog::decompress_payload(frames, std::span(*buffer_).subspan(at))) return false;
    frames = BytesView(*buffer_).substr(at);
  }
  return true;
}

bool RecentMessages::Copy::read(Pid pid, std::uint64_t first, std::uint64_t last, std::uint64_t bytes_max,
                                query::Messages& out) const {
  std::uint64_t bytes = 0;
  const auto of_claim = [pid](const Part& part) { return part.append.pid == pid; };
  for (auto part = std::ranges::find_if(parts_, of_claim); part != parts_.end() && of_claim(*part); ++part) {
    ByteReader frames(part->frames);
    for (std::uint32_t i = 0; i < part->append.count; ++i) {
      qlog::ReadMessage message{part->append.base_offset + i, part->append.created_at, {}};
      if (!qlog::read_frame(frames, message.frame)) {
        out = {};
        return false;
      }
      if (message.offset < first) continue;
      bytes += message.frame.payload.size();
      if (message.offset > last || (message.offset > first && bytes > bytes_max)) return true;
      query::append_message(out, message);
    }
  }
  return !out.messages.empty();
}

}  // namespace queen::broker
