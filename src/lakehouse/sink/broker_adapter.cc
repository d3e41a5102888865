#include "sink/broker_adapter.h"

#include <algorithm>
#include <array>
#include <utility>

#include "base/async/give_way.h"
#include "base/invariant.h"
#include "base/strings.h"
#include "broker/change_feed.h"
#include "broker/cluster_service.h"
#include "broker/pipeline/submit.h"
#include "machine/model/announced_types.h"
#include "machine/model/compaction.h"
#include "machine/model/mirrors.h"
#include "machine/model/retention_policy.h"
#include "machine/model/sink_keys.h"
#include "machine/model/system_namespaces.h"
#include "mirror/commit/tombstones.h"
#include "query/history/history.h"
#include "query/state/encryption_keys.h"
#include "query/state/erasure_reads.h"
#include "query/state/kv_reads.h"
#include "query/store_scan.h"

namespace queen::sink {
namespace {

constexpr std::size_t kBodyCharactersMax = 2000;

Fetched outcome_of(const query::FetchEntryResponse& entry) {
  switch (entry.error) {
    case query::EntryError::none:
      return Fetched::ok;
    case query::EntryError::no_such_queue:
      return Fetched::no_such_queue;
    case query::EntryError::out_of_range:
      return Fetched::out_of_range;
    default:
      return Fetched::unreadable;
  }
}

Discovered outcome_of(const broker::ChangedEntryResponse& entry) {
  if (entry.error == query::EntryError::none) return Discovered::ok;
  if (entry.error == query::EntryError::no_such_queue) return Discovered::no_such_queue;
  INVARIANT(entry.error == query::EntryError::bad_cursor, "discovery failed with {}",
            name_for_clients(entry.error));
  return Discovered::bad_cursor;
}

void read_tombstones(broker::Broker& broker, const std::string& tenant, const std::string& queue,
                     const ChangedRequest& request, ChangedPage& page) {
  // The most KV rows of deleted partitions (tombstones) to return in one page. The limit is low because each
  // row lists many partitions.
  constexpr std::uint32_t kRowsMax = 32;
  const query::KvListQuery query{.ns = std::string(machine::kSinkNamespace),
                                 .prefix = machine::tombstone_prefix(request.tombstones_of_sink, queue),
                                 .after = request.tombstones_after,
                                 .limit = std::min(request.limit, kRowsMax)};
  const auto listed = query::KvReads(broker.queries().state()).list(tenant, query, 0);
  for (const auto& found : listed.rows)
    page.tombstones.push_back(parse_tombstone(found.key, found.row.value));
  page.more_tombstones = listed.truncated;
}

// Returns when the queue was created, or else its oldest partition with a remnant, if that is earlier.
std::optional<std::int64_t> queue_created_at(broker::Broker& broker, const std::string& tenant,
                                             const std::string& name) {
  const auto view = broker.queries().state().rows().read();
  std::optional<std::int64_t> created_at;
  if (const auto totals = store::kRemnantTotals.get(view, {tenant, name})) created_at = totals->created_at;
  if (const store::Queue* queue = view->find_queue(tenant, name); queue != nullptr && queue->row)
    created_at = std::min(created_at.value_or(INT64_MAX), queue->row->created_at);
  return created_at;
}

CallOutcome<ReadResponse> read_now(broker::Broker& broker, const std::string& tenant, std::string queue,
                                   ReadRequest request) {
  ReadResponse out;
  auto blocks = std::make_shared<RecordBlocks>();
  std::vector<RecordView> records;
  const auto copy = [&](Pid pid, const Uuid& id, std::span<const query::Message> messages) {
    records.clear();
    for (const query::Message& message : messages) records.push_back(record_of(message, id));
    out.appends.push_back(blocks->add(pid, records));
    give_way();
  };

  auto read = broker.queries().read_appends(tenant,
                                            {.queue = std::move(queue),
                                             .cursor = std::move(request.cursor),
                                             .from_us = request.from_us,
                                             .end_us = request.end_us,
                                             .bytes_max = request.bytes_max},
                                            copy);
  if (!read) return std::unexpected(call_error_of(read.error()));

  out.blocks = std::move(blocks);
  out.cursor = std::move(read->cursor);
  out.frontier = read->frontier;
  return out;
}

// Reads records from the requested partitions, one partition at a time. Once the sum of the requests' byte
// limits is exceeded, it marks the remaining partitions as deferred, because one partition may return a batch
// of any size.
CallOutcome<FetchResponse> fetch_now(broker::Broker& broker, const std::string& tenant,
                                     const std::string& queue, const std::vector<FetchRequest>& requests) {
  std::uint64_t requested = 0, fetched_bytes = 0;
  for (const FetchRequest& request : requests) requested += request.bytes_max;

  FetchResponse out;
  for (const FetchRequest& request : requests) {
    if (fetched_bytes > requested) {
      out.entries.emplace_back().deferred = true;
      continue;
    }

    const query::FetchEntry entry{.queue = queue,
                                  .partition = request.partition,
                                  .offset = request.offset,
                                  .bytes_max = request.bytes_max,
                                  .whole_appends = true,
                                  .remnant = request.pid};
    const auto response = broker.queries().fetch(tenant, {&entry, 1});
    if (!response) return std::unexpected(call_error_of(response.error()));
    const query::FetchEntryResponse& read = response->front();
    FetchedEntry& fetched = out.entries.emplace_back(FetchedEntry{.outcome = outcome_of(read),
                                                                  .records = {},
                                                                  .high_watermark = read.high_watermark,
                                                                  .log_start = read.log_start,
                                                                  .id = read.partition_id});
    if (fetched.outcome == Fetched::unreadable) fetched.why_unreadable = name_for_clients(read.error);
    for (const query::Message& message : read.messages.messages)
      fetched.records.push_back({.offset = message.offset, .ts = message.ts_us});
    fetched_bytes += read.payload_bytes();
  }
  return out;
}

CallOutcome<ChangedPage> changed_now(broker::Broker& broker, const std::string& tenant,
                                     const std::string& queue, const ChangedRequest& request) {
  const std::array<broker::ChangedEntry, 1> entries = {{{.queue = queue,
                                                         .since_us = request.since_us,
                                                         .after = request.after,
                                                         .limit = request.limit,
                                                         .locate_us = request.locate_us,
                                                         .with_remnants = true}}};
  broker::ChangedResponse response = broker.queries().changed(tenant, entries);
  broker::ChangedEntryResponse& entry = response.entries[0];

  ChangedPage page;
  page.outcome = outcome_of(entry);
  page.safe_time = response.safe_time_us;
  page.next = std::move(entry.next);
  page.partitions.reserve(entry.partitions.size());
  for (broker::ChangedPartition& partition : entry.partitions)
    page.partitions.push_back({.name = std::move(partition.name),
                               .id = partition.id,
                               .last_offset = partition.last_offset,
                               .log_start = partition.log_start,
                               .last_write_at = partition.last_write_at,
                               .created_at = partition.created_at,
                               .pid = partition.pid,
                               .located = partition.located});

  if (request.with_queue_created_at && page.outcome == Discovered::ok)
    page.queue_created_at = queue_created_at(broker, tenant, queue);
  const bool ends_pass = !page.next && page.outcome != Discovered::bad_cursor;
  if (ends_pass && !request.tombstones_of_sink.empty()) read_tombstones(broker, tenant, queue, request, page);
  return page;
}

Task<CallOutcome<machine::KvOutcome>> run_kv(broker::Broker& broker, machine::Command command) {
  co_await resume_on(broker.queries());
  auto result = co_await broker.writes().submit(std::move(command));
  const auto failure = broker::failure_of(result);
  if (!failure) co_return std::get<machine::KvOutcome>(std::move(result->body));
  CallError error = call_error_of(*failure);
  // A halted Raft replica never writes again, so the failed KV call must not be retried. Retries would
  // only keep the sink running, and the replica cannot be reopened until its sinks have stopped.
  if (broker.draining() && broker.cluster() != nullptr &&
      broker.cluster()->replication().status().role == replica::Role::stopped)
    error.failure = CallFailure::halted;
  co_return std::unexpected(std::move(error));
}

Task<CallOutcome<machine::Nothing>> run_erasure(broker::Broker& broker, machine::Command command) {
  co_await resume_on(broker.queries());
  const auto result = co_await broker.writes().submit(std::move(command));
  const auto failure = broker::failure_of(result);
  if (!failure) co_return machine::Nothing();
  CallError error = call_error_of(*failure);
  // Only a malformed erasure is given up. Even a full quota is retried, because it may be raised.
  error.failure = http_status(failure->code) == 400 ? CallFailure::refused : CallFailure::unavailable;
  co_return std::unexpected(std::move(error));
}

// Implements the sink's calls on the broker in the same process. Pending calls hold no reference to this
// object, because they may outlive it.
class BrokerAdapter final : public BrokerPort, ErasurePort {
 public:
  BrokerAdapter(broker::Broker& broker, std::string tenant, Clock& clock, Random& random,
                FetchThreads fetch_threads, const crypto::PayloadCipher* cipher)
      : broker_(broker),
        tenant_(std::move(tenant)),
        clock_(clock),
        random_(random),
        fetch_threads_(std::move(fetch_threads)),
        cipher_(cipher) {}

