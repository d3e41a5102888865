#include "cli/lake/broker_log.h"

#include <fmt/format.h>

#include <algorithm>
#include <optional>

#include "base/text.h"
#include "cli/framework/json_view.h"
#include "wire/content.h"
#include "wire/json.h"

namespace queen::cli {
namespace {

using lake_tools::BrokerLog;
using lake_tools::LogBatch;
using lake_tools::LogBounds;

constexpr std::uint64_t kFetchBytesMax = 8ULL << 20;
constexpr std::string_view kOutOfRange = "OFFSET_OUT_OF_RANGE";
constexpr const char* kKvListRoute = "/api/v1/resources/kv/list";
constexpr const char* kChangedRoute = "/api/v1/partitions/changed";
constexpr const char* kErasuresRoute = "/api/v1/erasures";
constexpr const char* kFetchRoute = "/api/v1/fetch";

struct ListedPartition {
  static constexpr bool kAllRequired = true;
  std::string name;
  std::uint64_t log_start = 0;
  std::int64_t last_offset = 0;
};
BOOST_DESCRIBE_STRUCT(ListedPartition, (), (name, log_start, last_offset))

struct ListedErasure {
  static constexpr bool kAllRequired = true;
  std::string partition;
  wire::Instant erased_before;
};
BOOST_DESCRIBE_STRUCT(ListedErasure, (), (partition, erased_before))

struct FetchedRecord : wire::ContentInput {
  std::uint64_t offset = 0;
  std::string transaction_id;
  wire::Instant ts;
  JsonValue payload;
  static constexpr std::array kFields{wire::field("offset").required(),
                                      wire::field("transaction_id").required(), wire::field("ts").required(),
                                      wire::field("payload").required()};
};
BOOST_DESCRIBE_STRUCT(FetchedRecord, (wire::ContentInput), (offset, transaction_id, ts, payload))

Error malformed_response(std::string_view route, std::string_view why) {
  return {Errc::corrupt, fmt::format("cannot parse the response from {}: {}", route, why)};
}

JsonView first_element(JsonView list) {
  const auto elements = list.elements();
  return elements.empty() ? JsonView() : elements.front();
}

// wire::read() gets one record at a time, because with its payloads an entry may be nested too deeply for it.
Result<LogBatch> log_batch_of(JsonView entry) {
  LogBatch batch;
  const JsonView records = entry["records"];
  if (records.kind() != JsonKind::array) return malformed_response(kFetchRoute, "records must be an array");
  if (const auto error = wire::read(entry["logStartOffset"].value(), batch.log_start, "logStartOffset"))
    return malformed_response(kFetchRoute, error->error);
  for (const JsonView json : records.elements()) {
    FetchedRecord record;
    if (const auto error = wire::read(json.value(), record, "a record"))
      return malformed_response(kFetchRoute, error->error);
    auto payload = record.encode(record.payload.text);
    if (!payload) return malformed_response(kFetchRoute, payload.error().error);
    batch.records.push_back(
        {record.offset, std::move(record.transaction_id), record.ts.us, *std::move(payload)});
  }
  return batch;
}

class HttpBrokerLog final : public BrokerLog {
 public:
  HttpBrokerLog(Endpoint endpoint, std::string queue)
      : client_(std::move(endpoint)), queue_(std::move(queue)) {}

  Result<std::optional<sink::Committed>> committed(const std::string& sink) override {
    const auto row = document(sink::committed_key(sink, queue_));
    if (!row) return row.error();
    if (!*row) return std::optional<sink::Committed>();
    auto pointer = sink::parse_committed(**row);
    if (!pointer) return std::move(pointer).error();
    return std::optional(*std::move(pointer));
  }

  Result<std::uint64_t> counted(const std::string& sink, sink::Loss kind) override {
    const auto row = document(sink::loss_total_key(sink, queue_, kind));
    if (!row) return row.error();
    const auto count = *row ? sink::parse_loss_count(**row) : sink::LossCount();
    if (!count) return count.error();
    return count->records;
  }

  Result<std::optional<latest::Pointer>> latest_pointer(const std::string& sink) override {
    const auto row = document(latest::pointer_key(sink, queue_));
    if (!row) return row.error();
    if (!*row) return std::optional<latest::Pointer>();
    auto pointer = latest::parse_pointer(**row);
    if (!pointer) return std::move(pointer).error();
    return std::optional(*std::move(pointer));
  }

