// Parses KV requests. Validation order: body structure, operation count, key count, value sizes, then each
// operation.
#include <algorithm>
#include <array>
#include <set>

#include "api/common/names.h"
#include "api/kv/fields.h"
#include "api/kv/kv.h"
#include "base/text.h"
#include "json/reader.h"
#include "machine/model/decimal.h"
#include "machine/model/sink_keys.h"
#include "store/schema/keys.h"

namespace queen::api {
namespace {

using machine::KvKind;
using machine::KvOp;
using MaybeKvError = std::optional<KvError>;
using Operations = RawKvRequest::Operations;

constexpr std::size_t kKvKeyBytesMax = 512;

struct KvOpName {
  std::string_view name;
  KvKind kind;
};
constexpr std::array kKvOps = {
    KvOpName{"get", KvKind::get},
    KvOpName{"getMany", KvKind::get_many},
    KvOpName{"getPrefix", KvKind::get_prefix},
    KvOpName{"put", KvKind::put},
    KvOpName{"putIfAbsent", KvKind::put_if_absent},
    KvOpName{"delete", KvKind::del},
    KvOpName{"incr", KvKind::incr},
    KvOpName{"check", KvKind::check},
};

KvError too_large(std::string_view reason, std::string detail) {
  return {413, "payload_too_large", std::string(reason), std::move(detail)};
}

std::optional<KvKind> kind_of(const JsonFields& fields) {
  const JsonValue* op = fields.find("op");
  const auto name = op != nullptr ? string_of(*op) : std::nullopt;
  for (const KvOpName& known : kKvOps)
    if (name == known.name) return known.kind;
  return std::nullopt;
}

// Returns true for operations that can be `required`. This includes check.
bool is_write(KvKind kind) {
  return kind != KvKind::get && kind != KvKind::get_many && kind != KvKind::get_prefix;
}
bool has_value(KvKind kind) {
  return kind == KvKind::put || kind == KvKind::put_if_absent;
}
bool has_expiry(KvKind kind) {
  return has_value(kind) || kind == KvKind::incr;
}

// Returns the maximum number of keys that an operation can access.
std::uint64_t keys_of(const std::optional<JsonFields>& fields) {
  const auto kind = fields ? kind_of(*fields) : std::nullopt;
  if (kind == KvKind::get_many) {
    const JsonValue* keys = fields->find("keys");
    const auto list = keys != nullptr ? elements_of(*keys) : std::nullopt;
    return list ? list->size() : 0;
  }
  if (kind != KvKind::get_prefix) return 1;
  const JsonValue* limit = fields->find_set("limit");
  const auto count = limit != nullptr ? integral_of(*limit) : std::nullopt;
  return static_cast<std::uint64_t>(std::clamp<std::int64_t>(count.value_or(kKvPageDefault), 1, kKvPageMax));
}

MaybeKvError check_value(const JsonValue& value, const KvLimits& limits) {
  const auto bytes_max = static_cast<std::uint64_t>(limits.value_bytes_max);
  if (value.text.size() <= bytes_max || compact_bytes(value.text) <= bytes_max) return std::nullopt;
  return too_large("kv_value_too_large",
                   fmt::format("a value must be at most {} bytes", limits.value_bytes_max));
}

MaybeKvError check_batch_limits(const Operations& elements, const KvLimits& limits) {
  if (elements.size() > limits.ops_max)
    return kv_bad_request("kv_too_many_ops", fmt::format("at most {} operations per call", limits.ops_max));
  std::uint64_t keys = 0;
  for (const auto& fields : elements) keys += keys_of(fields);
  if (keys > limits.keys_max)
    return kv_bad_request("kv_too_many_keys", fmt::format("at most {} keys per call", limits.keys_max));
  for (const auto& fields : elements) {
    const JsonValue* value = fields ? fields->find("value") : nullptr;
    if (value == nullptr || !has_value(kind_of(*fields).value_or(KvKind::get))) continue;
    if (auto error = check_value(*value, limits)) return error;
  }
  return std::nullopt;
}

// Parses one operation. The order of the steps determines which error is reported.
class KvOpReader {
 public:
  KvOpReader(const JsonFields& fields, std::string_view tenant, KvWriter writer)
      : fields_(fields), tenant_(tenant), writer_(writer) {}

