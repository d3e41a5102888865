// Pops of ephemeral queues. A small batch takes one call to the engine. A large one takes two: the first
// reports its size, and the second takes it once this node has reserved the memory (see ephemeral::Batch).
#include <atomic>

#include "api/common/memory_pressure.h"
#include "api/common/request_policy.h"
#include "api/ephemeral/ephemeral.h"
#include "ephemeral/cluster/router.h"
#include "json/writer.h"

namespace queen::api {
namespace {

using ephemeral::CallResult;
using ephemeral::Message;
using Permit = broker::Admission::Permit;

constexpr std::int64_t kBudgetPollUs = 100'000;
constexpr std::uint64_t kWaitersMax = 65'536;  // includes pops whose client has disconnected

// These two use the router on a cluster node, and otherwise call the engine on this thread.
std::uint64_t start_pop(Context& context, ephemeral::PopRequest request, const ephemeral::TenantQuota& max,
                        ephemeral::CallDone done) {
  if (!context.ephemeral_router) {
    return context.ephemeral.pop(std::move(request), max,
                                 [done = std::move(done)](ephemeral::PopResult result) mutable {
                                   done(result_of(std::move(result)));
                                 });
  }
  const auto declared = request.wait_until_us ? declared_in(context.broker)(request.name) : std::nullopt;
  const std::int64_t window_us = effective(declared, context.settings.ephemeral).window_ms * 1000;
  return context.ephemeral_router->pop(std::move(request), window_us, max, std::move(done));
}

void cancel_pop(Context& context, std::uint64_t id) {
  if (context.ephemeral_router) return context.ephemeral_router->cancel_pop(id);
  context.ephemeral.cancel_pop(id);
}

// Makes undelivered messages available again without counting a delivery attempt.
void release_messages(const SharedContext& context, const ephemeral::QueueName& name,
                      const std::string& group, const std::vector<std::string>& ids) {
  if (ids.empty()) return;
  ephemeral::AckCall call{name, group, {}};
  for (const std::string& id : ids) call.acks.push_back({id, ephemeral::Status::retry});
  start_ephemeral_ack(*context, call, [](const CallResult&) {});
}

std::vector<std::string> ids_of(const std::vector<Message>& messages) {
  std::vector<std::string> out;
  out.reserve(messages.size());
  for (const Message& message : messages) out.push_back(message.id);
  return out;
}

std::uint64_t rendered_bytes(std::string_view queue, const std::vector<Message>& messages) {
  std::uint64_t bytes = 64 + queue.size();
  for (const Message& message : messages)
    bytes += ephemeral::message_bytes(message.partition, *message.payload);
  return bytes;
}

// A pop in flight. Its steps run on any thread, one after the other; only cancel() is concurrent with them.
class PendingPop : public std::enable_shared_from_this<PendingPop> {
 public:
  PendingPop(SharedContext context, ephemeral::PopRequest request, const ephemeral::TenantQuota& max,
             std::unique_ptr<Reply> reply)
      : context_(std::move(context)), request_(std::move(request)), max_(max), reply_(std::move(reply)) {}

  void start() {
    reply_->on_disconnect([weak = weak_from_this()] {
      if (const auto self = weak.lock()) self->cancel();
    });
    pop_unreserved();
  }

 private:
  ResponseBudget& budget() const { return *context_->settings.responses; }
  bool client_gone() const { return cancelled_ || reply_->client_gone(); }
  bool may_wait() const {
    return request_.wait_until_us && context_->timers.clock().mono_us() < *request_.wait_until_us &&
           !context_->stopping && !client_gone();
  }

  void cancel() {
    cancelled_ = true;
    if (const std::uint64_t id = id_; id != 0) cancel_pop(*context_, id);
  }

  void pop_unreserved() {
    const std::uint64_t id =
        start_pop(*context_, request_, max_,
                  [self = shared_from_this()](const CallResult& result) { self->on_result(result); });
    // Ids grow, and a later step may already have stored its own.
    std::uint64_t stored = id_;
    while (stored < id && !id_.compare_exchange_weak(stored, id)) continue;
    if (cancelled_) cancel();  // the client may have disconnected before the id was known
  }

  void reserve(std::uint64_t bytes) {
    if (context_->ephemeral_batches.stats().waiting >= kWaitersMax) return wait_for_budget();
    auto decided = [self = shared_from_this(), bytes](std::optional<Permit> permit) {
      if (permit && !self->client_gone() && self->budget().admits(bytes))
        return self->pop_reserved(bytes, *std::move(permit));
      if (permit) self->release(*std::move(permit));
      self->wait_for_budget();
    };
    context_->ephemeral_batches.enter(bytes, std::move(decided));
  }

