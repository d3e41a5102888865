#include "store/schema/topic_rows.h"

#include <algorithm>

#include "wire/binary.h"

namespace queen::store {
namespace {

Bytes encode_version_1(const auto& row) {
  Bytes bytes(1, '\1');
  bytes.reserve(128);
  wire::append_binary(bytes, row);
  return bytes;
}

template <class Row>
Result<Row> decode_version_1(BytesView bytes, std::string_view name, const auto& is_valid) {
  Row row{};
  if (bytes.starts_with('\1') && wire::read_binary(bytes.substr(1), row) && is_valid(row)) return row;
  return Error{Errc::corrupt, "cannot decode store row as " + std::string(name)};
}

}  // namespace

std::optional<std::string_view> TopicRow::config(std::string_view name) const {
  const auto found = std::ranges::find(configs, name, &TopicConfig::name);
  if (found == configs.end()) return std::nullopt;
  return found->value;
}

Bytes TopicRow::encode() const {
  return encode_version_1(*this);
}
Result<TopicRow> TopicRow::decode(BytesView bytes) {
  return decode_version_1<TopicRow>(bytes, "topic", [](const auto& row) { return row.partitions > 0; });
}

Bytes SequenceRow::encode() const {
  return encode_version_1(*this);
}
Result<SequenceRow> SequenceRow::decode(BytesView bytes) {
  return decode_version_1<SequenceRow>(bytes, "sequence",
                                       [](const auto& row) { return !row.batches.empty(); });
}

Bytes TransactorRow::encode() const {
  return encode_version_1(*this);
}
Result<TransactorRow> TransactorRow::decode(BytesView bytes) {
  return decode_version_1<TransactorRow>(bytes, "transactor",
                                         [](const auto& row) { return row.producer.id >= 0; });
}

Bytes StagedRow::encode() const {
  return encode_version_1(*this);
}
Result<StagedRow> StagedRow::decode(BytesView bytes) {
  return decode_version_1<StagedRow>(bytes, "staged", [](const auto& row) { return !row.topic.empty(); });
}

}  // namespace queen::store
