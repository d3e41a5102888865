#include "sim/workloads/kv.h"

#include <algorithm>

#include "query/state/kv_reads.h"
#include "sim/models/kv_model.h"
#include "sim/workloads/traffic.h"

namespace queen::sim {
namespace {

using machine::KvOp;
using Kind = machine::KvKind;

constexpr std::string_view kNamespace = "keys";
constexpr std::uint32_t kRowsMax = 1000;
constexpr int kLastReadsMax = 200;

class KvWorkload final : public Workload {
 public:
  KvWorkload(Harness& harness, KvPlan plan)
      : harness_(harness),
        plan_(plan),
        tasks_(harness.clients.lane),
        time_(harness.node, harness.scheduler),
        model_(harness.trace, time_) {}

  std::string_view name() const override { return "kv"; }
  void start() override;
  bool ended() const override { return tasks_.ended(); }
  void drain() override;
  void check() override;

 private:
  Task<void> run_client(Client& client);
  Task<void> read_last(Client& client);
  // Returns false on a timeout or error.
  Task<bool> call(Client& client, std::vector<KvOp> ops);
  std::vector<KvOp> draw_call(Client& client);
  KvOp draw_op(Client& client, const std::string& key);
  KvOp read_all() const;
  void record_response(const std::vector<KvOp>& ops, const machine::KvOutcome& outcome);
  void trace_call(Client& client, const std::vector<KvOp>& ops, const machine::KvOutcome& outcome);
  void draw_expiry(Rng& rng, KvOp& op);

