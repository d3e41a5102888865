// Parses the body of POST /api/v1/traces.
#include <unordered_set>

#include "api/common/names.h"
#include "api/traces/traces.h"
#include "base/table_hash.h"
#include "json/reader.h"
#include "store/schema/keys.h"

namespace queen::api {
namespace {

// Reads the fields of a trace event. After the first error, text() and names() return empty values.
class TraceBody {
 public:
  explicit TraceBody(JsonFields fields) : fields_(std::move(fields)) {}

  // Falls back to `alias`, which may be empty, if `name` is absent or null.
  const JsonValue* find(std::string_view name, std::string_view alias) const {
    const JsonValue* value = fields_.find_set(name);
    return value != nullptr || alias.empty() ? value : fields_.find_set(alias);
  }
  std::optional<std::string> text(std::string_view name, std::string_view alias = {}) {
    const JsonValue* value = find(name, alias);
    if (value == nullptr || error_) return std::nullopt;
    auto text = string_of(*value);
    if (!text) reject(bad_body(std::string(name) + " must be a string"));
    return text;
  }
  std::vector<std::string> names() {
    const JsonValue* value = find("traceNames", "names");
    std::vector<std::string> out;
    if (value == nullptr || error_) return out;
    const auto elements = elements_of(*value);
    if (!elements) {
      reject(bad_body("traceNames must be an array of strings"));
      return out;
    }
    std::unordered_set<std::string, TableHash> seen;
    for (const JsonValue& element : *elements) {
      auto name = string_of(element);
      if (!name)
        reject(bad_body("traceNames must be an array of strings"));
      else if (name->empty())
        reject(bad_request("a trace name must not be empty"));
      else if (seen.insert(*name).second)
        out.push_back(*std::move(name));
    }
    if (out.size() > kTraceNamesMax) reject(bad_request("traceNames has more than 256 names"));
    return out;
  }
  void reject(broker::RequestError error) {
    if (!error_) error_ = std::move(error);
  }
  const std::optional<broker::RequestError>& error() const { return error_; }

 private:
  JsonFields fields_;
  std::optional<broker::RequestError> error_;
};

bool fits(const Bytes& key) {
  return key.size() <= store::kKeyBytesMax;
}

// Checks that all store keys of the event fit the key size limit.
void check_keys(TraceBody& body, const TraceRequest& request, std::string_view tenant) {
  const auto pid = request.partition ? std::optional(Pid{}) : std::nullopt;
  if (!fits(store::trace_key(tenant, pid, request.transaction_id, 0)))
    body.reject({"name_too_long", "transactionId makes a key longer than 511 bytes"});
  for (const std::string& name : request.row.names)
    if (!fits(store::trace_name_key(tenant, name, 0, Uuid{})))
      body.reject({"name_too_long", "a trace name makes a key longer than 511 bytes"});
}

}  // namespace

broker::RequestResult<TraceRequest> parse_trace(std::string_view text, std::string_view tenant) {
  auto fields = body_fields(text);
  if (!fields) return tl::unexpected(fields.error());
  TraceBody body(*std::move(fields));
  TraceRequest out;
  const JsonValue* transaction = body.find("transactionId", "transaction_id");
  out.transaction_id = (transaction != nullptr ? string_of(*transaction) : std::nullopt).value_or("");
  if (out.transaction_id.empty()) body.reject(bad_request("transactionId is required"));
  out.partition = body.text("partitionId", "partition_id");
  out.row.names = body.names();
  out.row.event_type = body.text("eventType", "type").value_or("event");
  if (out.row.event_type.empty()) body.reject(bad_request("eventType must not be empty"));
  out.row.group = body.text("consumerGroup");
  out.row.worker = body.text("worker");
  out.row.message_id = body.text("messageId");
  if (const auto id = body.text("traceId")) {
    out.trace_id = Uuid::parse(*id);
    if (!out.trace_id) body.reject(bad_request("traceId must be a UUID"));
  }
  const JsonValue* data = body.find("data", {});
  out.row.data = data != nullptr ? data->text : "null";
  check_keys(body, out, tenant);
  if (body.error()) return tl::unexpected(*body.error());
  return out;
}

}  // namespace queen::api
