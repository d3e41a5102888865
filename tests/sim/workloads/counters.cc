// Each increment adds 1 to the total and to a key of its own, which tells how often it took effect.
#include "sim/workloads/counters.h"

#include "query/state/kv_reads.h"
#include "sim/workloads/traffic.h"

namespace queen::sim {
namespace {

constexpr std::string_view kCountersNamespace = "counters", kTotalKey = "total";

std::int64_t stored_count(SimNode& node, std::string_view key) {
  const query::KvListQuery query{
      .ns = std::string(kCountersNamespace), .prefix = std::string(key), .after = "", .limit = 1};
  const auto page =
      query::KvReads(node.broker().queries().state()).list(std::string(kDefaultTenant), query, 0);
  return page.rows.empty() ? 0 : std::stoll(page.rows.front().row.value);
}

machine::KvOp counter_op(machine::KvKind kind, std::string_view key) {
  machine::KvOp op;
  op.kind = kind;
  op.ns = kCountersNamespace;
  op.key = key;
  if (kind == machine::KvKind::incr) op.delta = "1";
  return op;
}

std::int64_t count_in(const machine::KvOpOutcome& outcome) {
  return outcome.row ? std::stoll(outcome.row->value) : 0;
}

class CountersWorkload final : public Workload {
 public:
  CountersWorkload(Harness& harness, CountersPlan plan)
      : harness_(harness), plan_(plan), tasks_(harness.clients.lane) {}

  std::string_view name() const override { return "counters"; }
  void start() override;
  bool ended() const override { return tasks_.ended(); }
  void check() override;

 private:
  enum class Fate : std::uint8_t { unknown, counted, rejected };

  Task<void> run_client(Client& client);
  Task<void> increment(Client& client);
  Task<void> get(Client& client);
  Task<void> read_after_barrier(Client& client);
  // Checks a total that a call returned. `at_least` is what was known when the call began.
  void observe(std::int64_t total, std::int64_t at_least, std::string_view call);

  Harness& harness_;
  CountersPlan plan_;
  Tasks tasks_;
  std::vector<std::unique_ptr<Client>> clients_;
  std::map<std::string, Fate> increments_;  // by key
  std::int64_t known_ = 0;                  // the highest total in any response
};

void CountersWorkload::start() {
  for (std::int64_t i = 0; i < plan_.clients; ++i) {
    clients_.push_back(harness_.new_client());
    tasks_.start(run_client(*clients_.back()));
  }
}

Task<void> CountersWorkload::run_client(Client& client) {
  for (std::int64_t i = 0; i < plan_.calls && !harness_.quiet && !harness_.trace.failed(); ++i) {
    ++harness_.calls;
    const bool writes = client.rng().chance(plan_.increment_pct), gets = client.rng().chance(50);
    // Calls overlap, so that one that waits for a leader does not keep the client from the other nodes.
    tasks_.start(writes ? increment(client) : gets ? get(client) : read_after_barrier(client));
    co_await client.sleep(client.rng().between(0, plan_.pause_us_max));
  }
}

void CountersWorkload::observe(std::int64_t total, std::int64_t at_least, std::string_view call) {
  ++harness_.responses;
  harness_.trace.note("client", "{}: {}", call, total);
  if (total < at_least)
    harness_.trace.violate("counters are linearizable", "{} returned {}, not at least {}", call, total,
                           at_least);
  known_ = std::max(known_, total);
}

Task<void> CountersWorkload::increment(Client& client) {
  const std::string key = fmt::format("{}.", increments_.size());
  Fate& fate = increments_[key];
  machine::KvCommand body;
  body.ops = {counter_op(machine::KvKind::incr, key), counter_op(machine::KvKind::incr, kTotalKey)};
  const std::int64_t before = known_;
  const auto result = co_await submit<machine::KvOutcome>(client, std::move(body), kCallTimeoutUs);
  if (!result) co_return;
  fate = result->ok() ? Fate::counted : Fate::rejected;
  if (fate == Fate::rejected) co_return;
  observe(count_in(result->outcome.ops.at(1)), before + 1, "increment " + key);
}

Task<void> CountersWorkload::get(Client& client) {
  machine::KvCommand body;
  body.ops = {counter_op(machine::KvKind::get, kTotalKey)};
  const std::int64_t before = known_;
  const auto result = co_await submit<machine::KvOutcome>(client, std::move(body), kCallTimeoutUs);
  if (result && result->ok()) observe(count_in(result->outcome.ops.at(0)), before, "a get");
}

Task<void> CountersWorkload::read_after_barrier(Client& client) {
  using Total = std::optional<std::int64_t>;
  Client::Start<Total> start = [](SimNode& node, UniqueFunction<void(Total)> done) {
    queen::start(node.broker().queries().barrier(),
                 [&node, done = std::move(done)](const RequestResult<void>& passed) mutable {
                   done(passed ? Total(stored_count(node, kTotalKey)) : std::nullopt);
                 });
  };
  const std::int64_t before = known_;
  const auto reply = co_await client.call<Total>(std::move(start), kCallTimeoutUs);
  if (reply && reply->value) observe(*reply->value, before, "a read after a barrier");
}

void CountersWorkload::check() {
  std::int64_t sum = 0;
  for (const auto& [key, fate] : increments_) {
    const std::int64_t count = stored_count(harness_.replica(), key);
    sum += count;
    if (count > 1) harness_.trace.violate("commands take effect once", "increment {} {} times", key, count);
    if (count == 0 && fate == Fate::counted)
      harness_.trace.violate("acknowledged writes are durable", "increment {}", key);
    if (count > 0 && fate == Fate::rejected)
      harness_.trace.violate("rejected operations have no effect", "increment {}", key);
  }
  const std::int64_t total = stored_count(harness_.replica(), kTotalKey);
  if (total != sum || total < known_)
    harness_.trace.violate("counters are linearizable",
                           "the total is {} after {} increments, and {} was read", total, sum, known_);
}

}  // namespace

std::unique_ptr<Workload> make_counters(Harness& harness, CountersPlan plan) {
  return std::make_unique<CountersWorkload>(harness, plan);
}

}  // namespace queen::sim