  tl::expected<KvOp, KvError> run() {
    const auto kind = kind_of(fields_);
    if (!kind) return tl::unexpected(kv_bad_request("kv_unknown_op", "op is missing or unknown"));
    op_.kind = *kind;
    return run({&KvOpReader::check_tenant, &KvOpReader::read_namespace, &KvOpReader::read_keys,
                &KvOpReader::read_expiry, &KvOpReader::read_value, &KvOpReader::read_expect,
                &KvOpReader::read_delta, &KvOpReader::read_required, &KvOpReader::read_page});
  }

  // Parses a single-key request, whose kind, namespace and key come from `path`.
  tl::expected<KvOp, KvError> run(const KvPath& path) {
    op_.kind = path.kind;
    ns_ = path.ns;
    key_ = path.key;
    return run({&KvOpReader::check_tenant, &KvOpReader::check_namespace, &KvOpReader::check_key,
                &KvOpReader::read_expiry, &KvOpReader::read_value, &KvOpReader::read_expect,
                &KvOpReader::read_required});
  }

 private:
  using Step = MaybeKvError (KvOpReader::*)();
  tl::expected<KvOp, KvError> run(std::initializer_list<Step> steps) {
    for (const Step step : steps)
      if (auto error = (this->*step)()) return tl::unexpected(*std::move(error));
    return std::move(op_);
  }

  MaybeKvError check_tenant() { return check_no_tenant_field(fields_); }

  MaybeKvError read_namespace() {
    auto name = kv_scalar_of(fields_.find("ns"));
    if (name.wrong_type) return kv_bad_request("kv_bad_request", "ns must be a string");
    ns_ = std::move(name.text).value_or("");
    return check_namespace();
  }
  MaybeKvError check_namespace() {
    if (!is_kv_namespace(ns_))
      return kv_bad_request("kv_bad_namespace", "ns must match ^[a-z0-9][a-z0-9._-]{0,63}$");
    const bool modifies = is_write(op_.kind) && op_.kind != KvKind::check;
    if (modifies && ns_ == machine::kSinkNamespace && writer_ == KvWriter::client)
      return KvError{403, "kv_forbidden", "kv_reserved_namespace",
                     "ns queen-s3 holds the state of the S3 sink; only POST /api/v1/system/kv may change it"};
    op_.ns = std::move(ns_);
    return std::nullopt;
  }

  MaybeKvError read_keys() {
    if (op_.kind == KvKind::get_many) return read_key_list();
    if (op_.kind == KvKind::get_prefix) return read_prefix();
    return read_key(fields_.find("key"), op_.key);
  }

  MaybeKvError read_key(const JsonValue* value, std::string& out) {
    auto key = kv_scalar_of(value);
    if (key.wrong_type) return kv_bad_request("kv_bad_request", "a key must be a string");
    key_ = std::move(key.text).value_or("");
    return check_key(out);
  }
  MaybeKvError check_key() { return check_key(op_.key); }
  MaybeKvError check_key(std::string& out) {
    if (key_.empty() || key_.find('\0') != std::string::npos || !is_utf8(key_))
      return kv_bad_request("kv_bad_key", "a key must be UTF-8, and not be empty, missing or contain NUL");
    if (!key_fits(key_))
      return too_large("kv_key_too_large",
                       "key, tenant and namespace must total at most 511 bytes when encoded");
    out = std::move(key_);
    return std::nullopt;
  }

  bool key_fits(std::string_view key) const {
    return key.size() <= kKvKeyBytesMax && store::kv_key(tenant_, op_.ns, key).size() <= store::kKeyBytesMax;
  }

  MaybeKvError read_key_list() {
    const JsonValue* keys = fields_.find("keys");
    if (keys == nullptr) return std::nullopt;
    const auto elements = elements_of(*keys);
    if (!elements) return kv_bad_request("kv_bad_request", "keys must be an array");
    for (const JsonValue& element : *elements)
      if (auto error = read_key(&element, op_.keys.emplace_back())) return error;
    return std::nullopt;
  }

  MaybeKvError read_prefix() {
    auto prefix = kv_scalar_of(fields_.find("prefix"));
    if (prefix.wrong_type) return kv_bad_request("kv_bad_request", "prefix must be a string");
    if (!prefix.text || prefix.text->empty())
      return kv_bad_request("kv_prefix_required", "getPrefix needs a non-empty prefix");
    auto after = kv_scalar_of(fields_.find("after"));
    if (after.wrong_type) return kv_bad_request("kv_bad_request", "after must be a string");
    op_.prefix = *std::move(prefix.text);
    op_.after = std::move(after.text).value_or("");
    return std::nullopt;
  }

