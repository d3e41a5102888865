// The key/value store: batches of operations, single keys, and the console's listings.
#include "api/routes/kv.h"

#include <set>

#include "api/resources.h"
#include "machine/model/decimal.h"
#include "machine/model/erasures.h"
#include "machine/model/sink_keys.h"
#include "machine/model/system_namespaces.h"
#include "query/state/kv_reads.h"
#include "store/schema/tables.h"
#include "wire/client_forms.h"

namespace queen::api::kv_routes {
namespace {

using broker::TenantLimiter;
using machine::KvKind;

OperationError invalid(std::string_view reason, std::string detail) {
  return {ErrorCode::kv_bad_request, std::string(reason), std::move(detail)};
}

OperationError invalid(const wire::ReadError& error) {
  return invalid(error.reason.empty() ? "kv_bad_request" : error.reason, error.error);
}

// Keeps clients from putting keys or prefixes where access logs record them.
Rejection check_no_query(const Request& request) {
  if (request.http.query.empty()) return std::nullopt;
  return invalid("kv_no_query_string", "this route takes no query string");
}

Rejection check_no_tenant(const JsonFields& fields) {
  if (!names_tenant(fields)) return std::nullopt;
  return invalid("kv_tenant_not_an_input", "the tenant comes from the request, not from its body");
}

bool is_namespace(std::string_view name) {
  constexpr std::size_t kBytesMax = 64;
  return !name.empty() && name.size() <= kBytesMax && name.find_first_of("._-") != 0 &&
         name.find_first_not_of("abcdefghijklmnopqrstuvwxyz0123456789._-") == std::string_view::npos;
}

// `check` counts as a write, because like a write it can be `required`.
bool is_write(KvKind kind) {
  return kind != KvKind::get && kind != KvKind::get_many && kind != KvKind::get_prefix;
}

bool adds_row(KvKind kind) {
  return kind == KvKind::put || kind == KvKind::put_if_absent || kind == KvKind::incr;
}

// Applies the rules of the namespaces in which the broker keeps its own state.
Rejection check_namespace(const Request& request, std::string_view ns, KvKind kind) {
  using machine::KvCallers;
  const machine::KvAccess access = machine::access_to(ns);
  const KvCallers callers = kind == KvKind::check ? access.check
                            : is_write(kind)      ? access.write
                                                  : access.read;
  if (callers == KvCallers::anyone) return std::nullopt;

  const auto forbidden = [ns](std::string_view rule) {
    return OperationError{ErrorCode::kv_forbidden, "kv_reserved_namespace",
                          fmt::format("ns {} holds state of the broker{}", ns, rule)};
  };
  if (callers == KvCallers::nobody) return forbidden("; use another");
  if (callers == KvCallers::system_route && request.route.permission.scope != Scope::node)
    return forbidden("; only POST /api/v1/system/kv may change it");

  const bool is_admin = !request.http.principal || (request.http.principal->admin && !request.restricted());
  if (is_admin) return std::nullopt;
  return forbidden(request.restricted() ? " and needs the role admin without grants"
                                        : " and needs the role admin");
}

// Every value in a response comes from here. The row with the secret that signs erasures shows as null.
JsonValue shown_value(std::string_view ns, std::string_view key, std::string_view value) {
  return ns == machine::kSinkNamespace && key == machine::kErasureSyncKey ? JsonValue{} : wire::raw(value);
}

machine::KvOp to_machine(KvOperation& in) {
  machine::KvOp op;
  op.kind = static_cast<KvKind>(in.index());
  op.ns = std::move(part_of<KvScope>(in)->ns.text);
  op.required = part_of<KvRequired>(in)->required && is_write(op.kind);
  if (auto* part = part_of<KvKey>(in)) op.key = std::move(part->key.text);
  if (const auto* part = part_of<KvExpiry>(in)) op.ttl_seconds = part->ttl_seconds;
  if (const auto* part = part_of<KvValue>(in)) op.value = part->value.text;
  if (const auto* part = part_of<KvCondition>(in)) op.expect = part->expect;
  if (const auto* part = part_of<KvCheck>(in)) op.expect = part->expect;
  if (auto* part = part_of<KvGetMany>(in))
    for (KvText& key : part->keys) op.keys.push_back(std::move(key.text));
  if (const auto* part = part_of<KvGetPrefix>(in)) {
    op.prefix = part->prefix.text;
    op.after = part->after.text;
    op.limit = part->limit;
    op.keys_only = part->keys_only;
  }
  if (const auto* part = part_of<KvIncrement>(in)) {
    op.delta = part->delta.text;
    op.min = part->min.text;
    op.max = part->max.text;
  }
  return op;
}

// Reads the operations of a request in two steps. Between them the caller checks the tenant's rate and quota,
// so that invalid operations count too. Clients can observe this order.
class KvReader {
 public:
  enum class Source : std::uint8_t { batch, path, transaction };
  KvReader(const Request& request, Source source) : request_(request), source_(source) {}

