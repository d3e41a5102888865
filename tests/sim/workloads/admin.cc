#include "sim/workloads/admin.h"

#include "query/browse/traces.h"
#include "query/state/state_reads.h"
#include "sim/models/admin_model.h"
#include "sim/workloads/traffic.h"

namespace queen::sim {
namespace {

using store::EphemeralRow;
using store::QuotaKind;
using store::QuotaRow;

constexpr const char* kOtherTenant = "00000000-0000-0000-0000-0000000000aa";  // has no traffic
constexpr const char* kTraceQueue = "traced";
constexpr std::size_t kTracesMax = 1000;

struct TraceSent {
  store::TraceRow row;
  std::string transaction_id;
  std::optional<Pid> pid;
  std::optional<std::int64_t> before_us;  // log time before the call; set once acknowledged
};

class AdminWorkload final : public Workload {
 public:
  AdminWorkload(Harness& harness, AdminPlan plan)
      : harness_(harness), plan_(plan), tasks_(harness.clients.lane) {}

  std::string_view name() const override { return "admin"; }
  void start() override;
  bool ended() const override { return tasks_.ended(); }
  void check() override;

 private:
  Task<void> run_client(Client& client);
  Task<void> set_flag(Client& client);
  Task<void> set_quota(Client& client);
  Task<void> declare(Client& client);
  Task<void> add_trace(Client& client);
  Task<std::optional<Pid>> traced_partition(Client& client);
  void check_traces();
  void check_trace(const query::TraceEvent& seen, std::map<std::string, TraceSent>& missing);
  void unexplained(std::string_view what, const std::string& name) {
    harness_.trace.violate("admin rows match acknowledged writes", "{} {}", what, name);
  }