  Harness& harness_;
  KvPlan plan_;
  Tasks tasks_;
  LogTime time_;
  KvModel model_;
  std::vector<std::unique_ptr<Client>> clients_;
  std::map<std::string, std::uint64_t> versions_;  // last version observed per key
  std::uint64_t values_ = 0;
};

std::string name_of(std::int64_t i) {
  return fmt::format("k/{}", i);
}

void KvWorkload::start() {
  for (std::int64_t i = 0; i < plan_.clients; ++i) {
    clients_.push_back(harness_.new_client());
    tasks_.start(run_client(*clients_.back()));
  }
}

void KvWorkload::draw_expiry(Rng& rng, KvOp& op) {
  if (plan_.expiry && rng.chance(40)) op.ttl_seconds = rng.pick({1, 1, 2, 4, 1000});
}

KvOp KvWorkload::draw_op(Client& client, const std::string& key) {
  Rng& rng = client.rng();
  KvOp op;
  op.ns = kNamespace;
  op.key = key;
  op.kind = rng.pick({Kind::get, Kind::get, Kind::put, Kind::put, Kind::put, Kind::put_if_absent, Kind::del,
                      Kind::incr, Kind::incr, Kind::check});
  const bool writes = op.kind == Kind::put || op.kind == Kind::put_if_absent;
  if (writes)
    op.value = rng.chance(80) ? std::to_string(1000 * ++values_) : fmt::format(R"("text {}")", ++values_);
  if (op.kind == Kind::incr) op.delta = std::to_string(rng.between(-3, 9));
  if (writes || op.kind == Kind::incr) draw_expiry(rng, op);
  const bool conditional = op.kind == Kind::put || op.kind == Kind::del;
  if (op.kind == Kind::check || (conditional && rng.chance(50)))
    op.expect = rng.chance(25) ? 0 : versions_[key];
  op.required = op.kind != Kind::get && rng.chance(25);
  return op;
}

KvOp KvWorkload::read_all() const {
  KvOp op;
  op.kind = Kind::get_many;
  op.ns = kNamespace;
  for (std::int64_t i = 0; i < plan_.keys; ++i) op.keys.push_back(name_of(i));
  return op;
}

std::vector<KvOp> KvWorkload::draw_call(Client& client) {
  Rng& rng = client.rng();
  std::map<std::string, KvOp> ops;
  for (std::int64_t count = rng.pick({0, 1, 1, 1, 2, 3}); count > 0; --count) {
    const std::string key =
        name_of(static_cast<std::int64_t>(rng.below(static_cast<std::uint64_t>(plan_.keys))));
    ops.try_emplace(key, draw_op(client, key));
  }
  std::vector<KvOp> call;
  for (auto& [key, op] : ops) call.push_back(std::move(op));
  if (call.empty() || rng.chance(15)) call.insert(call.begin(), read_all());
  return call;
}

Task<void> KvWorkload::run_client(Client& client) {
  for (std::int64_t i = 0; i < plan_.calls && !harness_.quiet && !harness_.trace.failed(); ++i) {
    std::vector<KvOp> ops = draw_call(client);
    co_await call(client, std::move(ops));
    co_await client.sleep(client.rng().between(0, plan_.pause_us_max));
  }
}

Task<bool> KvWorkload::call(Client& client, std::vector<KvOp> ops) {
  machine::KvCommand body;
  body.ops = ops;
  time_.note(0);
  const std::int64_t called = harness_.scheduler.now_us(), timestamp = time_.timestamp_us();
  ++harness_.calls;
  const auto result = co_await submit<machine::KvOutcome>(client, std::move(body), kCallTimeoutUs);
  time_.note(result ? result->after_us : 0);
  if (!result) {
    client.trace().note("client", "{} keys: no response", client.endpoint());
    model_.unknown(ops, called, timestamp);
    co_return false;
  }
  ++harness_.responses;
  if (!result->ok()) co_return false;
  trace_call(client, ops, result->outcome);
  model_.completed(ops, result->outcome, called, harness_.scheduler.now_us());
  record_response(ops, result->outcome);
  co_return true;
}

void KvWorkload::trace_call(Client& client, const std::vector<KvOp>& ops, const machine::KvOutcome& outcome) {
  if (!client.trace().keeps()) return;
  static constexpr std::string_view kNames[] = {"get",         "getMany", "getPrefix", "put",
                                                "putIfAbsent", "delete",  "incr",      "check"};
  if (outcome.failed_index)
    client.trace().note("client", "{} keys: {} lost, {}", client.endpoint(),
                        ops.at(*outcome.failed_index).key, outcome.failed_reason);
  for (std::size_t i = 0; i < outcome.ops.size(); ++i) {
    const auto& row = outcome.ops[i].row;
    client.trace().note("client", "{} {} {}: {} {}, version {}, updated {}, expires {}", client.endpoint(),
                        kNames[static_cast<std::size_t>(ops[i].kind)], ops[i].key,
                        outcome.ops[i].applied ? "applied" : outcome.ops[i].reason, row ? row->value : "-",
                        row ? row->version : 0, row ? row->updated_at : 0,
                        row ? row->expires_at.value_or(0) : 0);
  }
}

// Remembers the observed versions for later conditional operations.
void KvWorkload::record_response(const std::vector<KvOp>& ops, const machine::KvOutcome& outcome) {
  for (std::size_t i = 0; i < outcome.ops.size(); ++i) {
    if (outcome.ops[i].row) versions_[ops[i].key] = outcome.ops[i].row->version;
    for (const auto& row : outcome.ops[i].rows) versions_[row.key] = row.version;
  }
}

void KvWorkload::drain() {
  clients_.push_back(harness_.new_client());
  tasks_.start(read_last(*clients_.back()));
}

// Reads all keys once no timed-out request can still be in flight.
Task<void> KvWorkload::read_last(Client& client) {
  co_await client.sleep(kLateUs + kSecondUs);
  for (int tries = 0; tries < kLastReadsMax; ++tries) {
    std::vector<KvOp> ops{read_all()};
    const bool completed = co_await call(client, std::move(ops));
    if (completed) co_return;
    co_await client.sleep(100 * kMsUs);
  }
  harness_.trace.violate("progress", "keys cannot be read");
}

void KvWorkload::check() {
  query::KvListQuery query;
  query.ns = kNamespace;
  query.limit = kRowsMax;
  query.include_expired = true;
  const query::KvReads reads(harness_.node.broker().queries().state());
  std::map<std::string, machine::KvFound> rows;
  for (const auto& one : reads.list(std::string(kDefaultTenant), query, 0).rows)
    rows[one.key] = {one.key, one.row.value, one.row.version, one.row.expires_at, one.row.updated};
  model_.check(rows, harness_.node.safe_time_us());
}

}  // namespace

KvPlan draw_kv(Rng& rng, bool small, bool /*encrypted*/) {
  KvPlan out;
  out.clients = rng.pick({2, 3, 4});
  out.keys = rng.pick({1, 2, 4});
  out.calls = small ? rng.pick({3, 6, 10}) : rng.pick({10, 30, 60});
  out.pause_us_max = rng.pick({kMsUs, 50 * kMsUs, 400 * kMsUs, 2 * kSecondUs});
  return out;
}

std::unique_ptr<Workload> make_kv(Harness& harness, KvPlan plan) {
  return std::make_unique<KvWorkload>(harness, plan);
}

}  // namespace queen::sim
