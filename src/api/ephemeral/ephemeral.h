// The routes for ephemeral (in-memory) queues.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "api/common/context.h"
#include "api/common/query.h"
#include "ephemeral/cluster/calls.h"
#include "ephemeral/engine.h"

namespace queen::api {

// A parse error is a message for ephemeral_bad_request().
template <class T>
using EphemeralParse = tl::expected<T, std::string>;

struct EphemeralPush {
  std::string queue, partition;
  std::vector<std::string> payloads;  // JSON texts as sent
};
EphemeralParse<EphemeralPush> parse_ephemeral_push(std::string_view body);

struct EphemeralPop {
  ephemeral::PopRequest request;  // the handler sets the tenant and the deadline
  bool wait = false;
  std::int64_t timeout_ms = 0;
};
EphemeralParse<EphemeralPop> parse_ephemeral_pop(Query query, const ApiSettings& settings);

struct EphemeralAcks {
  std::string queue, group;
  std::vector<ephemeral::AckCall::Item> acks;
};
EphemeralParse<EphemeralAcks> parse_ephemeral_acks(std::string_view body);

struct EphemeralOptions {
  std::string queue;
  ephemeral::Declaration declaration;
};
EphemeralParse<EphemeralOptions> parse_ephemeral_configure(std::string_view body);
// Returns the queue name.
EphemeralParse<std::string> parse_ephemeral_reset(std::string_view body);
// Returns why `name` is invalid, or an empty string. `what` is the field name used in the message.
std::string ephemeral_name_error(std::string_view what, std::string_view name);

std::string render_ephemeral_messages(std::string_view queue,
                                      const std::vector<ephemeral::Message>& messages);
std::string render_ephemeral_acks(const EphemeralAcks& acks,
                                  const std::vector<ephemeral::AckOutcome>& outcomes);
std::string render_ephemeral_declaration(std::string_view queue, const ephemeral::Declaration& declaration);
std::string render_ephemeral_queues(const std::vector<ephemeral::QueueView>& queues, std::int64_t bytes);
std::string render_ephemeral_depth(std::string_view queue, std::string_view group,
                                   const ephemeral::DepthView& depth);

// Returns a response with the body `{"error":text,"code":code}`.
http::Response ephemeral_error(int status, std::string_view code, std::string_view text,
                               std::int64_t retry_after_s = 0);
http::Response ephemeral_bad_request(std::string_view text);
http::Response ephemeral_capacity_error(ephemeral::CapacityError reason);
http::Response ephemeral_denied(const broker::Denied& denied);
// Returns the response for a call to the router that failed, or nullopt if it succeeded.
std::optional<http::Response> ephemeral_failure(const ephemeral::CallResult& result);

// Sets Context::ephemeral_router on a cluster node. Call it before the first request.
void start_ephemeral_router(Context& context);
// Applies acks at the nodes that hold their messages. On a single node, `done` runs before this returns.
void start_ephemeral_ack(Context& context, const ephemeral::AckCall& call, ephemeral::CallDone done);
// Makes a change on every node that serves ephemeral queues.
void change_ephemeral_queue(Context& context, ephemeral::QueueCall call, ephemeral::CallDone done);

// Conversions between a declaration and its row in the replicated state.
ephemeral::Declaration declaration_of(const store::EphemeralRow& row);
store::EphemeralRow row_of(const ephemeral::Declaration& declaration);
// Returns the tenant's limits according to this node's view of its quota. Without a quota, a request
// with a policy gets the policy's number of queues and an eighth of the node's memory.
ephemeral::TenantQuota ephemeral_max(const SharedContext& context, const Inbound& inbound);

void handle_ephemeral_push(const SharedContext& context, Inbound inbound);
void handle_ephemeral_pop(const SharedContext& context, Inbound inbound);
void handle_ephemeral_ack(const SharedContext& context, Inbound inbound);
void handle_ephemeral_configure(const SharedContext& context, Inbound inbound);
void handle_ephemeral_reset(const SharedContext& context, Inbound inbound);
void handle_ephemeral_delete(const SharedContext& context, Inbound inbound);
void handle_ephemeral_queues(const SharedContext& context, Inbound inbound);
void handle_ephemeral_depth(const SharedContext& context, Inbound inbound);
// Responds with 403: nodes call each other on the peer port, never over HTTP.
void handle_ephemeral_peer(const SharedContext& context, Inbound inbound);

}  // namespace queen::api
