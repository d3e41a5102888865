// Locks and semaphores: leases with a fencing token. They are keys in the namespace `queen-locks`, and
// broker/locks has the protocol.
#include <set>

#include "api/routes/kv.h"
#include "broker/locks/lock_protocol.h"
#include "machine/model/system_namespaces.h"

namespace queen::api::lock_routes {
namespace {

using broker::LockKind;

// Returns true if the UTF-8 text contains a C0 or C1 control character or DEL.
bool has_control(std::string_view text) {
  for (std::size_t i = 0; i < text.size(); ++i) {
    const auto byte = static_cast<unsigned char>(text[i]);
    if (byte < 0x20 || byte == 0x7F) return true;
    if (byte == 0xC2 && i + 1 < text.size() && static_cast<unsigned char>(text[i + 1]) < 0xA0) return true;
  }
  return false;
}

struct Label {
  static constexpr std::size_t kBytesMax = 256;
  static constexpr std::string_view kSchema = R"("type":"string","minLength":1,"maxLength":256)";
  static constexpr std::string_view kExpected = "1 to 256 bytes without control characters";
  bool read(const JsonValue& json) {
    text = string_of(json).value_or("");
    return !text.empty() && text.size() <= kBytesMax && !has_control(text);
  }
  std::string text;
};
// In the key of a permit, `#` separates the name from the slot.
struct LockName : Label {
  static constexpr std::string_view kExpected = "1 to 256 bytes without control characters and #";
  bool read(const JsonValue& json) { return Label::read(json) && text.find('#') == std::string::npos; }
};

struct LockTarget {
  LockName name;
  static constexpr std::array kFields{field("name", "Without `#`.").required().reason("locks_bad_name")};
};
BOOST_DESCRIBE_STRUCT(LockTarget, (), (name))

constexpr const char* kTtlRequired = "ttlSeconds is required and forever is not supported";
struct LockLease {
  std::int64_t ttl_seconds = 0;
  std::optional<Label> owner;
  static constexpr std::array kFields{
      kTtlSeconds.required(kTtlRequired, "locks_ttl_required").reason("locks_bad_ttl"),
      field("owner", "Lets a caller that lost a response find its permit again.").reason("locks_bad_owner")};
};
BOOST_DESCRIBE_STRUCT(LockLease, (), (ttl_seconds, owner))

struct LockPermit {
  std::uint64_t token = 0;
  std::uint32_t slot = 0;
  static constexpr std::array kFields{field("token", "From the acquire or the latest renewal.")
                                          .required("the permit's token is required", "locks_token_required")
                                          .range(1)
                                          .not_null()
                                          .expected("an integer above 0")
                                          .reason("locks_bad_token"),
                                      field("slot")
                                          .range(0, broker::kLockSlotsMax - 1)
                                          .not_null()
                                          .expected("an integer within 0..1023")
                                          .reason("locks_bad_slot")};
};
BOOST_DESCRIBE_STRUCT(LockPermit, (), (token, slot))

struct LockAcquire : Op<"acquire">, LockTarget, LockLease {
  std::uint32_t limit = 1;
  static constexpr std::array kFields{field("limit", "The number of permits of a semaphore.")
                                          .range(1, broker::kLockSlotsMax)
                                          .not_null()
                                          .expected("an integer within 1..1024")
                                          .reason("locks_bad_limit")};
};
BOOST_DESCRIBE_STRUCT(LockAcquire, (Op<"acquire">, LockTarget, LockLease), (limit))

struct LockRenew : Op<"renew">, LockTarget, LockLease, LockPermit {};
BOOST_DESCRIBE_STRUCT(LockRenew, (Op<"renew">, LockTarget, LockLease, LockPermit), ())

struct LockRelease : Op<"release">, LockTarget, LockPermit {};
BOOST_DESCRIBE_STRUCT(LockRelease, (Op<"release">, LockTarget, LockPermit), ())

struct LockGet : Op<"get">, LockTarget {};
BOOST_DESCRIBE_STRUCT(LockGet, (Op<"get">, LockTarget), ())

using LockOperation = std::variant<LockAcquire, LockRenew, LockRelease, LockGet>;  // in the order of LockKind

OperationError invalid(std::string_view reason, std::string detail) {
  return {ErrorCode::locks_bad_request, std::string(reason), std::move(detail)};
}

Rejection read_operation(const JsonValue& json, broker::LockOp& op) {
  const auto fields = JsonFields::of(json);
  if (!fields) return invalid("locks_bad_request", "an operation must be an object");
  const auto index = find_op(*fields, kOpNames<LockOperation>);
  if (!index) return invalid("locks_unknown_op", "op must be acquire, renew, release or get");
  if (names_tenant(*fields))
    return invalid("locks_tenant_not_an_input", "the tenant comes from the request, not from an operation");
  LockOperation in;
  if (const auto error = read_op(json, *index, in)) return invalid(error->reason, error->error);

  op.kind = static_cast<LockKind>(*index);
  op.name = part_of<LockTarget>(in)->name.text;
  if (const auto* acquire = part_of<LockAcquire>(in)) op.limit = acquire->limit;
  if (const auto* lease = part_of<LockLease>(in)) {
    if (fields->find("forever") != nullptr) return invalid("locks_ttl_required", kTtlRequired);
    op.ttl_seconds = lease->ttl_seconds;
    if (lease->owner) op.owner = lease->owner->text;
  }
  if (const auto* permit = part_of<LockPermit>(in)) {
    op.token = permit->token;
    op.slot = permit->slot;
  }
  return std::nullopt;
}

Rejection read_operations(std::string_view body, std::vector<broker::LockOp>& out) {
  constexpr std::size_t kOpsMax = 64, kRowsMax = 4096, kRowsOfGet = 1000;
  const auto operations = read_batch<LockOperation>(body);
  if (!operations) return invalid("locks_bad_body", kNotABatch);
  if (operations->size() > kOpsMax)
    return invalid("locks_too_many_ops", fmt::format("at most {} operations per call", kOpsMax));
  std::set<std::string> names;
  std::size_t rows = 0;
  for (const JsonValue& json : *operations) {
    broker::LockOp& op = out.emplace_back();
    if (auto rejection = read_operation(json, op)) return rejection;
    if (!names.insert(op.name).second)
      return invalid("locks_duplicate_in_call", "a lock may be named once per call");
    rows += op.kind == LockKind::get ? kRowsOfGet : op.limit;
  }
  if (rows <= kRowsMax) return std::nullopt;
  return invalid("locks_too_many_keys", fmt::format("a request can access at most {} permits", kRowsMax));
}

struct LockGuard {
  std::string_view op = "check", ns = machine::kLocksNamespace;
  std::string key;
  std::uint64_t expect;
  bool required = true;
};
BOOST_DESCRIBE_STRUCT(LockGuard, (), (op, ns, key, expect, required))

struct LockTenure {
  std::uint64_t token;
  OffsetInstant since;
  std::optional<OffsetInstant> expires_at;
  OffsetInstant renewed_at;
};
BOOST_DESCRIBE_STRUCT(LockTenure, (), (token, since, expires_at, renewed_at))

struct LockHolder {
  std::uint32_t slot;
  std::optional<std::string_view> owner;
  Omitted<LockTenure> tenure{};  // only for `get`
  static constexpr std::array kFields{field("tenure").flatten()};
};
BOOST_DESCRIBE_STRUCT(LockHolder, (), (slot, owner, tenure))

struct LockResult {
  std::size_t index;
  std::string_view op, name;
  Omitted<bool> acquired{}, renewed{}, released{}, held{};
  Omitted<std::string_view> reason{};
  Omitted<std::uint64_t> slot{}, token{};
  Omitted<std::optional<std::string_view>> owner{};
  Omitted<LockGuard> guard{};
  Omitted<bool> already{};
  Omitted<std::vector<LockHolder>> holders{};
  static constexpr std::array kFields{
      field("reason", "Why it failed: held, contended or lost."),
      field("token", "The fencing token. It grows with each acquire and renewal."),
      field("guard",
            "Add it to a KV call or a transaction, which then commits only while the permit is held."),
      field("already", "The owner had this permit before the call.")};
};
BOOST_DESCRIBE_STRUCT(LockResult, (),
                      (index, op, name, acquired, renewed, released, held, reason, slot, token, owner, guard,
                       already, holders))

struct LockResults {
  std::vector<LockResult> results;
};
BOOST_DESCRIBE_STRUCT(LockResults, (), (results))

std::vector<LockHolder> holders_of(const broker::LockResult& result, LockKind kind) {
  std::vector<LockHolder> out;
  for (const broker::LockPermit& permit : result.holders) {
    out.push_back({permit.slot, permit.owner});
    if (kind == LockKind::get)
      out.back().tenure = LockTenure{permit.token, permit.since, permit.expires_at, permit.renewed_at};
  }
  return out;
}

LockResult result_of(std::size_t index, const broker::LockOp& op, const broker::LockResult& result) {
  LockResult out{index, kOpNames<LockOperation>[static_cast<std::size_t>(op.kind)], op.name};
  if (op.kind == LockKind::get) {
    out.held = !result.holders.empty();
    out.holders = holders_of(result, op.kind);
    return out;
  }
  if (op.kind == LockKind::acquire) out.acquired = result.success;
  if (op.kind == LockKind::renew) out.renewed = result.success;
  if (op.kind == LockKind::release) out.released = result.success;
  if (result.success || op.kind != LockKind::acquire) out.slot = result.slot;
  if (!result.success) {
    out.reason = result.reason;
    out.holders = holders_of(result, op.kind);
  } else if (op.kind != LockKind::release) {
    out.token = result.token;
    out.guard = LockGuard{.key = broker::lock_key(op.name, result.slot), .expect = result.token};
    if (op.kind == LockKind::acquire) out.owner.emplace(op.owner);
    if (result.already) out.already = true;
  }
  return out;
}

Task<Reply<LockResults>> locks(Request& request) {
  std::vector<broker::LockOp> ops;
  if (const auto rejection = read_operations(request.http.body, ops))
    co_return rejection_response(*rejection);
  const auto names = [&](Decision& decision) {
    for (const broker::LockOp& op : ops)
      decision.require(op.kind == LockKind::get ? Action::read : Action::write,
                       Resource::kv(machine::kLocksNamespace, op.name));
  };
  if (auto refusal = request.authorize(names)) co_return *refusal;
  const auto acquires = std::ranges::count(ops, LockKind::acquire, &broker::LockOp::kind);
  const bool writes = std::ranges::count(ops, LockKind::get, &broker::LockOp::kind) < std::ssize(ops);
  if (auto rejection = request.check_policy({.needs_storage = acquires > 0})) co_return *rejection;
  auto charge = request.context->limiter.kv(request.tenant, writes, {.rows = acquires});
  if (!charge) co_return denied_response(charge.error());

  broker::LockBatch batch(std::move(ops), request.context->random);
  while (auto command = batch.next_command()) {
    auto outcome = co_await kv_routes::submit_kv(request, *std::move(command), nullptr);
    if (!outcome) co_return std::move(outcome).error();
    batch.on_outcome(*outcome);
  }
  if (!batch.added_row()) charge->refund();
  LockResults out;
  for (std::size_t i = 0; i < batch.ops().size(); ++i)
    out.results.push_back(result_of(i, batch.ops()[i], batch.results()[i]));
  co_return out;
}

}  // namespace

std::vector<Route> routes() {
  constexpr Permission kLock{Access::read_write, Scope::state_write, Operation::txn, Feature::kv};
  return {
      route<locks>(Method::post, "/api/v1/locks", kLock, kInInput, Cost::bounded)
          .body<BatchBody<LockOperation>>()
          .checks_quotas()
          .errors(kv_routes::kv_error_response)
          .describe("locks", "Acquire, renew, release and inspect locks and semaphores",
                    "Runs up to 64 independent operations, each on another lock. An acquire never waits: if "
                    "no permit is free, its result names the holders.")
          .example(R"([{"op":"acquire","name":"nightly-report","owner":"worker-1","ttlSeconds":30}])", {}),
  };
}

}  // namespace queen::api::lock_routes