  void read(std::string queue, ReadRequest request, CallDone<ReadResponse> done) override {
    fetch_threads_([&broker = broker_, tenant = tenant_, queue = std::move(queue),
                    request = std::move(request), done = std::move(done)]() mutable {
      done(read_now(broker, tenant, std::move(queue), std::move(request)));
    });
  }

  void fetch(std::string queue, std::vector<FetchRequest> requests, CallDone<FetchResponse> done) override {
    fetch_threads_([&broker = broker_, tenant = tenant_, queue = std::move(queue),
                    requests = std::move(requests),
                    done = std::move(done)]() mutable { done(fetch_now(broker, tenant, queue, requests)); });
  }

  // A page reads the disk only to locate positions. Any other is served at once: every queue asks for one
  // several times a second, and waking two threads would cost far more than the page.
  void changed(std::string queue, ChangedRequest request, CallDone<ChangedPage> done) override {
    if (!request.locate_us) return done(changed_now(broker_, tenant_, queue, request));
    fetch_threads_([&broker = broker_, tenant = tenant_, queue = std::move(queue),
                    request = std::move(request),
                    done = std::move(done)]() mutable { done(changed_now(broker, tenant, queue, request)); });
  }

  void kv(std::vector<machine::KvOp> ops, CallDone<machine::KvOutcome> done) override {
    const Uuid request_id = make_uuid_v7(clock_.wall_us(), random_);
    machine::KvCommand command{.ops = std::move(ops), .by_broker = true};
    start(run_kv(broker_, {tenant_, request_id, std::move(command)}), std::move(done));
  }