  Result<lake_tools::LakeErasures> erasures() override {
    const auto body =
        send("GET", fmt::format("{}?queue={}&limit=1000", kErasuresRoute, percent_encode_name(queue_)), "");
    if (!body) return body.error();
    std::vector<ListedErasure> listed;
    if (const auto error = wire::read(JsonView(*body)["erasures"].value(), listed, "erasures"))
      return malformed_response(kErasuresRoute, error->error);

    lake_tools::LakeErasures erasures;
    for (const ListedErasure& one : listed) erasures.before[one.partition] = one.erased_before.us;
    return erasures;
  }

  Result<std::map<std::string, LogBounds>> partitions() override {
    std::map<std::string, LogBounds> out;
    std::string after = "null";  // JSON
    do {
      const auto body = post(
          kChangedRoute, fmt::format(R"({{"entries":[{{"queue":{},"since":null,"after":{},"limit":1000}}]}})",
                                     json_string(queue_), after));
      if (!body) return body.error();
      const JsonView entry = first_element(JsonView(*body)["entries"]);
      if (const JsonView error = entry["error"]; !error.is_null())
        return Error{Errc::not_found,
                     fmt::format("the broker returned {} for queue {}", error.text(), queue_)};
      std::vector<ListedPartition> page;
      if (const auto error = wire::read(entry["partitions"].value(), page, "partitions"))
        return malformed_response(kChangedRoute, error->error);
      for (const ListedPartition& one : page) out[one.name] = {one.log_start, one.last_offset};
      after = entry["next"].json();
    } while (after != "null");
    return out;
  }

  Result<LogBatch> fetch(const std::string& partition, std::uint64_t offset,
                         std::uint64_t bytes_max) override {
    std::string error;
    auto batch = fetch_once(partition, offset, bytes_max, error);
    if (!batch || error.empty()) return batch;
    if (error != kOutOfRange)
      return Error{Errc::unavailable, fmt::format("the broker returned {} for queue {}", error, queue_)};
    if (batch->log_start <= offset) return batch;  // the offset is past the end
    return fetch_once(partition, batch->log_start, bytes_max, error);
  }

 private:
  Result<std::string> post(const std::string& path, const std::string& body) {
    return send("POST", path, body);
  }

  Result<std::string> send(const char* method, const std::string& path, const std::string& body) {
    auto reply = client_.send({.method = method, .path = path, .body = body, .retry = Retry::idempotent});
    if (!reply) return Error{Errc::unavailable, reply.error().message};
    if (reply->status != 200)
      return Error{Errc::unavailable, fmt::format("{} {} failed with status {}: {}", method, path,
                                                  reply->status, reply->body.substr(0, 200))};
    return std::move(reply->body);
  }

  // Returns the JSON of one of the sink's KV rows, if it exists.
  Result<std::optional<std::string>> document(const std::string& key) {
    // List one row with the key as the prefix. If the key exists, it sorts first among the keys with that
    // prefix.
    const auto body = post(
        kKvListRoute, fmt::format(R"({{"namespace":"queen-s3","prefix":{},"limit":1}})", json_string(key)));
    if (!body) return body.error();
    const JsonView rows = JsonView(*body)["rows"], row = first_element(rows);
    if (rows.kind() != JsonKind::array) return malformed_response(kKvListRoute, "rows must be an array");
    if (row["key"].text() != key || row["value"].is_null()) return std::optional<std::string>();
    return std::optional(std::string(row["value"].json()));
  }

  Result<LogBatch> fetch_once(const std::string& partition, std::uint64_t offset, std::uint64_t bytes_max,
                              std::string& error) {
    const auto body = post(
        kFetchRoute,
        fmt::format(
            R"({{"localOnly":true,"entries":[{{"queue":{},"partition":{},"offset":{},"maxBytes":{}}}]}})",
            json_string(queue_), json_string(partition), offset, std::min(bytes_max, kFetchBytesMax)));
    if (!body) return body.error();
    const JsonView entry = first_element(JsonView(*body)["entries"]);
    error = entry["error"].text();
    return log_batch_of(entry);
  }

  HttpClient client_;
  const std::string queue_;
};

}  // namespace

Result<std::unique_ptr<BrokerLog>> connect_broker(Endpoint endpoint, const std::string& queue) {
  auto valid = validated(std::move(endpoint));
  if (!valid) return std::move(valid).error();
  return std::unique_ptr<BrokerLog>(std::make_unique<HttpBrokerLog>(*std::move(valid), queue));
}

}  // namespace queen::cli
