// POST /api/v1/transaction: applies acks, pushes, positions, KV operations and timers atomically.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <variant>
#include <vector>

#include "api/kv/kv.h"
#include "api/messages/push.h"
#include "api/timers/timers.h"

namespace queen::api {

// The reason why a transaction had no effect.
struct RolledBack {
  int status = 200;
  std::string reason, error;
};
// A parse error, rendered either as a rollback or in the standard error format.
using TransactionError = std::variant<RolledBack, broker::RequestError>;

// One result of `operations`: a pushed item or an ack.
struct TransactionPart {
  enum class Kind : std::uint8_t { push, ack } kind = Kind::push;
  // For a push, refers to push.items[index]. For an ack, refers to command.acks[index].items[item].
  std::size_t index = 0, item = 0;
};
struct TransactionBody {
  PushBody push;                        // the items of all operations
  machine::TransactionCommand command;  // `push` and generated ids are not set yet
  std::vector<TransactionPart> parts;   // in order of the results
};
// The result holds views into `body` and `attached`. `attached` contains the messages of a binary body, which
// are ordered after the operations.
tl::expected<TransactionBody, TransactionError> parse_transaction(std::string_view body,
                                                                  std::string_view tenant,
                                                                  const ApiSettings& settings,
                                                                  const TimerLimits& timers,
                                                                  const PushBody& attached = {});

// The request fields needed to render the response.
struct TransactionEcho {
  Uuid id;
  PushBody push;
  std::vector<broker::PushItemRef> places;  // one per pushed item
  std::vector<TransactionPart> parts;
  std::vector<std::string> ack_ids;  // transaction ids of the acks in `parts`, in order
  std::vector<KvEcho> kv;
  std::vector<TimerEcho> timers;
  std::size_t positions = 0;
};
std::string render_transaction(const TransactionEcho& echo, const machine::TransactionOutcome& outcome);
http::Response rolled_back_response(const Uuid& id, const RolledBack& why);

void handle_transaction(const SharedContext& context, Inbound inbound);

}  // namespace queen::api
