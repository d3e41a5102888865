// Feature flags, quotas, declarations of ephemeral queues, and the barrier.
#pragma once

#include <string_view>

#include "machine/commands/command.h"

namespace queen::machine {

// The name prefix of the replicated flags that record, for each encryption key of a Raft group, whether it is
// in use or lost (docs/formats/encryption.md).
inline constexpr std::string_view kKeyFlagPrefix = "encryption_key/";  // followed by the key id
inline constexpr std::string_view kKeyInUse = "in_use", kKeyLost = "lost";
// Begins a FlagCommand's value that marks an encryption key as in use, but only if the requesting node holds
// every key that is already in use. The ids of the node's keys follow, separated by spaces. If a key is
// missing, the command fails with encryption_key_missing, and the error text is that key's id.
inline constexpr std::string_view kKeyInUseIfHeld = "in_use ";

// Sets or clears a feature flag.
struct FlagCommand {
  static constexpr std::size_t kCommandId = 24;
  using Outcome = Nothing;
  std::string name;
  std::optional<Bytes> value;  // nullopt clears the flag

  void check(CommandRules&) const {}
  std::uint64_t estimated_bytes() const { return kCommandBytes; }
  bool grows() const { return false; }
};
BOOST_DESCRIBE_STRUCT(FlagCommand, (), (name, value))

struct QuotaCommand {
  static constexpr std::size_t kCommandId = 25;
  using Outcome = Nothing;
  static constexpr ChargedUpTo kChargedUpTo = ChargedUpTo::unlimited;
  store::QuotaKind kind = store::QuotaKind::kv;
  std::string tenant;
  std::optional<store::QuotaRow> row;  // nullopt removes the quota

  void check(CommandRules&) const {}
  std::uint64_t estimated_bytes() const { return kCommandBytes; }
  bool grows() const { return false; }
};
BOOST_DESCRIBE_STRUCT(QuotaCommand, (), (kind, tenant, row))

// Declares an ephemeral queue or replaces its configuration.
struct EphemeralConfigureCommand {
  static constexpr std::size_t kCommandId = 26;
  using Outcome = struct EphemeralConfigureOutcome;
  std::string queue;
  store::EphemeralRow row;

  void check(CommandRules&) const {}
  std::uint64_t estimated_bytes() const { return kCommandBytes; }
  bool grows() const { return false; }
};
BOOST_DESCRIBE_STRUCT(EphemeralConfigureCommand, (), (queue, row))

struct EphemeralConfigureOutcome {
  static constexpr std::size_t kOutcomeId = 23;
  store::EphemeralRow row;  // the queue's configuration as it is now stored
};
BOOST_DESCRIBE_STRUCT(EphemeralConfigureOutcome, (), (row))

struct EphemeralDeleteCommand {
  static constexpr std::size_t kCommandId = 27;
  using Outcome = struct EphemeralDeleteOutcome;
  std::string queue;

  void check(CommandRules&) const {}
  std::uint64_t estimated_bytes() const { return kCommandBytes; }
  bool grows() const { return false; }
};
BOOST_DESCRIBE_STRUCT(EphemeralDeleteCommand, (), (queue))

struct EphemeralDeleteOutcome {
  static constexpr std::size_t kOutcomeId = 24;
  bool declared = false;  // whether the ephemeral queue had a declaration to delete
};
BOOST_DESCRIBE_STRUCT(EphemeralDeleteOutcome, (), (declared))

// A command without effects. It completes once all commands planned before it have been applied.
struct BarrierCommand {
  static constexpr std::size_t kCommandId = 12;
  using Outcome = Nothing;

  void check(CommandRules&) const {}
  std::uint64_t estimated_bytes() const { return 0; }
  bool grows() const { return false; }
};
BOOST_DESCRIBE_STRUCT(BarrierCommand, (), ())

using AdminFamily =
    Family<FlagCommand, QuotaCommand, EphemeralConfigureCommand, EphemeralDeleteCommand, BarrierCommand>;

namespace detail {
RequestResult<Nothing> plan(Cycle&, const Command&, const FlagCommand&);
Nothing plan(Cycle&, const Command&, const QuotaCommand&);
EphemeralConfigureOutcome plan(Cycle&, const Command&, const EphemeralConfigureCommand&);
EphemeralDeleteOutcome plan(Cycle&, const Command&, const EphemeralDeleteCommand&);
Nothing plan(Cycle&, const Command&, const BarrierCommand&);
}  // namespace detail

}  // namespace queen::machine
