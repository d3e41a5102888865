#include "catalog/catalog.h"

#include <set>

#include "api/decoding.h"
#include "base/hash.h"
#include "base/strings.h"
#include "catalog/lake.h"
#include "catalog/node_report.h"
#include "machine/model/sink_keys.h"
#include "query/state/kv_reads.h"
#include "sink_format/columns_row.h"

namespace queen::catalog {
namespace {

// The Route::state of every route.
struct Sinks {
  static const Sinks& of(const Request& request) { return std::any_cast<const Sinks&>(request.route.state); }

  const sink::SinkManager* manager;                                          // null if the node runs none
  std::shared_ptr<ObjectReader> objects = std::make_shared<ObjectReader>();  // shared with the reads
};

class SinkDecoder : public api::ValueDecoder {
 public:
  explicit SinkDecoder(const sink::SinkManager& sinks) : sinks_(sinks) {}

  bool applies(const Request& request, const std::string& queue, BytesView value) const override {
    return lake_for(request, queue, value) != nullptr;
  }

  api::DecodedFields decode(const Request& request, const std::string& queue,
                            BytesView value) const override {
    using enum api::DecodeError;
    const auto lake = lake_for(request, queue, value);
    if (!lake) return {};
    if (value.size() > kBytesMax) return {.decode_error = too_large};
    const auto decoder =
        lake->schemas().find(request.broker().queries().state(), request.tenant, *schema::framed_id(value));
    if (!decoder) return {.decode_error = unknown_schema};
    api::DecodedJson json;
    const schema::Decoded result = decoder->decode(value, json.text, kBytesMax);
    if (result == schema::Decoded::ok) return {.decoded = std::move(json)};
    return {.decode_error = result == schema::Decoded::damaged ? damaged : too_large};
  }

 private:
  std::shared_ptr<sink::TenantLake> lake_for(const Request& request, const std::string& queue,
                                             BytesView value) const {
    auto lake = schema::framed_id(value) ? sinks_.lake(request.tenant) : nullptr;
    return lake && lake->settings().decodes(queue) ? lake : nullptr;
  }

