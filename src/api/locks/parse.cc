// Parses and validates lock requests.
#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <set>

#include "api/kv/fields.h"
#include "api/locks/locks.h"
#include "json/reader.h"

namespace queen::api {
namespace {

using MaybeLockError = std::optional<KvError>;

constexpr std::size_t kOpsMax = 64;
constexpr std::uint64_t kRowsMax = 4096;  // slots that one request may access
constexpr std::uint64_t kGetRows = 1000;
constexpr std::size_t kLockNameBytesMax = 256;

struct LockOpName {
  std::string_view name;
  broker::LockKind kind;
};
constexpr std::array kLockOps = {
    LockOpName{"acquire", broker::LockKind::acquire}, LockOpName{"renew", broker::LockKind::renew},
    LockOpName{"release", broker::LockKind::release}, LockOpName{"get", broker::LockKind::get}};

KvError bad_lock_op(std::string_view reason, std::string detail) {
  return {400, "locks_bad_request", std::string(reason), std::move(detail)};
}

// Returns true if the UTF-8 text contains a C0 or C1 control character or DEL.
bool has_control(std::string_view text) {
  for (std::size_t i = 0; i < text.size(); ++i) {
    const auto byte = static_cast<unsigned char>(text[i]);
    if (byte < 0x20 || byte == 0x7F) return true;
    if (byte == 0xC2 && i + 1 < text.size() && static_cast<unsigned char>(text[i + 1]) < 0xA0) return true;
  }
  return false;
}

bool is_label(const std::optional<std::string>& text) {
  return text && !text->empty() && text->size() <= kLockNameBytesMax && !has_control(*text);
}

// Parses one operation. The order of the steps determines which error is reported.
class LockOpReader {
 public:
  explicit LockOpReader(const JsonFields& fields) : fields_(fields) {}

  tl::expected<broker::LockOp, KvError> run() {
    using Step = MaybeLockError (LockOpReader::*)();
    for (const Step step : {&LockOpReader::read_op, &LockOpReader::check_tenant, &LockOpReader::read_name,
                            &LockOpReader::read_ttl, &LockOpReader::read_owner, &LockOpReader::read_token,
                            &LockOpReader::read_slot, &LockOpReader::read_limit})
      if (auto error = (this->*step)()) return tl::unexpected(*std::move(error));
    return std::move(op_);
  }

 private:
  MaybeLockError read_op() {
    const JsonValue* value = fields_.find("op");
    const auto name = value != nullptr ? string_of(*value) : std::nullopt;
    for (const LockOpName& known : kLockOps) {
      if (name != known.name) continue;
      op_.kind = known.kind;
      return std::nullopt;
    }
    return bad_lock_op("locks_unknown_op", "op must be acquire, renew, release or get");
  }

  MaybeLockError check_tenant() {
    if (!check_no_tenant_field(fields_)) return std::nullopt;
    return bad_lock_op("locks_tenant_not_an_input",
                       "the tenant comes from the request, not from an operation");
  }

  MaybeLockError read_name() {
    const JsonValue* value = fields_.find("name");
    auto name = value != nullptr ? string_of(*value) : std::nullopt;
    if (!is_label(name) || name->find('#') != std::string::npos)
      return bad_lock_op("locks_bad_name", "name must be 1 to 256 bytes without control characters and #");
    op_.name = *std::move(name);
    return std::nullopt;
  }

  MaybeLockError read_ttl() {
    if (op_.kind != broker::LockKind::acquire && op_.kind != broker::LockKind::renew) return std::nullopt;
    const JsonValue* ttl = fields_.find("ttlSeconds");
    if (ttl == nullptr || fields_.find("forever") != nullptr)
      return bad_lock_op("locks_ttl_required", "ttlSeconds is required and forever is not supported");
    op_.ttl_seconds = integral_of(*ttl).value_or(0);
    if (op_.ttl_seconds > 0 && op_.ttl_seconds <= kTtlSecondsMax) return std::nullopt;
    return bad_lock_op("locks_bad_ttl",
                       fmt::format("ttlSeconds must be an integer within 1..{}", kTtlSecondsMax));
  }

