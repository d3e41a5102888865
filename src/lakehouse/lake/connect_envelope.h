// Reads the JSON that Kafka Connect's JsonConverter writes by default, as it does for Debezium. Each document
// carries its schema, without which a date is only a number and a decimal only base64:
//
//   {"schema":{"type":"struct","fields":[{"field":"day","type":"int32","name":"io.debezium.time.Date",…}],…},
//    "payload":{"day":20513}}
//
// Columns are taken from its *content*, `{"day":"2026-03-01"}`. That depends on the document alone, so a
// column stays right when a later schema has another scale or unit. Source:
// org.apache.kafka.connect.json.JsonConverter.
#pragma once

#include <cstdint>
#include <memory>
#include <string>

#include "json/reader.h"
#include "lake/columns.h"

namespace queen::lake {

// Keeps the last schema compiled, since consecutive documents usually share it. Not thread-safe.
class ConnectEnvelope {
 public:
  // Returns whether the untrusted UTF-8 text `json` is an envelope. The other methods require that it was,
  // and `json` must outlive their results.
  bool open(std::string_view json) { return json.starts_with(kStart) && read(json); }

  // Returns the content as JSON, which is valid until the next call.
  std::string_view content();
  // Describes the content (writer_schema.h).
  Column description() const;
  std::uint64_t schema_hash() const { return schema_hash_; }

  struct Type;

 private:
  static constexpr std::string_view kStart = R"({"schema":{)";
  bool read(std::string_view json);

  std::string schema_;
  std::uint64_t schema_hash_ = 0;
  std::shared_ptr<const Type> type_;  // null if `schema_` is not a schema of Connect
  JsonValue payload_;
  std::string content_;
};

}  // namespace queen::lake