  // Checks the number of operations and keys and the size of values. For Source::path, the kind is given.
  Rejection measure(const Operations<KvOperation>& operations, std::optional<KvKind> kind = std::nullopt) {
    const bool in_transaction = source_ == Source::transaction;
    const std::size_t ops_max = in_transaction ? kTransactionOpsMax : request_.settings().kv_ops_max;
    const std::size_t keys_max = in_transaction ? kTransactionKeysMax : request_.settings().kv_keys_max;
    const std::int64_t bytes_max = request_.settings().kv_value_bytes_max;
    if (operations.size() > ops_max)
      return invalid("kv_too_many_ops", fmt::format("at most {} operations per call", ops_max));
    for (const JsonValue& json : operations) add({json, JsonFields::of(json), kind});
    if (keys_ > keys_max)
      return invalid("kv_too_many_keys", fmt::format("at most {} keys per call", keys_max));
    if (largest_value_bytes_ <= bytes_max) return std::nullopt;
    return OperationError{ErrorCode::payload_too_large, "kv_value_too_large",
                          fmt::format("a value must be at most {} bytes", bytes_max)};
  }

  TenantLimiter::ChargeResult charge() const {
    return request_.context->limiter.kv(request_.tenant, writes_, adds_);
  }

  // Returns the fault of the first invalid operation.
  Rejection read(machine::KvCommand& out) const {
    out.ops.reserve(unread_.size());  // `written` points into it
    std::set<std::pair<std::string_view, std::string_view>> written;
    for (const Unread& unread : unread_) {
      KvOperation in;
      if (auto rejection = read_fields(unread, in)) return rejection;
      const machine::KvOp& op = out.ops.emplace_back(to_machine(in));
      if (auto rejection = check_names(op)) return rejection;
      if (const auto* expiry = part_of<KvExpiry>(in);
          expiry != nullptr && expiry->forever == op.ttl_seconds.has_value())
        return invalid("kv_expiry_not_specified", "exactly one of ttlSeconds and forever:true is required");
      if (op.kind == KvKind::put_if_absent && op.expect > 0U)
        return invalid("kv_bad_expect", "putIfAbsent expects version 0");
      if (is_write(op.kind) && !written.emplace(op.key, op.ns).second)
        return invalid("kv_duplicate_key_in_call", "a key may be written or checked once per call");
    }
    return std::nullopt;
  }

 private:
  static constexpr std::size_t kTransactionOpsMax = 64, kTransactionKeysMax = 256;
  struct Unread {
    JsonValue json;
    std::optional<JsonFields> fields;  // empty unless it is an object
    std::optional<KvKind> kind;        // empty if it is unknown
  };

  void add(Unread op) {
    if (const auto index = op.fields ? find_op(*op.fields, kOpNames<KvOperation>) : std::nullopt)
      op.kind = static_cast<KvKind>(*index);
    keys_ += most_keys_of(op);
    writes_ = writes_ || (op.kind && is_write(*op.kind));
    if (op.kind && adds_row(*op.kind)) {
      const JsonValue* value = op.fields->find("value");
      const auto bytes = static_cast<std::int64_t>(value != nullptr ? compact_bytes(value->text) : 0);
      if (op.kind != KvKind::incr) largest_value_bytes_ = std::max(largest_value_bytes_, bytes);
      adds_.bytes += bytes;
      ++adds_.rows;
    }
    unread_.push_back(std::move(op));
  }

  static std::size_t most_keys_of(const Unread& op) {
    if (KvPaging paging; op.kind == KvKind::get_prefix) return wire::read(op.json, paging) ? 1 : paging.limit;
    if (op.kind != KvKind::get_many) return 1;
    const JsonValue* keys = op.fields->find("keys");
    const auto list = keys != nullptr ? elements_of(*keys) : std::nullopt;
    return list ? list->size() : 0;
  }

