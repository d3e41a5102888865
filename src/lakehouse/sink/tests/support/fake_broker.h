// A broker for the sink in virtual time: one log per queue, and a KV with versions, expiry and preconditions.
#pragma once

#include <algorithm>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "base/async/executor.h"
#include "mirror/tests/support/fake_log.h"
#include "sink_runtime/io/broker_port.h"

namespace queen::sink::test {

struct KvRow {
  std::string value;
  std::uint64_t version = 0;
  std::optional<std::int64_t> expires_at;  // wall clock, µs
  std::int64_t updated_at = 0;
};

// Each call executes and completes on the executor after the configured latency.
class FakeBroker final : public BrokerPort {
 public:
  explicit FakeBroker(Executor& executor) : executor_(executor) {}

  std::map<std::string, FakeLog> queues;
  std::map<std::string, KvRow> rows;  // expired ones stay until written
  int fail_reads = 0, fail_kv = 0, fail_lists = 0;
  int reject_kv = 0;          // calls to fail with a non-retriable status
  int drop_kv_responses = 0;  // calls to apply, but report as failed
  std::int64_t latency_us = 0, kv_latency_us = 0;
  std::int64_t log_time_lag_us = 0;  // how far the time that a KV write returns is behind the wall clock
  std::optional<std::int64_t> pinned_safe;
  bool has_history = false;
  bool reports_changes = false;  // of push() and force_put() alone, to one sink
  std::int64_t held_us = 0;
  std::uint64_t compacted = 0;
  std::uint64_t peak_read_bytes = 0;  // the largest byte limit of a read
  std::uint64_t payload_bytes_read = 0;
  std::uint64_t read_calls = 0, changed_calls = 0, kv_calls = 0, kv_writes = 0;

  // Timestamps follow the clock and are strictly increasing.
  std::int64_t push(const std::string& queue, const std::string& partition, const std::string& payload) {
    FakeLog& log = at(queue);
    last_ = log.now = std::max(last_, log.now);
    const std::int64_t ts = log.push(partition, payload);
    last_ = std::max(last_, ts);
    report(changes_.queues, queue);
    return ts;
  }
  FakeLog& at(const std::string& queue) {
    FakeLog& log = queues[queue];
    log.now = std::max(log.now, executor_.clock().wall_us());
    return log;
  }
  std::optional<KvRow> live(const std::string& key) const {
    const auto found = rows.find(key);
    if (found == rows.end() || expired(found->second)) return std::nullopt;
    return found->second;
  }
  void force_put(const std::string& key, const std::string& value) {
    rows[key] = KvRow{.value = value, .version = ++version_, .expires_at = std::nullopt};
    report(changes_.keys, key);
  }

  TakeChanges follow_changes(const std::function<void()>& on_change) override {
    if (!reports_changes) return nullptr;
    on_change_ = on_change;
    return [this] {
      changes_.through_us = executor_.clock().wall_us();
      return std::exchange(changes_, {});
    };
  }

  void read(std::string queue, ReadRequest request, CallDone<ReadResponse> done) override {
    ++read_calls;
    peak_read_bytes = std::max(peak_read_bytes, request.bytes_max);
    auto respond = [this, queue, request = std::move(request), done = std::move(done)]() mutable {
      if (take(fail_reads)) return done(down());
      auto out = queues.contains(queue) ? at(queue).read(request) : FakeLog().read(request);
      if (out)
        for (const RecordView& record : Records(out->appends)) payload_bytes_read += record.payload.size();
      done(std::move(out));
    };
    executor_.post_after(latency_us, std::move(respond));
  }

  void fetch(std::string queue, std::vector<FetchRequest> requests, CallDone<FetchResponse> done) override {
    auto respond = [this, queue, requests = std::move(requests), done = std::move(done)]() mutable {
      if (take(fail_reads)) return done(down());
      FetchResponse out;
      for (const FetchRequest& request : requests) {
        if (queues.contains(queue)) {
          out.entries.push_back(at(queue).fetch(request));
        } else {
          out.entries.emplace_back().outcome = Fetched::no_such_queue;
        }
      }
      done(std::move(out));
    };
    executor_.post_after(latency_us, std::move(respond));
  }

  void changed(std::string queue, ChangedRequest request, CallDone<ChangedPage> done) override {
    ++changed_calls;
    auto respond = [this, queue, request, done = std::move(done)]() mutable {
      if (take(fail_reads)) return done(down());
      ChangedPage page;
      page.outcome = Discovered::no_such_queue;
      page.safe_time = executor_.clock().wall_us();
      if (queues.contains(queue)) page = at(queue).changed(request);
      if (pinned_safe) page.safe_time = *pinned_safe;
      done(std::move(page));
    };
    executor_.post_after(latency_us, std::move(respond));
  }

