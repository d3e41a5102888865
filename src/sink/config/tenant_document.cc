#include "sink/config/tenant_document.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <cctype>
#include <map>
#include <optional>
#include <utility>
#include <vector>

#include "json/field_reader.h"
#include "s3/link_local.h"
#include "sink/config/setting_reader.h"
#include "sink/config/unit_reader.h"

namespace queen::sink {
namespace {

using detail::SettingReader;
using simdjson::dom::element;
using simdjson::dom::element_type;

constexpr std::string_view kSecretVariable = "QUEEN_S3_SECRET_KEY";
constexpr std::size_t kQuotedMax = 200;  // bytes of a name or value quoted in an error

std::string quoted(std::string text) {
  if (text.size() > kQuotedMax) text.resize(kQuotedMax);
  return to_valid_utf8(text);
}

std::string_view kind_of(const element& value) {
  switch (value.type()) {
    case element_type::NULL_VALUE:
      return "null";
    case element_type::BOOL:
      return "a boolean";
    case element_type::STRING:
      return "a string";
    case element_type::ARRAY:
      return "a list";
    case element_type::OBJECT:
      return "an object";
    default:
      return "a number";
  }
}

// Detects misspelled secret fields, which must not be stored in plaintext.
bool looks_secret(std::string_view field) {
  if (field == "accessKey" || field == "sseKmsKeyId") return false;
  const std::string name = lower_ascii(field);
  for (const char* word : {"secret", "password", "token", "credential", "key"}) {
    if (name.find(word) != std::string::npos) return true;
  }
  return false;
}

const SettingRow* row_of_field(std::string_view field) {
  if (field.empty()) return nullptr;
  for (const SettingRow& row : kSettingRows) {
    if (field == row.field) return &row;
  }
  return nullptr;
}

std::string field_names() {
  std::string out;
  for (const SettingRow& row : kSettingRows) {
    const bool listed = row.scope == SettingScope::queues && *row.field != '\0';
    if (listed) out += fmt::format("{}{}", out.empty() ? "" : ", ", row.field);
  }
  return out;
}

// Checks the JSON types of a document's fields. SettingReader checks ranges and choices.
class Document final : public detail::SettingSource {
 public:
  explicit Document(std::string secret_key) : secret_key_(std::move(secret_key)) {}

  std::optional<std::string> raw(const SettingRow& row) const override {
    if (row.name == kSecretVariable) return secret_key_;
    const auto found = texts_.find(row.field);
    if (found == texts_.end()) return std::nullopt;
    return found->second;
  }
  std::optional<std::vector<std::string>> list(const SettingRow& row) const override {
    if (std::string_view(row.name) != "QUEEN_S3_QUEUES") return std::nullopt;
    return queues_;
  }
  std::string name(const SettingRow& row) const override {
    return row.name == kSecretVariable ? "the secret key" : row.field;
  }

  // Stores one field, or returns an error message if it is not allowed.
  std::optional<std::string> add_field(std::string_view field, const element& value) {
    if (field == "secretKey")
      return "secretKey is not a field of the document: pass it as a separate field of the request";
    if (Status status = check_not_secret(field); !status) return status.error().what;
    const SettingRow* row = row_of_field(field);
    if (row == nullptr)
      return fmt::format("{} is not a field of a tenant's sink: use {}", quoted(std::string(field)),
                         field_names());
    if (row->scope == SettingScope::node)
      return fmt::format("{} is node-wide: {} sets it for every sink of a node", field, row->name);
    return add_value(*row, value);
  }

 private:
  std::optional<std::string> add_value(const SettingRow& row, const element& value) {
    if (value.is_null()) {
      texts_.erase(row.field);
      return std::nullopt;
    }
    if (std::string_view(row.field) == "queues") return add_queues(value);
    std::string_view text;
    const bool is_text = value.get(text) == simdjson::SUCCESS;
    if (is_text) texts_[row.field] = std::string(text);
    const std::string_view type = row.type;
    if (type == "int" && !is_text && !value.is_int64() && !value.is_uint64())
      return type_error(row, value, "a whole number");
    if (type == "bool" && !is_text && !value.is_bool()) return type_error(row, value, "a boolean");
    if (type != "int" && type != "bool" && !is_text) return type_error(row, value, "a string");
    if (!is_text) texts_[row.field] = simdjson::minify(value);
    return std::nullopt;
  }

