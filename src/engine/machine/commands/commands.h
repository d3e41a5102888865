// Every command and outcome, as one type each.
#pragma once

#include <algorithm>
#include <map>
#include <variant>

#include "machine/commands/ack.h"
#include "machine/commands/admin.h"
#include "machine/commands/cleaning.h"
#include "machine/commands/configure.h"
#include "machine/commands/controls.h"
#include "machine/commands/dead_letters.h"
#include "machine/commands/deletion.h"
#include "machine/commands/erasure.h"
#include "machine/commands/filters.h"
#include "machine/commands/kv.h"
#include "machine/commands/leases.h"
#include "machine/commands/pop.h"
#include "machine/commands/produce.h"
#include "machine/commands/push.h"
#include "machine/commands/redrive.h"
#include "machine/commands/retention.h"
#include "machine/commands/seek.h"
#include "machine/commands/streams.h"
#include "machine/commands/timers.h"
#include "machine/commands/topics.h"
#include "machine/commands/traces.h"
#include "machine/commands/transaction.h"
#include "machine/model/evicted_ids.h"
#include "machine/model/out_of_line.h"

namespace queen::machine {
namespace detail {

using AllCommands = boost::mp11::mp_append<
    AckFamily, AdminFamily, CleaningFamily, ConfigureFamily, ControlFamily, DeadLetterFamily, DeletionFamily,
    ErasureFamily, FilterFamily, KvFamily, LeaseFamily, PopFamily, ProduceFamily, PushFamily, RedriveFamily,
    RetentionFamily, SeekFamily, StreamsFamily, TimerFamily, TopicFamily, TraceFamily, TransactionFamily>;

template <class Body>
using OutcomeOf = typename Body::Outcome;
using AllOutcomes = boost::mp11::mp_unique<boost::mp11::mp_transform<OutcomeOf, AllCommands>>;

// Builds a std::variant of `Types` in which the index of each type is its id from `Ids`. Boost's mp_sort
// would add half a second to the compilation of every file that includes this one.
template <class Types, std::size_t... Ids>
struct OrderById {
  static constexpr std::size_t kIds[] = {Ids...};
  static_assert(((Ids < sizeof...(Ids) && std::count(kIds, std::end(kIds), Ids) == 1) && ...),
                "a kCommandId or kOutcomeId is used twice, or one is left out");
  template <class Id>
  using WithId = boost::mp11::mp_at_c<Types, std::find(kIds, std::end(kIds), Id::value) - kIds>;
  using Variant =
      boost::mp11::mp_rename<boost::mp11::mp_transform<WithId, boost::mp11::mp_iota_c<sizeof...(Ids)>>,
                             std::variant>;
};
template <class... T>
using OrderedCommands = OrderById<boost::mp11::mp_list<T...>, T::kCommandId...>;
template <class... T>
using OrderedOutcomes = OrderById<boost::mp11::mp_list<T...>, T::kOutcomeId...>;
using CommandVariant = boost::mp11::mp_apply<OrderedCommands, AllCommands>::Variant;
using OutcomeVariant = boost::mp11::mp_apply<OrderedOutcomes, AllOutcomes>::Variant;

}  // namespace detail

// Identifies one attempt to forward a command to the leader.
struct Origin {
  std::uint64_t session = 0;  // random; chosen when the forwarding node starts
  std::uint64_t sequence = 0;
  std::uint64_t term = 0;  // the only Raft term in which the leader may execute the forwarded command
};

// Which of the labels in a queue's name (queue_labels.h) the sender of a command may not give to the queue.
struct WithheldLabels {
  bool namespace_name = false, task = false;
};
BOOST_DESCRIBE_STRUCT(WithheldLabels, (), (namespace_name, task))

// A request to change the replicated state, from which the leader's planner derives the effects of a log
// entry. `tenant` is a UUID in its 36-character text form.
struct Command {
  std::string tenant;
  Uuid request_id;
  OutOfLine<detail::CommandVariant> body;
  // The caller's deadline on the monotonic clock; 0 = none. It limits how long the command may wait to be
  // planned, and has no influence on its effects.
  std::int64_t deadline_mono_us = 0;
  // Set if another node forwarded the command to this leader. If the command changes state, its outcome is
  // then recorded in the log entry, where the forwarding node reads it.
  std::optional<Origin> origin = std::nullopt;
  // What the search on disk found for transaction ids that may be duplicates but are no longer in memory. Set
  // when the command is submitted again after Outcome::id_lookups asked for that search. Never sent to
  // another node.
  IdAnswers evicted_ids = {};
  // If not 0, the command is based on what this node knows as the leader of this Raft term. The command is
  // then never forwarded, and fails with not_leader in any other term.
  std::uint64_t leader_term = 0;
  // By queue. If the command creates such a queue, the queue does not get these labels.
  std::map<std::string, WithheldLabels> withheld_labels = {};

  // Returns whether the command adds data, and is therefore refused when the node is full; see CommandBody.
  bool grows() const;
};

// Returns the messages that a client pushes with this command, or null if its kind has none.
inline const PushCommand* client_push_of(const Command& command) {
  if (const auto* transaction = std::get_if<TransactionCommand>(&command.body)) return &transaction->push;
  if (const auto* streams = std::get_if<StreamsCycleCommand>(&command.body)) return &streams->push;
  return std::get_if<PushCommand>(&command.body);
}

// The result of a command. If it was rejected, `code` is the API error code and `error` is the message.
struct Outcome {
  ErrorCode code = ErrorCode::none;
  std::string error;
  OutOfLine<detail::OutcomeVariant> body;
  bool recorded = false;  // the log entry contains this outcome, for the node that forwarded the command
  // Transaction ids that may be duplicates of messages no longer tracked in memory. If there are any, the
  // command changed nothing; the caller must look them up on disk and submit it again.
  std::vector<IdLookup> id_lookups = {};

  bool ok() const { return code == ErrorCode::none; }
};

// Estimates the bytes that a command adds to a log entry, for batching and admission control.
std::uint64_t estimated_bytes(const Command& command);
// Returns the bytes of the KV keys and values in an outcome, which can far exceed the size of its command.
std::uint64_t result_bytes(const Outcome& outcome);
// Returns the bytes that a command's outcome counts against the memory budget for responses.
std::uint64_t result_charge(const Outcome& outcome);

}  // namespace queen::machine
