#include "support/memory_object_store.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <deque>
#include <mutex>
#include <utility>

#include "s3/digests.h"
#include "support/paged_listing.h"

namespace queen::s3 {
namespace {

constexpr std::uint64_t kSimulatedPartBytes = 16 << 20;

S3Error cancelled() {
  S3Error error;
  error.failure = Failure::cancelled;
  error.message = "the request was cancelled locally";
  return error;
}

S3Error put_rejected(int status) {
  S3Error error;
  error.failure = Failure::status;
  error.status = status;
  error.retriable = status == 408 || status == 429 || status >= 500;
  error.s3_code = status == 403 ? "AccessDenied" : status == 503 ? "SlowDown" : "";
  error.throttled = status == 429 || status == 503;
  error.message = fmt::format("put: status {}{}{}", status, error.s3_code.empty() ? "" : " ", error.s3_code);
  return error;
}

struct InjectedFailure {
  S3Error error;
  MemoryObjectStore::Effect effect;
};

}  // namespace

struct MemoryObjectStore::State {
  // An operation in flight.
  struct Pending {
    Pending(Kind of_kind, std::string of_subject) : kind(of_kind), subject(std::move(of_subject)) {}
    virtual ~Pending() = default;
    virtual void apply(State& state) = 0;  // called with the mutex held
    virtual void deliver(std::optional<S3Error> error) = 0;
    const Kind kind;
    const std::string subject;      // the key, or the prefix of a listing
    bool finished = false;          // completed or cancelled
    UniqueFunction<void()> before;  // called without the mutex, just before apply()
  };
  template <class T>
  struct PendingFor;

  explicit State(Executor& on) : executor(on) {}
  static void begin(const std::shared_ptr<State>& state, const std::shared_ptr<Pending>& pending);
  static void due(const std::shared_ptr<State>& state, const std::shared_ptr<Pending>& pending);
  static void post_cancelled(State& state, const std::shared_ptr<Pending>& pending);
  std::optional<InjectedFailure> failure_of(Kind kind);
  bool hides_read();
  PutDone store(const std::string& key, const Bytes& body);
  Listing find(const std::string& prefix, const std::string& start_after, int max_keys);
  bool short_pages = false;

