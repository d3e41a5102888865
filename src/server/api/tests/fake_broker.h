// A fake broker that records calls and lets the test complete them, and a Reply that records responses.
#pragma once

#include <deque>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "api/route.h"
#include "base/async/fair_pool.h"
#include "base/async/pool.h"
#include "broker/consume/consumers.h"
#include "broker/health.h"
#include "http/detail/responder_impl.h"
#include "query/browse/dead_letters.h"
#include "query/browse/message_search.h"
#include "query/browse/traces.h"
#include "query/groups.h"
#include "query/state/state_reads.h"
#include "query/stats/partition_report.h"
#include "support/manual_jobs.h"

namespace queen::api {

// Returns the values that the test has set.
class FakeResources final : public query::Resources {
 public:
  template <class T>
  RequestResult<T> result_or_error(T value) const {
    if (fail_reads) return std::unexpected(RequestError{ErrorCode::internal, "damaged"});
    return value;
  }
  Task<RequestResult<query::SearchPage>> search(const query::SearchQuery&, const query::Resume&) override {
    co_return result_or_error(query::SearchPage());
  }
  std::optional<query::QueueView> queue(const std::string&, const std::string& queue, std::size_t) override {
    last_request = queue;
    return queue_view;
  }
  RequestResult<std::optional<query::DepthView>> depth(const std::string&, const std::string& queue,
                                                       const std::optional<std::string>& group) override {
    last_request = queue + "/" + group.value_or("-");
    return result_or_error(depth_view);
  }
  RequestResult<query::PartitionReport> partition(const query::PartitionQuery&) override {
    return result_or_error(query::PartitionReport{});
  }
  std::optional<query::SizesView> sizes(const std::string&, const std::string&, std::size_t) override {
    return sizes_view;
  }
  RequestResult<std::optional<query::BusyView>> busiest(const std::string&,
                                                        const std::optional<std::string>& queue,
                                                        std::size_t limit, std::size_t,
                                                        const query::Visibility&) override {
    last_request = queue.value_or("-") + " " + std::to_string(limit);
    return result_or_error(busy_view);
  }
  RequestResult<query::OverviewView> overview(const std::string&, const query::Visibility&) override {
    return result_or_error(overview_view);
  }
  std::vector<query::QueueSummaryView> summaries(const std::string&,
                                                 const std::optional<std::string>&) override {
    return {};
  }
  query::StatusView queue_status(const std::string&, const query::QueueFilter& filter) override {
    filtered = filter;
    query::StatusView out = status_view;
    std::erase_if(out.queues, [&](const auto& queue) { return !filter.matches(queue.name, queue.row); });
    return out;
  }
  std::vector<query::QueueActivity> activity(const std::string&, const query::QueueFilter&) override {
    return status_view.queues;
  }
  // A query of the queue `lake` waits until the test calls the callback that it adds to `lake_reads`.
  Task<RequestResult<query::MessagesView>> messages(const std::string&, const query::MessageQuery& query,
                                                    const query::Resume& resume) override {
    browsed = query;
    if (query.queue == "lake") {
      if (!resume.post) co_return RequestError{ErrorCode::lake_unavailable, "must wait"};
      co_await completion<void>([this](auto done) { lake_reads.push_back(std::move(done)); });
      co_await resume_on(resume);
    }
    co_return result_or_error(messages_view);
  }
  Task<RequestResult<std::optional<query::MessageDetail>>> message(const std::string&,
                                                                   std::string_view partition,
                                                                   std::string_view transaction_id,
                                                                   std::int64_t,
                                                                   const query::Resume&) override {
    last_request = std::string(partition) + " " + std::string(transaction_id);
    co_return result_or_error(message_view);
  }

  std::deque<Completer<void>> lake_reads;
  bool fail_reads = false;
  std::string last_request;
  std::optional<query::QueueView> queue_view;
  std::optional<query::DepthView> depth_view;
  std::optional<query::SizesView> sizes_view;
  std::optional<query::BusyView> busy_view;
  query::OverviewView overview_view;
  std::optional<query::QueueFilter> filtered;
  query::StatusView status_view;
  std::optional<query::MessageQuery> browsed;
  query::MessagesView messages_view;
  std::optional<query::MessageDetail> message_view;
};

class FakeGroups final : public query::Groups {
 public:
  std::vector<query::GroupOnQueue> all(const std::string&) override { return found; }
  std::vector<query::GroupOnQueue> one(const std::string&, const std::string&) override { return found; }
  std::vector<query::GroupCursor> lagging(const std::string&, std::int64_t longer_than_us) override {
    lagging_requests.push_back(longer_than_us);
    return cursors;
  }
  std::vector<query::PositionResponse> positions(
      const std::string&, const std::string& group,
      const std::optional<std::vector<query::PositionRequest>>& last_request) override {
    positions_requests.emplace_back(group, last_request);
    return stored_positions;
  }