  Rejection read_fields(const Unread& op, KvOperation& out) const {
    if (!op.fields) return invalid("kv_bad_request", "an operation must be an object");
    if (!op.kind) return invalid("kv_unknown_op", "op is missing or unknown");
    if (op.kind == KvKind::get_prefix && source_ == Source::transaction)
      return invalid("kv_get_prefix_not_allowed_in_transaction", "getPrefix is not allowed in a transaction");
    if (auto rejection = check_no_tenant(*op.fields)) return rejection;
    if (op.kind == KvKind::incr && op.fields->find("expect") != nullptr)
      return invalid("kv_bad_request", "incr does not support expect");
    const auto error = source_ == Source::path ? read_path(op, out)
                                               : read_op(op.json, static_cast<std::size_t>(*op.kind), out);
    return error ? Rejection(invalid(*error)) : std::nullopt;
  }

  std::optional<wire::ReadError> read_path(const Unread& op, KvOperation& out) const {
    std::optional<wire::ReadError> error;
    if (op.kind == KvKind::put) error = wire::read<KvValue>(op.json, out.emplace<KvPut>());
    if (op.kind == KvKind::del) error = wire::read<KvCondition>(op.json, out.emplace<KvDelete>());
    part_of<KvKey>(out)->ns.text = request_.param("ns");
    part_of<KvKey>(out)->key.text = request_.param("key");
    return error;
  }

  Rejection check_names(const machine::KvOp& op) const {
    if (!is_namespace(op.ns)) return invalid("kv_bad_namespace", kBadNamespace);
    if (auto rejection = check_namespace(request_, op.ns, op.kind)) return rejection;
    if (op.kind == KvKind::get_prefix)
      return op.prefix.empty() ? Rejection(invalid("kv_prefix_required", kNoPrefix)) : std::nullopt;
    for (const std::string& key : op.kind == KvKind::get_many ? std::span(op.keys) : std::span(&op.key, 1)) {
      if (key.empty() || key.find('\0') != std::string::npos || !is_utf8(key))
        return invalid("kv_bad_key", kBadKey);
      if (key.size() > store::kKeyBytesMax ||
          store::kKv.key(request_.tenant, op.ns, key).size() > store::kKeyBytesMax)
        return OperationError{ErrorCode::payload_too_large, "kv_key_too_large",
                              "key, tenant and namespace must total at most 511 bytes when encoded"};
    }
    return std::nullopt;
  }

