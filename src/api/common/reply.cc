#include "api/common/reply.h"

#include <algorithm>
#include <map>
#include <set>
#include <vector>

namespace queen::api {
namespace {

class ResponderReply final : public Reply {
 public:
  explicit ResponderReply(http::Responder responder) : responder_(std::move(responder)) {}
  void send(http::Response response) override { responder_.send(std::move(response)); }
  // The filter that is added last runs first.
  void send_rendered(UniqueFunction<http::Response()> render) override {
    responder_.add_filter(
        [render = std::move(render)](http::Response& response) mutable { response = render(); });
    responder_.send({});
  }
  void on_disconnect(UniqueFunction<void()> gone) override { responder_.on_disconnect(std::move(gone)); }
  bool client_gone() const override { return responder_.client_gone(); }
  bool reserve_body(std::uint64_t bytes) override { return responder_.reserve_body(bytes); }

 private:
  http::Responder responder_;
};

}  // namespace

std::unique_ptr<Reply> reply_to(http::Responder responder) {
  return std::make_unique<ResponderReply>(std::move(responder));
}

struct Deadlines::State : std::enable_shared_from_this<State> {
  struct Call {
    Ticket ticket = 0;
    UniqueFunction<void()> on_expiry;
  };
  explicit State(Executor& on) : executor(on) {}

  Executor& executor;
  std::mutex mutex;  // guards everything below
  using ByTime = std::multimap<std::int64_t, Call>;
  ByTime by_time;
  std::unordered_map<Ticket, ByTime::iterator> calls;
  Ticket last = 0;
  std::set<std::int64_t> armed;  // times of the pending executor timers, which cannot be cancelled

  // Requires the mutex.
  void arm(std::int64_t at) {
    if (!armed.empty() && *armed.begin() <= at) return;
    armed.insert(at);
    executor.post_at(at, [weak = weak_from_this(), at] {
      if (const auto self = weak.lock()) self->fire(at);
    });
  }

  // Requires the mutex.
  UniqueFunction<void()> take(ByTime::iterator call) {
    calls.erase(call->second.ticket);
    return std::move(by_time.extract(call).mapped().on_expiry);
  }

  void fire(std::int64_t at) {
    std::vector<UniqueFunction<void()>> expired;
    {
      const std::lock_guard lock(mutex);
      armed.erase(at);
      const std::int64_t now = executor.clock().mono_us();
      while (!by_time.empty() && by_time.begin()->first <= now) expired.push_back(take(by_time.begin()));
      if (!by_time.empty()) arm(by_time.begin()->first);
    }
    for (auto& call : expired) call();
  }
};

Deadlines::Deadlines(Executor& executor, std::int64_t grace_us)
    : grace_us_(grace_us), state_(std::make_shared<State>(executor)) {}
Deadlines::~Deadlines() = default;

Deadlines::Ticket Deadlines::add(std::int64_t mono_us, UniqueFunction<void()> on_expiry) {
  const std::lock_guard lock(state_->mutex);
  const Ticket ticket = ++state_->last;
  state_->calls.emplace(ticket, state_->by_time.emplace(mono_us, State::Call{ticket, std::move(on_expiry)}));
  state_->arm(mono_us);
  return ticket;
}

bool Deadlines::cancel(Ticket ticket) {
  UniqueFunction<void()> dropped;  // destroyed after unlocking: it may own the last reference to a request
  const std::lock_guard lock(state_->mutex);
  const auto call = state_->calls.find(ticket);
  if (call == state_->calls.end()) return false;
  dropped = state_->take(call->second);
  return true;
}

std::size_t Deadlines::waiting() const {
  const std::lock_guard lock(state_->mutex);
  return state_->calls.size();
}

std::int64_t Deadlines::now_us() const {
  return state_->executor.clock().mono_us();
}

void Pending::cancel_deadline() {
  const Deadlines::Ticket ticket = ticket_;
  if (ticket != 0) deadlines_.cancel(ticket);
}

void Pending::send(http::Response response) {
  cancel_deadline();
  reply_->send(std::move(response));
}

void Pending::send_rendered(UniqueFunction<http::Response()> render) {
  cancel_deadline();
  reply_->send_rendered(std::move(render));
}

std::unique_ptr<Reply> Pending::release() {
  cancel_deadline();
  return std::move(reply_);
}

bool Pending::respond(http::Response response) {
  if (!claim()) return false;
  send(std::move(response));
  return true;
}

}  // namespace queen::api