  std::vector<query::GroupOnQueue> found;
  std::vector<std::int64_t> lagging_requests;
  std::vector<query::GroupCursor> cursors;
  std::vector<std::pair<std::string, std::optional<std::vector<query::PositionRequest>>>> positions_requests;
  std::vector<query::PositionResponse> stored_positions;
};

class FakeMetrics final : public broker::Metrics {
 public:
  broker::OpCounts totals() const override { return sum; }
  std::int64_t uptime_us() const override { return 61'000'000; }
  broker::LagSum loop_lag() const override { return loop; }
  broker::ReplicaGauges gauges() const override { return now; }
  broker::ProcessUsage process() const override { return {}; }
  std::vector<broker::ParkedPops> parked() const override { return {}; }
  std::vector<broker::QueueOpsRow> last_rows() const override { return {}; }
  std::optional<std::int64_t> written_until_us() const override { return written_until; }
  std::vector<broker::NodeRow> node_rows(std::int64_t from_us, std::int64_t to_us) const override {
    auto rows = nodes;
    std::erase_if(rows, [&](const auto& row) { return row.from_us < from_us || row.from_us > to_us; });
    return rows;
  }
  std::vector<broker::QueueOpsRow> queue_rows(const std::string& tenant, std::int64_t from_us,
                                              std::int64_t to_us) const override {
    auto rows = queues;
    std::erase_if(rows, [&](const auto& row) {
      return row.tenant != tenant || row.from_us < from_us || row.from_us > to_us;
    });
    return rows;
  }
  std::vector<broker::LagPoint> lag_history(const broker::LagQuery&) const override { return {}; }
  std::shared_ptr<const broker::StateSample> state() const override { return nullptr; }

