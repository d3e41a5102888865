#include "ephemeral/cluster/router.h"

#include <algorithm>

#include "ephemeral/message_id.h"

namespace queen::ephemeral {
namespace {

constexpr std::int64_t kRetryUs = 50'000;
constexpr std::int64_t kPatienceMarginUs = 2'000'000, kPatienceUsMax = 30'000'000;
// A long poll is a series of short waits, so that neither node depends for long on the other's survival.
constexpr std::int64_t kWaitSliceUs = 1'000'000;

bool was_not_done(Delivery delivery) {
  return delivery == Delivery::moved || delivery == Delivery::undelivered;
}

// A committed pop removes its messages, so the client must learn that a response may have been lost.
bool may_have_lost_messages(const PopRequest& request, Delivery delivery) {
  return request.commit && delivery == Delivery::timeout;
}

void add_once(std::vector<NodeId>& nodes, NodeId id) {
  if (std::ranges::count(nodes, id) == 0) nodes.push_back(id);
}

// Combines the results of one call on several nodes. An ack is stale on all but the node that has its lease.
void add_result(CallResult& sum, const CallResult& one) {
  if (one.delivery != Delivery::done) sum.delivery = one.delivery;
  sum.count += one.count;
  for (std::size_t i = 0; i < std::min(sum.outcomes.size(), one.outcomes.size()); ++i)
    if (one.outcomes[i] != AckOutcome::stale) sum.outcomes[i] = one.outcomes[i];
}

}  // namespace

struct Router::Pop {
  PopCall call;  // with the client's deadline, on this node's clock
  std::int64_t window_us = 0;
  CallDone done;
  std::int64_t give_up_us = 0;   // when to stop repeating a call that is not done
  NodeId at{};                   // where it was last sent
  std::vector<NodeId> others{};  // nodes still to try in this round
  bool first_round = true, cancelled = false;
};

Router::Router(const ClusterOptions& options, const Engine& engine, std::unique_ptr<Peers> peers,
               Executor& executor)
    : self_(options.self),
      patience_us_(std::min(options.member_ttl_us + kPatienceMarginUs, kPatienceUsMax)),
      executor_(executor),
      host_(std::make_shared<Host>(options, engine, std::move(peers), executor)) {}

void Router::start() {
  executor_.post([host = host_] { host->tick(); });
}

void Router::on_call(NodeId from, BytesView request, UniqueFunction<void(Bytes)> respond) {
  auto call = decode_call(request);
  if (!call) return respond(Bytes());
  executor_.post([host = host_, from, call = *std::move(call), respond = std::move(respond)]() mutable {
    host->on_call(from, std::move(call), std::move(respond));
  });
}

void Router::push(PushCall call, CallDone done) {
  executor_.post([self = shared_from_this(), call = std::make_shared<Call>(std::move(call)),
                  done = std::move(done)]() mutable {
    self->try_push(call, self->now() + self->patience_us_, std::move(done));
  });
}

void Router::try_push(const std::shared_ptr<Call>& call, std::int64_t give_up_us, CallDone done) {
  const auto& body = std::get<PushCall>(*call);
  const NodeId owner = host_->owners().owner_of(body.name, body.partition);
  if (owner.value == 0) return done({Delivery::no_owner});
  host_->send(
      owner, *call, patience_us_,
      [self = shared_from_this(), call, give_up_us, done = std::move(done)](CallResult result) mutable {
        if (!was_not_done(result.delivery) || self->now() >= give_up_us) return done(std::move(result));
        self->executor_.post_after(kRetryUs, [self, call, give_up_us, done = std::move(done)]() mutable {
          self->try_push(call, give_up_us, std::move(done));
        });
      });
}

// No repetition is needed: leases do not move with a partition, so an ack that misses its node is stale.
void Router::ack(AckCall call, CallDone done) {
  executor_.post([self = shared_from_this(), call = std::move(call), done = std::move(done)]() mutable {
    const Owners& owners = self->host_->owners();
    std::vector<NodeId> nodes;
    for (const Ack& item : call.acks)
      if (const auto id = parse_message_id(item.id))
        add_once(nodes, owners.owner_of(call.name, id->partition));
    if (nodes.empty() || owners.serving().empty()) nodes = {self->self_};
    self->send_to_all(nodes, std::move(call), std::move(done));
  });
}

void Router::change_queue(QueueCall call, CallDone done) {
  executor_.post([self = shared_from_this(), call = std::move(call), done = std::move(done)]() mutable {
    std::vector<NodeId> nodes = self->host_->owners().serving();
    add_once(nodes, self->self_);
    self->send_to_all(nodes, std::move(call), std::move(done));
  });
}

void Router::send_to_all(const std::vector<NodeId>& nodes, Call call, CallDone done) {
  struct Gather {
    std::size_t waiting = 0;
    CallResult sum;
    CallDone done;
  };
  const auto gather = std::make_shared<Gather>(Gather{nodes.size(), {}, std::move(done)});
  if (const auto* acks = std::get_if<AckCall>(&call))
    gather->sum.outcomes.resize(acks->acks.size(), AckOutcome::stale);
  for (const NodeId id : nodes) {
    host_->send(id, call, patience_us_, [gather](const CallResult& result) {
      add_result(gather->sum, result);
      if (--gather->waiting == 0) gather->done(std::move(gather->sum));
    });
  }
}

std::uint64_t Router::pop(PopRequest request, std::int64_t window_us, const TenantQuota& max, CallDone done) {
  const std::uint64_t id = ++last_pop_id_;
  const auto pop = std::make_shared<Pop>(
      Pop{{id, std::move(request), max}, window_us, std::move(done), now() + patience_us_});
  executor_.post([self = shared_from_this(), pop] {
    self->pops_.emplace(pop->call.id, pop);
    self->pop_at_owner(pop);
  });
  return id;
}

void Router::pop_at_owner(const SharedPop& pop) {
  if (pop->cancelled) return finish(pop, {});
  const PopRequest& request = pop->call.request;
  const Owners& owners = host_->owners();
  const NodeId owner =
      owners.owner_of(request.name, request.partition.value_or(std::string(kDefaultPartition)));
  if (owner.value == 0) return finish(pop, {pop->at.value == 0 ? Delivery::no_owner : Delivery::done});
  pop->others = request.partition ? std::vector<NodeId>() : owners.serving();
  std::erase(pop->others, owner);
  // Messages that are already on another node must not wait for the first slice to end.
  const bool waits = !pop->first_round || pop->others.empty();
  send_pop(pop, owner, waits ? kWaitSliceUs : 0, [self = shared_from_this(), pop](CallResult result) {
    self->on_owner_result(pop, std::move(result));
  });
}

void Router::on_owner_result(const SharedPop& pop, CallResult result) {
  if (result.delivery == Delivery::done) {
    if (result.error || !result.batch.nothing_available()) return finish(pop, std::move(result));
    pop->first_round = false;
    pop->give_up_us = now() + patience_us_;
    return pop_at_others(pop);
  }
  const bool gives_up = wait_left_us(*pop) == 0 && now() >= pop->give_up_us;
  if (gives_up || may_have_lost_messages(pop->call.request, result.delivery))
    return finish(pop, std::move(result));
  executor_.post_after(kRetryUs, [self = shared_from_this(), pop] { self->pop_at_owner(pop); });
}

// A node that fails is skipped, so that it does not affect pops of the other nodes' partitions, unless the
// failure may have lost messages.
void Router::pop_at_others(const SharedPop& pop) {
  if (pop->others.empty() || pop->cancelled)
    return wait_left_us(*pop) > 0 ? pop_at_owner(pop) : finish(pop, {});
  const NodeId next = pop->others.back();
  pop->others.pop_back();
  send_pop(pop, next, 0, [self = shared_from_this(), pop](CallResult result) {
    if (result.batch.nothing_available() && !may_have_lost_messages(pop->call.request, result.delivery))
      return self->pop_at_others(pop);
    self->finish(pop, std::move(result));
  });
}

// A batching window that starts during this wait may outlast it, but not the client's deadline.
void Router::send_pop(const SharedPop& pop, NodeId to, std::int64_t wait_us, CallDone done) {
  const std::int64_t left_us = wait_left_us(*pop);
  const std::int64_t longest_us = std::min(wait_us + pop->window_us, left_us);
  Call call = pop->call;
  PopRequest& request = std::get<PopCall>(call).request;
  request.wait_until_us = std::min(wait_us, left_us);
  if (pop->window_us > 0) request.window_limit_us = longest_us;
  pop->at = to;
  host_->send(to, call, longest_us + patience_us_, std::move(done));
}

std::int64_t Router::wait_left_us(const Pop& pop) {
  const auto& until_us = pop.call.request.wait_until_us;
  return !until_us || pop.cancelled || released_ ? 0 : std::max<std::int64_t>(*until_us - now(), 0);
}

void Router::finish(const SharedPop& pop, CallResult result) {
  pops_.erase(pop->call.id);
  std::exchange(pop->done, nullptr)(std::move(result));
}

void Router::end_wait(const SharedPop& pop) {
  if (!pop->call.request.wait_until_us) return;
  pop->cancelled = true;
  Call cancel = CancelCall{pop->call.id};
  host_->send(pop->at, cancel, patience_us_, [](const CallResult&) {});
}

void Router::cancel_pop(std::uint64_t id) {
  executor_.post([self = shared_from_this(), id] {
    if (const auto at = self->pops_.find(id); at != self->pops_.end()) self->end_wait(SharedPop(at->second));
  });
}

void Router::leave(UniqueFunction<void()> done) {
  executor_.post([host = host_, done = std::move(done)]() mutable { host->leave(std::move(done)); });
}

void Router::release_pops() {
  executor_.post([self = shared_from_this()] {
    self->released_ = true;
    const auto pops = self->pops_;  // ending a wait may erase its pop
    for (const auto& [id, pop] : pops) self->end_wait(pop);
  });
}

}  // namespace queen::ephemeral
