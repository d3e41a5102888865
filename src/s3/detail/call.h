// An ObjectStore call in progress: a sequence of requests, each with retries. Runs on the engine's thread.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <utility>

#include "s3/detail/errors.h"
#include "s3/detail/http_engine.h"
#include "s3/detail/request.h"
#include "s3/object_store.h"

namespace queen::s3 {

class Call;

// State shared by the calls of one client. The client owns it, and it outlives the calls.
struct CallContext {
  const ClientSettings& settings;
  RequestBuilder builder;
  Clock& clock;
  Random& random;
  Logger log;
  HttpEngine* engine = nullptr;
  std::set<std::shared_ptr<Call>> calls;  // in progress
};

// The result of a request: a valid response, or the error of the last attempt.
struct Reply {
  HttpResponse response;
  std::optional<S3Error> error;
};

class Call : public std::enable_shared_from_this<Call> {
 public:
  // `subject` is the key, or the prefix of a listing.
  Call(CallContext& context, std::string subject) : context_(context), subject_(std::move(subject)) {}
  virtual ~Call() = default;
  Call(const Call&) = delete;
  Call& operator=(const Call&) = delete;

  void begin();
  // Fails the call with `cancelled`. No further request is sent.
  void cancel();
  const std::string& subject() const { return subject_; }
  // Fails a call that has not started with `cancelled`.
  void reject() { deliver_error(cancelled_error()); }

 protected:
  // Returns the error that a response represents, or nullopt on success.
  using ResponseCheck = UniqueFunction<std::optional<S3Error>(const RequestInfo&, const HttpResponse&)>;
  using Next = UniqueFunction<void(Reply)>;

  virtual void start() = 0;
  virtual void deliver_error(S3Error error) = 0;

  // Sends `request`, making up to `attempts_max` attempts while `check` returns retriable errors, then calls
  // `next`. Only one request may be outstanding.
  void send(S3Request request, int attempts_max, ResponseCheck check, Next next);
  // Runs `work` after the wait that follows failed attempt `attempt`.
  void wait_then(int attempt, HttpEngine::Work work);
  // Unregisters the call. Must precede delivery of the result.
  void end();

  // Accepts a 2xx response within the size limit.
  static std::optional<S3Error> check_status(const RequestInfo& info, const HttpResponse& response);

  CallContext& context_;

 private:
  void attempt();
  void on_response(HttpResponse response);

  const std::string subject_;
  S3Request request_;
  ResponseCheck check_;
  Next next_;
  int attempts_max_ = 0;
  int attempts_ = 0;
  std::int64_t attempt_wall_us_ = 0;
  std::uint64_t active_ = 0;  // transfer or timer, 0 = none
};

// A call whose result is a T.
template <class T>
class CallFor : public Call {
 public:
  CallFor(CallContext& context, std::string subject, ObjectStore::Done<T> done)
      : Call(context, std::move(subject)), done_(std::move(done)) {}

 protected:
  void succeed(T value) {
    end();
    done_(Outcome<T>{std::move(value), std::nullopt});
  }
  void fail(S3Error error) {
    end();
    deliver_error(std::move(error));
  }
  void deliver_error(S3Error error) override { done_(Outcome<T>{std::nullopt, std::move(error)}); }

 private:
  ObjectStore::Done<T> done_;
};

std::shared_ptr<Call> make_put_call(CallContext& context, std::string key, std::shared_ptr<const Bytes> body,
                                    PutOptions options, ObjectStore::Done<PutDone> done);
std::shared_ptr<Call> make_get_call(CallContext& context, std::string key, std::uint64_t bytes_max,
                                    ObjectStore::Done<std::optional<Bytes>> done);
std::shared_ptr<Call> make_head_call(CallContext& context, std::string key,
                                     ObjectStore::Done<std::optional<std::uint64_t>> done);

struct ListRequest {
  std::string prefix;
  std::string start_after;
  int max_keys = 1000;
};
std::shared_ptr<Call> make_list_call(CallContext& context, ListRequest request,
                                     ObjectStore::Done<Listing> done);

// Returns Content-Length, or nullopt if it is missing or invalid.
std::optional<std::uint64_t> content_length(const HttpResponse& response);

}  // namespace queen::s3
