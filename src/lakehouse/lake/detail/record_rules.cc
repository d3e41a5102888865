#include "lake/detail/record_rules.h"

#include <fmt/format.h>

namespace queen::lake {

Error invalid_record(const Record& record, std::string_view why) {
  return {Errc::invalid, fmt::format("partition {} offset {} {}", record.partition, record.offset, why)};
}

Status RecordOrder::check(const Record& record) const {
  if (!any_) return {};
  const int partitions = record.partition.compare(partition_);
  const bool ascending = partitions != 0 ? partitions > 0 : record.offset > offset_ || record.ts > ts_;
  if (ascending) return {};
  return invalid_record(record,
                        fmt::format("is out of order after partition {} offset {}", partition_, offset_));
}

void RecordOrder::advance(const Record& record) {
  if (!same_partition(record)) partition_ = record.partition;
  offset_ = record.offset;
  ts_ = record.ts;
  any_ = true;
}

bool needs_message_columns(BytesView payload) {
  if (!is_extended_payload(payload)) return false;
  const MessageContent content = MessageContent::of(payload);
  int headers = 0;
  for (const MessageHeader header : content.headers)
    if (header.name != kReplayHeader || ++headers > 1) return true;
  return content.binary || content.key || content.timestamp_ms;
}

Result<MessageContent> stored_content(const Record& record, MessageColumns message_columns) {
  if (!is_extended_payload(record.payload)) return MessageContent{.value = record.payload};
  const MessageContent content = MessageContent::of(record.payload);
  if (message_columns == MessageColumns::yes) return content;
  if (needs_message_columns(record.payload)) return invalid_record(record, "needs the message columns");
  return MessageContent{.value = content.value};
}

Result<std::optional<Bytes>> joined_payload(MessageContent content) {
  if (!content.binary && content.value == "null") content.value = {};
  Bytes payload = content.encode();
  if (payload.empty()) return std::nullopt;
  if (is_extended_payload(payload) && MessageContent::decode(payload) != content)
    return Error{Errc::corrupt, "a record has an invalid payload, timestamp or header name"};
  return std::optional(std::move(payload));
}

}  // namespace queen::lake