  std::optional<std::string> add_queues(const element& value) {
    std::string_view text;
    if (value.get(text) == simdjson::SUCCESS) {
      texts_["queues"] = std::string(text);
      return std::nullopt;
    }
    simdjson::dom::array list;
    if (value.get(list) != simdjson::SUCCESS)
      return fmt::format("queues={} is not a list of queues", quoted(simdjson::minify(value)));
    queues_.emplace();
    for (const element item : list) {
      std::string_view name;
      if (item.get(name) != simdjson::SUCCESS)
        return fmt::format("queues holds {}, which is not a queue name", quoted(simdjson::minify(item)));
      queues_->emplace_back(name);
    }
    return std::nullopt;
  }

  // Formats a type error. Omits the value if it may be a credential.
  static std::string type_error(const SettingRow& row, const element& value, std::string_view wanted) {
    if (looks_secret(row.name) || std::string_view(row.field) == "accessKey")
      return fmt::format("{} is {}, which is not {}", row.field, kind_of(value), wanted);
    return fmt::format("{}={} is not {}", row.field, quoted(simdjson::minify(value)), wanted);
  }

  std::string secret_key_;
  std::map<std::string, std::string, std::less<>> texts_;
  std::optional<std::vector<std::string>> queues_;
};

Error invalid_document(std::string message) {
  return Error{Errc::invalid, std::move(message)};
}

bool is_alphanumeric_or(std::string_view text, std::string_view others) {
  return std::ranges::all_of(text, [&](char c) {
    return std::isalnum(static_cast<unsigned char>(c)) != 0 || others.find(c) != std::string_view::npos;
  });
}

// These fields become part of the host and the headers of each request, so a tenant could use them to send it
// elsewhere or to add lines to it.
Status check_destination(const UnitSettings& unit) {
  std::string_view host = detail::host_of(unit.endpoint);
  const bool ipv6 = host.starts_with('[') && host.ends_with(']');
  if (ipv6) host = host.substr(1, host.size() - 2);
  if (!is_alphanumeric_or(host, ipv6 ? ":." : "._-"))
    return invalid_document("endpoint has an invalid host: use a DNS name in ASCII or an IP address");
  if (host.ends_with('.')) host.remove_suffix(1);
  if (s3::is_link_local_or_metadata(std::string(host)))
    return invalid_document("endpoint is a link-local or cloud metadata address, which is not allowed");
  if (!is_alphanumeric_or(unit.bucket, "._-") || unit.bucket.starts_with('.'))
    return invalid_document("bucket must consist of A-Z a-z 0-9 . _ - and not start with a dot");
  const auto visible = [](char c) { return c > ' ' && c <= '~'; };
  for (const auto& [field, value] : {std::pair{"region", &unit.region},
                                     {"accessKey", &unit.access_key},
                                     {"sseKmsKeyId", &unit.sse_kms_key_id}})
    if (!std::ranges::all_of(*value, visible))
      return invalid_document(fmt::format("{} must be printable ASCII without spaces", field));
  const auto is_control = [](char c) { return std::iscntrl(static_cast<unsigned char>(c)) != 0; };
  if (std::ranges::any_of(unit.prefix, is_control))
    return invalid_document("prefix must not contain control characters");
  return {};
}

}  // namespace

Status check_not_secret(std::string_view field) {
  if (!looks_secret(field)) return {};
  return invalid_document(fmt::format(
      "{} is named like a secret, which the document must not contain: it is not a field of a tenant's sink",
      quoted(std::string(field))));
}

Result<UnitSettings> read_tenant_document(TenantDocument document) {
  if (trim(document.tenant).empty()) return invalid_document("the tenant is empty");
  simdjson::dom::parser parser;
  auto root = parse_json(parser, document.config, "the document");
  if (!root) return invalid_document(root.error().what);
  simdjson::dom::object fields;
  if (root->get(fields) != simdjson::SUCCESS)
    return invalid_document(fmt::format("the document is {}, not an object", kind_of(*root)));
  Document source(std::move(document.secret_key));
  for (const auto& field : fields) {
    if (auto why = source.add_field(field.key, field.value)) return invalid_document(std::move(*why));
  }
  SettingReader reader(source);
  UnitSettings unit = detail::read_unit(reader);
  if (reader.error()) return invalid_document(*reader.error());
  if (Status status = check_destination(unit); !status) return std::move(status).error();
  unit.untrusted_endpoint = true;
  return unit;
}

Result<UnitSettings> check_tenant_document(std::string_view tenant, std::string_view config) {
  return read_tenant_document({.tenant = tenant, .config = config, .secret_key = "unknown yet"});
}

}  // namespace queen::sink