  broker::OpCounts sum;
  broker::LagSum loop;
  broker::ReplicaGauges now;
  std::optional<std::int64_t> written_until;
  std::vector<broker::NodeRow> nodes;
  std::vector<broker::QueueOpsRow> queues;
};

// Adds a callback to `calls`, and ends when the test calls it.
template <class T>
Task<RequestResult<T>> completed_by_test(std::deque<broker::Callback<T>>& calls) {
  co_return co_await completion<RequestResult<T>>([&](auto done) { calls.emplace_back(std::move(done)); });
}

class FakeBroker final : public broker::Broker,
                         public broker::WriteService,
                         public broker::QueryService,
                         public broker::AdminService {
 public:
  using OutcomeDone = broker::Callback<machine::Outcome>;
  using PushDone = broker::Callback<broker::PushResponse>;
  using PopDone = broker::Callback<broker::PopResponse>;

  WriteService& writes() override { return *this; }
  QueryService& queries() override { return *this; }
  AdminService& admin() override { return *this; }
  broker::ClusterService* cluster() override { return cluster_service; }

  Task<RequestResult<machine::Outcome>> submit(machine::Command command) override {
    commands.push_back(std::move(command));
    return completed_by_test(outcomes);
  }
  Task<RequestResult<broker::PushResponse>> push(machine::Command command) override {
    commands.push_back(std::move(command));
    return completed_by_test(pushes);
  }
  Task<RequestResult<broker::MergedResponse>> push_merged(machine::Command command) override {
    commands.push_back(std::move(command));
    return completed_by_test(merged_pushes);
  }
  Task<RequestResult<broker::PopResponse>> pop(machine::Command command, bool wait,
                                               std::int64_t deadline_mono_us,
                                               broker::PopClient client) override {
    commands.push_back(std::move(command));
    pop_waits.push_back(wait);
    pop_deadlines.push_back(deadline_mono_us);
    const std::stop_callback record(client.cancelled,
                                    [this, number = pops.size() + 1] { cancelled_pops.push_back(number); });
    co_return co_await completed_by_test(pops);
  }
  void release(const std::string&, const std::string& group, Uuid, const broker::PopResponse&) override {
    released_groups.push_back(group);
  }
  void drain() override { released = true; }
  bool draining() const override { return released; }

  RequestResult<std::vector<query::FetchEntryResponse>> fetch(
      const std::string&, std::span<const query::FetchEntry> entries) override {
    fetched.emplace_back(entries.begin(), entries.end());
    if (reads_fail) return std::unexpected(RequestError{ErrorCode::internal, "damaged"});
    std::vector<query::FetchEntryResponse> out;
    for (std::size_t i = 0; i < entries.size(); ++i) out.push_back(fetch_response);
    return out;
  }
  Task<RequestResult<query::FetchResults>> read(const std::string& tenant,
                                                std::span<const query::FetchEntry> entries,
                                                const query::FetchLimits& limits) override {
    fetch_limits = limits;
    co_return fetch(tenant, entries);
  }
  Task<RequestResult<std::vector<query::OffsetEntryResponse>>> offsets(
      const std::string&, std::span<const query::OffsetEntry> entries) override {
    offsets_requests.assign(entries.begin(), entries.end());
    if (reads_fail) co_return RequestError{ErrorCode::internal, "damaged"};
    co_return offsets_response;
  }
  RequestResult<query::AppendsRead> read_appends(const std::string&, query::AppendsRequest,
                                                 query::VisitAppend) override {
    return RequestError{ErrorCode::internal, "no route reads in file order"};
  }
  broker::ChangedResponse changed(const std::string&,
                                  std::span<const broker::ChangedEntry> entries) override {
    changed_requests.assign(entries.begin(), entries.end());
    return changed_response;
  }
  query::QueuesResponse queues(const std::string&, query::QueueDetail detail,
                               const query::QueueChoice& choice) override {
    queues_detail = detail;
    query::QueuesResponse out = queues_response;
    std::erase_if(out.queues, [&choice](const query::QueueSummary& one) { return !choice.has(one.name); });
    out.matching = out.queues.size();
    choice.cut_page(out.queues);
    return out;
  }
  Task<RequestResult<broker::GroupDeleted>> delete_group(std::string,
                                                         broker::GroupDeletion deletion) override {
    group_deletions.push_back(std::move(deletion));
    co_return group_deleted;
  }
  const query::DeadLetters& dead_letters() const override { return dead_letter_reads; }
  const query::Traces& traces() const override { return stored_traces; }
  const query::StateReads& state() const override { return state_reads; }
  WaitId on_partition_append(const std::string&, std::span<const query::FetchEntry> entries,
                             UniqueFunction<void()> wake) override {
    std::vector<std::string>& names = waited_partitions.emplace_back();
    for (const query::FetchEntry& entry : entries) names.push_back(entry.queue + "/" + entry.partition);
    wakes.push_back(std::move(wake));
    return wakes.size();
  }
  void cancel_wait(WaitId id) override { cancelled_waits.push_back(id); }
  Task<RequestResult<void>> barrier() override { return completed_by_test(barriers); }
  query::Resources& resources() override { return fake_resources; }
  query::Groups& groups() override { return group_reads; }
  broker::Consumers& consumers() override { return recorded_consumers; }
  void post(UniqueFunction<void()> work) override {
    if (!holds_work) return work();
    held_work.push_back(std::move(work));
  }
  std::vector<query::ReadFailure> read_failures(const std::string&) const override { return {}; }
  const broker::Metrics& metrics() const override { return fake_metrics; }
  broker::HeldMemory& held_memory() override { return held; }
  broker::Health health() override { return {}; }
  Jobs& jobs() override { return runner.jobs; }
  Executor& scan_lane() override { return *lane; }
  Options options() const override { return {entry_bytes, 1}; }
  void stop() override {}

  broker::ClusterService* cluster_service = nullptr;
  ManualClock job_clock;
  ManualExecutor own_lane{job_clock};
  ManualJobs runner{own_lane};
  Executor* lane = &own_lane;
  bool holds_work = false;
  std::deque<UniqueFunction<void()>> held_work;
  FakeResources fake_resources;
  FakeGroups group_reads;
  FakeMetrics fake_metrics;
  std::deque<broker::Callback<void>> barriers;
  store::Store store;  // populated by the test
  query::DeadLetters dead_letter_reads{store};
  query::Traces stored_traces{store};
  query::StateReads state_reads{store};
  ManualClock consumer_clock;
  broker::HeldMemory held{store, {}};
  broker::Consumers recorded_consumers{store, held, consumer_clock};
  std::vector<machine::Command> commands;
  std::deque<OutcomeDone> outcomes;
  std::deque<PushDone> pushes;
  std::deque<broker::Callback<broker::MergedResponse>> merged_pushes;
  std::uint64_t entry_bytes = 96ULL << 20;
  std::deque<PopDone> pops;
  std::vector<bool> pop_waits;
  std::vector<std::int64_t> pop_deadlines;
  std::vector<std::uint64_t> cancelled_pops;  // positions in `pops`, from 1
  std::vector<std::string> released_groups;
  std::vector<std::vector<query::FetchEntry>> fetched;
  query::FetchEntryResponse fetch_response;
  query::FetchLimits fetch_limits;
  bool reads_fail = false;
  std::vector<query::OffsetEntry> offsets_requests;
  std::vector<query::OffsetEntryResponse> offsets_response;
  bool released = false;
  std::vector<broker::ChangedEntry> changed_requests;
  broker::ChangedResponse changed_response;
  query::QueueDetail queues_detail = query::QueueDetail::counts;
  query::QueuesResponse queues_response;
  std::vector<broker::GroupDeletion> group_deletions;
  broker::GroupDeleted group_deleted;
  std::vector<std::vector<std::string>> waited_partitions;  // as queue/partition
  std::deque<UniqueFunction<void()>> wakes;
  std::vector<WaitId> cancelled_waits;
};

struct RecordedReply {
  std::vector<http::Response> responses;
  bool delivered = true;  // false simulates an undelivered response
  std::weak_ptr<http::Responder::Impl> connection;