  // Requires exactly one of `ttlSeconds` and `forever:true`. There is deliberately no default.
  MaybeKvError read_expiry() {
    if (!has_expiry(op_.kind)) return std::nullopt;
    const JsonValue* forever = fields_.find_set("forever");
    if (forever != nullptr && forever->kind != JsonKind::boolean)
      return kv_bad_request("kv_bad_request", "forever must be true or false");
    const JsonValue* ttl = fields_.find("ttlSeconds");
    const bool lasts = forever != nullptr && forever->is_true();
    if (lasts == (ttl != nullptr))
      return kv_bad_request("kv_expiry_not_specified",
                            "exactly one of ttlSeconds and forever:true is required");
    if (lasts) return std::nullopt;
    op_.ttl_seconds = integral_of(*ttl);
    if (op_.ttl_seconds.value_or(0) <= 0 || *op_.ttl_seconds > kTtlSecondsMax)
      return kv_bad_request("kv_bad_ttl",
                            fmt::format("ttlSeconds must be an integer within 1..{}", kTtlSecondsMax));
    return std::nullopt;
  }

  MaybeKvError read_value() {
    if (!has_value(op_.kind)) return std::nullopt;
    const JsonValue* value = fields_.find("value");
    if (value == nullptr) return kv_bad_request("kv_bad_request", "value is missing");
    op_.value = std::string(value->text);
    return std::nullopt;
  }

  MaybeKvError read_expect() {
    if (!is_write(op_.kind)) return std::nullopt;
    const JsonValue* value = fields_.find("expect");
    if (value != nullptr && op_.kind == KvKind::incr)
      return kv_bad_request("kv_bad_request", "incr does not support expect");
    if (value == nullptr && op_.kind == KvKind::check)
      return kv_bad_request("kv_bad_expect", "check needs expect");
    if (value == nullptr) return std::nullopt;
    const auto expect = integral_of(*value);
    if (!expect || *expect < 0)
      return kv_bad_request("kv_bad_expect", "expect must be an integer, at least 0");
    if (op_.kind == KvKind::put_if_absent && *expect != 0)
      return kv_bad_request("kv_bad_expect", "putIfAbsent expects version 0");
    op_.expect = static_cast<std::uint64_t>(*expect);
    return std::nullopt;
  }

  MaybeKvError read_delta() {
    if (op_.kind != KvKind::incr) return std::nullopt;
    if (fields_.find("delta") == nullptr) return kv_bad_request("kv_bad_request", "incr needs a delta");
    for (const auto& [name, to] : {std::pair("delta", &op_.delta), {"min", &op_.min}, {"max", &op_.max}}) {
      const JsonValue* value = fields_.find(name);
      if (value == nullptr) continue;
      if (!machine::Decimal::parse(value->text))
        return kv_bad_request("kv_bad_request",
                              std::string(name) + " must be a number that a double can hold");
      *to = std::string(value->text);
    }
    return std::nullopt;
  }

  MaybeKvError read_required() {
    const JsonValue* value = fields_.find("required");
    if (value == nullptr) return std::nullopt;
    if (value->kind != JsonKind::boolean)
      return kv_bad_request("kv_bad_request", "required must be true or false");
    op_.required = value->is_true() && is_write(op_.kind);
    return std::nullopt;
  }

  MaybeKvError read_page() {
    if (op_.kind != KvKind::get_prefix) return std::nullopt;
    if (auto error = read_kv_limit(fields_, op_.limit)) return error;
    return read_kv_flag(fields_, "keysOnly", op_.keys_only);
  }