  Harness& harness_;
  AdminPlan plan_;
  Tasks tasks_;
  std::vector<std::unique_ptr<Client>> clients_;
  OneWriterModel<std::optional<Bytes>> flags_;
  OneWriterModel<std::optional<QuotaRow>> quotas_;
  OneWriterModel<std::optional<EphemeralRow>> declared_;  // without the creation time
  std::map<std::string, TraceSent> traces_;               // by id
  std::optional<Pid> pid_;
  std::uint64_t sequence_ = 0;
};

void AdminWorkload::start() {
  for (std::int64_t i = 0; i < plan_.clients; ++i) {
    clients_.push_back(harness_.new_client());
    tasks_.start(run_client(*clients_.back()));
  }
}

Task<void> AdminWorkload::run_client(Client& client) {
  Rng& rng = client.rng();
  for (std::int64_t i = 0; i < plan_.calls && !harness_.quiet && !harness_.trace.failed(); ++i) {
    ++harness_.calls;
    switch (rng.below(6)) {
      case 0:
        co_await set_flag(client);
        break;
      case 1:
        co_await set_quota(client);
        break;
      case 2:
        co_await declare(client);
        break;
      default:
        co_await add_trace(client);
        break;
    }
    co_await client.sleep(rng.between(0, plan_.pause_us_max));
  }
}

// Records the result of a call that sets `name` to `row`.
template <class Model, class Row, class Outcome>
void record_response(Model& model, const std::string& name, const Row& row,
                     const std::optional<CallResult<Outcome>>& result) {
  if (result && !result->ok()) return;
  if (result)
    model.completed(name, row);
  else
    model.unknown(name, row);
}

Task<void> AdminWorkload::set_flag(Client& client) {
  machine::FlagCommand body;
  body.name = fmt::format("sim_{}_{}", client.endpoint(), client.rng().below(2));
  if (client.rng().chance(70)) body.value = std::to_string(++sequence_);
  const machine::FlagCommand sent = body;
  const auto result = co_await submit<machine::Nothing>(client, std::move(body), kCallTimeoutUs);
  record_response(flags_, sent.name, sent.value, result);
}

Task<void> AdminWorkload::set_quota(Client& client) {
  Rng& rng = client.rng();
  machine::QuotaCommand body;
  body.kind = rng.pick({QuotaKind::kv, QuotaKind::ephemeral, QuotaKind::streams});
  // The last byte identifies the client, so that each row has one writer.
  body.tenant = std::string(kOtherTenant).substr(0, 34) + fmt::format("{:02x}", client.endpoint() % 256);
  if (rng.chance(70)) {
    QuotaRow row;
    row.enabled = rng.chance(50);
    row.max_rows = static_cast<std::int64_t>(rng.below(1000));
    row.max_queries = static_cast<std::int64_t>(++sequence_);
    body.row = row;
  }
  const machine::QuotaCommand sent = body;
  const auto result = co_await submit<machine::Nothing>(client, std::move(body), kCallTimeoutUs);
  record_response(quotas_, fmt::format("{} {}", static_cast<int>(sent.kind), sent.tenant), sent.row, result);
}

Task<void> AdminWorkload::declare(Client& client) {
  Rng& rng = client.rng();
  const std::string queue = fmt::format("memory{}_{}", client.endpoint(), rng.below(2));
  if (rng.chance(30)) {
    machine::EphemeralDeleteCommand body;
    body.queue = queue;
    const auto result =
        co_await submit<machine::EphemeralDeleteOutcome>(client, std::move(body), kCallTimeoutUs);
    record_response(declared_, queue, std::optional<EphemeralRow>(), result);
    co_return;
  }
  machine::EphemeralConfigureCommand body;
  body.queue = queue;
  body.row.max_length = static_cast<std::int64_t>(++sequence_);
  body.row.ttl_seconds = static_cast<std::int64_t>(rng.below(100));
  const std::optional<EphemeralRow> sent = body.row;
  const auto result =
      co_await submit<machine::EphemeralConfigureOutcome>(client, std::move(body), kCallTimeoutUs);
  record_response(declared_, queue, sent, result);
}

// Creates a partition in a dedicated queue. Returns nullopt on failure.
Task<std::optional<Pid>> AdminWorkload::traced_partition(Client& client) {
  if (pid_) co_return pid_;
  harness_.messages.set_rules(kTraceQueue, {});
  const PartitionName where{kTraceQueue, "p"};
  Batches batches;
  batches.emplace_back(where, std::vector{fmt::format("{}/p/{}", kTraceQueue, ++sequence_)});
  const bool pushed = co_await tracked_push(harness_, client, std::move(batches));
  if (!pushed || !harness_.node.up() || harness_.node.powered_off()) co_return std::nullopt;
  const std::array<broker::ChangedEntry, 1> request = {{{kTraceQueue, std::nullopt, "", 10}}};
  auto& broker = harness_.node.broker();
  const auto changed = broker.queries().changed(std::string(kDefaultTenant), request);
  for (const auto& partition : changed.entries.at(0).partitions)
    pid_ = broker.admin().traces().partition(std::string(kDefaultTenant), partition.id.str());
  co_return pid_;
}

Task<void> AdminWorkload::add_trace(Client& client) {
  Rng& rng = client.rng();
  TraceSent sent;
  if (rng.chance(60)) sent.pid = co_await traced_partition(client);
  sent.transaction_id = fmt::format("traced/p/{}", rng.below(3));
  sent.row.id = client.uuid();
  sent.row.trace_id = client.uuid();
  sent.row.event_type = rng.pick<const char*>({"begin", "end", "error"});
  sent.row.data = fmt::format(R"({{"n":{}}})", ++sequence_);
  if (rng.chance(50)) sent.row.names.emplace_back("morning");
  if (rng.chance(50)) sent.row.names.emplace_back("evening");
  const std::string id = sent.row.id.str();
  traces_[id] = sent;
  machine::TraceCommand body;
  body.pid = sent.pid;
  body.transaction_id = sent.transaction_id;
  body.row = sent.row;
  const auto result = co_await submit<machine::TraceOutcome>(client, std::move(body), kCallTimeoutUs);
  if (result && !result->ok()) traces_.erase(id);
  if (!result || !result->ok()) co_return;
  if (!result->outcome.stored)
    co_return harness_.trace.violate("traces match acknowledged writes", "{} not stored", id);
  traces_[id].before_us = result->before_us;
}

void AdminWorkload::check() {
  const auto& state = harness_.node.broker().queries().state();
  for (const auto& name : flags_.names())
    if (!flags_.explains(name, state.flag(name))) unexplained("flag", name);
  for (const auto& name : quotas_.names()) {
    const auto kind = static_cast<QuotaKind>(name[0] - '0');
    if (!quotas_.explains(name, state.quota(kind, name.substr(2)))) unexplained("quota", name);
  }
  for (const auto& name : declared_.names()) {
    auto row = state.ephemeral(kDefaultTenant, name);
    if (row) row->created = 0;
    if (!declared_.explains(name, row)) unexplained("declaration", name);
  }
  for (const auto& [name, row] : state.ephemerals(kDefaultTenant))
    if (state.ephemeral(kDefaultTenant, name) != row) unexplained("declaration", name);
  check_traces();
}

// Acknowledged traces must be listed under each of their names until they expire. Unsent ones must not be.
void AdminWorkload::check_traces() {
  const auto& traces = harness_.node.broker().admin().traces();
  const std::string tenant(kDefaultTenant);
  for (const char* name : {"morning", "evening"}) {
    std::map<std::string, TraceSent> missing;
    for (const auto& [id, sent] : traces_)
      if (std::find(sent.row.names.begin(), sent.row.names.end(), name) != sent.row.names.end())
        missing[id] = sent;
    for (const auto& event : traces.by_name(tenant, name, {kTracesMax, 0}).events)
      check_trace(event, missing);
    const std::int64_t old = harness_.node.safe_time_us() - plan_.trace_retention_us;
    for (const auto& [id, sent] : missing)
      if (sent.before_us && *sent.before_us > old)
        return harness_.trace.violate("traces match acknowledged writes", "{} named {} is gone", id, name);
  }
  if (!pid_) return;
  for (int i = 0; i < 3; ++i) {
    std::map<std::string, TraceSent> known = traces_;
    const auto page = traces.of_message(tenant, *pid_, fmt::format("traced/p/{}", i), {kTracesMax, 0});
    for (const auto& event : page.events) check_trace(event, known);
  }
  if (traces.names(tenant, {kTracesMax, 0}).total > 2)
    harness_.trace.violate("traces match acknowledged writes", "unexpected trace names");
}

void AdminWorkload::check_trace(const query::TraceEvent& seen, std::map<std::string, TraceSent>& missing) {
  const auto sent = missing.find(seen.row.id.str());
  store::TraceRow row = seen.row;
  row.created_at = 0;
  if (sent == missing.end() || sent->second.row != row || sent->second.pid != seen.pid ||
      sent->second.transaction_id != seen.transaction_id)
    return harness_.trace.violate("traces match acknowledged writes", "{} is not as sent", seen.row.id.str());
  missing.erase(sent);
}

}  // namespace

AdminPlan draw_admin(Rng& rng, bool small, bool /*encrypted*/) {
  AdminPlan out;
  out.clients = rng.pick({1, 2});
  out.calls = small ? rng.pick({3, 6, 12}) : rng.pick({10, 40});
  out.pause_us_max = rng.pick({kMsUs, 50 * kMsUs, 300 * kMsUs});
  if (rng.chance(40)) out.trace_retention_us = rng.pick({kSecondUs, 3 * kSecondUs});
  return out;
}

std::unique_ptr<Workload> make_admin(Harness& harness, AdminPlan plan) {
  return std::make_unique<AdminWorkload>(harness, plan);
}

}  // namespace queen::sim