  Executor& executor;
  mutable std::mutex mutex;  // guards the members below and every Pending
  std::map<std::string, Bytes, std::less<>> objects;
  std::vector<PutRecord> puts;
  std::array<std::uint64_t, 5> calls{};
  std::vector<std::shared_ptr<Pending>> in_flight;
  std::deque<std::shared_ptr<Pending>> held;
  std::array<std::deque<InjectedFailure>, 5> failures;
  std::optional<int> put_error_status;
  std::int64_t delay_us = 0;
  std::uint64_t threshold_bytes = 64 << 20;
  int puts_to_drop = 0;
  int reads_to_hide = 0;
  bool open = true;
  bool hanging = false;
  bool cancelled_puts_land = false;
};

template <class T>
struct MemoryObjectStore::State::PendingFor final : Pending {
  using Effect = UniqueFunction<Outcome<T>(State&)>;
  PendingFor(Kind of_kind, std::string of_subject, Effect with_effect, Done<T> then)
      : Pending(of_kind, std::move(of_subject)), effect(std::move(with_effect)), done(std::move(then)) {}
  void apply(State& state) override { outcome = effect(state); }
  void deliver(std::optional<S3Error> error) override {
    done(error ? Outcome<T>{std::nullopt, std::move(error)} : std::move(outcome));
  }
  Effect effect;
  Done<T> done;
  Outcome<T> outcome;
};

void MemoryObjectStore::State::post_cancelled(State& state, const std::shared_ptr<Pending>& pending) {
  pending->finished = true;
  state.executor.post([pending] { pending->deliver(cancelled()); });
}

void MemoryObjectStore::State::begin(const std::shared_ptr<State>& state,
                                     const std::shared_ptr<Pending>& pending) {
  const std::lock_guard lock(state->mutex);
  ++state->calls[static_cast<std::size_t>(pending->kind)];
  if (!state->open) return post_cancelled(*state, pending);
  state->in_flight.push_back(pending);
  auto work = [state, pending] { due(state, pending); };
  if (state->delay_us == 0) return state->executor.post(std::move(work));
  state->executor.post_after(state->delay_us, std::move(work));
}

void MemoryObjectStore::State::due(const std::shared_ptr<State>& state,
                                   const std::shared_ptr<Pending>& pending) {
  std::unique_lock lock(state->mutex);
  if (state->hanging) return state->held.push_back(pending);
  if (pending->finished) {
    if (pending->kind == Kind::put && state->cancelled_puts_land) pending->apply(*state);
    return;
  }
  std::erase(state->in_flight, pending);
  pending->finished = true;
  std::optional<InjectedFailure> failing = state->failure_of(pending->kind);
  if (!failing && pending->before) {
    lock.unlock();
    pending->before();
    lock.lock();
  }
  if (!failing || failing->effect == Effect::happened) pending->apply(*state);
  lock.unlock();
  pending->deliver(failing ? std::optional(std::move(failing->error)) : std::nullopt);
}

std::optional<InjectedFailure> MemoryObjectStore::State::failure_of(Kind kind) {
  auto& waiting = failures[static_cast<std::size_t>(kind)];
  if (!waiting.empty()) {
    InjectedFailure next = std::move(waiting.front());
    waiting.pop_front();
    return next;
  }
  if (kind == Kind::put && put_error_status)
    return InjectedFailure{put_rejected(*put_error_status), Effect::none};
  return std::nullopt;
}

bool MemoryObjectStore::State::hides_read() {
  if (reads_to_hide == 0) return false;
  --reads_to_hide;
  return true;
}

PutDone MemoryObjectStore::State::store(const std::string& key, const Bytes& body) {
  const bool dropped = puts_to_drop > 0;
  if (dropped) --puts_to_drop;
  puts.push_back({key, sha256_hex(body), body.size(), dropped});
  if (!dropped) objects[key] = body;
  return {};
}

Listing MemoryObjectStore::State::find(const std::string& prefix, const std::string& start_after,
                                       int max_keys) {
  if (hides_read()) return {};
  const auto limit = static_cast<std::size_t>(std::clamp(max_keys, 1, 1000));
  std::size_t pages = 0;
  Listing listing =
      list_in_pages(objects, prefix, start_after, limit, [&] { return short_pages ? pages++ % 2 : limit; });
  for (const std::string& key : listing.keys)
    listing.details.push_back({objects.at(key).size(), std::nullopt});
  return listing;
}

MemoryObjectStore::MemoryObjectStore(Executor& executor) : state_(std::make_shared<State>(executor)) {}

MemoryObjectStore::~MemoryObjectStore() {
  MemoryObjectStore::cancel();
}

void MemoryObjectStore::put(std::string key, std::shared_ptr<const Bytes> body, PutOptions options,
                            Done<PutDone> done) {
  std::uint64_t gaps = 0;
  {
    const std::lock_guard lock(state_->mutex);
    if (body->size() > state_->threshold_bytes) gaps = (body->size() - 1) / kSimulatedPartBytes;
  }
  auto pending = std::make_shared<State::PendingFor<PutDone>>(
      Kind::put, key,
      [key, body, if_absent = options.if_absent](State& state) -> Outcome<PutDone> {
        if (if_absent && state.objects.contains(key)) return {std::nullopt, put_rejected(412)};
        return {state.store(key, *body), std::nullopt};
      },
      std::move(done));
  if (options.between_parts) {
    pending->before = [hook = std::move(options.between_parts), gaps] {
      for (std::uint64_t i = 0; i < gaps; ++i) hook();
    };
  }
  State::begin(state_, pending);
}

void MemoryObjectStore::get(std::string key, std::uint64_t bytes_max, Done<std::optional<Bytes>> done) {
  using Got = Outcome<std::optional<Bytes>>;
  const auto effect = [key, bytes_max](State& state) -> Got {
    const auto at = state.objects.find(key);
    if (state.hides_read() || at == state.objects.end()) return {std::optional<Bytes>(), std::nullopt};
    if (at->second.size() <= bytes_max) return {at->second, std::nullopt};
    S3Error error;
    error.failure = Failure::body;
    error.status = 200;
    error.retriable = false;
    error.message = fmt::format("get of {}: the object exceeds the size limit", key);
    return {std::nullopt, std::move(error)};
  };
  State::begin(state_, std::make_shared<State::PendingFor<std::optional<Bytes>>>(Kind::get, key, effect,
                                                                                 std::move(done)));
}

void MemoryObjectStore::get_range(std::string key, ByteRange range, Done<std::optional<Bytes>> done) {
  const auto effect = [key, range](State& state) -> Outcome<std::optional<Bytes>> {
    const auto at = state.objects.find(key);
    if (state.hides_read() || at == state.objects.end()) return {std::optional<Bytes>(), std::nullopt};
    if (range.position + range.bytes <= at->second.size())
      return {at->second.substr(range.position, range.bytes), std::nullopt};
    S3Error error;
    error.failure = Failure::body;
    error.retriable = false;
    error.message = fmt::format("get of {}: the object is truncated", key);
    return {std::nullopt, std::move(error)};
  };
  State::begin(state_, std::make_shared<State::PendingFor<std::optional<Bytes>>>(Kind::get, key, effect,
                                                                                 std::move(done)));
}

void MemoryObjectStore::head(std::string key, Done<std::optional<std::uint64_t>> done) {
  using Size = std::optional<std::uint64_t>;
  const auto effect = [key](State& state) -> Outcome<Size> {
    const auto at = state.objects.find(key);
    if (state.hides_read() || at == state.objects.end()) return {Size(), std::nullopt};
    return {Size(at->second.size()), std::nullopt};
  };
  State::begin(state_, std::make_shared<State::PendingFor<Size>>(Kind::head, key, effect, std::move(done)));
}

void MemoryObjectStore::remove(std::string key, Done<RemoveDone> done) {
  const auto effect = [key](State& state) -> Outcome<RemoveDone> {
    state.objects.erase(key);
    return {RemoveDone(), std::nullopt};
  };
  State::begin(state_,
               std::make_shared<State::PendingFor<RemoveDone>>(Kind::remove, key, effect, std::move(done)));
}

void MemoryObjectStore::list(std::string prefix, std::string start_after, int max_keys, Done<Listing> done) {
  const auto effect = [prefix, start_after = std::move(start_after), max_keys](State& state) {
    return Outcome<Listing>{state.find(prefix, start_after, max_keys), std::nullopt};
  };
  State::begin(state_,
               std::make_shared<State::PendingFor<Listing>>(Kind::list, prefix, effect, std::move(done)));
}

void MemoryObjectStore::cancel() {
  const std::lock_guard lock(state_->mutex);
  state_->open = false;
  for (const auto& pending : state_->in_flight) State::post_cancelled(*state_, pending);
  state_->in_flight.clear();
}

void MemoryObjectStore::cancel_keys(const std::vector<std::string>& prefixes) {
  const std::lock_guard lock(state_->mutex);
  std::erase_if(state_->in_flight, [&](const std::shared_ptr<State::Pending>& pending) {
    const bool matches = std::any_of(prefixes.begin(), prefixes.end(), [&](const std::string& prefix) {
      return pending->subject.starts_with(prefix);
    });
    if (matches) State::post_cancelled(*state_, pending);
    return matches;
  });
}

void MemoryObjectStore::resume() {
  const std::lock_guard lock(state_->mutex);
  state_->open = true;
}

void MemoryObjectStore::fail_next(Kind kind, int count, const S3Error& error, Effect effect) {
  const std::lock_guard lock(state_->mutex);
  auto& waiting = state_->failures[static_cast<std::size_t>(kind)];
  for (int i = 0; i < count; ++i) waiting.push_back({error, effect});
}

void MemoryObjectStore::reject_puts(std::optional<int> status) {
  const std::lock_guard lock(state_->mutex);
  state_->put_error_status = status;
}

void MemoryObjectStore::delay(std::int64_t us) {
  const std::lock_guard lock(state_->mutex);
  state_->delay_us = us;
}

void MemoryObjectStore::hang() {
  const std::lock_guard lock(state_->mutex);
  state_->hanging = true;
}

void MemoryObjectStore::release() {
  const std::lock_guard lock(state_->mutex);
  state_->hanging = false;
  for (auto& pending : std::exchange(state_->held, {}))
    state_->executor.post([state = state_, pending = std::move(pending)] { State::due(state, pending); });
}

void MemoryObjectStore::drop_next_puts(int count) {
  const std::lock_guard lock(state_->mutex);
  state_->puts_to_drop = count;
}

void MemoryObjectStore::hide_next_reads(int count) {
  const std::lock_guard lock(state_->mutex);
  state_->reads_to_hide = count;
}

void MemoryObjectStore::cancelled_puts_land(bool land) {
  const std::lock_guard lock(state_->mutex);
  state_->cancelled_puts_land = land;
}

void MemoryObjectStore::shorten_pages() {
  const std::lock_guard lock(state_->mutex);
  state_->short_pages = true;
}

void MemoryObjectStore::multipart_threshold(std::uint64_t bytes) {
  const std::lock_guard lock(state_->mutex);
  state_->threshold_bytes = bytes;
}

std::map<std::string, Bytes> MemoryObjectStore::objects() const {
  const std::lock_guard lock(state_->mutex);
  return {state_->objects.begin(), state_->objects.end()};
}

std::optional<Bytes> MemoryObjectStore::object(std::string_view key) const {
  const std::lock_guard lock(state_->mutex);
  const auto at = state_->objects.find(key);
  return at == state_->objects.end() ? std::nullopt : std::optional(at->second);
}

std::vector<MemoryObjectStore::PutRecord> MemoryObjectStore::puts() const {
  const std::lock_guard lock(state_->mutex);
  return state_->puts;
}

std::uint64_t MemoryObjectStore::calls(Kind kind) const {
  const std::lock_guard lock(state_->mutex);
  return state_->calls[static_cast<std::size_t>(kind)];
}

std::size_t MemoryObjectStore::in_flight() const {
  const std::lock_guard lock(state_->mutex);
  return state_->in_flight.size();
}

void MemoryObjectStore::insert(std::string key, Bytes bytes) {
  const std::lock_guard lock(state_->mutex);
  state_->objects[std::move(key)] = std::move(bytes);
}

void MemoryObjectStore::erase(std::string_view key) {
  const std::lock_guard lock(state_->mutex);
  if (const auto at = state_->objects.find(key); at != state_->objects.end()) state_->objects.erase(at);
}

}  // namespace queen::s3
