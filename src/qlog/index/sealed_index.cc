#include "qlog/index/sealed_index.h"

#include <fmt/format.h>

namespace queen::qlog::detail {

Status SealedIndex::verify(std::uint32_t file_id, std::uint64_t file_bytes) {
  const View view(*this);
  const auto header = verify_index_file(view.bytes);
  if (!header) return header.error();
  if (header->file_id != file_id || header->file_bytes != file_bytes)
    return Error{Errc::corrupt, fmt::format("index file: describes file {} of {} bytes", header->file_id,
                                            header->file_bytes)};
  count_ = header->count;
  return {};
}

Result<std::shared_ptr<const SealedIndex>> SealedIndex::from_bytes(Bytes bytes, std::uint32_t file_id,
                                                                   std::uint64_t file_bytes) {
  auto index = std::make_shared<SealedIndex>();
  index->buffer_ = std::move(bytes);
  if (auto done = index->verify(file_id, file_bytes); !done) return std::move(done).error();
  return std::shared_ptr<const SealedIndex>(std::move(index));
}

Result<std::shared_ptr<const SealedIndex>> SealedIndex::from_mapping(std::unique_ptr<disk::Mapping> mapping,
                                                                     std::uint32_t file_id,
                                                                     std::uint64_t file_bytes) {
  auto index = std::make_shared<SealedIndex>();
  index->mapping_ = std::move(mapping);
  if (auto done = index->verify(file_id, file_bytes); !done) return std::move(done).error();
  index->release_pages();
  return std::shared_ptr<const SealedIndex>(std::move(index));
}

IndexResult SealedIndex::find(const IndexQuery& query, std::size_t records_max) const {
  note_search();
  const std::size_t from = partition_point(0, count_, [&](const IndexRecord& record) {
    return record.pid < query.pid ||
           (record.pid == query.pid && !query.satisfied_by(record.end, record.created_at));
  });
  const View view(*this);
  IndexResult result;
  result.conclusive = from > 0 && index_record_at(view.bytes, from - 1).pid == query.pid;
  result.records = records_from(view.bytes, from, query.pid, records_max);
  result.next = from + result.records.size();
  if (!result.records.empty() && result.records.front().base_offset <= query.offset) result.conclusive = true;
  return result;
}

std::vector<IndexRecord> SealedIndex::from(std::size_t from, std::uint64_t pid,
                                           std::size_t records_max) const {
  note_search();
  const View view(*this);
  return records_from(view.bytes, from, pid, records_max);
}

std::vector<IndexRecord> SealedIndex::records_from(BytesView bytes, std::size_t from, std::uint64_t pid,
                                                   std::size_t records_max) const {
  std::vector<IndexRecord> records;
  for (std::size_t i = from; i < count_ && records.size() < records_max; ++i) {
    const IndexRecord record = index_record_at(bytes, i);
    if (record.pid != pid) break;
    records.push_back(record);
  }
  return records;
}

}  // namespace queen::qlog::detail