  const Request& request_;
  const Source source_;
  std::vector<Unread> unread_;
  std::size_t keys_ = 0;
  std::int64_t largest_value_bytes_ = 0;
  bool writes_ = false;
  broker::UsageDelta adds_;
};

struct KvResult : ResultIndex, KvOpResult {};
BOOST_DESCRIBE_STRUCT(KvResult, (ResultIndex, KvOpResult), ())

struct KvResults {
  std::vector<KvResult> results;
};
BOOST_DESCRIBE_STRUCT(KvResults, (), (results))

struct KvPreconditionFailed {
  bool ok = false;
  wire::Constant<"kv_precondition"> reason{};
  Omitted<KvFailure> failure{};
  static constexpr std::array kFields{field("failure").flatten()};
};
BOOST_DESCRIBE_STRUCT(KvPreconditionFailed, (), (ok, reason, failure))

// Leaves out the details if they exceed 4,096 characters.
KvPreconditionFailed precondition_failed(const machine::KvCommand& command,
                                         const machine::KvOutcome& outcome) {
  constexpr std::ptrdiff_t kCharsMax = 4096, kBraces = 2;
  const KvFailure failure = failure_of(command, outcome);
  const auto starts_character = [](char c) { return (c & 0xC0) != 0x80; };
  if (std::ranges::count_if(wire::to_json(failure), starts_character) - kBraces > kCharsMax) return {};
  return {.failure = failure};
}

KvRow read_row(std::string_view ns, std::string_view key, const machine::KvFound& found, bool with_value) {
  KvRow row{.key = key, .version = found.version, .updated_at = found.updated_at};
  if (with_value) row.value = shown_value(ns, key, found.value);
  row.expires_at.emplace(found.expires_at);
  return row;
}

std::optional<http::Response> check_caller(const Request& request, const machine::KvCommand& command) {
  if (auto refusal = request.authorize([&](Decision& decision) { require(decision, command); }))
    return error_response(*refusal);
  return request.check_content(command);
}

// Runs a batch, or, if `path_kind` is given, the one operation on the key in the path.
Task<http::Response> run(Request& request, Operations<KvOperation> operations,
                         std::optional<KvKind> path_kind) {
  KvReader reader(request, path_kind ? KvReader::Source::path : KvReader::Source::batch);
  if (const auto rejection = reader.measure(operations, path_kind)) co_return rejection_response(*rejection);
  auto charge = reader.charge();
  if (!charge) co_return denied_response(charge.error());
  machine::KvCommand command;
  const Rejection rejection = reader.read(command);
  if (auto response = rejection ? rejection_response(*rejection) : check_caller(request, command)) {
    charge->refund();
    co_return *std::move(response);
  }
  if (operations.empty()) co_return json_response(200, KvResults{});

  auto submitted = submit_kv(request, command, &*charge);
  for (machine::KvOp& op : command.ops) std::string().swap(op.value);  // the results do not need it
  auto outcome = co_await submitted;
  if (!outcome) co_return std::move(outcome).error();
  withhold_values(request, command, *outcome);
  if (outcome->failed_index) co_return json_response(200, precondition_failed(command, *outcome));
  KvResults out;
  for (std::size_t i = 0; i < command.ops.size(); ++i)
    out.results.push_back({{i}, result_of(command.ops[i], outcome->ops[i])});
  http::Response response = path_kind ? json_response(200, out.results[0]) : json_response(200, out);
  if (const auto& row = outcome->ops[0].row; row && path_kind == KvKind::get)
    response.headers.emplace_back("ETag", fmt::format("\"{}\"", row->version));
  co_return response;
}

Task<Reply<KvResults, KvPreconditionFailed>> batch(Request& request) {
  auto operations = read_batch<KvOperation>(request.http.body);
  if (!operations) co_return rejection_response(invalid("kv_bad_body", kNotABatch));
  co_return co_await run(request, *std::move(operations), std::nullopt);
}

Rejection read_path_body(std::string_view body, KvKind kind, JsonValue& out) {
  out = {JsonKind::object, false, "{}"};
  if (kind == KvKind::get) return std::nullopt;
  const auto json = request::body_value(body);
  const bool blank = body.find_first_not_of(" \t\r\n") == std::string_view::npos;
  if (kind == KvKind::del && (blank || (json && json->is_null()))) return std::nullopt;
  const auto fields = json ? JsonFields::of(wire::as_object(*json)) : std::nullopt;
  if (!fields) return invalid("kv_bad_body", "the body must be an object");
  for (const std::string_view name : {"op", "ns", "namespace", "key"})
    if (fields->find(name) != nullptr)
      return invalid("kv_field_in_path", fmt::format("{} is given by the path and the method", name));
  out = wire::as_object(*json);
  return std::nullopt;
}

template <KvKind kind, class... Failure>
Task<Reply<KvResult, Failure...>> one_key(Request& request) {
  if (const auto rejection = check_no_query(request)) co_return rejection_response(*rejection);
  Operations<KvOperation> operation(1);
  if (const auto rejection = read_path_body(request.http.body, kind, operation[0]))
    co_return rejection_response(*rejection);
  co_return co_await run(request, std::move(operation), kind);
}

struct KvNamespace {
  std::string namespace_;
  std::uint64_t keys;
  static constexpr std::array kFields{field("keys", "Includes expired keys that have not been removed yet.")};
};
BOOST_DESCRIBE_STRUCT(KvNamespace, (), (namespace_, keys))

struct KvNamespaces {
  std::vector<KvNamespace> namespaces;
};
BOOST_DESCRIBE_STRUCT(KvNamespaces, (), (namespaces))

Task<Reply<KvNamespaces>> namespaces(Request& request) {
  if (const auto rejection = check_no_query(request)) co_return rejection_response(*rejection);
  if (const auto denied = request.context->limiter.kv_console(request.tenant))
    co_return denied_response(*denied);
  const auto ready = co_await read_barrier(request, Cost::scan);
  if (!ready) co_return ready.error();
  std::function<bool(std::string_view, std::string_view)> readable;
  if (request.restricted())
    readable = [&rights = request.rights()](std::string_view ns, std::string_view key) {
      return rights.allows(Action::read, Resource::kv(ns, key));
    };
  KvNamespaces out;
  for (auto& found :
       query::KvReads(request.broker().queries().state()).namespaces(request.tenant, readable)) {
    const Rejection rejection = check_namespace(request, found.name, KvKind::get);
    if (!rejection) out.namespaces.push_back({std::move(found.name), found.keys});
  }
  co_return out;
}

constexpr const char* kBadListedNamespace = "namespace must match ^[a-z0-9][a-z0-9._-]{0,63}$";
struct KvListRequest : KvPaging {
  KvNamespaceText namespace_;
  KvText prefix;
  bool include_expired = false;
  static constexpr std::array kFields{field("namespace_").required(kBadListedNamespace, "kv_bad_namespace")};
};
BOOST_DESCRIBE_STRUCT(KvListRequest, (KvPaging), (namespace_, prefix, include_expired))

struct KvListedRow {
  std::string_view key;
  Omitted<JsonValue> value;
  std::uint64_t version;
  std::optional<Instant> expires_at;
  Instant updated_at;
  Omitted<bool> expired{};
};
BOOST_DESCRIBE_STRUCT(KvListedRow, (), (key, value, version, expires_at, updated_at, expired))

struct KvList {
  std::vector<KvListedRow> rows{};
  bool truncated;
  std::optional<std::string_view> next_after{};
  std::uint64_t bytes;
  static constexpr std::array kFields{field("bytes", "Of the keys and values in this page.")};
};
BOOST_DESCRIBE_STRUCT(KvList, (), (rows, truncated, next_after, bytes))

Rejection read_list_query(const Request& request, query::KvListQuery& out) {
  if (auto rejection = check_no_query(request)) return rejection;
  const auto fields = request::body_fields(request.http.body);
  if (!fields) return invalid("kv_bad_body", "the body must be an object");
  if (auto rejection = check_no_tenant(*fields)) return rejection;
  KvListRequest in;
  if (const auto read = read_body(request.http.body, in); !read) return invalid(read.error());
  if (!is_namespace(in.namespace_.text)) return invalid("kv_bad_namespace", kBadListedNamespace);
  out = {in.namespace_.text, in.prefix.text, in.after.text, in.limit, in.include_expired, !in.keys_only};
  return check_namespace(request, out.ns, KvKind::get_prefix);
}

Task<Reply<KvList>> list(Request& request) {
  query::KvListQuery query;
  if (const auto rejection = read_list_query(request, query)) co_return rejection_response(*rejection);
  if (auto refusal = request.authorize(Action::read, Resource::kv(query.ns, Names::some())))
    co_return *refusal;
  query.keep = [&](std::string_view key) {
    return request.rights().allows(Action::read, Resource::kv(query.ns, key));
  };
  if (auto rejection = request.check_policy({.uses_sink_state = !machine::access_to(query.ns).through_proxy}))
    co_return *rejection;
  if (const auto denied = request.context->limiter.kv_console(request.tenant))
    co_return denied_response(*denied);
  const auto ready = co_await read_barrier(request, Cost::scan);
  if (!ready) co_return ready.error();

  const query::KvReads reads(request.broker().queries().state());
  const query::KvListPage page = reads.list(request.tenant, query, request.context->clock.wall_us());
  KvList out{.truncated = page.truncated, .bytes = page.bytes};
  for (const auto& [key, row, expired] : page.rows) {
    out.rows.push_back({key, {}, row.version, row.expires_at, row.updated});
    if (query.values) out.rows.back().value = shown_value(query.ns, key, row.value);
    if (query.include_expired) out.rows.back().expired = expired;
  }
  if (page.truncated) out.next_after = page.rows.back().key;
  co_return out;
}

}  // namespace

bool KvText::read(const JsonValue& json) {
  if (json.kind == JsonKind::array || json.kind == JsonKind::object) return false;
  if (json.is_null()) return true;
  auto given = json.kind == JsonKind::string ? string_of(json) : std::string(json.text);
  if (given) text = std::move(*given);
  return given.has_value();
}

bool KvNumber::read(const JsonValue& json) {
  text = json.text;
  return machine::Decimal::parse(text).has_value();
}

Rejection read_in_transaction(const Request& request, const Operations<KvOperation>& operations,
                              machine::KvCommand& out) {
  KvReader reader(request, KvReader::Source::transaction);
  if (auto rejection = reader.measure(operations)) return rejection;
  return reader.read(out);
}

// Each operation may return a whole value, so a small request can have a large result. It is charged to the
// tenant as the values are now. The planner bounds pages, and with the ResponseBudget the results of all
// tenants together, which is the only limit of the default tenant.
std::uint64_t result_bytes_of(const Request& request, const machine::KvCommand& command) {
  const auto returns_value = [](const machine::KvOp& op) {
    return op.kind != KvKind::get_many && op.kind != KvKind::get_prefix &&
           (op.kind != KvKind::put || op.expect);
  };
  const std::int64_t bytes_max =
      std::ranges::count_if(command.ops, returns_value) * request.settings().kv_value_bytes_max;
  if (request.tenant == kDefaultTenant || std::cmp_less_equal(bytes_max, ResponseBudget::kSmallBytesMax))
    return 0;
  std::uint64_t bytes = 0;
  for (const machine::KvOp& op : command.ops) {
    if (!returns_value(op)) continue;
    const auto row =
        store::kKv.get(request.broker().queries().state().rows().read(), {request.tenant, op.ns, op.key});
    if (row) bytes += row->value.size();
  }
  return 2 * bytes;  // in the outcome and in the response
}

TenantLimiter::ChargeResult charge_in_transaction(Request& request, const machine::KvCommand& command) {
  if (command.ops.empty()) return {};
  broker::UsageDelta adds;
  for (const machine::KvOp& op : command.ops) {
    adds.rows += adds_row(op.kind) ? 1 : 0;
    adds.bytes += std::ssize(op.value);
  }
  return request.context->limiter.kv_in_transaction(request.tenant, adds);
}

Task<std::expected<machine::KvOutcome, http::Response>> submit_kv(Request& request, machine::KvCommand body,
                                                                  TenantLimiter::Charge* charge) {
  const auto failed = [charge](const RequestError& error) {
    if (charge != nullptr && broker::had_no_effect(error)) charge->refund();
    return std::unexpected(kv_error_response(error));
  };
  const auto malformed = [](const char* reason, std::string_view what) {
    return std::unexpected(
        rejection_response({ErrorCode::kv_error, reason, fmt::format("the broker returned {}", what)}));
  };
  request.size.result_bytes = result_bytes_of(request, body);
  if (const auto room = co_await request.wait_for_memory(); !room) {
    if (charge != nullptr) charge->refund();
    co_return std::unexpected(kv_error_response(room.error()));
  }
  const std::size_t count = body.ops.size();
  machine::Command command = request.command(std::move(body));
  if (machine::estimated_bytes(command) > request.broker().writes().options().entry_bytes_max)
    co_return failed({ErrorCode::too_large, "the request exceeds QUEEN_RAFT_ENTRY_MAX_BYTES; split it"});
  auto result = co_await request.submit(std::move(command));
  if (!result) co_return failed(result.error());

  auto* outcome = std::get_if<machine::KvOutcome>(&result->body);
  if (outcome == nullptr) co_return malformed("kv_result_missing", "an unexpected outcome type");
  if (!outcome->failed_index && outcome->ops.size() < count)
    co_return malformed("kv_result_missing", "fewer results than operations");
  if (outcome->ops.size() > count)
    co_return malformed("kv_result_misaligned", "more results than operations");
  const bool wrote =
      !outcome->failed_index && std::ranges::any_of(outcome->ops, &machine::KvOpOutcome::applied);
  if (charge != nullptr && !wrote) charge->refund();
  co_return std::move(*outcome);
}

http::Response kv_error_response(const RequestError& error) {
  return ErrorWording{"kv_", ErrorCode::kv_unavailable, ErrorCode::kv_error, ErrorCode::too_large}.render(
      error);
}

void withhold_values(const Request& request, const machine::KvCommand& command, machine::KvOutcome& outcome) {
  if (!request.restricted()) return;
  const auto withhold = [&](std::size_t i, std::optional<machine::KvFound>& row) {
    const bool readable =
        i < command.ops.size() &&
        request.rights().allows(Action::read, Resource::kv(command.ops[i].ns, command.ops[i].key));
    if (row && !readable) row->value = "null";
  };
  for (std::size_t i = 0; i < outcome.ops.size(); ++i) withhold(i, outcome.ops[i].row);
  if (outcome.failed_index) withhold(*outcome.failed_index, outcome.failed_row);
}

KvOpResult result_of(const machine::KvOp& op, const machine::KvOpOutcome& outcome) {
  KvOpResult out{kOpNames<KvOperation>[static_cast<std::size_t>(op.kind)]};
  const auto& row = outcome.row;
  if (is_write(op.kind)) {
    out.applied = outcome.applied;
    if (!outcome.applied) out.reason = outcome.reason;
    out.row =
        KvRow{op.key, row ? shown_value(op.ns, op.key, row->value) : JsonValue{}, row ? row->version : 0};
    if (op.kind == KvKind::check && outcome.applied) out.row->value.reset();
  } else if (op.kind == KvKind::get) {
    out.found = row.has_value();
    out.row = row ? read_row(op.ns, op.key, *row, true) : KvRow{op.key};
  } else {
    out.rows.emplace();
    for (const machine::KvFound& found : outcome.rows)
      out.rows->push_back(read_row(op.ns, found.key, found, !op.keys_only));
    out.truncated = outcome.truncated;
    if (op.kind == KvKind::get_many) out.missing.emplace(outcome.missing);
    if (op.kind == KvKind::get_prefix) out.next_after.emplace(outcome.next_after);
  }
  return out;
}

KvFailure failure_of(const machine::KvCommand& command, const machine::KvOutcome& outcome) {
  // The outcome may come from another node, so its index is checked.
  const std::string_view ns = *outcome.failed_index < command.ops.size()
                                  ? std::string_view(command.ops[*outcome.failed_index].ns)
                                  : machine::kSinkNamespace;
  const auto& row = outcome.failed_row;
  return {*outcome.failed_index, outcome.failed_reason, row ? row->version : 0,
          row ? shown_value(ns, row->key, row->value) : JsonValue{}};
}

std::vector<Route> routes() {
  using enum Method;
  using enum Cost;
  constexpr Permission kGet{Access::read_only, Scope::state_read, Operation::read, Feature::kv};
  constexpr Permission kBrowse{Access::read_only, Scope::read, Operation::read, Feature::kv};
  constexpr Permission kWrite{Access::read_write, Scope::state_write, Operation::txn, Feature::kv};
  constexpr std::string_view kKeyPath = "/api/v1/kv/:ns/*key";
  std::vector<Route> all{
      route<batch>(post, "/api/v1/kv", kWrite, kInInput, bounded)
          .body<BatchBody<KvOperation>>()
          .describe("kv", "Read and write keys, all or nothing",
                    "Runs up to 256 operations in one atomic step, and returns a result for each. A key may "
                    "be written or checked once per call. After a 503 the writes may have taken effect.")
          .example(R"([{"op":"put","ns":"carts","key":"c-81","value":{"lines":2},"ttlSeconds":3600}])",
                   R"({"results":[{"index":0,"op":"put","applied":true,"key":"c-81","value":{"lines":2},)"
                   R"("version":5120}]})"),
      route<batch>(post, "/api/v1/system/kv", kAdministerNode, kInInput, bounded)
          .body<BatchBody<KvOperation>>()
          .describe("systemKv", "Read and write keys, including those of the S3 sink",
                    "Like POST /api/v1/kv, but it may also change the namespace queen-s3."),
      route<one_key<KvKind::get>>(get, kKeyPath, kGet, kInInput, bounded)
          .describe("kvGet", "Read a key",
                    "Returns the row, with its version as the ETag, or `found: false`."),
      route<one_key<KvKind::put, KvPreconditionFailed>>(put, kKeyPath, kWrite.growing(), kInInput, bounded)
          .body<KvValue>()
          .describe("kvPut", "Write a key", "With `expect` it is a compare-and-set; check `applied`.")
          .example(R"({"value":{"lines":2},"ttlSeconds":3600})", {}),
      route<one_key<KvKind::del, KvPreconditionFailed>>(del, kKeyPath, kWrite, kInInput, bounded)
          .optional_body<std::optional<KvCondition>>()
          .unknown_names(UnknownName::reject_misspelled)
          .describe("kvDelete", "Delete a key", "Returns the value and the version that it had."),
      route<namespaces>(get, "/api/v1/resources/kv/namespaces", kBrowse, kInResults, bounded)
          .describe("kvNamespaces", "List the namespaces of keys",
                    "Returns them in byte order, with the number of keys in each."),
      route<list>(post, "/api/v1/resources/kv/list", kBrowse, kInResults, bounded)
          .body<KvListRequest>()
          .describe("kvList", "Page through the keys of a namespace",
                    "Returns rows in byte order of their keys. A page also ends when it reaches 4 MiB."),
  };
  for (Route& one : all) one.checks_quotas().errors(kv_error_response);
  return all;
}

}  // namespace queen::api::kv_routes
