#include "sink_format/file_scan.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/hash.h"
#include "lake/record_reader.h"

namespace queen::sink {
namespace {

constexpr std::uint64_t kScanRangeBytes = 1 << 20, kScanTailBytes = 64 << 10;
// Estimates of the memory for reading a Parquet file: for the current pages of all columns, and for the state
// of their decoders.
constexpr std::uint64_t kScanPagesBytes = 1 << 20, kScanDecodersBytes = 64 << 10;
constexpr std::uint64_t kHashEveryRecords = 16;
// A parsed Parquet footer takes at least this many times its stored size.
constexpr std::uint64_t kScanFooterExpansion = 8;

class JsonlCursor final : public lake::RowCursor {
 public:
  explicit JsonlCursor(std::unique_ptr<lake::RecordReader> reader) : reader_(std::move(reader)) {}

  Result<const lake::Record*> next() override {
    auto read = reader_->next();
    if (!read) return std::move(read).error();
    if (!*read) return nullptr;
    owned_ = std::move(**read);
    record_ = {owned_.partition, owned_.offset, owned_.transaction_id, owned_.ts,
               owned_.payload ? BytesView(*owned_.payload) : BytesView()};
    return &record_;
  }
  std::uint64_t memory_bytes() const override { return kScanPagesBytes + record_.payload.size(); }

 private:
  std::unique_ptr<lake::RecordReader> reader_;
  lake::ReadRecord owned_;
  lake::Record record_;
};

}  // namespace

void RecordDigest::add(const lake::Record& record) {
  // The payload is hashed first, because the other fields use the hash so far as their seed, and XXH3 is
  // slower on long input if it has a seed.
  std::uint64_t chain = xxh3_64(record.payload);
  chain = xxh3_64(record.partition, chain + record.offset);
  chain = xxh3_64(record.transaction_id, chain + static_cast<std::uint64_t>(record.ts));
  const auto& [message_id, trace_id, producer, incarnation] = record.identity;
  for (const BytesView field : {message_id, trace_id, producer, incarnation})
    chain = field.empty() ? chain + 1 : xxh3_64(field, chain);
  if (!record.decoded.empty()) chain ^= xxh3_64(record.decoded);
  if (!record.decoded_key.empty()) chain = xxh3_64(record.decoded_key, chain);
  add(RecordDigest{1, chain});
}

void RecordDigest::add(const RecordDigest& other) {
  count += other.count;
  hash += other.hash;
}

FileScan::FileScan(const ManifestObject& object, std::uint64_t memory_bytes_max, lake::RecordParts parts)
    : object_(object), memory_bytes_max_(memory_bytes_max), parts_(parts) {
  const bool whole = object.bytes <= kScanRangeBytes || !object.key.ends_with(".parquet");
  wanted_ = whole ? s3::ByteRange{0, std::max<std::uint64_t>(object.bytes, 1)}
                  : s3::ByteRange{object.bytes - kScanTailBytes, kScanTailBytes};
}

Status FileScan::supply(std::shared_ptr<const Bytes> bytes) {
  wanted_.reset();
  if (!opened_) return open(std::move(bytes));
  hold(std::move(bytes));
  return {};
}

void FileScan::hold(std::shared_ptr<const Bytes> bytes) {
  hash_more(unhashed_.size());
  buffer_ = std::move(bytes);
  buffer_end_ += buffer_->size();
  unhashed_ = *buffer_;
}

// Adds the next `bytes` of the downloaded buffer to the file's SHA-256. This is done bit by bit as records
// are read, because hashing a whole buffer at once would hold the thread too long.
void FileScan::hash_more(std::size_t bytes) {
  if (unhashed_.empty()) return;
  const BytesView piece = unhashed_.substr(0, bytes);
  sha256_.update(piece);
  unhashed_.remove_prefix(piece.size());
}

Status FileScan::open(std::shared_ptr<const Bytes> tail) {
  if (!object_.key.ends_with(".parquet")) {
    hold(std::move(tail));
    auto reader = lake::open_object(object_.key, *buffer_, memory_bytes_max_);
    if (!reader) return std::move(reader).error();
    cursor_ = std::make_unique<JsonlCursor>(*std::move(reader));
    opened_ = true;
    return {};
  }

  const auto footer_bytes = lake::footer_bytes(*tail);
  if (!footer_bytes) return footer_bytes.error();
  if (const std::uint64_t limit = std::min(object_.bytes, memory_bytes_max_ / kScanFooterExpansion);
      *footer_bytes > limit)
    return Error{Errc::corrupt,
                 fmt::format("its footer has {} bytes; the limit is {}", *footer_bytes, limit)};
  if (*footer_bytes > tail->size()) {
    if (tail->size() != kScanTailBytes)
      return Error{Errc::corrupt, "its footer changed between two requests"};
    wanted_ = s3::ByteRange{object_.bytes - *footer_bytes, *footer_bytes};
    return {};
  }

  if (auto fits = lake::check_footer_memory(*tail, memory_bytes_max_); !fits) return fits;
  auto groups = lake::read_row_groups(*tail, object_.bytes);
  if (!groups) return std::move(groups).error();
  groups_ = *std::move(groups);
  if (tail->size() == object_.bytes)
    hold(std::move(tail));
  else
    footer_ = tail->substr(tail->size() - *footer_bytes);
  opened_ = true;
  return {};
}

Result<const lake::Record*> FileScan::next() {
  while (!wanted_) {
    if (cursor_) {
      const auto record = cursor_->next();
      if (!record) return record.error();
      if (*record != nullptr) {
        if (parts_ == lake::RecordParts::all)
          digest_.add(**record);
        else
          ++digest_.count;
        if (digest_.count % kHashEveryRecords == 0)
          hash_more(kHashEveryRecords * (64 + (*record)->payload.size()));
        return *record;
      }
      cursor_.reset();
    }
    if (next_group_ == groups_.size()) break;
    if (auto status = open_next_group(); !status) return std::move(status).error();
  }
  hash_more(unhashed_.size());
  buffer_.reset();
  return nullptr;
}

Status FileScan::open_next_group() {
  const lake::RowGroup& group = groups_[next_group_];
  if (const std::uint64_t end = group.position + group.bytes; end > buffer_end_) {
    wanted_ = s3::ByteRange{buffer_end_, end - buffer_end_};
    for (std::size_t i = next_group_ + 1;
         i < groups_.size() && wanted_->bytes + groups_[i].bytes <= kScanRangeBytes; ++i)
      wanted_->bytes += groups_[i].bytes;
    return {};
  }

  const BytesView bytes =
      BytesView(*buffer_).substr(group.position - (buffer_end_ - buffer_->size()), group.bytes);
  auto cursor = lake::open_row_group(group, bytes, memory_bytes_max_, parts_);
  if (!cursor) return std::move(cursor).error();
  cursor_ = *std::move(cursor);
  ++next_group_;
  return {};
}

std::uint64_t FileScan::estimated_memory_bytes() const {
  std::uint64_t range = buffer_ ? buffer_->size() : kScanRangeBytes, pages = 0;
  for (const lake::RowGroup& group : groups_) {
    range = std::max(range, group.bytes);
    pages = std::max(pages, std::min(group.decoded_bytes, kScanPagesBytes));
  }
  return footer_.size() + range + pages + kScanDecodersBytes;
}

std::uint64_t FileScan::memory_bytes() const {
  return footer_.size() + (buffer_ ? buffer_->size() : 0) + (cursor_ ? cursor_->memory_bytes() : 0);
}

std::string FileScan::finish_sha256() {
  sha256_.update(footer_);
  return sha256_.finish_hex();
}

}  // namespace queen::sink