  const JsonFields& fields_;
  std::string_view tenant_;
  KvWriter writer_;
  std::string ns_, key_;  // moved to op_ once validated
  KvOp op_;
};

// Rejects body fields that the method and path already specify.
MaybeKvError check_path_fields(const JsonFields& fields) {
  for (const std::string_view name : {"op", "ns", "namespace", "key"})
    if (fields.find(name) != nullptr)
      return kv_bad_request("kv_field_in_path", std::string(name) + " is given by the path and the method");
  return std::nullopt;
}

tl::expected<machine::KvCommand, KvError> read_ops(const Operations& elements, std::string_view tenant,
                                                   const KvLimits& limits) {
  machine::KvCommand out;
  out.ops.reserve(elements.size());  // `written` points into it
  std::set<std::pair<std::string_view, std::string_view>> written;
  for (const auto& fields : elements) {
    if (!fields) return tl::unexpected(kv_bad_request("kv_bad_request", "an operation must be an object"));
    if (!limits.prefixes && kind_of(*fields) == KvKind::get_prefix)
      return tl::unexpected(kv_bad_request("kv_get_prefix_not_allowed_in_transaction",
                                           "getPrefix is not allowed in a transaction"));
    auto op = KvOpReader(*fields, tenant, limits.writer).run();
    if (!op) return tl::unexpected(std::move(op).error());
    const KvOp& added = out.ops.emplace_back(*std::move(op));
    if (is_write(added.kind) && !written.emplace(added.key, added.ns).second)
      return tl::unexpected(
          kv_bad_request("kv_duplicate_key_in_call", "a key may be written or checked once per call"));
  }
  return out;
}

Operations fields_of_each(const std::vector<JsonValue>& elements) {
  Operations out;
  out.reserve(elements.size());
  for (const JsonValue& element : elements) out.push_back(JsonFields::of(element));
  return out;
}

void add_cost(const JsonFields& fields, std::optional<KvKind> kind, KvCost& cost) {
  const bool adds = kind == KvKind::put || kind == KvKind::put_if_absent || kind == KvKind::incr;
  cost.writes = cost.writes || adds || kind == KvKind::del || kind == KvKind::check;
  if (!adds) return;
  ++cost.adds.rows;
  const JsonValue* value = fields.find("value");
  if (value != nullptr) cost.adds.bytes += static_cast<std::int64_t>(compact_bytes(value->text));
}

}  // namespace

KvCost kv_cost(const RawKvRequest& text) {
  KvCost out;
  for (const auto& fields : text.operations)
    if (fields) add_cost(*fields, text.path ? text.path->kind : kind_of(*fields), out);
  return out;
}

tl::expected<RawKvRequest, KvError> read_kv_batch(std::string_view body) {
  const auto operations = operations_of(body);
  if (!operations)
    return tl::unexpected(
        kv_bad_request("kv_bad_body", R"(the body must be an array, or {"operations":[...]})"));
  return RawKvRequest{fields_of_each(*operations), std::nullopt};
}

tl::expected<RawKvRequest, KvError> read_kv_path(KvPath path, std::string_view body) {
  constexpr JsonValue kNothing{JsonKind::object, false, "{}"};
  const bool may_be_empty = path.kind != KvKind::put;
  const bool empty = body.find_first_not_of(" \t\r\n") == std::string_view::npos;
  if (path.kind == KvKind::get || (may_be_empty && empty))
    return RawKvRequest{fields_of_each({kNothing}), std::move(path)};
  auto value = body_value(body);
  if (value && value->is_null() && may_be_empty) *value = kNothing;
  const auto fields = value ? JsonFields::of(*value) : std::nullopt;
  if (!fields) return tl::unexpected(kv_bad_request("kv_bad_body", "the body must be an object"));
  if (auto error = check_path_fields(*fields)) return tl::unexpected(*std::move(error));
  return RawKvRequest{fields_of_each({*value}), std::move(path)};
}

MaybeKvError check_kv_limits(const RawKvRequest& text, const KvLimits& limits) {
  if (!text.path) return check_batch_limits(text.operations, limits);
  const JsonValue* value = text.operations.at(0)->find("value");
  return value != nullptr && has_value(text.path->kind) ? check_value(*value, limits) : std::nullopt;
}

tl::expected<machine::KvCommand, KvError> parse_kv(const RawKvRequest& text, std::string_view tenant,
                                                   const KvLimits& limits) {
  if (!text.path) return read_ops(text.operations, tenant, limits);
  auto op = KvOpReader(*text.operations.at(0), tenant, limits.writer).run(*text.path);
  if (!op) return tl::unexpected(std::move(op).error());
  machine::KvCommand out;
  out.ops.push_back(*std::move(op));
  return out;
}

tl::expected<machine::KvCommand, KvError> parse_kv_ops(const std::vector<JsonValue>& elements,
                                                       std::string_view tenant, const KvLimits& limits) {
  const Operations operations = fields_of_each(elements);
  if (auto error = check_batch_limits(operations, limits)) return tl::unexpected(*std::move(error));
  return read_ops(operations, tenant, limits);
}

}  // namespace queen::api
