#include "sim/workloads/streams.h"

#include <algorithm>
#include <charconv>

#include "query/state/streams_reads.h"
#include "sim/workloads/traffic.h"

namespace queen::sim {
namespace {

using machine::StreamsCycleCommand;
using machine::StreamsCycleOutcome;
using Rows = std::optional<std::vector<query::StreamsState>>;

constexpr const char* kName = "sums";
constexpr const char* kHash = "h1";
constexpr const char* kSum = "sum";    // messages processed in the partition
constexpr const char* kLast = "last";  // present if the last cycle processed an odd number

// How a cycle handles its claim.
enum class CycleMode : std::uint8_t {
  all,     // processes everything and releases the lease
  part,    // processes a prefix and keeps the lease
  reject,  // processes nothing and releases the lease
};

class StreamsWorkload final : public Workload {
 public:
  StreamsWorkload(Harness& harness, StreamsPlan plan)
      : harness_(harness), plan_(std::move(plan)), tasks_(harness.clients.lane) {}

  std::string_view name() const override { return "streams"; }
  void start() override;
  bool ended() const override { return tasks_.ended(); }
  void drain() override;
  void check() override;

 private:
  Task<void> run();
  Task<void> produce(Client& client);
  Task<void> work(Client& client, bool drains);
  // Retries until the registration succeeds.
  Task<void> register_query(Client& client);
  Task<void> register_conflicting_query(Client& client);
  Task<bool> cycle(Client& client, ObservedClaim claim, CycleMode mode);
  Task<std::optional<std::int64_t>> sum(Client& client, Pid pid);
  StreamsCycleCommand draw_cycle(Client& client, const ObservedClaim& claim, CycleMode mode,
                                 std::int64_t sum);
  void record_response(const ObservedClaim& claim, std::int64_t to,
                       const CallResult<StreamsCycleOutcome>& result);
  void check_partition(const std::string& partition);
  PartitionName in(const std::string& partition) const { return {plan_.source, partition}; }
  PartitionName out(const std::string& partition) const { return {plan_.sink, partition}; }
  std::string output_id(const std::string& partition, std::int64_t offset) const {
    return fmt::format("{}/{}/{}", plan_.sink, partition, offset);
  }

