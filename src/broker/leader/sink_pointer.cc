#include "broker/leader/sink_pointer.h"

#include <simdjson.h>

#include "base/text.h"
#include "machine/model/sink_keys.h"
#include "store/schema/keys.h"

namespace queen::broker {

std::optional<std::int64_t> sink_end_us(const store::View& view, std::string_view tenant,
                                        std::string_view queue, const store::QueueRow& row,
                                        std::int64_t now_us) {
  if (row.retention_sink_hold.empty()) return std::nullopt;
  const std::string name = machine::sink_document_key(row.retention_sink_hold, queue, "committed");
  const auto bytes = view.get(store::Keyspace::kv, store::kv_key(tenant, machine::kSinkNamespace, name));
  if (!bytes) return std::nullopt;
  const auto pointer = store::KvRow::decode(*bytes);
  if (!pointer || !pointer->live_at(now_us)) return std::nullopt;
  simdjson::dom::parser parser;
  std::string_view text;
  if (parser.parse(pointer->value)["tEnd"].get(text) != simdjson::SUCCESS) return std::nullopt;
  const auto us = parse_iso_micros(text);
  if (!us) return std::nullopt;
  return *us / 1000 * 1000;
}

}  // namespace queen::broker
