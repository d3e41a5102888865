// libcurl says which sockets and which time it waits for. Both go into an epoll set, the time as a timerfd,
// so that the owner has one descriptor to watch.
#include "http_client/async_client.h"

#include <sys/epoll.h>
#include <sys/timerfd.h>

#include <array>
#include <boost/scope/unique_fd.hpp>
#include <chrono>
#include <deque>
#include <span>
#include <utility>
#include <vector>

#include "http_client/transfer.h"

namespace queen::http_client {
namespace {

class EpollClient final : public AsyncClient {
 public:
  EpollClient(Settings settings, std::size_t connections_max) : settings_(std::move(settings)) {
    idle_.push_back(&slots_.emplace_back(settings_));
    multi_ = make_multi();

    CURLM* const multi = multi_.get();
    curl_multi_setopt(multi, CURLMOPT_SOCKETFUNCTION, &watch_socket);
    curl_multi_setopt(multi, CURLMOPT_SOCKETDATA, this);
    curl_multi_setopt(multi, CURLMOPT_TIMERFUNCTION, &set_timer);
    curl_multi_setopt(multi, CURLMOPT_TIMERDATA, this);
    curl_multi_setopt(multi, CURLMOPT_MAXCONNECTS, static_cast<long>(connections_max));
  }
  ~EpollClient() override {
    for (const Slot& slot : slots_) curl_multi_remove_handle(multi_.get(), slot.transfer.easy());
  }

  bool watch_timer() { return epoll_ && timer_ && control(EPOLL_CTL_ADD, timer_.get(), EPOLLIN); }

  void send(const Request& request, Done done) override {
    if (idle_.empty()) idle_.push_back(&slots_.emplace_back(settings_));
    Slot& slot = *idle_.back();
    if (auto prepared = slot.transfer.prepare(request); !prepared)
      return done(std::unexpected(std::move(prepared).error()));

    idle_.pop_back();
    slot.done = std::move(done);
    curl_easy_setopt(slot.transfer.easy(), CURLOPT_PRIVATE, &slot);
    if (curl_multi_add_handle(multi_.get(), slot.transfer.easy()) != CURLM_OK)
      finish(slot, CURLE_FAILED_INIT);
    settle();
  }

  void advance() override {
    std::array<epoll_event, kEventsMax> events{};
    const int count = ::epoll_wait(epoll_.get(), events.data(), kEventsMax, 0);

    for (const epoll_event& event : std::span(events).first(static_cast<std::size_t>(std::max(count, 0)))) {
      if (event.data.fd == timer_.get()) {
        arm(Time::max());
        continue;
      }
      act(event.data.fd, ((event.events & EPOLLIN) != 0 ? CURL_CSELECT_IN : 0) |
                             ((event.events & EPOLLOUT) != 0 ? CURL_CSELECT_OUT : 0) |
                             ((event.events & (EPOLLERR | EPOLLHUP)) != 0 ? CURL_CSELECT_ERR : 0));
    }
    settle();
  }

  void cancel_all() override {
    for (Slot& slot : slots_)
      if (slot.done) finish(slot, CURLE_ABORTED_BY_CALLBACK);
  }

  int descriptor() const override { return epoll_.get(); }

 private:
  using Steady = std::chrono::steady_clock;  // CLOCK_MONOTONIC, which libcurl uses too
  using Time = Steady::time_point;
  static constexpr int kEventsMax = 64;

  struct Slot {
    explicit Slot(const Settings& settings) : transfer(settings) {}
    Transfer transfer;
    Done done;  // set while a request runs
  };

  bool control(int operation, int descriptor, std::uint32_t events) const {
    epoll_event event{.events = events, .data = {.fd = descriptor}};
    return ::epoll_ctl(epoll_.get(), operation, descriptor, &event) == 0;
  }

  // A socket that cannot be watched is left to the timeout of its request.
  static int watch_socket(CURL* /*easy*/, curl_socket_t socket, int what, void* context, void* known) {
    EpollClient& self = *static_cast<EpollClient*>(context);
    if (what == CURL_POLL_REMOVE) {
      self.control(EPOLL_CTL_DEL, socket, 0);
      return 0;
    }

    const std::uint32_t events =
        ((what & CURL_POLL_IN) != 0 ? +EPOLLIN : 0U) | ((what & CURL_POLL_OUT) != 0 ? +EPOLLOUT : 0U);
    if (self.control(known != nullptr ? EPOLL_CTL_MOD : EPOLL_CTL_ADD, socket, events) && known == nullptr)
      curl_multi_assign(self.multi_.get(), socket, context);
    return 0;
  }

  static int set_timer(CURLM* /*multi*/, long ms, void* context) {
    static_cast<EpollClient*>(context)->due_ =
        ms < 0 ? Time::max() : Steady::now() + std::chrono::milliseconds(ms);
    return 0;
  }

  // Setting the timer also makes it unreadable.
  void arm(Time at) {
    constexpr std::int64_t kSecondNs = 1'000'000'000;
    const std::int64_t ns = at == Time::max() ? 0 : std::chrono::nanoseconds(at.time_since_epoch()).count();
    const itimerspec once{.it_interval = {},
                          .it_value = {.tv_sec = ns / kSecondNs, .tv_nsec = ns % kSecondNs}};
    ::timerfd_settime(timer_.get(), TFD_TIMER_ABSTIME, &once, nullptr);
    armed_ = at;
  }

  void act(curl_socket_t socket, int events) const {
    int running = 0;
    curl_multi_socket_action(multi_.get(), socket, events, &running);
  }

  // Runs what is due, and reports the requests that have ended. libcurl changes its time with every request,
  // so the timer is only ever moved earlier, and may fire for nothing.
  void settle() {
    if (due_ <= Steady::now()) {
      due_ = Time::max();
      act(CURL_SOCKET_TIMEOUT, 0);
    }

    int further = 0;
    while (const CURLMsg* const ended = curl_multi_info_read(multi_.get(), &further)) {
      Slot* slot = nullptr;
      curl_easy_getinfo(ended->easy_handle, CURLINFO_PRIVATE, &slot);
      finish(*slot, ended->data.result);
    }
    if (due_ < armed_) arm(due_);
  }

  void finish(Slot& slot, CURLcode code) {
    curl_multi_remove_handle(multi_.get(), slot.transfer.easy());
    idle_.push_back(&slot);
    std::exchange(slot.done, {})(slot.transfer.result(code, code == CURLE_ABORTED_BY_CALLBACK));
  }

  const Settings settings_;
  const boost::scope::unique_fd epoll_{::epoll_create1(EPOLL_CLOEXEC)};
  const boost::scope::unique_fd timer_{::timerfd_create(CLOCK_MONOTONIC, TFD_CLOEXEC | TFD_NONBLOCK)};
  Time due_ = Time::max(), armed_ = Time::max();  // what libcurl waits for, and what the timer is set to
  std::deque<Slot> slots_;
  std::vector<Slot*> idle_;
  Multi multi_{nullptr, curl_multi_cleanup};  // it calls the members above when it is destroyed
};

}  // namespace

std::unique_ptr<AsyncClient> AsyncClient::open(Settings settings, std::size_t connections_max) {
  auto client = std::make_unique<EpollClient>(std::move(settings), connections_max);
  return client->watch_timer() ? std::move(client) : nullptr;
}

}  // namespace queen::http_client
