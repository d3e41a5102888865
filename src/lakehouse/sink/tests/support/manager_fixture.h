// Runs SinkManagers against a shared fake broker and bucket in virtual time. Records bucket requests and log
// lines, and simulates a crash by disconnecting a node.
#pragma once

#include <simdjson.h>

#include <algorithm>
#include <functional>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "s3/paging.h"
#include "sink/sink.h"
#include "sink/tests/support/task_fixture.h"

namespace queen::sink::test {

// A recorded bucket request.
struct StoreRequest {
  enum class Kind : std::uint8_t { put, get, head, list } kind = Kind::put;
  std::string key;  // the prefix, for a listing
  int max_keys = 0;
};

// Faults in a node's connection to the broker and the bucket.
struct Link {
  bool dead = false;
  bool final = false;                      // makes a dead node's errors non-retriable, so that its tasks exit
  std::string_view stalled_listings = {};  // a listing does not advance if its prefix contains this
  int fail_first_reads = 0;
  Duty duty = Duty::run;
  int ports = 0;                                                                    // that exist
  enum class Bucket : std::uint8_t { up, down, rejects_puts } bucket = Bucket::up;  // for this node only
  std::optional<std::uint64_t> volume_bytes = {};  // makes the store a directory
};

// Records requests and forwards them to the shared bucket.
class LinkedStore final : public s3::ObjectStore {
 public:
  LinkedStore(TestEnv& env, const Link& link, std::vector<StoreRequest>& requests,
              std::function<void(const s3::Attempt&)> on_attempt = nullptr)
      : env_(env), link_(link), requests_(requests), on_attempt_(std::move(on_attempt)) {}
  void put(std::string key, std::shared_ptr<const Bytes> body, s3::PutOptions options,
           Done<s3::PutDone> done) override {
    requests_.push_back({StoreRequest::Kind::put, key});
    if (!inject_failure(done) && !fail_attempt("put", key, done))
      env_.store.put(std::move(key), std::move(body), std::move(options), std::move(done));
  }
  void get(std::string key, std::uint64_t bytes_max, Done<std::optional<Bytes>> done) override {
    requests_.push_back({StoreRequest::Kind::get, key});
    if (!inject_failure(done) && !fail_attempt("get", key, done))
      env_.store.get(std::move(key), bytes_max, std::move(done));
  }
  void get_range(std::string key, s3::ByteRange range, Done<std::optional<Bytes>> done) override {
    requests_.push_back({StoreRequest::Kind::get, key});
    if (!inject_failure(done) && !fail_attempt("get", key, done))
      env_.store.get_range(std::move(key), range, std::move(done));
  }
  void head(std::string key, Done<std::optional<std::uint64_t>> done) override {
    requests_.push_back({StoreRequest::Kind::head, key});
    if (!inject_failure(done) && !fail_attempt("head", key, done))
      env_.store.head(std::move(key), std::move(done));
  }
  void list(std::string prefix, std::string start_after, int max_keys, Done<s3::Listing> done) override {
    requests_.push_back({StoreRequest::Kind::list, prefix, max_keys});
    if (!link_.stalled_listings.empty() && prefix.find(link_.stalled_listings) != std::string::npos) {
      const auto page = s3::follow_pages(prefix, [](const std::string&) {
        return s3::Page{.listing = {.keys = {}, .truncated = true}, .continuation_token = "same"};
      });
      return env_.executor.post([done = std::move(done), error = page.error()]() mutable {
        done(s3::Outcome<s3::Listing>{std::nullopt, error});
      });
    }
    if (!inject_failure(done))
      env_.store.list(std::move(prefix), std::move(start_after), max_keys, std::move(done));
  }
  void remove(std::string key, Done<s3::RemoveDone> done) override {
    if (!inject_failure(done) && !fail_attempt("delete", key, done))
      env_.store.remove(std::move(key), std::move(done));
  }
  std::optional<std::uint64_t> volume_bytes() override { return link_.volume_bytes; }
  void cancel() override { env_.store.cancel(); }
  void cancel_keys(const std::vector<std::string>& prefixes) override { env_.store.cancel_keys(prefixes); }