  // Releasing a permit starts the next pop, which would recurse if it ran on this stack.
  void release(Permit permit) {
    context_->timers.post([permit = std::move(permit)]() mutable { permit = {}; });
  }

  // Starts over, because the batch may have become smaller.
  void wait_for_budget() {
    if (client_gone()) return respond({});
    if (!may_wait()) return reply_->send(response_budget_error());
    context_->timers.post_after(kBudgetPollUs, [self = shared_from_this()] {
      self->client_gone() ? self->respond({}) : self->pop_unreserved();
    });
  }

  // Never waits for messages, because it holds the reservation.
  void pop_reserved(std::uint64_t bytes, Permit permit) {
    ephemeral::PopRequest request = request_;
    request.wait_until_us.reset();
    request.reserved_bytes = bytes;
    start_pop(*context_, std::move(request), max_,
              [self = shared_from_this(), permit = std::move(permit),
               charge = budget().charge(bytes)](const CallResult& result) mutable {
                // Another consumer may have taken the messages in the meantime.
                if (!ephemeral_failure(result) && result.batch.nothing_available() && self->may_wait())
                  self->pop_unreserved();
                else
                  self->on_result(result);
                self->release(std::move(permit));
              });
  }

  void on_result(const CallResult& result) {
    if (auto failure = ephemeral_failure(result)) return reply_->send(*std::move(failure));
    if (const std::uint64_t bytes = result.batch.bytes_to_reserve; bytes > 0) {
      if (!request_.wait_until_us) return reserve(bytes);
      // A reserved pop wakes the next waiter of its group, which would recurse if it continued on this stack.
      return context_->timers.post([self = shared_from_this(), bytes] { self->reserve(bytes); });
    }
    if (request_.commit || !client_gone()) return respond(result.batch.messages);
    release_messages(context_, request_.name, request_.group, ids_of(result.batch.messages));
    respond({});
  }

  void respond(const std::vector<Message>& messages) {
    const std::string& queue = request_.name.queue;
    auto undelivered = std::make_shared<http::Undelivered>(
        [context = context_, name = request_.name, group = request_.group,
         leased = request_.commit ? std::vector<std::string>() : ids_of(messages),
         charge = budget().charge(rendered_bytes(queue, messages))] {
          release_messages(context, name, group, leased);
        });
    http::Response response = json_response(200, render_ephemeral_messages(queue, messages));
    response.items = messages.size();
    response.undelivered = std::move(undelivered);
    reply_->send(std::move(response));
  }

  const SharedContext context_;
  const ephemeral::PopRequest request_;
  const ephemeral::TenantQuota max_;
  const std::unique_ptr<Reply> reply_;
  std::atomic<std::uint64_t> id_ = 0;  // of the latest call that may wait
  std::atomic<bool> cancelled_ = false;
};

}  // namespace

std::string render_ephemeral_messages(std::string_view queue, const std::vector<Message>& messages) {
  std::string text;
  text.reserve(rendered_bytes(queue, messages));
  JsonWriter out(text);
  out.open('{').name("queue").text(queue).name("messages").open('[');
  for (const Message& message : messages) {
    out.open('{').name("id").text(message.id).name("partition").text(message.partition);
    out.name("attempts").number(message.attempts).name("payload").raw(*message.payload).close('}');
  }
  out.close(']').close('}');
  return text;
}

void handle_ephemeral_pop(const SharedContext& context, Inbound inbound) {
  auto parsed = parse_ephemeral_pop(
      Query([&request = inbound.request](std::string_view name) { return request.query_value(name); }),
      context->settings);
  if (!parsed) return inbound.reply->send(ephemeral_bad_request(parsed.error()));
  if (!passes_policy(inbound, {.waits = parsed->wait})) return;
  if (const auto denied = context->limiter.ephemeral(inbound.tenant, 0))
    return inbound.reply->send(ephemeral_denied(*denied));
  const auto max = ephemeral_max(context, inbound);
  ephemeral::PopRequest request = std::move(parsed->request);
  request.name.tenant = std::move(inbound.tenant);
  if (parsed->wait) request.wait_until_us = context->timers.clock().mono_us() + parsed->timeout_ms * 1000;
  std::make_shared<PendingPop>(context, std::move(request), max, std::move(inbound.reply))->start();
}

}  // namespace queen::api