  Harness& harness_;
  StreamsPlan plan_;
  Tasks tasks_;
  std::vector<std::unique_ptr<Client>> clients_;
  std::optional<Uuid> query_;
  std::map<std::string, std::uint64_t> pids_;
  std::uint64_t sequence_ = 0;
};

void StreamsWorkload::start() {
  clients_.push_back(harness_.new_client());
  tasks_.start(run());
}

Task<void> StreamsWorkload::run() {
  Client& admin = *clients_.front();
  for (const auto& queue : {plan_.source, plan_.sink}) {
    machine::ConfigureCommand body;
    body.queue = queue;
    body.queue_uuid = admin.uuid();
    co_await configure(admin, body);
    harness_.messages.set_rules(queue, {0, true});
  }
  const auto add = [&]() -> Client& { return *clients_.emplace_back(harness_.new_client()); };
  tasks_.start(produce(add()));
  for (std::int64_t i = 0; i < plan_.workers; ++i) tasks_.start(work(add(), false));
}

Task<void> StreamsWorkload::produce(Client& client) {
  Rng& rng = client.rng();
  for (std::int64_t i = 0; i < plan_.pushes && !harness_.quiet; ++i) {
    const PartitionName where =
        in(fmt::format("p{}", rng.below(static_cast<std::uint64_t>(plan_.partitions))));
    std::vector<std::string> ids;
    for (std::int64_t count = rng.pick({1, 2, 5}); count > 0; --count)
      ids.push_back(fmt::format("{}/{}/{}", where.queue, where.partition, ++sequence_));
    Batches batches;
    batches.emplace_back(where, std::move(ids));
    co_await tracked_push(harness_, client, std::move(batches));
    co_await client.sleep(rng.between(0, plan_.pause_us_max));
  }
}

// Every registration of the name must return the same query id.
Task<void> StreamsWorkload::register_query(Client& client) {
  for (bool completed = false; !completed && !harness_.trace.failed();) {
    machine::StreamsRegisterCommand body;
    body.name = kName;
    body.source = plan_.source;
    body.sink = plan_.sink;
    body.config_hash = kHash;
    body.query_id = client.uuid();
    ++harness_.calls;
    const auto result =
        co_await submit<machine::StreamsRegisterOutcome>(client, std::move(body), kCallTimeoutUs);
    completed = result && result->ok();
    if (!completed) {
      co_await client.sleep(client.rng().between(kMsUs, 500 * kMsUs));
      continue;
    }
    ++harness_.responses;
    const auto& outcome = result->outcome;
    if (outcome.mismatch || outcome.denied || outcome.reset || (query_ && *query_ != outcome.query_id))
      harness_.trace.violate("query names are unique", "{} and {}", outcome.query_id.str(),
                             query_ ? query_->str() : "none");
    query_ = outcome.query_id;
  }
}

// Registering the name with a different configuration must report a mismatch.
Task<void> StreamsWorkload::register_conflicting_query(Client& client) {
  machine::StreamsRegisterCommand body;
  body.name = kName;
  body.source = plan_.source;
  body.config_hash = "h2";
  body.query_id = client.uuid();
  ++harness_.calls;
  const auto result =
      co_await submit<machine::StreamsRegisterOutcome>(client, std::move(body), kCallTimeoutUs);
  if (!result || !result->ok()) co_return;
  ++harness_.responses;
  if (!result->outcome.mismatch)
    harness_.trace.violate("query names are unique", "another configuration was accepted");
}

Task<void> StreamsWorkload::work(Client& client, bool drains) {
  Rng& rng = client.rng();
  co_await register_query(client);
  Drain drain(harness_.scheduler);
  const auto should_continue = [&] {
    if (harness_.trace.failed()) return false;
    return drains ? !drain.ended() : !harness_.quiet;
  };
  while (should_continue()) {
    drain.on_request();
    machine::PopCommand body = pop_command(client, plan_.source, plan_.group);
    body.batch = static_cast<std::uint32_t>(drains ? 1000 : rng.pick({1, 3, 10}));
    body.partitions_max = drains ? 10 : 1;
    const auto claims = co_await tracked_pop(harness_, client, std::move(body), !drains && rng.chance(40));
    const bool any = claims && !claims->empty();
    if (claims) drain.on_response(!any);
    for (std::size_t i = 0; any && i < claims->size(); ++i) {
      const ObservedClaim& claim = (*claims)[i];
      if (!drains && rng.chance(8)) continue;  // abandon the lease
      const CycleMode mode = drains || rng.chance(70) ? CycleMode::all
                             : rng.chance(60)         ? CycleMode::part
                                                      : CycleMode::reject;
      const bool kept = co_await cycle(client, claim, mode);
      if (kept && mode == CycleMode::part) co_await cycle(client, claim, CycleMode::all);
    }
    if (!drains && rng.chance(5)) co_await register_conflicting_query(client);
    co_await client.sleep(rng.between(0, any ? plan_.pause_us_max : 500 * kMsUs));
  }
}

// Reads the partition's count. Returns nullopt on a timeout.
Task<std::optional<std::int64_t>> StreamsWorkload::sum(Client& client, Pid pid) {
  Client::Start<Rows> start = [query = *query_, pid](SimNode& node, UniqueFunction<void(Rows)> done) {
    const query::StreamsReads reads(node.broker().queries().state());
    const auto rows =
        reads.state(std::string(kDefaultTenant), query, pid, {.keys = {kSum}, .key_prefix = {}});
    done(rows ? std::optional(*rows) : std::nullopt);
  };
  const auto reply = co_await client.call<Rows>(std::move(start), kCallTimeoutUs);
  if (!reply) co_return std::nullopt;
  if (!reply->value) {
    harness_.trace.violate("queries persist", "{} of partition {}", query_->str(), pid.value);
    co_return std::nullopt;
  }
  if (reply->value->empty()) co_return 0;
  const Bytes& text = reply->value->front().row.value;
  std::int64_t out = -1;
  std::from_chars(text.data(), text.data() + text.size(), out);
  co_return out;
}

StreamsCycleCommand StreamsWorkload::draw_cycle(Client& client, const ObservedClaim& claim, CycleMode mode,
                                                std::int64_t sum) {
  StreamsCycleCommand body;
  body.query_id = *query_;
  body.pid = Pid{claim.pid};
  body.group = plan_.group;
  StreamsCycleCommand::Ack ack;
  ack.lease_id = claim.lease_id;
  ack.completed = mode != CycleMode::reject;
  body.release_lease = mode != CycleMode::part;
  if (mode != CycleMode::reject) {
    // `sum` includes messages processed earlier under this lease.
    const std::int64_t end = mode == CycleMode::all ? claim.last + 1 : sum + (claim.last + 1 - sum + 1) / 2;
    ack.count = end - sum;
    std::vector<std::string> outputs;
    for (std::int64_t offset = sum; offset < end; ++offset)
      outputs.push_back(output_id(claim.where.partition, offset));
    for (const auto& id : outputs) harness_.messages.sending(out(claim.where.partition), id);
    if (!outputs.empty())
      body.push.batches.push_back(batch_of(client, out(claim.where.partition), outputs, nullptr));
    body.state.push_back({kSum, std::to_string(end)});
    body.state.push_back({kLast, ack.count % 2 == 1 ? std::optional<std::string>("1") : std::nullopt});
  }
  body.ack = ack;
  return body;
}

// Returns true if the cycle is known to have committed.
Task<bool> StreamsWorkload::cycle(Client& client, ObservedClaim claim, CycleMode mode) {
  const Pid pid{claim.pid};
  pids_[claim.where.partition] = claim.pid;
  const auto before = co_await sum(client, pid);
  // A count outside the claim means that another cycle has advanced the partition.
  if (!before || *before < claim.first || *before > claim.last) co_return false;
  co_await client.sleep(client.rng().between(0, plan_.pause_us_max));
  StreamsCycleCommand body = draw_cycle(client, claim, mode, *before);
  const std::int64_t to = mode == CycleMode::reject ? *before - 1 : *before + body.ack->count - 1;
  const bool ends = mode != CycleMode::part || to == claim.last;
  harness_.cursors.acking(claim, to, ends);
  ++harness_.calls;
  const auto result = co_await submit<StreamsCycleOutcome>(client, std::move(body), kCallTimeoutUs);
  if (!result) co_return false;
  ++harness_.responses;
  const bool accepted = result->ok() && result->outcome.found && result->outcome.reason.empty();
  client.trace().note("client", "{} cycle of {}/{} to {}: {}", client.endpoint(), claim.where.queue,
                      claim.where.partition, to,
                      accepted ? "accepted" : std::string(name_of(result->code)) + result->outcome.reason);
  if (result->ok() && !result->outcome.found)
    harness_.trace.violate("queries persist", "{}/{}", claim.where.queue, claim.where.partition);
  if (accepted && mode != CycleMode::reject) record_response(claim, to, *result);
  if (!accepted) harness_.cursors.not_acked(claim, to, ends);
  co_return accepted;
}

void StreamsWorkload::record_response(const ObservedClaim& claim, std::int64_t to,
                                      const CallResult<StreamsCycleOutcome>& result) {
  harness_.cursors.acked(claim, to, result.before_us, result.after_us);
  for (const auto& batch : result.outcome.push.batches) {
    const std::int64_t first = to + 1 - static_cast<std::int64_t>(batch.items.size());
    for (std::size_t i = 0; i < batch.items.size(); ++i)
      harness_.messages.stored(out(claim.where.partition),
                               output_id(claim.where.partition, first + static_cast<std::int64_t>(i)),
                               batch.items[i].offset, result.before_us, result.after_us);
  }
}

void StreamsWorkload::drain() {
  clients_.push_back(harness_.new_client());
  tasks_.start(work(*clients_.back(), true));
}

void StreamsWorkload::check() {
  for (const auto& [partition, pid] : pids_) {
    if (harness_.trace.failed()) return;
    check_partition(partition);
  }
  harness_.cursors.check_all_delivered(harness_.messages.logs(), plan_.source, {plan_.group});
}

// The count and the output must show that each message was processed once, in order.
void StreamsWorkload::check_partition(const std::string& partition) {
  const query::StreamsReads reads(harness_.node.broker().queries().state());
  const auto rows = reads.state(std::string(kDefaultTenant), *query_, Pid{pids_[partition]}, {});
  if (!rows) return harness_.trace.violate("queries persist", "partition {}", partition);
  const auto& logs = harness_.messages.logs();
  const std::size_t read = logs.at(in(partition)).records.size();
  const auto outputs = logs.find(out(partition));
  const std::size_t count = outputs == logs.end() ? 0 : outputs->second.records.size();
  const auto sum = std::find_if(rows->begin(), rows->end(), [](const auto& row) { return row.key == kSum; });
  const std::string result = sum == rows->end() ? "0" : sum->row.value;
  if (count != read || result != std::to_string(read))
    return harness_.trace.violate("cycles are atomic", "{}: {} messages, {} outputs, sum {}", partition, read,
                                  count, result);
  for (std::size_t i = 0; i < count; ++i)
    if (const auto& id = outputs->second.records[i].transaction_id;
        id != output_id(partition, static_cast<std::int64_t>(i)))
      return harness_.trace.violate("cycles are ordered", "{}: {} at offset {}", partition, id, i);
}

}  // namespace

StreamsPlan draw_streams(Rng& rng, bool small, bool /*encrypted*/) {
  StreamsPlan out;
  out.partitions = small ? rng.pick({1, 2}) : rng.pick({1, 3, 6});
  out.workers = rng.pick({1, 2, 3});
  out.pushes = small ? rng.pick({2, 4, 7}) : rng.pick({10, 30});
  out.pause_us_max = rng.pick({kMsUs, 50 * kMsUs, 300 * kMsUs});
  return out;
}

std::unique_ptr<Workload> make_streams(Harness& harness, StreamsPlan plan) {
  return std::make_unique<StreamsWorkload>(harness, std::move(plan));
}

}  // namespace queen::sim