 private:
  template <class T>
  bool inject_failure(Done<T>& done) {
    if (!link_.dead) return false;
    s3::S3Error error;
    error.retriable = !link_.final;
    env_.executor.post_after(link_.final ? 0 : kSecond, [done = std::move(done), error]() mutable {
      done(s3::Outcome<T>{std::nullopt, error});
    });
    return true;
  }
  // Applies Link::bucket, and reports the attempt as the S3 client does.
  template <class T>
  bool fail_attempt(std::string_view op, const std::string& key, Done<T>& done) {
    const bool down = link_.bucket == Link::Bucket::down;
    const bool fails = down || (link_.bucket == Link::Bucket::rejects_puts && op == "put");
    s3::S3Error error;
    error.status = down ? 0 : 500;
    if (on_attempt_) on_attempt_({op, fails ? error.status : 200, key, fails ? &error : nullptr});
    if (fails)
      env_.executor.post(
          [done = std::move(done), error]() mutable { done(s3::Outcome<T>{std::nullopt, error}); });
    return fails;
  }
  TestEnv& env_;
  const Link& link_;
  std::vector<StoreRequest>& requests_;
  std::function<void(const s3::Attempt&)> on_attempt_;
};

class LinkedPort final : public BrokerPort {
 public:
  LinkedPort(TestEnv& env, Link& link) : env_(env), link_(link) { ++link_.ports; }
  ~LinkedPort() override { --link_.ports; }
  void read(std::string queue, ReadRequest request, CallDone<ReadResponse> done) override {
    if (!inject_failure(done)) env_.broker.read(std::move(queue), std::move(request), std::move(done));
  }
  void fetch(std::string queue, std::vector<FetchRequest> requests, CallDone<FetchResponse> done) override {
    if (!inject_failure(done)) env_.broker.fetch(std::move(queue), std::move(requests), std::move(done));
  }
  void changed(std::string queue, ChangedRequest request, CallDone<ChangedPage> done) override {
    if (!inject_failure(done)) env_.broker.changed(std::move(queue), std::move(request), std::move(done));
  }
  void kv(std::vector<machine::KvOp> ops, CallDone<machine::KvOutcome> done) override {
    if (!inject_failure(done)) env_.broker.kv(std::move(ops), std::move(done));
  }
  void list_queues(CallDone<std::vector<std::string>> done) override {
    if (!inject_failure(done)) env_.broker.list_queues(std::move(done));
  }
  std::optional<machine::KvFound> applied_row(const std::string& key) const override {
    return env_.broker.applied_row(key);
  }
  TakeChanges follow_changes(const std::function<void()>& on_change) override {
    return env_.broker.follow_changes(on_change);
  }

 private:
  template <class T>
  bool inject_failure(CallDone<T>& done) {
    if (!link_.dead && link_.fail_first_reads == 0) return false;
    if (link_.fail_first_reads > 0) --link_.fail_first_reads;
    const CallFailure failure = link_.final ? CallFailure::key_missing : CallFailure::no_response;
    env_.executor.post_after(link_.dead && !link_.final ? kSecond : 1000,
                             [done = std::move(done), failure]() mutable {
                               done(std::unexpected(CallError{failure, "the node is disconnected"}));
                             });
    return true;
  }
  TestEnv& env_;
  Link& link_;
};

// Records each line as `event key=value …`.
class TextLog final : public LogSink {
 public:
  bool enabled(LogLevel level, std::string_view /*target*/) const override { return level >= LogLevel::info; }
  void write(LogLevel /*level*/, std::string_view /*target*/, std::string_view event,
             std::span<const LogField> fields) override {
    std::string line(event);
    for (const LogField& field : fields) line += " " + field.key + "=" + field.text;
    lines.push_back(std::move(line));
  }
  std::size_t count(std::string_view event) const {
    return static_cast<std::size_t>(std::count_if(
        lines.begin(), lines.end(), [&](const std::string& line) { return line.starts_with(event); }));
  }
  std::vector<std::string> lines;
};

// A node with a SinkManager. TestEnv keeps the manager alive, because its timers may fire after the node is
// destroyed.
class ManagerNode {
  struct Parts {
    Parts(TestEnv& env, Link first) : link(first), random(++env.nodes_made) {}
    std::vector<StoreRequest> requests;
    TextLog log;
    Link link;
    SeededRandom random;
    std::unique_ptr<SinkManager> manager;
    bool drained = false;
  };