  bool reads_beyond_retention(const std::string& queue) const override {
    const query::History* history = broker_.queries().history();
    return history != nullptr && history->enabled(tenant_, queue);
  }

  std::int64_t hold_us(const std::string& name, const std::string& sink) const override {
    const auto view = broker_.queries().state().rows().read();
    const store::Queue* queue = view->find_queue(tenant_, name);
    if (queue == nullptr || !queue->row) return 0;
    const bool holds = queue->row->retention_sink_hold == sink || machine::asks_for_hold(view, tenant_, sink);
    return holds ? machine::hold_max_us(*queue->row) : 0;
  }

  bool encrypts(const std::string& queue) const override {
    const query::StateReads& state = broker_.queries().state();
    return state.encrypts(tenant_, queue) && state.upgrade_complete();
  }

  const crypto::PayloadCipher* cipher() const override { return cipher_; }

  std::optional<std::string> missing_key() const override {
    return query::EncryptionKeys(cipher_, broker_.queries().state())
        .missing()
        .transform([](const RequestError& error) { return error.error; });
  }

  std::uint64_t compacted_records(const std::string& name) const override {
    const auto view = broker_.queries().state().rows().read();
    const store::Queue* queue = view->find_queue(tenant_, name);
    if (queue == nullptr) return 0;
    std::uint64_t records = 0;
    for (const auto& [pid, base] : machine::bases_of(view, *queue))
      records += static_cast<std::uint64_t>(base.blocks.records);
    return records;
  }

  std::vector<std::string> announced_types(const std::string& queue) const override {
    constexpr std::uint32_t kRowsMax = 1'000;
    const query::KvListQuery query{.ns = std::string(machine::kConnectorsNamespace),
                                   .prefix = machine::announced_types_prefix(queue),
                                   .after = "",
                                   .limit = kRowsMax};
    auto listed = query::KvReads(broker_.queries().state()).list(tenant_, query, 0);

    std::vector<std::string> documents;
    documents.reserve(listed.rows.size());
    for (auto& found : listed.rows) documents.push_back(std::move(found.row.value));
    return documents;
  }

