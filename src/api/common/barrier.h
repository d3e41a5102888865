// Read barriers for handlers that read this node's store. A follower may not have applied a write that
// another node has already acknowledged.
#pragma once

#include <memory>

#include "api/common/context.h"

namespace queen::api {

// Calls `then` with the reply once this node has applied every write that was acknowledged before this call,
// on a reader thread. Without a leader it responds with 503 instead. A node with the local replicator calls
// `then` at once.
void catch_up(const SharedContext& context, std::unique_ptr<Reply> reply,
              UniqueFunction<void(std::unique_ptr<Reply>)> then);

// Like catch_up(), but calls `then` on an admin thread, where it may scan the store.
void catch_up_on_admin_thread(const SharedContext& context, std::unique_ptr<Reply> reply,
                              UniqueFunction<void(std::unique_ptr<Reply>)> then);

// A route handler that runs `handler` after catch_up().
template <RouteHandler handler>
void caught_up(const SharedContext& context, Inbound inbound) {
  auto reply = std::move(inbound.reply);
  catch_up(context, std::move(reply),
           [context, inbound = std::move(inbound)](std::unique_ptr<Reply> back) mutable {
             inbound.reply = std::move(back);
             handler(context, std::move(inbound));
           });
}

// A route handler for a `handler` that checks quotas or grants. It waits for catch_up() only while
// Context::limits_loaded is false.
template <RouteHandler handler>
void with_limits(const SharedContext& context, Inbound inbound) {
  if (context->limits_loaded) return handler(context, std::move(inbound));
  auto reply = std::move(inbound.reply);
  catch_up(context, std::move(reply),
           [context, inbound = std::move(inbound)](std::unique_ptr<Reply> back) mutable {
             context->set_limits_loaded();
             inbound.reply = std::move(back);
             handler(context, std::move(inbound));
           });
}

}  // namespace queen::api
