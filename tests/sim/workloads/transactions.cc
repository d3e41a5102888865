#include "sim/workloads/transactions.h"

#include <algorithm>
#include <charconv>

#include "query/state/kv_reads.h"
#include "query/state/timer_reads.h"
#include "sim/workloads/traffic.h"

namespace queen::sim {
namespace {

constexpr std::string_view kMarkers = "tx-done", kCounters = "tx-count", kEmptyNamespace = "tx-ghost";
constexpr std::string_view kGroup = "workers";
constexpr std::int64_t kTransactionPollUs = 300 * kMsUs;
constexpr int kTransactionTriesMax = 3;
constexpr std::uint32_t kListedRowsMax = 100'000;

// An operation added to make a transaction fail.
enum class InjectedFailure : std::uint8_t { none, failed_check, duplicate_push };
// An `unknown` transaction may still commit.
enum class CommitState : std::uint8_t { unknown, committed, aborted };

struct ClaimPrefix {
  ObservedClaim claim;
  std::int64_t to = 0;  // last offset to process
  bool ends() const { return to == claim.last; }
};
struct TransactionSpec {
  std::string id;
  std::vector<ClaimPrefix> parts;
  Batches pushes;                                           // one output per input message
  std::string timer_queue, timer_partition, timer_message;  // empty: none
  std::int64_t timer_delay_us = 0;
  InjectedFailure failure = InjectedFailure::none;
  CommitState state = CommitState::unknown;
};

class TransactionsWorkload final : public Workload {
 public:
  TransactionsWorkload(Harness& harness, TransactionsPlan plan)
      : harness_(harness), plan_(std::move(plan)), tasks_(harness.clients.lane) {}

  std::string_view name() const override { return "transactions"; }
  void start() override;
  bool ended() const override { return tasks_.ended(); }
  void drain() override;
  void check() override;

 private:
  using CallResult = sim::CallResult<machine::TransactionOutcome>;

  Task<void> run();
  Task<void> produce(Client& client);
  Task<void> work(Client& client, bool drains);
  Task<void> process(Client& client, std::vector<ObservedClaim> claims, bool drains);
  Task<void> commit(Client& client, TransactionSpec& txn);
  TransactionSpec& generate_transaction(Client& client, std::vector<ObservedClaim>& claims, bool drains);
  void draw_timer(Client& client, TransactionSpec& txn);
  void inject_failure(Client& client, TransactionSpec& txn);
  machine::TransactionCommand command_for(Client& client, const TransactionSpec& txn);
  std::vector<machine::AckCommand> acks_of(Client& client, const TransactionSpec& txn);
  machine::KvCommand kv_of(const TransactionSpec& txn) const;
  void record_response(Client& client, TransactionSpec& txn, const std::optional<CallResult>& result,
                       bool maybe_committed);
  void record_commit(TransactionSpec& txn, const CallResult& result);
  std::size_t pending() const;
  void check_transaction(const TransactionSpec& txn, const std::set<std::string, std::less<>>& markers);
  void check_counters();
  void check_sources();
  std::map<std::string, std::string> rows(std::string_view ns) const;
  bool in_log(const PartitionName& where, std::string_view id) const;