  MaybeLockError read_owner() {
    const JsonValue* value = fields_.find_set("owner");
    if (value == nullptr || (op_.kind != broker::LockKind::acquire && op_.kind != broker::LockKind::renew))
      return std::nullopt;
    op_.owner = string_of(*value);
    if (is_label(op_.owner)) return std::nullopt;
    return bad_lock_op("locks_bad_owner", "owner must be 1 to 256 bytes without control characters");
  }

  bool has_token() const {
    return op_.kind == broker::LockKind::renew || op_.kind == broker::LockKind::release;
  }

  MaybeLockError read_token() {
    if (!has_token()) return std::nullopt;
    const JsonValue* value = fields_.find("token");
    if (value == nullptr) return bad_lock_op("locks_token_required", "the permit's token is required");
    const std::int64_t token = integral_of(*value).value_or(0);
    if (token <= 0) return bad_lock_op("locks_bad_token", "token must be an integer above 0");
    op_.token = static_cast<std::uint64_t>(token);
    return std::nullopt;
  }

  MaybeLockError read_slot() {
    const JsonValue* value = fields_.find("slot");
    if (value == nullptr || !has_token()) return std::nullopt;
    const std::int64_t slot = integral_of(*value).value_or(-1);
    if (slot < 0 || slot >= broker::kLockSlotsMax)
      return bad_lock_op("locks_bad_slot", "slot must be an integer within 0..1023");
    op_.slot = static_cast<std::uint32_t>(slot);
    return std::nullopt;
  }

  MaybeLockError read_limit() {
    const JsonValue* value = fields_.find("limit");
    if (value == nullptr || op_.kind != broker::LockKind::acquire) return std::nullopt;
    const std::int64_t limit = integral_of(*value).value_or(0);
    if (limit < 1 || limit > broker::kLockSlotsMax)
      return bad_lock_op("locks_bad_limit", "limit must be an integer within 1..1024");
    op_.limit = static_cast<std::uint32_t>(limit);
    return std::nullopt;
  }

  const JsonFields& fields_;
  broker::LockOp op_;
};

std::uint64_t rows_of(const broker::LockOp& op) {
  if (op.kind == broker::LockKind::get) return kGetRows;
  return op.kind == broker::LockKind::acquire ? op.limit : 1;
}

}  // namespace

tl::expected<std::vector<broker::LockOp>, KvError> parse_locks(std::string_view body) {
  const auto elements = operations_of(body);
  if (!elements)
    return tl::unexpected(
        bad_lock_op("locks_bad_body", R"(the body must be an array, or {"operations":[...]})"));
  if (elements->size() > kOpsMax)
    return tl::unexpected(
        bad_lock_op("locks_too_many_ops", fmt::format("at most {} operations per call", kOpsMax)));
  std::vector<broker::LockOp> out;
  std::set<std::string> names;
  std::uint64_t rows = 0;
  for (const JsonValue& element : *elements) {
    const auto fields = JsonFields::of(element);
    if (!fields) return tl::unexpected(bad_lock_op("locks_bad_request", "an operation must be an object"));
    auto op = LockOpReader(*fields).run();
    if (!op) return tl::unexpected(std::move(op).error());
    if (!names.insert(op->name).second)
      return tl::unexpected(bad_lock_op("locks_duplicate_in_call", "a lock may be named once per call"));
    rows += rows_of(*op);
    out.push_back(*std::move(op));
  }
  if (rows > kRowsMax)
    return tl::unexpected(
        bad_lock_op("locks_too_many_keys", fmt::format("a request can access at most {} permits", kRowsMax)));
  return out;
}

}  // namespace queen::api
