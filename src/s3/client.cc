// Implements the asynchronous ObjectStore by running blocking calls on the limiter's threads.
#include <algorithm>
#include <list>
#include <memory>
#include <stop_token>
#include <utility>
#include <vector>

#include "base/core_scrub.h"
#include "base/mutex.h"
#include "s3/detail/call.h"
#include "s3/object_store.h"
#include "s3/request_limiter.h"

namespace queen::s3 {
namespace {

constexpr std::size_t kIdleConnectionsMax = 4;

class Client final : public ObjectStore {
 public:
  Client(ClientSettings settings, Clock& clock, Random& random, Logger log)
      : context_{std::move(settings), clock, random, std::move(log)},
        limiter_(context_.settings.node_limiter
                     ? context_.settings.node_limiter
                     : std::make_shared<RequestLimiter>(context_.settings.requests_in_flight_max)),
        queue_(*limiter_, context_.settings.requests_in_flight_max, [this] { run_next(); }) {
    register_transient_secret(context_.settings.secret_key);
    register_transient_secret(context_.settings.session_token);
  }

  ~Client() override { Client::cancel(); }

  void put(std::string key, std::shared_ptr<const Bytes> body, PutOptions options,
           Done<PutDone> done) override {
    submit(key, std::move(done), [key, body = std::move(body), options = std::move(options)](Call& call) {
      return put_object(call, key, *body, options);
    });
  }
  void get(std::string key, std::uint64_t bytes_max, Done<std::optional<Bytes>> done) override {
    submit(key, std::move(done), [=](Call& call) { return get_object(call, key, bytes_max); });
  }
  void get_range(std::string key, ByteRange range, Done<std::optional<Bytes>> done) override {
    submit(key, std::move(done), [=](Call& call) { return get_object_range(call, key, range); });
  }

  void head(std::string key, Done<std::optional<std::uint64_t>> done) override {
    submit(key, std::move(done), [=](Call& call) {
      return head_object(call, key).map([](const ObjectHead& head) { return head.size_bytes; });
    });
  }
  void list(std::string prefix, std::string start_after, int max_keys, Done<Listing> done) override {
    submit(prefix, std::move(done),
           [=](Call& call) { return list_objects(call, prefix, start_after, max_keys); });
  }
  void remove(std::string key, Done<RemoveDone> done) override {
    submit(key, std::move(done), [=](Call& call) { return remove_object(call, key); });
  }

  void cancel() override {
    MutexLock lock(mutex_);
    open_ = false;
    lock.unlock();
    Client::cancel_keys({""});
  }

  void cancel_keys(const std::vector<std::string>& prefixes) override {
    const auto matches = [&](const Job& job) {
      return std::ranges::any_of(prefixes,
                                 [&](const auto& prefix) { return job.subject.starts_with(prefix); });
    };
    std::list<Job> not_started;
    MutexLock lock(mutex_);
    for (Job& job : running_)
      if (matches(job)) job.stop.request_stop();
    for (auto next = waiting_.begin(); next != waiting_.end();)
      if (const auto job = next++; matches(*job)) not_started.splice(not_started.end(), waiting_, job);
    lock.unlock();
    for (Job& job : not_started) job.reject();
  }

 private:
  struct Job {
    std::string subject;                           // the key, or the prefix of a listing
    UniqueFunction<void(std::stop_token)> finish;  // makes the call, unless stopped, and reports its outcome
    std::stop_source stop = {};

    void reject() {
      stop.request_stop();
      finish(stop.get_token());
    }
  };

  template <class T, class Work>
  void submit(std::string subject, Done<T> done, Work work) {
    Job job{std::move(subject),
            [this, done = std::move(done), work = std::move(work)](std::stop_token stop) mutable {
              CallResult<T> result =
                  run<T>(std::move(work), std::move(stop));  // frees the body before `done`
              done(result ? Outcome<T>{std::move(*result), std::nullopt}
                          : Outcome<T>{std::nullopt, std::move(result).error()});
            }};
    MutexLock lock(mutex_);
    if (!open_) {
      lock.unlock();
      return job.reject();
    }
    waiting_.push_back(std::move(job));
    queue_.post();
  }

  void run_next() {
    MutexLock lock(mutex_);
    if (waiting_.empty()) return;  // it was cancelled
    const auto job = waiting_.begin();
    running_.splice(running_.end(), waiting_, job);
    lock.unlock();
    std::exchange(job->finish, nullptr)(job->stop.get_token());
    lock.lock();
    running_.erase(job);
  }

  template <class T, class Work>
  // NOLINTNEXTLINE(performance-unnecessary-value-param): owns `work`, to free its body on return
  CallResult<T> run(Work work, std::stop_token stop) {
    if (stop.stop_requested()) return tl::unexpected(cancelled_error());
    std::unique_ptr<Connection> connection = take_idle_connection();
    if (!connection) connection = std::make_unique<Connection>(context_, *sdk_);
    Call call(context_, *connection, std::move(stop));
    CallResult<T> result = work(call);
    const MutexLock lock(mutex_);
    if (idle_.size() < kIdleConnectionsMax) idle_.push_back(std::move(connection));
    return result;
  }

  std::unique_ptr<Connection> take_idle_connection() {
    const MutexLock lock(mutex_);
    if (idle_.empty()) return nullptr;
    std::unique_ptr<Connection> connection = std::move(idle_.back());
    idle_.pop_back();
    return connection;
  }

  const std::shared_ptr<Sdk> sdk_ = Sdk::get();
  CallContext context_;
  Mutex mutex_;
  bool open_ GUARDED_BY(mutex_) = true;
  std::list<Job> waiting_ GUARDED_BY(mutex_);
  std::list<Job> running_ GUARDED_BY(mutex_);
  std::vector<std::unique_ptr<Connection>> idle_ GUARDED_BY(mutex_);
  const std::shared_ptr<RequestLimiter> limiter_;
  RequestLimiter::Queue queue_;  // declared last, because its destructor waits for the running calls
};

}  // namespace

std::unique_ptr<ObjectStore> make_s3_client(ClientSettings settings, Clock& clock, Random& random,
                                            Logger log) {
  return std::make_unique<Client>(std::move(settings), clock, random, std::move(log));
}

}  // namespace queen::s3