  Harness& harness_;
  TransactionsPlan plan_;
  Tasks tasks_;
  std::vector<std::unique_ptr<Client>> clients_;
  std::deque<TransactionSpec> transactions_;
  std::vector<std::pair<PartitionName, std::string>> stored_;        // acknowledged; used as duplicates
  std::map<PartitionName, std::set<std::string, std::less<>>> ids_;  // ids found in the logs
  std::uint64_t sequence_ = 0;
};

void TransactionsWorkload::start() {
  clients_.push_back(harness_.new_client());
  tasks_.start(run());
}

Task<void> TransactionsWorkload::run() {
  Client& admin = *clients_.front();
  std::vector<SinkQueuePlan> queues = plan_.sinks;
  queues.push_back({plan_.source, plan_.source_partitions, false});
  for (const auto& queue : queues) {
    machine::ConfigureCommand body;
    body.queue = queue.name;
    body.queue_uuid = admin.uuid();
    body.integers = {{"encryptionEnabled", queue.encrypted}};
    co_await configure(admin, body);
    harness_.messages.set_rules(queue.name, {0, true, queue.encrypted});
  }
  clients_.push_back(harness_.new_client());
  tasks_.start(produce(*clients_.back()));
  for (std::int64_t i = 0; i < plan_.workers; ++i) {
    clients_.push_back(harness_.new_client());
    tasks_.start(work(*clients_.back(), false));
  }
}

Task<void> TransactionsWorkload::produce(Client& client) {
  Rng& rng = client.rng();
  for (std::int64_t i = 0; i < plan_.pushes && !harness_.quiet; ++i) {
    const PartitionName where{
        plan_.source, fmt::format("w{}", rng.below(static_cast<std::uint64_t>(plan_.source_partitions)))};
    std::vector<std::string> ids;
    for (std::int64_t count = rng.pick({1, 1, 3}); count > 0; --count)
      ids.push_back(fmt::format("{}/{}/{}", where.queue, where.partition, ++sequence_));
    Batches batches;
    batches.emplace_back(where, std::move(ids));
    co_await tracked_push(harness_, client, std::move(batches));
    co_await client.sleep(rng.between(0, plan_.pause_us_max));
  }
}

// Runs until the quiet phase or, with `drains`, until no messages or timers remain.
Task<void> TransactionsWorkload::work(Client& client, bool drains) {
  Drain drain(harness_.scheduler);
  const auto should_continue = [&] {
    if (harness_.trace.failed()) return false;
    return drains ? !drain.ended() || pending() > 0 : !harness_.quiet;
  };
  while (should_continue()) {
    drain.on_request();
    machine::PopCommand body = pop_command(client, plan_.source, std::string(kGroup));
    body.batch = static_cast<std::uint32_t>(drains ? 20 : client.rng().pick({1, 3, 6}));
    body.partitions_max = static_cast<std::uint32_t>(client.rng().pick({1, 2, 5}));
    auto claims = co_await tracked_pop(harness_, client, std::move(body), !drains && client.rng().chance(40));
    if (claims) drain.on_response(claims->empty());
    if (claims && !claims->empty()) {
      co_await process(client, std::move(*claims), drains);
    } else {
      co_await client.sleep(client.rng().between(10 * kMsUs, kTransactionPollUs));
    }
  }
}

Task<void> TransactionsWorkload::process(Client& client, std::vector<ObservedClaim> claims, bool drains) {
  while (!claims.empty()) {
    if (!drains && client.rng().chance(8)) co_return;  // abandon the lease
    TransactionSpec& txn = generate_transaction(client, claims, drains);
    co_await commit(client, txn);
    if (txn.state != CommitState::committed) co_return;  // the rest is redelivered
    if (!drains) co_await client.sleep(client.rng().between(0, plan_.pause_us_max));
  }
}

// Generates a transaction and removes its messages from `claims`.
TransactionSpec& TransactionsWorkload::generate_transaction(Client& client,
                                                            std::vector<ObservedClaim>& claims, bool drains) {
  Rng& rng = client.rng();
  TransactionSpec& txn = transactions_.emplace_back();
  txn.id = fmt::format("x{}", ++sequence_);
  std::map<PartitionName, std::vector<std::string>> pushes;
  for (std::size_t count = rng.pick<std::size_t>({1, 1, 3}); count > 0 && !claims.empty(); --count) {
    ObservedClaim& claim = claims.back();
    const std::int64_t to = drains || rng.chance(60) ? claim.last : rng.between(claim.first, claim.last);
    txn.parts.push_back({claim, to});
    for (std::int64_t offset = claim.first; offset <= to; ++offset) {
      const auto& sink = plan_.sinks[rng.below(plan_.sinks.size())];
      const PartitionName where{sink.name,
                                fmt::format("s{}", rng.below(static_cast<std::uint64_t>(sink.partitions)))};
      pushes[where].push_back(fmt::format("{}:{}:{}", txn.id, claim.where.partition, offset));
    }
    claim.first = to + 1;
    if (claim.first > claim.last) claims.pop_back();
  }
  txn.pushes.assign(pushes.begin(), pushes.end());
  if (rng.chance(30)) draw_timer(client, txn);
  if (!drains && rng.chance(12)) inject_failure(client, txn);
  return txn;
}

void TransactionsWorkload::draw_timer(Client& client, TransactionSpec& txn) {
  Rng& rng = client.rng();
  const auto& sink = plan_.sinks[rng.below(plan_.sinks.size())];
  txn.timer_queue = sink.name;
  txn.timer_partition = fmt::format("s{}", rng.below(static_cast<std::uint64_t>(sink.partitions)));
  txn.timer_message = txn.id + "-timer";
  txn.timer_delay_us = rng.pick<std::int64_t>({0, 100 * kMsUs, kSecondUs});
}

void TransactionsWorkload::inject_failure(Client& client, TransactionSpec& txn) {
  txn.failure = stored_.empty() || client.rng().chance(50) ? InjectedFailure::failed_check
                                                           : InjectedFailure::duplicate_push;
  if (txn.failure == InjectedFailure::failed_check) return;
  const auto& [where, id] = stored_[client.rng().below(stored_.size())];
  for (auto& [other, ids] : txn.pushes)
    if (other == where) return ids.push_back(id);
  txn.pushes.push_back({where, {id}});
}

std::vector<machine::AckCommand> TransactionsWorkload::acks_of(Client& client, const TransactionSpec& txn) {
  machine::AckCommand ack;
  ack.group = kGroup;
  for (const ClaimPrefix& part : txn.parts)
    ack.items.push_back(ack_item(harness_, client, part.claim, part.to, machine::AckStatus::completed));
  return {std::move(ack)};
}

machine::KvCommand TransactionsWorkload::kv_of(const TransactionSpec& txn) const {
  machine::KvCommand kv;
  machine::KvOp& marker = kv.ops.emplace_back();
  marker.kind = machine::KvKind::put_if_absent;
  marker.ns = kMarkers;
  marker.key = txn.id;
  marker.value = "true";
  marker.required = true;
  std::map<std::string, std::size_t> counts;
  for (const auto& [where, ids] : txn.pushes) counts[where.queue] += ids.size();
  for (const auto& [queue, count] : counts) {
    machine::KvOp& counter = kv.ops.emplace_back();
    counter.kind = machine::KvKind::incr;
    counter.ns = kCounters;
    counter.key = queue;
    counter.delta = std::to_string(count);
  }
  if (txn.failure == InjectedFailure::failed_check) {
    machine::KvOp& check = kv.ops.emplace_back();
    check.kind = machine::KvKind::check;
    check.ns = kEmptyNamespace;
    check.key = "none";
    check.expect = 1;
    check.required = true;
  }
  return kv;
}

machine::TransactionCommand TransactionsWorkload::command_for(Client& client, const TransactionSpec& txn) {
  machine::TransactionCommand body;
  body.acks = acks_of(client, txn);
  body.push = push_command(harness_, client, txn.pushes);
  body.kv = kv_of(txn);
  if (txn.timer_message.empty()) return body;
  const bool encrypted = harness_.messages.rules(txn.timer_queue).encrypted;
  machine::TimerOp& op = body.timers.ops.emplace_back();
  op.queue = txn.timer_queue;
  op.key = txn.id;
  op.transaction_id = txn.timer_message;
  op.delay_us = txn.timer_delay_us;
  op.partition = txn.timer_partition;
  op.payload = maybe_encrypt(client, payload_of(txn.timer_message), encrypted ? harness_.cipher : nullptr);
  op.encrypted = encrypted;
  op.message_id = client.uuid();
  return body;
}

// Retries after a lost response. The marker key, message ids and lease prevent a second commit.
Task<void> TransactionsWorkload::commit(Client& client, TransactionSpec& txn) {
  for (const auto& [where, ids] : txn.pushes)
    for (const auto& id : ids) harness_.messages.sending(where, id);
  if (!txn.timer_message.empty())
    harness_.messages.sending({txn.timer_queue, txn.timer_partition}, txn.timer_message);
  for (const ClaimPrefix& part : txn.parts) harness_.cursors.acking(part.claim, part.to, part.ends());
  bool maybe_committed = false;
  for (int tries = 0; tries < kTransactionTriesMax; ++tries) {
    machine::TransactionCommand body = command_for(client, txn);
    ++harness_.calls;
    const auto result = co_await submit<machine::TransactionOutcome>(client, std::move(body), kCallTimeoutUs);
    record_response(client, txn, result, maybe_committed);
    maybe_committed = maybe_committed || !result;
    if (txn.state != CommitState::unknown || (result && result->ok())) co_return;
    if (txn.failure != InjectedFailure::none || client.rng().chance(30)) co_return;
    co_await client.sleep(client.rng().between(0, kSecondUs));
  }
}

void TransactionsWorkload::record_response(Client& client, TransactionSpec& txn,
                                           const std::optional<CallResult>& result, bool maybe_committed) {
  if (!result) return;
  ++harness_.responses;
  const std::string reason = result->ok() ? result->outcome.reason : std::string(name_of(result->code));
  client.trace().note("client", "{} transaction {}: {}", client.endpoint(), txn.id,
                      reason.empty() ? "done" : reason);
  if (reason.empty()) {
    record_commit(txn, *result);
  } else if (!maybe_committed) {
    // The error is transient (a full disk, for example), so the caller may retry.
    if (!result->ok() && txn.failure == InjectedFailure::none) return;
    txn.state = CommitState::aborted;
    for (const ClaimPrefix& part : txn.parts) harness_.cursors.not_acked(part.claim, part.to, part.ends());
  } else if (reason == "kv_precondition" || reason == "duplicate") {
    txn.state = CommitState::committed;  // an earlier attempt committed
  }
}

void TransactionsWorkload::record_commit(TransactionSpec& txn, const CallResult& result) {
  txn.state = CommitState::committed;
  if (txn.failure != InjectedFailure::none)
    harness_.trace.violate("invalid transactions abort", "transaction {}", txn.id);
  for (std::size_t b = 0; b < txn.pushes.size(); ++b) {
    const auto& [where, ids] = txn.pushes[b];
    for (std::size_t i = 0; i < ids.size(); ++i) {
      harness_.messages.stored(where, ids[i], result.outcome.push.batches.at(b).items.at(i).offset,
                               result.before_us, result.after_us);
      stored_.emplace_back(where, ids[i]);
    }
  }
  for (const ClaimPrefix& part : txn.parts)
    harness_.cursors.acked(part.claim, part.to, result.before_us, result.after_us);
}

void TransactionsWorkload::drain() {
  clients_.push_back(harness_.new_client());
  tasks_.start(work(*clients_.back(), true));
}

std::size_t TransactionsWorkload::pending() const {
  if (!harness_.node.up()) return 1;
  const query::TimerReads reads(harness_.node.broker().queries().state());
  std::size_t count = 0;
  for (const auto& sink : plan_.sinks) count += reads.count(kDefaultTenant, sink.name, {});
  return count;
}

std::map<std::string, std::string> TransactionsWorkload::rows(std::string_view ns) const {
  query::KvListQuery query;
  query.ns = ns;
  query.limit = kListedRowsMax;
  const query::KvReads reads(harness_.node.broker().queries().state());
  std::map<std::string, std::string> out;
  for (auto& one : reads.list(std::string(kDefaultTenant), query, 0).rows)
    out.emplace(std::move(one.key), std::move(one.row.value));
  return out;
}

bool TransactionsWorkload::in_log(const PartitionName& where, std::string_view id) const {
  const auto at = ids_.find(where);
  return at != ids_.end() && at->second.contains(id);
}

void TransactionsWorkload::check() {
  ids_.clear();
  for (const auto& [where, log] : harness_.messages.logs())
    for (const auto& record : log.records) ids_[where].insert(record.transaction_id);
  std::set<std::string, std::less<>> markers;
  for (const auto& [key, value] : rows(kMarkers)) markers.insert(key);
  for (const TransactionSpec& txn : transactions_) check_transaction(txn, markers);
  check_counters();
  check_sources();
}

void TransactionsWorkload::check_transaction(const TransactionSpec& txn,
                                             const std::set<std::string, std::less<>>& markers) {
  const bool done = markers.contains(txn.id);
  if (txn.state == CommitState::committed && !done)
    return harness_.trace.violate("acknowledged writes are durable", "transaction {}", txn.id);
  if ((txn.state == CommitState::aborted || txn.failure != InjectedFailure::none) && done)
    return harness_.trace.violate("rejected operations have no effect", "transaction {}", txn.id);
  const auto check_message = [&](const PartitionName& where, const std::string& id) {
    if (in_log(where, id) != done)
      harness_.trace.violate(
          "transactions are atomic", "transaction {}: its key is {}, its message {} in {}/{} is {}", txn.id,
          done ? "present" : "absent", id, where.queue, where.partition, done ? "absent" : "present");
  };
  for (const auto& [where, ids] : txn.pushes)
    for (const auto& id : ids)
      if (id.starts_with(txn.id + ":")) check_message(where, id);
  if (!txn.timer_message.empty()) check_message({txn.timer_queue, txn.timer_partition}, txn.timer_message);
}

// Each counter must equal the number of messages pushed to its queue.
void TransactionsWorkload::check_counters() {
  const auto counters = rows(kCounters);
  for (const auto& sink : plan_.sinks) {
    std::size_t count = 0;
    for (const auto& [where, ids] : ids_)
      if (where.queue == sink.name)
        count += static_cast<std::size_t>(std::count_if(
            ids.begin(), ids.end(), [](const auto& id) { return id.find(':') != std::string::npos; }));
    const auto counter = counters.find(sink.name);
    const std::string value = counter == counters.end() ? "0" : counter->second;
    if (value != std::to_string(count))
      harness_.trace.violate("transactions are atomic", "{} counted {}, its messages are {}", sink.name,
                             value, count);
  }
}

// Each source message must have produced exactly one output message.
void TransactionsWorkload::check_sources() {
  std::map<std::string, int> outputs;  // by "partition:offset"
  for (const auto& sink : plan_.sinks)
    for (const auto& [where, ids] : ids_)
      if (where.queue == sink.name)
        for (const auto& id : ids)
          if (const auto colon = id.find(':'); colon != std::string::npos) ++outputs[id.substr(colon + 1)];
  for (const auto& [where, log] : harness_.messages.logs()) {
    if (where.queue != plan_.source) continue;
    for (const auto& record : log.records) {
      const int times = outputs[fmt::format("{}:{}", where.partition, record.offset)];
      if (times != 1)
        harness_.trace.violate("messages are processed exactly once", "{}/{} offset {}: {} times",
                               where.queue, where.partition, record.offset, times);
    }
  }
}

}  // namespace

TransactionsPlan draw_transactions(Rng& rng, bool small, bool encrypted) {
  TransactionsPlan out;
  const std::int64_t sinks = small ? rng.pick({1, 2}) : rng.between(1, 3);
  for (std::int64_t i = 0; i < sinks; ++i)
    out.sinks.push_back({fmt::format("made{}", i), small ? rng.pick({1, 2}) : rng.pick({1, 4, 10}),
                         encrypted && rng.chance(60)});
  out.source_partitions = small ? rng.pick({1, 2}) : rng.pick({1, 3, 8});
  out.workers = small ? rng.pick({1, 2}) : rng.between(1, 4);
  out.pushes = small ? rng.pick({2, 5, 8}) : rng.pick({10, 40});
  out.pause_us_max = rng.pick({kMsUs, 50 * kMsUs, 400 * kMsUs});
  return out;
}

std::unique_ptr<Workload> make_transactions(Harness& harness, TransactionsPlan plan) {
  return std::make_unique<TransactionsWorkload>(harness, std::move(plan));
}

}  // namespace queen::sim