  void kv(std::vector<machine::KvOp> ops, CallDone<machine::KvOutcome> done) override {
    ++kv_calls;
    auto respond = [this, ops = std::move(ops), done = std::move(done)]() mutable {
      if (take(fail_kv)) return done(down());
      if (take(reject_kv))
        return done(std::unexpected(CallError{CallFailure::refused, "bad_request: injected failure"}));
      const bool lost = take(drop_kv_responses);
      machine::KvOutcome outcome = apply(ops);
      if (lost) return done(std::unexpected(CallError{CallFailure::no_response, "the response was lost"}));
      done(std::move(outcome));
    };
    executor_.post_after(kv_latency_us, std::move(respond));
  }

  std::optional<machine::KvFound> applied_row(const std::string& key) const override {
    return live(key).transform([&key](const KvRow& row) { return found_of(key, row); });
  }
  bool reads_beyond_retention(const std::string&) const override { return has_history; }
  std::int64_t hold_us(const std::string&, const std::string&) const override { return held_us; }
  std::uint64_t compacted_records(const std::string&) const override { return compacted; }
  void list_queues(CallDone<std::vector<std::string>> done) override {
    auto respond = [this, done = std::move(done)]() mutable {
      if (take(fail_lists)) return done(down());
      std::vector<std::string> names;
      for (const auto& [name, log] : queues) names.push_back(name);
      done(std::move(names));
    };
    executor_.post_after(latency_us, std::move(respond));
  }

 private:
  void report(std::set<std::string>& names, const std::string& name) {
    if (!on_change_) return;
    names.insert(name);
    on_change_();
  }
  static bool take(int& left) { return left > 0 && left-- > 0; }
  static std::unexpected<CallError> down() {
    return std::unexpected(CallError{CallFailure::unavailable, "retry: injected failure"});
  }
  bool expired(const KvRow& row) const {
    return row.expires_at && *row.expires_at <= executor_.clock().wall_us();
  }
  static machine::KvFound found_of(const std::string& key, const KvRow& row) {
    machine::KvFound out;
    out.key = key;
    out.value = row.value;
    out.version = row.version;
    out.expires_at = row.expires_at;
    return out;
  }

  machine::KvOutcome apply(const std::vector<machine::KvOp>& ops) {
    const auto before = rows;
    machine::KvOutcome out;
    for (std::size_t i = 0; i < ops.size(); ++i) {
      machine::KvOpOutcome one = apply_one(ops[i]);
      const bool write = ops[i].kind >= machine::KvKind::put;
      if (write && !one.applied && ops[i].required) {
        rows = before;
        machine::KvOutcome lost;
        lost.failed_index = static_cast<std::uint32_t>(i);
        lost.failed_reason = one.reason;
        lost.failed_row = one.row;
        return lost;
      }
      if (write && one.applied) ++kv_writes;
      out.ops.push_back(std::move(one));
    }
    return out;
  }

  machine::KvOpOutcome apply_one(const machine::KvOp& op) {
    machine::KvOpOutcome out;
    if (op.kind == machine::KvKind::get_prefix) return prefix(op);
    if (op.kind == machine::KvKind::get_many) {
      for (const std::string& key : op.keys) {
        if (const auto row = live(key)) {
          out.rows.push_back(found_of(key, *row));
        } else {
          out.missing.push_back(key);
        }
      }
      return out;
    }
    const auto row = live(op.key);
    if (row) out.row = found_of(op.key, *row);
    if (row) out.row->updated_at = row->updated_at;
    if (op.kind == machine::KvKind::get) return out;
    const std::uint64_t at_version = row ? row->version : 0;
    if (op.kind == machine::KvKind::put_if_absent && row) {
      out.reason = "exists";
      return out;
    }
    if (op.expect && *op.expect != at_version) {
      out.reason = row ? "version" : "absent";
      return out;
    }
    out.applied = op.kind != machine::KvKind::del || row.has_value();
    if (op.kind == machine::KvKind::del) {
      rows.erase(op.key);
      return out;
    }
    KvRow made{.value = op.value, .version = ++version_, .expires_at = std::nullopt};
    if (op.kind == machine::KvKind::incr)
      made.value = std::to_string((row ? std::stoll(row->value) : 0) + std::stoll(op.delta));
    if (op.ttl_seconds) made.expires_at = executor_.clock().wall_us() + *op.ttl_seconds * 1'000'000;
    made.updated_at = executor_.clock().wall_us() - log_time_lag_us;
    rows[op.key] = made;
    out.row = found_of(op.key, made);
    out.row->updated_at = made.updated_at;
    return out;
  }

  machine::KvOpOutcome prefix(const machine::KvOp& op) const {
    machine::KvOpOutcome out;
    for (auto at = rows.upper_bound(std::max(op.prefix, op.after)); at != rows.end(); ++at) {
      if (!at->first.starts_with(op.prefix)) break;
      if (expired(at->second)) continue;
      if (out.rows.size() == op.limit) {
        out.truncated = true;
        out.next_after = out.rows.back().key;
        break;
      }
      out.rows.push_back(found_of(at->first, at->second));
    }
    return out;
  }

  Executor& executor_;
  BrokerChanges changes_;
  std::function<void()> on_change_;
  std::int64_t last_ = 0;
  std::uint64_t version_ = 100;
};

}  // namespace queen::sink::test
