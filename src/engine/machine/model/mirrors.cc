#include "machine/model/mirrors.h"

#include <map>

#include "machine/model/row_lookup.h"
#include "machine/model/sink_keys.h"
#include "wire/json.h"

namespace queen::machine {
namespace {

// Each is one field of a sink's KV row, so that a fault in another field does not hide it.
struct PointerEnd {
  static constexpr bool kAllRequired = true;
  std::string t_end;
};
BOOST_DESCRIBE_STRUCT(PointerEnd, (), (t_end))

struct PointerMessageColumns {
  wire::Omitted<JsonValue> message_columns;
};
BOOST_DESCRIBE_STRUCT(PointerMessageColumns, (), (message_columns))

struct MirrorStart {
  static constexpr std::array kFields{wire::field("t_start").required().literal()};
  std::int64_t t_start = 0;
};
BOOST_DESCRIBE_STRUCT(MirrorStart, (), (t_start))

}  // namespace

std::optional<store::KvRow> sink_row(const store::View& view, std::string_view tenant, std::string_view key) {
  return store::kKv.try_get(view, {tenant, kSinkNamespace, key}).value_or(std::nullopt);
}

std::set<std::string> sinks_mirroring(const store::View& view, std::string_view tenant,
                                      std::string_view queue) {
  constexpr std::size_t kMirrorsPerPrefixMax = 8;
  constexpr std::size_t kMirrorRowsScannedMax = 1024;
  std::set<std::string> sinks;
  for (const std::string& name : {std::string(kMirrorAllPrefix), mirror_prefix(queue)}) {
    const Bytes prefix = store::kKv.prefix(tenant, kSinkNamespace) + name;
    // Only a bounded number of sinks is returned. The most recently registered are kept, so that retired
    // sinks do not displace the running one.
    std::map<std::uint64_t, std::string> by_version;
    std::size_t rows = 0;
    store::kKv.each(view, prefix, [&](const store::Stored<store::KvKey, store::KvRow>& entry) {
      const BytesView sink = entry.encoded_key.substr(prefix.size());
      if (sink.size() <= kSinkNameBytesMax) by_version.emplace(entry.row().version, sink);
      if (by_version.size() > kMirrorsPerPrefixMax) by_version.erase(by_version.begin());
      return ++rows < kMirrorRowsScannedMax;
    });
    for (auto& [version, sink] : by_version) sinks.insert(std::move(sink));
  }
  return sinks;
}

bool asks_for_hold(const store::View& view, std::string_view tenant, std::string_view sink) {
  return sink_row(view, tenant, hold_key(sink)).has_value();
}

AwaitedSink awaited_sink(const store::View& view, std::string_view tenant, std::string_view queue,
                         std::string_view sink_hold, std::int64_t now_us) {
  AwaitedSink out;
  for (const std::string& sink : sinks_mirroring(view, tenant, queue)) {
    if (sink != sink_hold && !asks_for_hold(view, tenant, sink)) continue;
    auto from_us = mirrored_before_us(view, tenant, queue, sink, now_us);
    if (!from_us) from_us = mirrored_from_us(view, tenant, queue, sink);
    if (from_us.value_or(INT64_MIN) < out.needs_from_us) out = {sink, from_us.value_or(INT64_MIN)};
  }
  return out;
}

std::optional<store::KvRow> commit_pointer(const store::View& view, std::string_view tenant,
                                           std::string_view queue, std::string_view sink) {
  return sink_row(view, tenant, sink_document_key(sink, queue, "committed"));
}

std::set<std::string> sinks_with_lake(const store::View& view, std::string_view tenant,
                                      std::string_view queue) {
  constexpr int kSinksExaminedMax = 1024;
  std::set<std::string> sinks = sinks_mirroring(view, tenant, queue);
  constexpr std::string_view kDocuments = "s3:";
  const Bytes prefix = store::kKv.key(tenant, kSinkNamespace, kDocuments);
  Bytes from;
  for (int i = 0; i < kSinksExaminedMax; ++i) {
    const auto next = store::kKv.first(view, prefix, from);
    if (!next) break;
    const std::string sink =
        next->key.substr(kDocuments.size(), next->key.find(':', kDocuments.size()) - kDocuments.size());
    if (store::kKv.contains(view, {tenant, kSinkNamespace, sink_document_key(sink, queue, "committed")}))
      sinks.insert(sink);
    from = prefix + sink + ";";  // ';' follows ':' in ASCII, so this skips the other keys `s3:<sink>:...`
  }
  return sinks;
}

std::optional<std::int64_t> mirrored_before_us(const store::View& view, std::string_view tenant,
                                               std::string_view queue, std::string_view sink,
                                               std::int64_t now_us) {
  const auto pointer = commit_pointer(view, tenant, queue, sink);
  if (!pointer || !pointer->live_at(now_us)) return std::nullopt;
  const auto end = wire::from_json<PointerEnd>(pointer->value, "the commit pointer");
  return end ? parse_iso_micros(end->t_end) : std::nullopt;
}

std::string deleted_topic_key(std::string_view queue) {
  return "numbered:" + std::string(queue);
}

bool lake_has_earlier_keys(const store::View& view, std::string_view tenant, std::string_view queue) {
  if (sink_row(view, tenant, deleted_topic_key(queue))) return true;

  const store::Queue* present = view.find_queue(tenant, queue);
  const std::int64_t created_at = present != nullptr && present->row ? present->row->created_at : INT64_MAX;

  for (const std::string& sink : sinks_with_lake(view, tenant, queue)) {
    const auto pointer = commit_pointer(view, tenant, queue, sink);
    if (!pointer || pointer->created >= created_at) continue;
    const auto columns = wire::from_json<PointerMessageColumns>(pointer->value, "the commit pointer");
    if (columns && columns->message_columns) return true;
  }
  return false;
}

std::optional<std::int64_t> mirrored_from_us(const store::View& view, std::string_view tenant,
                                             std::string_view queue, std::string_view sink) {
  const auto start = sink_row(view, tenant, sink_document_key(sink, queue, "start"));
  if (!start) return std::nullopt;
  const auto document = wire::from_json<MirrorStart>(start->value, "the start document");
  return document ? std::optional(document->t_start) : std::nullopt;
}

}  // namespace queen::machine
