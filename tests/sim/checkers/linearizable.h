// A linearizability checker for one key, using the Wing and Gong search. It looks for an order in which each
// operation takes effect between its call and its response.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <string>

namespace queen::sim {

enum class KvKind : std::uint8_t { put, put_if_absent, del, incr, get };

struct KvRow {
  std::string value;
  std::uint64_t version = 0;  // unique per write that took effect; compared for equality only; 0: no row
  bool operator==(const KvRow&) const = default;
};

// A row expires no sooner than `earliest` and is absent for every call that starts after `latest`.
struct KvLifetime {
  std::int64_t earliest = 0;
  std::int64_t latest = 0;  // INT64_MAX where it is not known when the write took effect
  // By this time a restart after a backward clock jump may have reset log time to before the expiry. Earlier
  // calls that wrote nothing may have seen the row as expired without removing it.
  std::optional<std::int64_t> set_back_by = {};
};

struct KvResponse {
  bool applied = false;  // the write took effect; unused for a get
  // The row written, deleted or read; for a rejected write, the current row. Required for gets and applied
  // writes other than deletes. Version 0 means that the key is absent.
  std::optional<KvRow> row;
};

// All times use one clock, in any unit. Omit operations that are known to have had no effect.
struct KvCall {
  KvKind kind = KvKind::get;
  std::string value;                    // put, put_if_absent
  std::int64_t delta = 0;               // incr; an absent row counts as 0
  std::optional<std::uint64_t> expect;  // put, del: the version that the row must have, 0 = no row
  std::optional<KvLifetime> lifetime;   // incr preserves the expiry of an existing row
  std::int64_t called = 0;
  std::optional<std::int64_t> returned;  // unset: may take effect at any later time, or never
  KvResponse response;                   // valid if `returned` is set
};

enum class Linearizability : std::uint8_t {
  yes,
  no,
  undecided,  // the step limit was reached
};

struct LinearizabilityResult {
  Linearizability linearizable = Linearizability::yes;
  // For `no`: the number of responses in the shortest non-linearizable prefix, and that prefix as text.
  std::size_t responses = 0;
  std::string text;
};

// The key is initially absent. Spends at most `steps_max` steps on each prefix searched.
LinearizabilityResult check_linearizable(std::span<const KvCall> history, std::size_t steps_max = 5'000'000);

}  // namespace queen::sim
