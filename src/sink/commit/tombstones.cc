#include "sink/commit/tombstones.h"

#include <algorithm>

#include "json/field_reader.h"
#include "machine/model/sink_keys.h"

namespace queen::sink {

std::string mirror_key(std::string_view sink, std::string_view queue) {
  return machine::mirror_prefix(queue).append(sink);
}
std::string mirror_all_key(std::string_view sink) {
  return std::string(machine::kMirrorAllPrefix).append(sink);
}

Tombstone parse_tombstone(std::string key, std::string_view json) {
  Tombstone corrupt{key, {}, {}};
  simdjson::dom::parser parser;
  const auto document = parse_json(parser, json, "the tombstone");
  if (!document) return corrupt;
  FieldReader fields("the tombstone", *document);
  Tombstone out{std::move(key), fields.text("queue"), {}};
  const auto partitions = fields.array("partitions");
  if (!partitions) return corrupt;
  for (const simdjson::dom::element element : *partitions) {
    FieldReader item("a partition", element);
    ChangedRow row{.name = item.text("name"),
                   .id = Uuid::parse(item.text("id")),
                   .last_offset = item.integer("lastOffset"),
                   .log_start = item.count("logStart"),
                   .last_write_at = item.integer("lastWriteAt"),
                   .created_at = item.integer("createdAt")};
    if (!item.ok() || !row.id || row.last_offset < 0 || row.last_offset == INT64_MAX) return corrupt;
    if (row.log_start > static_cast<std::uint64_t>(row.last_offset) + 1) return corrupt;
    out.partitions.push_back(std::move(row));
  }
  return out;
}

Task<CallOutcome<std::vector<std::string>>> queues_with_tombstones(BrokerCalls& calls, std::string sink) {
  machine::KvOp op;
  op.kind = machine::KvKind::get_prefix;
  op.ns = kKvNamespace;
  op.prefix = machine::tombstone_prefix(sink);
  op.limit = 1;
  std::vector<std::string> queues;
  while (true) {
    std::vector<machine::KvOp> ops{op};
    const auto response = co_await calls.kv(std::move(ops));
    if (!response) co_return tl::unexpected(response.error());
    if (response->ops.empty() || response->ops[0].rows.empty()) co_return queues;
    const machine::KvFound& row = response->ops[0].rows.front();
    std::string queue = parse_tombstone(row.key, row.value).queue;
    const std::string prefix = machine::tombstone_prefix(sink, queue);
    op.after = row.key;
    if (queue.empty() || !row.key.starts_with(prefix)) continue;
    op.after = std::max(row.key, prefix + "~");
    queues.push_back(std::move(queue));
  }
}

}  // namespace queen::sink