 public:
  ManagerNode(TestEnv& env, UnitSettings unit, const std::string& instance, NodeSettings node = quick_node(),
              Link link = Link())
      : env_(env), parts_(std::make_shared<Parts>(env, link)) {
    env.kept.push_back(parts_);
    unit.secret_key = "hush-hush";
    SinkSettings settings{.environment = unit, .node = std::move(node)};
    settings.node.instance = instance;
    SinkParts parts;
    parts.broker = [&env, kept = parts_.get()](const std::string& /*tenant*/) {
      return std::make_unique<LinkedPort>(env, kept->link);
    };
    parts.duty = [kept = parts_.get()](const std::string&) { return kept->link.duty; };
    parts.store = [&env, kept = parts_.get()](const s3::ClientSettings& client) {
      return std::make_unique<LinkedStore>(env, kept->link, kept->requests, client.on_attempt);
    };
    parts_->manager =
        make_sink(settings, std::move(parts), env.executor, parts_->random, Logger(log, "x"), "0.1.0");
    parts_->manager->start();
  }
  ~ManagerNode() {
    env_.broker.fail_kv = 0;
    parts_->link.final = parts_->link.dead;
    EXPECT_TRUE(drain(20 * kSecond)) << "its tasks do not end";  // within the grace period
  }
  // Simulates SIGTERM. Returns whether the drain finished in time.
  bool drain(std::int64_t us = 60 * kSecond) {
    if (!drain_requested_) parts_->manager->drain([parts = parts_.get()] { parts->drained = true; });
    drain_requested_ = true;
    return env_.run_until([this] { return parts_->drained; }, us);
  }
  // Simulates SIGKILL, as observed by other nodes.
  void die() { parts_->link.dead = true; }
  void set_bucket(Link::Bucket bucket) { parts_->link.bucket = bucket; }
  void set_duty(Duty duty) {
    parts_->link.duty = duty;
    parts_->manager->review_duties();
  }
  Link& link() { return parts_->link; }
  SinkManager& manager() { return *parts_->manager; }
  std::string status() const { return parts_->manager->status_json(); }
  int held() const { return number("held"); }
  int number(const char* of_assignment) const {
    simdjson::dom::parser parser;
    simdjson::dom::element json;
    std::int64_t found = -1;
    if (parser.parse(status()).get(json) || json["sinks"].at(0)["placement"][of_assignment].get(found))
      return -1;
    return static_cast<int>(found);
  }

 private:
  TestEnv& env_;
  std::shared_ptr<Parts> parts_;
  bool drain_requested_ = false;

 public:
  std::vector<StoreRequest>& requests = parts_->requests;
  TextLog& log = parts_->log;
};

// Maps each leased queue to the instance that holds it.
inline std::map<std::string, std::string> owners(const TestEnv& env, const std::vector<std::string>& queues) {
  std::map<std::string, std::string> out;
  for (const std::string& queue : queues) {
    const auto row = env.broker.live(lease_key("default", queue));
    if (row) out[queue] = parse_lease_row(row->value)->instance;
  }
  return out;
}
// How many queues `instance` holds.
inline int held_by(const TestEnv& env, const std::vector<std::string>& queues, const std::string& instance) {
  int held = 0;
  for (const auto& [queue, owner] : owners(env, queues)) held += owner == instance;
  return held;
}

}  // namespace queen::sink::test