  const sink::SinkManager& sinks_;
};

}  // namespace

std::shared_ptr<const api::ValueDecoder> value_decoder(const sink::SinkManager& sinks) {
  return std::make_shared<SinkDecoder>(sinks);
}

std::any route_state(const sink::SinkManager* sinks) {
  return Sinks{sinks};
}

std::vector<api::Route> routes(const sink::SinkManager* sinks) {
  const std::any state = route_state(sinks);
  std::vector<api::Route> all;
  for (const auto& [tag, family] : {std::pair{"lake", status_routes()},
                                    {"lake", queue_routes()},
                                    {"lake", column_routes()},
                                    {"lake", maintenance_routes()},
                                    {"lake", latest_routes()},
                                    {"iceberg", iceberg_routes()}}) {
    for (const api::Route& declared : family) {
      all.emplace_back(declared).state = state;
      all.back().doc.tag = tag;
    }
  }
  all.front().on_start(
      [sinks](const api::SharedContext& context) { serve_node_reports(context->broker, sinks); });
  return all;
}

RequestResult<Lake> Lake::of(const Request& request) {
  if (const auto* sinks = Sinks::of(request).manager; sinks != nullptr && sinks->loading(request.tenant))
    return RequestError{ErrorCode::lake_unavailable,
                        "this node has not loaded the settings of the S3 sink yet; retry"};
  if (auto lake = if_loaded(request)) return *std::move(lake);
  return RequestError{ErrorCode::lake_not_configured,
                      "no S3 sink with valid settings mirrors these queues; see GET /api/v1/lake"};
}

std::optional<sink::SinkStatus> Lake::sink_status(const Request& request) {
  const sink::SinkManager* sinks = Sinks::of(request).manager;
  return sinks != nullptr ? sinks->status(request.tenant) : std::nullopt;
}

std::optional<Lake> Lake::if_loaded(const Request& request) {
  const sink::SinkManager* sinks = Sinks::of(request).manager;
  auto lake = sinks != nullptr ? sinks->lake(request.tenant) : nullptr;
  return lake ? std::optional(Lake(request, std::move(lake))) : std::nullopt;
}

Task<RequestResult<std::vector<ObjectReader::Object>>> Lake::download(ObjectReader::Read read) && {
  auto objects = co_await completion<Result<std::vector<ObjectReader::Object>>>([&](auto done) {
    read.lake = std::move(lake_);
    // A download that has failed outlives its request, and so perhaps the tenant's replica.
    Sinks::of(request_).objects->read(read, request_.context->group.all->find(0)->deadlines, std::move(done));
    read.lake.reset();
  });
  if (!objects) co_return RequestError{ErrorCode::lake_unavailable, objects.error().what};
  co_return *std::move(objects);
}

// The sink's documents never expire, except leases, so no clock is passed.
std::optional<store::KvRow> find_document(const Request& request, const std::string& key) {
  const query::KvListQuery query{
      .ns = std::string(machine::kSinkNamespace), .prefix = key, .after = "", .limit = 1};
  auto page = query::KvReads(request.broker().queries().state()).list(request.tenant, query, 0);
  if (page.rows.empty() || page.rows[0].key != key) return std::nullopt;
  return std::move(page.rows[0].row);
}

Result<std::optional<CommitPointer>> Lake::pointer(const std::string& queue) const {
  const auto row = find(sink::committed_key(settings().sink, queue));
  if (!row) return std::optional<CommitPointer>();
  auto committed = sink::parse_committed(row->value);
  if (!committed) return std::move(committed).error();
  return std::optional(CommitPointer{*std::move(committed), row->created});
}

Result<sink::Committed> Lake::pointer_with_columns(const std::string& queue) const {
  // A commit between the two reads deletes the tree that the pointer named.
  for (int attempts_left = 3;; --attempts_left) {
    sink::Committed committed = pointer(queue).value_or(std::nullopt).value_or(CommitPointer()).committed;
    if (!committed.columns.is_tree()) return committed;

    const auto row = find(sink::tree_key(settings().sink, queue, committed.columns.revision));
    const auto tree = sink::open_tree_row(request_.settings().cipher, request_.tenant,
                                          row ? std::string_view(row->value) : "");
    if (!tree)
      return Error{Errc::unavailable, "the columns are sealed with an encryption key that this node lacks"};
    const Status loaded = committed.load_tree(*tree);
    if (loaded) return committed;
    if (attempts_left == 0) return loaded.error();
  }
}

std::string Lake::distinct_table_name(const std::string& queue) {
  return fmt::format("{}{}{:08x}", queue, kTableNameSeparator, xxh3_64(queue) >> 32);
}

// Walks the sink's keys letter by letter, so the time does not grow with the number of queues.
std::string Lake::table_name(const std::string& queue) const {
  const query::KvReads reads(request_.broker().queries().state());
  const auto begins_a_key = [&](const std::string& start) {
    const query::KvListQuery query{.ns = std::string(machine::kSinkNamespace),
                                   .prefix = "s3:" + settings().sink + ":" + percent_encode_name(start),
                                   .after = "",
                                   .limit = 1,
                                   .values = false};
    return !reads.list(request_.tenant, query, 0).rows.empty();
  };

  std::vector<std::string> spellings{""};
  for (const char c : queue) {
    std::vector<std::string> longer;
    for (const std::string& start : spellings) {
      if (!is_letter(c) || begins_a_key(start + c)) longer.push_back(start + c);
      if (const char other = static_cast<char>(c ^ 0x20); is_letter(c) && begins_a_key(start + other))
        longer.push_back(start + other);
    }
    spellings = std::move(longer);
  }

  const auto age = [this](const std::string& name) {
    const auto found = pointer(name).value_or(std::nullopt);
    return std::pair(found && !found->committed.table.empty() ? found->created_us : INT64_MAX, name);
  };
  const auto is_older = [&](const std::string& other) {
    return other != queue && age(other).first != INT64_MAX && age(other) < age(queue);
  };
  return std::ranges::any_of(spellings, is_older) ? distinct_table_name(queue) : queue;
}

std::map<std::string, std::string> Lake::other_table_names(std::span<const std::string> queues) const {
  std::map<std::string, int> spellings;
  for (const std::string& queue : queues) ++spellings[lower_ascii(queue)];

  std::map<std::string, std::string> names;
  for (const std::string& queue : queues)
    if (std::string name = spellings[lower_ascii(queue)] > 1 ? table_name(queue) : queue; name != queue)
      names[queue] = std::move(name);
  return names;
}

std::vector<std::string> Lake::live_queues() const {
  std::vector<std::string> names;
  for (const auto& queue :
       request_.broker().admin().queues(request_.tenant, query::QueueDetail::names).queues)
    names.push_back(queue.name);
  return names;
}

std::vector<std::string> Lake::committed_queues() const {
  query::KvListQuery query{.ns = std::string(machine::kSinkNamespace),
                           .prefix = "s3:" + settings().sink + ":",
                           .after = "",
                           .limit = 1000,
                           .values = false};
  std::set<std::string> keys;
  std::vector<std::string> names = live_queues();
  for (bool more = true; more;) {
    const auto page = query::KvReads(request_.broker().queries().state()).list(request_.tenant, query, 0);
    for (const query::KvListed& row : page.rows) {
      query.after = row.key;
      const std::string_view rest = std::string_view(row.key).substr(query.prefix.size());
      if (!rest.ends_with(":committed")) continue;
      keys.insert(row.key);
      names.push_back(percent_decode(rest.substr(0, rest.find(':')), PlusIs::plus));
    }
    more = page.truncated;
  }
  std::erase_if(names, [&](const std::string& name) {
    return !is_utf8(name) || !keys.contains(sink::committed_key(settings().sink, name));
  });
  std::ranges::sort(names);
  names.erase(std::unique(names.begin(), names.end()), names.end());
  return names;
}

std::map<std::string, std::uint64_t> Lake::unacknowledged_losses(sink::Loss kind) const {
  query::KvListQuery query{.ns = std::string(machine::kSinkNamespace),
                           .prefix = sink::loss_count_prefix(settings().sink, kind),
                           .after = ""};
  sink::LossCounts counts;
  for (bool more = true; more;) {
    const auto page = query::KvReads(request_.broker().queries().state()).list(request_.tenant, query, 0);
    for (const query::KvListed& row : page.rows) {
      query.after = row.key;
      counts.add(row.key, row.row.value);
    }
    more = page.truncated;
  }
  return counts.unacknowledged();
}

}  // namespace queen::catalog
