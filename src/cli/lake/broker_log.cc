#include "cli/lake/broker_log.h"

#include <fmt/format.h>
#include <simdjson.h>

#include <algorithm>
#include <optional>

#include "base/text.h"
#include "wire/content.h"

namespace queen::cli {
namespace {

using simdjson::ondemand::object;

constexpr std::uint64_t kFetchBytesMax = 8ULL << 20;
constexpr std::size_t kDepthMax = 2048;  // 1,024 levels of payload plus the enclosing response
constexpr std::string_view kOutOfRange = "OFFSET_OUT_OF_RANGE";

enum class EmptyList : bool { error, allowed };

// Parses one response without exceptions. status() returns the first error.
class ResponseParser {
 public:
  ResponseParser(std::string path, const std::string& body) : path_(std::move(path)), body_(body) {}

  // Calls `entry` with the first element of the list `name`.
  template <class Entry>
  Status first_of(const char* name, const Entry& entry, EmptyList empty = EmptyList::error) {
    simdjson::ondemand::document document;
    simdjson::ondemand::array list;
    if (failed(parser_.allocate(body_.size(), kDepthMax)) || failed(parser_.iterate(body_).get(document)) ||
        failed(document[name].get(list)))
      return status();
    for (auto element : list) {
      object fields;
      if (!failed(element.get(fields))) entry(fields);
      return status();
    }
    if (empty == EmptyList::error) failed(simdjson::INDEX_OUT_OF_BOUNDS);
    return status();
  }
  template <class T>
  T get(object& fields, const char* name) {
    T value{};
    failed(fields[name].get(value));
    return value;
  }
  std::string text(object& fields, const char* name) {
    return std::string(get<std::string_view>(fields, name));
  }
  // Returns nullopt if the field is absent or not a string.
  std::optional<std::string> optional_text(object& fields, const char* name) {
    std::string_view value;
    if (fields[name].get(value) != simdjson::SUCCESS) return std::nullopt;
    return std::string(value);
  }
  std::int64_t instant(object& fields, const char* name) {
    const auto us = parse_iso_micros_strict(text(fields, name));
    if (!us) failed(simdjson::INCORRECT_TYPE);
    return us.value_or(0);
  }
  std::string raw(object& fields, const char* name) {
    simdjson::ondemand::value value;
    std::string_view json;
    if (failed(fields[name].get(value)) || failed(simdjson::to_json_string(value).get(json))) return {};
    return std::string(json);
  }
  // Joins the fields of a record's content.
  Bytes payload(object& fields) {
    wire::ContentInput input;
    std::string_view json;
    if (failed(fields.reset().error())) return {};
    for (auto field : fields) {
      std::string_view name, text;
      if (failed(field.escaped_key().get(name)) || failed(field.value().raw_json().get(text))) return {};
      if (name == "payload") json = text;
      if (JsonValue* member = input.find(name)) JsonScanner(text).value(*member);
    }
    auto joined = input.encode(json);
    if (!joined || json.empty()) failed(simdjson::INCORRECT_TYPE);
    return std::move(joined).value_or(Bytes());
  }

  template <class Each>
  void each(object& fields, const char* name, const Each& call) {
    simdjson::ondemand::array list;
    if (failed(fields[name].get(list))) return;
    for (auto element : list) {
      object item;
      if (failed(element.get(item))) return;
      call(item);
    }
  }
  Status status() const {
    if (failure_ == simdjson::SUCCESS) return {};
    return Error{Errc::corrupt, fmt::format("cannot parse the response from {}: {}", path_,
                                            simdjson::error_message(failure_))};
  }

 private:
  bool failed(simdjson::error_code code) {
    if (failure_ == simdjson::SUCCESS) failure_ = code;
    return code != simdjson::SUCCESS;
  }

  const std::string path_;
  const simdjson::padded_string body_;
  simdjson::ondemand::parser parser_;
  simdjson::error_code failure_ = simdjson::SUCCESS;
};

class HttpBrokerLog final : public BrokerLog {
 public:
  HttpBrokerLog(Endpoint endpoint, std::string queue)
      : client_(std::move(endpoint)), queue_(std::move(queue)) {}

