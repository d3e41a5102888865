// Reading, writing and expiring keys.
#pragma once

#include "machine/commands/command.h"

namespace queen::machine {

enum class KvKind : std::uint8_t { get, get_many, get_prefix, put, put_if_absent, del, incr, check };
BOOST_DESCRIBE_ENUM(KvKind, get, get_many, get_prefix, put, put_if_absent, del, incr, check)

struct KvOp {
  KvKind kind = KvKind::get;
  std::string ns, key;
  std::vector<std::string> keys;  // the keys that get_many reads
  std::string prefix, after;      // get_prefix reads the keys that start with `prefix` and sort above `after`
  std::uint32_t limit = 100;      // the most rows that get_prefix returns; 1..1000
  bool keys_only = false;
  std::string value;                        // JSON text, stored verbatim
  std::optional<std::int64_t> ttl_seconds;  // nullopt: never expires
  std::optional<std::uint64_t> expect;
  bool required = false;
  // The amount that `incr` adds, and the bounds on its result, as JSON numbers. An empty bound is no bound.
  std::string delta, min, max;

  bool grows() const { return kind == KvKind::put || kind == KvKind::put_if_absent || kind == KvKind::incr; }
};
BOOST_DESCRIBE_STRUCT(KvOp, (),
                      (kind, ns, key, keys, prefix, after, limit, keys_only, value, ttl_seconds, expect,
                       required, delta, min, max))

struct KvCommand {
  static constexpr std::size_t kCommandId = 5;
  static constexpr std::size_t kOriginalFields = 1;
  using Outcome = struct KvOutcome;
  std::vector<KvOp> ops;
  // Set if the operations come from the broker itself, such as from its sink, and not from a client. Only
  // then are writes to system namespaces exempt from the disk and memory limits, which is safe because the
  // broker adds a bounded number of rows. See machine/model/system_namespaces.h.
  bool by_broker = false;

  void check(CommandRules& rules) const;
  std::uint64_t estimated_bytes() const;
  bool grows() const;
  // Returns whether the command is refused when the node is short of memory. grows() says so for disk space.
  bool grows_memory() const;
  ChargedUpTo charged_up_to() const;
};
BOOST_DESCRIBE_STRUCT(KvCommand, (), (ops, by_broker))

struct KvFound {
  std::string key, value;
  std::uint64_t version = 0;
  std::optional<std::int64_t> expires_at;
  std::int64_t updated_at = 0;
};
BOOST_DESCRIBE_STRUCT(KvFound, (), (key, value, version, expires_at, updated_at))

struct KvOpOutcome {
  bool applied = false;  // whether a write took effect; false for reads
  std::string reason;    // why a write was not applied: "exists", "absent", "version", "limit" or "type"
  std::optional<KvFound> row;        // the row read, written or deleted; for a failed write, the current row
  std::vector<KvFound> rows;         // the rows that get_many or get_prefix found
  std::vector<std::string> missing;  // the keys that get_many did not find
  bool truncated = false;
  std::optional<std::string> next_after;
};
BOOST_DESCRIBE_STRUCT(KvOpOutcome, (), (applied, reason, row, rows, missing, truncated, next_after))

struct KvOutcome {
  static constexpr std::size_t kOutcomeId = 5;
  std::vector<KvOpOutcome> ops;  // one for each operation, in request order; empty if failed_index is set
  // If an operation that is marked `required` has failed, its index. The command has then written nothing.
  std::optional<std::uint32_t> failed_index;
  std::string failed_reason;
  std::optional<KvFound> failed_row;
};
BOOST_DESCRIBE_STRUCT(KvOutcome, (), (ops, failed_index, failed_reason, failed_row))

// Deletes up to `limit` expired KV keys, oldest expiry first.
struct KvSweepCommand {
  static constexpr std::size_t kCommandId = 6;
  using Outcome = Nothing;
  std::uint32_t limit = 512;

  void check(CommandRules&) const {}
  std::uint64_t estimated_bytes() const { return kCommandBytes * (1 + std::uint64_t{limit}); }
  bool grows() const { return false; }
};
BOOST_DESCRIBE_STRUCT(KvSweepCommand, (), (limit))

using KvFamily = Family<KvCommand, KvSweepCommand>;

namespace detail {
KvOutcome plan(Cycle&, const Command&, const KvCommand&);
Nothing plan(Cycle&, const Command&, const KvSweepCommand&);
}  // namespace detail

}  // namespace queen::machine