  std::vector<machine::CheckedTable> checked_tables(const std::string& queue) const override {
    return machine::checked_tables(broker_.queries().state().rows().read(), tenant_, queue);
  }

  std::optional<machine::KvFound> applied_row(const std::string& key) const override {
    auto row = machine::sink_row(broker_.queries().state().rows().read(), tenant_, key);
    if (!row) return std::nullopt;
    return machine::KvFound{key, std::move(row->value), row->version, row->expires_at, row->updated};
  }

  bool upgrade_complete() const override { return broker_.queries().state().upgrade_complete(); }

  void list_queues(CallDone<std::vector<std::string>> done) override {
    broker_.queries().post([&broker = broker_, tenant = tenant_, done = std::move(done)]() mutable {
      std::vector<std::string> names;
      for (const auto& queue : broker.admin().queues(tenant, query::QueueDetail::names).queues)
        if (!queue.name.empty()) names.push_back(queue.name);

      // A queue that is deleted during these two scans is found by the second.
      query::each_row(broker.queries().state().rows(), store::kRemnantTotals,
                      store::kRemnantTotals.prefix(tenant),
                      [&](const store::View& view, const store::QueueKey& key) {
                        if (!key.queue.empty() && view.find_queue(tenant, key.queue) == nullptr)
                          names.push_back(key.queue);
                      });
      done(std::move(names));
    });
  }

  TakeChanges follow_changes(const std::function<void()>& on_change) override {
    broker::ChangeFeeds* feeds = broker_.admin().change_feeds();
    if (feeds == nullptr) return nullptr;
    return [feed = feeds->open(tenant_, on_change)] {
      auto [queues, keys, through_us] = feed->take();
      return BrokerChanges{.queues = std::move(queues), .keys = std::move(keys), .through_us = through_us};
    };
  }

  ErasurePort* erasures() override { return this; }

 private:
  const query::ErasureReads& reads() const override { return erasures_; }
  void submit(ErasureChange change, CallDone<machine::Nothing> done) override {
    const auto command_of = [this](auto& body) {
      return machine::Command{tenant_, make_uuid_v7(clock_.wall_us(), random_), std::move(body)};
    };
    start(run_erasure(broker_, std::visit(command_of, change)), std::move(done));
  }

  broker::Broker& broker_;
  const query::ErasureReads erasures_{broker_.queries().state()};
  const std::string tenant_;
  Clock& clock_;
  Random& random_;
  FetchThreads fetch_threads_;
  const crypto::PayloadCipher* const cipher_;
};

}  // namespace

CallError call_error_of(const RequestError& error) {
  if (error.code == ErrorCode::encryption_key_missing) return {CallFailure::key_missing, error.error};

  std::string text = std::string(name_of(error.code)) + ": " + error.error;
  text.resize(truncate_utf8(text, kBodyCharactersMax).size());

  // The sink retries what a client of the HTTP API would.
  const int status = http_status(error.code);
  const bool may_pass = status == 408 || status == 429 || status >= 500;
  return {may_pass ? CallFailure::unavailable : CallFailure::refused, std::move(text)};
}

RecordView record_of(const query::Message& message, const Uuid& incarnation) {
  return {.offset = message.offset,
          .ts = message.ts_us,
          .transaction_id = message.transaction_id,
          .payload = message.null_payload ? BytesView() : message.payload,
          .identity = {.message_id = message.id.view(),
                       .trace_id = message.trace_id ? message.trace_id->view() : BytesView(),
                       .producer = message.producer_sub.value_or(""),
                       .incarnation = incarnation.view()}};
}

std::unique_ptr<BrokerPort> make_broker_port(broker::Broker& broker, std::string tenant, Clock& clock,
                                             Random& random, FetchThreads fetch_threads,
                                             const crypto::PayloadCipher* cipher) {
  return std::make_unique<BrokerAdapter>(broker, std::move(tenant), clock, random, std::move(fetch_threads),
                                         cipher);
}

}  // namespace queen::sink