  Result<std::optional<sink::Committed>> committed(const std::string& sink) override {
    // A key is the first of those that it is a prefix of.
    const std::string key = sink::committed_key(sink, queue_);
    auto response =
        post("/api/v1/resources/kv/list",
             fmt::format(R"({{"namespace":"queen-s3","prefix":{},"limit":1}})", json_string(key)));
    if (!response) return std::move(response).error();
    std::string value;  // stays empty where there is no row
    const auto read = (*response)->first_of(
        "rows",
        [&](object& row) {
          if ((*response)->text(row, "key") == key) value = (*response)->raw(row, "value");
        },
        EmptyList::allowed);
    if (!read) return read.error();
    if (value.empty() || value == "null") return std::optional<sink::Committed>();
    auto pointer = sink::parse_committed(value);
    if (!pointer) return std::move(pointer).error();
    return std::optional(*std::move(pointer));
  }

  Result<std::map<std::string, LogBounds>> partitions() override {
    std::map<std::string, LogBounds> out;
    std::optional<std::string> after;
    do {
      auto response =
          post("/api/v1/partitions/changed",
               fmt::format(R"({{"entries":[{{"queue":{},"since":null,"after":{},"limit":1000}}]}})",
                           json_string(queue_), after ? json_string(*after) : "null"));
      if (!response) return std::move(response).error();
      ResponseParser& page = **response;
      std::optional<std::string> error;
      const auto read = page.first_of("entries", [&](object& entry) {
        error = page.optional_text(entry, "error");
        if (error) return;
        page.each(entry, "partitions", [&](object& row) {
          LogBounds bounds;
          bounds.last_offset = page.get<std::int64_t>(row, "lastOffset");
          bounds.log_start = page.get<std::uint64_t>(row, "logStart");
          out[page.text(row, "name")] = bounds;
        });
        after = page.optional_text(entry, "next");
      });
      if (!read) return read.error();
      if (error)
        return Error{Errc::not_found, fmt::format("the broker returned {} for queue {}", *error, queue_)};
    } while (after);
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
  Result<std::unique_ptr<ResponseParser>> post(const std::string& path, const std::string& body) {
    auto reply = client_.send({.method = "POST", .path = path, .body = body, .retry = Retry::idempotent});
    if (!reply) return Error{Errc::unavailable, reply.error().message};
    if (reply->status != 200)
      return Error{Errc::unavailable, fmt::format("POST {} failed with status {}: {}", path, reply->status,
                                                  reply->body.substr(0, 200))};
    return std::make_unique<ResponseParser>(path, std::move(reply->body));
  }

  Result<LogBatch> fetch_once(const std::string& partition, std::uint64_t offset, std::uint64_t bytes_max,
                              std::string& error) {
    auto response = post(
        "/api/v1/fetch",
        fmt::format(
            R"({{"localOnly":true,"entries":[{{"queue":{},"partition":{},"offset":{},"maxBytes":{}}}]}})",
            json_string(queue_), json_string(partition), offset, std::min(bytes_max, kFetchBytesMax)));
    if (!response) return std::move(response).error();
    LogBatch batch;
    ResponseParser& page = **response;
    const auto read = page.first_of("entries", [&](object& entry) {
      error = page.optional_text(entry, "error").value_or("");
      page.each(entry, "records", [&](object& row) {
        LogRecord record;
        record.offset = page.get<std::uint64_t>(row, "offset");
        record.transaction_id = page.text(row, "transactionId");
        record.ts = page.instant(row, "ts");
        record.payload = page.payload(row);
        batch.records.push_back(std::move(record));
      });
      batch.high_watermark = page.get<std::uint64_t>(entry, "highWatermark");
      batch.log_start = page.get<std::uint64_t>(entry, "logStartOffset");
    });
    if (!read) return read.error();
    return batch;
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