  void disconnect() const {
    const auto impl = connection.lock();
    if (!impl) return;
    impl->disconnected = true;
    UniqueFunction<void()> callback;
    {
      const MutexLock lock(impl->mutex);
      callback = std::exchange(impl->disconnect_callback, nullptr);
    }
    if (callback) callback();
  }
};

// Runs the routes against the fake broker in virtual time. `context` may be replaced before the first call.
struct ApiHarness {
  struct InlinePool final : Pool {
    void post(UniqueFunction<void()> work) override { work(); }
    void stop() override {}
  };

  // Ends what is unfinished while the broker and the context exist.
  ~ApiHarness() {
    for (const auto& sent : replies) sent->disconnect();
    broker.outcomes.clear();
    broker.pushes.clear();
    broker.merged_pushes.clear();
    broker.pops.clear();
    broker.barriers.clear();
    broker.held_work.clear();
    broker.fake_resources.lake_reads.clear();
    for (const auto& sent : replies) sent->responses.clear();
  }
  std::vector<std::shared_ptr<RecordedReply>> replies;
  ManualClock clock;
  ManualExecutor timers{clock};
  SeededRandom random{7};
  InlinePool parser_threads;
  FairPool parsers{parser_threads, 1, clock};
  FakeBroker broker;
  SharedContext context{new Context{broker, clock, random, timers, {}, Logger(null_log(), "api")}};
  std::optional<http::Routes> routes;
  bool delivers = true;  // RecordedReply::delivered of later calls

  // Serves only these routes, which is quicker to set up. Call it before the first request.
  void serve(std::vector<Route> table) { add_routes(routes.emplace(), std::move(table), context, parsers); }

  // `target` is a path with an optional query. `request` supplies the headers and the principal.
  std::shared_ptr<RecordedReply> call(Method method, std::string_view target, std::string body = {},
                                      http::Request request = {}) {
    if (!routes) serve(api_routes());
    request.method = method;
    request.path = target.substr(0, target.find('?'));
    request.query = target.substr(std::min(request.path.size() + 1, target.size()));
    request.body = std::move(body);
    const auto sent = replies.emplace_back(std::make_shared<RecordedReply>());
    const auto impl = std::make_shared<http::Responder::Impl>();
    sent->connection = impl;
    sent->delivered = delivers;
    impl->done = [sent](http::Response response) {
      if (response.undelivered && sent->delivered) response.undelivered->run = nullptr;
      sent->responses.push_back(std::move(response));
    };
    if (const http::Handler* handler = routes->match(request))
      (*handler)(std::move(request), http::Responder(impl));
    return sent;
  }
  std::shared_ptr<RecordedReply> get(std::string_view target) { return call(Method::get, target); }
  std::shared_ptr<RecordedReply> post(std::string_view target, std::string body) {
    return call(Method::post, target, std::move(body));
  }
};

// Returns the command that a request submits, or else its response.
template <class Command>
std::expected<Command, http::Response> command_for(Method method, std::string_view target,
                                                   std::string_view body = {}) {
  ApiHarness harness;
  const auto sent = harness.call(method, target, std::string(body));
  if (harness.broker.commands.empty()) return std::unexpected(sent->responses.at(0));
  return std::get<Command>(harness.broker.commands[0].body);
}

// Formats the only response as `status body`.
inline std::string response_of(const std::shared_ptr<RecordedReply>& sent) {
  if (sent->responses.size() != 1) return std::to_string(sent->responses.size()) + " responses";
  return std::to_string(sent->responses[0].status) + " " + sent->responses[0].body;
}
inline std::string header_of(const http::Response& response, std::string_view name) {
  for (const auto& [key, value] : response.headers)
    if (key == name) return value;
  return "";
}

}  // namespace queen::api
