#include "qlog/log/record_read.h"

#include <fmt/format.h>

#include "qlog/format/sections.h"

namespace queen::qlog::detail {
namespace {

bool matches_index(const Record& record, const IndexRecord& at) {
  return record.kind == RecordKind::message && record.pid == at.pid && record.base_offset == at.base_offset &&
         record.count == at.count && record.created_at == at.created_at;
}

}  // namespace

Error damaged(const FileKey& file, std::uint64_t position, std::string_view what) {
  return {Errc::corrupt,
          fmt::format("log q{} file id {} byte {}: {}", file.log.value, file.file_id, position, what)};
}

Result<std::shared_ptr<const Bytes>> read_bytes(SharedState& shared, const FileKey& key,
                                                std::uint64_t position, std::uint32_t size) {
  auto file = shared.open_file(key);
  if (!file) return std::move(file).error();
  auto bytes = std::make_shared<Bytes>(size, '\0');
  const auto got = (*file)->pread(position, *bytes);
  if (!got) return got.error();
  if (*got != size) return damaged(key, position, "the file ends inside the record");
  return std::shared_ptr<const Bytes>(std::move(bytes));
}

Result<ReadRecord> read_record(SharedState& shared, const FileKey& key, const IndexRecord& at) {
  auto bytes = read_bytes(shared, key, at.position, at.length);
  if (!bytes) return std::move(bytes).error();
  const ScanResult found = scan_record(**bytes);
  if (found.outcome != Scan::record || found.bytes != at.length || !matches_index(found.record, at))
    return damaged(key, at.position, "the record is damaged or does not match the index");
  return ReadRecord{.record = found.record, .buffer = std::move(*bytes)};
}

std::optional<DecodedMessages> read_sections(SharedState& shared, const FileKey& key, const IndexRecord& at,
                                             const MessageRange& wanted) {
  const auto fixed = read_bytes(shared, key, at.position, kRecordFixedBytes);
  if (!fixed) return std::nullopt;
  const Record record = peek_record(**fixed);
  const std::uint64_t before = kRecordFixedBytes + record.hash_bytes(), after = stamp_bytes(**fixed);
  if (!record.compressed || !matches_index(record, at) || before + after > at.length) return std::nullopt;

  const std::uint64_t payload_bytes = at.length - before - after;
  const auto read_payload = [&](std::uint64_t from, std::uint64_t end) -> std::shared_ptr<const Bytes> {
    if (end > payload_bytes) return nullptr;
    const auto size = static_cast<std::uint32_t>(end - from);
    return read_bytes(shared, key, at.position + before + from, size).value_or(nullptr);
  };

  const auto start = read_payload(0, kSectionHeadBytes);
  const auto head = start ? section_head(*start) : std::nullopt;
  const auto table_bytes = head ? read_payload(0, head->table_bytes) : nullptr;
  if (!table_bytes) return std::nullopt;
  const auto table = decode_section_table(*table_bytes, at.count, payload_bytes);
  if (!table) return std::nullopt;

  const auto sections = sections_with(*table, wanted);
  if (sections.empty()) return std::nullopt;
  const auto stored = read_payload(sections.front().position, sections.back().end_position());
  DecodedMessages out;
  if (!stored || !decode_sections(sections, *stored, wanted, out)) return std::nullopt;
  return out;
}

Error report_damaged_record(SharedState& shared, const FileKey& key, std::uint64_t position) {
  Error error = damaged(key, position, "the record is damaged");
  shared.damage.record(key, position, error.what);
  return error;
}

Error report_if_corrupt(SharedState& shared, const FileKey& key, const IndexRecord& at, Error error) {
  if (error.code == Errc::corrupt) shared.damage.record(key, at.position, error.what);
  return error;
}

}  // namespace queen::qlog::detail
