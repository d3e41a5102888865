#include "sink/broker_adapter.h"

#include <algorithm>
#include <array>
#include <span>
#include <utility>

#include "broker/encryption_keys.h"
#include "broker/query/state/kv_reads.h"
#include "machine/model/sink_keys.h"
#include "sink/commit/tombstones.h"

namespace queen::sink {
namespace {

struct CodeStatus {
  std::string_view code;
  int status;
};
// Error codes whose HTTP status is not 400.
constexpr std::array<CodeStatus, 11> kStatuses = {{{"retry", 503},
                                                   {"no_leader", 503},
                                                   {"timeout", 503},
                                                   {"outcome_unknown", 503},
                                                   {"standby", 503},
                                                   {"memory_pressure", 503},
                                                   {"raft_phase1_unsupported", 503},
                                                   {"overloaded", 429},
                                                   {"internal", 500},
                                                   {"storage_full", 507},
                                                   {"name_too_long", 413}}};
constexpr std::size_t kBodyCharactersMax = 2000;

RecordView record_of(const broker::Message& message) {
  if (message.null_payload)
    return {message.offset, message.ts_us, message.transaction_id, {}, lake::Payload::null};
  return {message.offset, message.ts_us, message.transaction_id, message.payload, lake::Payload::json};
}

// Executes calls on the broker's threads. Pending calls share ownership, because they may outlive the port.
class Caller {
 public:
  Caller(broker::Broker& broker, std::string tenant) : broker_(broker), tenant_(std::move(tenant)) {}

  // Reads one entry at a time and defers the rest once the byte limit is exceeded, because an entry may
  // return an append of any size.
  CallOutcome<FetchResponse> fetch_now(const std::string& queue, const std::vector<FetchRequest>& requests) {
    std::uint64_t requested = 0, fetched_bytes = 0;
    for (const FetchRequest& request : requests) requested += request.bytes_max;
    FetchResponse out;
    for (const FetchRequest& request : requests) {
      if (fetched_bytes > requested) {
        out.entries.emplace_back().deferred = true;
        continue;
      }
      const broker::FetchEntry entry{.queue = queue,
                                     .partition = request.partition,
                                     .offset = request.offset,
                                     .bytes_max = request.bytes_max,
                                     .whole_appends = true};
      const auto response = broker_.queries().fetch(tenant_, {&entry, 1});
      if (!response) return tl::unexpected(call_error_of(response.error()));
      const broker::FetchEntryResponse& read = response->front();
      out.entries.push_back({.error = read.error,
                             .records = records_of(read.messages),
                             .high_watermark = read.high_watermark,
                             .log_start = read.log_start,
                             .id = read.partition_id});
      fetched_bytes += out.entries.back().records.weight(request.partition);
    }
    return out;
  }

  CallOutcome<ChangedPage> changed_now(const std::string& queue, const ChangedRequest& request) {
    const std::array<broker::ChangedEntry, 1> entries = {
        {{.queue = queue, .since_us = request.since_us, .after = request.after, .limit = request.limit}}};
    broker::ChangedResponse response = broker_.queries().changed(tenant_, entries);
    if (response.entries.size() != 1)
      return tl::unexpected(
          make_call_error(CallClass::body, 0, "expected exactly one entry in the response"));
    broker::ChangedEntryResponse& entry = response.entries[0];
    ChangedPage page;
    page.error = std::move(entry.error);
    page.safe_time = response.safe_time_us;
    page.next = std::move(entry.next);
    for (broker::ChangedPartition& partition : entry.partitions)
      page.partitions.push_back({.name = std::move(partition.name),
                                 .id = partition.id,
                                 .last_offset = partition.last_offset,
                                 .log_start = partition.log_start,
                                 .last_write_at = partition.last_write_at,
                                 .created_at = partition.created_at});
    if (request.with_queue_created_at && page.error.empty()) page.queue_created_at = created_at(queue);
    const bool ends_pass = !page.next && page.error != kErrorBadCursor;
    if (ends_pass && !request.tombstones_of_sink.empty()) read_tombstones(queue, request, page);
    return page;
  }

  void kv(machine::Command command, CallDone<machine::KvOutcome> done) {
    auto on_result = [done = std::move(done)](broker::RequestResult<machine::Outcome> response) mutable {
      done(kv_outcome(std::move(response)));
    };
    broker_.writes().submit(std::move(command), std::move(on_result));
  }

  std::vector<std::string> queues() {
    std::vector<std::string> names;
    for (const auto& queue : broker_.admin().queues(tenant_, broker::QueueDetail::names).queues) {
      if (!queue.name.empty()) names.push_back(queue.name);
    }
    return names;
  }

  broker::Broker& broker() { return broker_; }
  const std::string& tenant() const { return tenant_; }

 private:
  void read_tombstones(const std::string& queue, const ChangedRequest& request, ChangedPage& page) {
    const broker::KvListQuery query{.ns = std::string(kKvNamespace),
                                    .prefix = machine::tombstone_prefix(request.tombstones_of_sink, queue),
                                    .after = request.tombstones_after,
                                    .limit = std::min(request.limit, kTombstonesPerCall)};
    const auto listed = broker::KvReads(broker_.queries().state()).list(tenant_, query, 0);
    for (const auto& found : listed.rows)
      page.tombstones.push_back(parse_tombstone(found.key, found.row.value));
    page.more_tombstones = listed.truncated;
  }

  std::optional<std::int64_t> created_at(const std::string& name) {
    for (const auto& queue : broker_.admin().queues(tenant_, broker::QueueDetail::names).queues) {
      if (queue.name == name) return queue.row.created_at;
    }
    return std::nullopt;
  }

  static CallOutcome<machine::KvOutcome> kv_outcome(broker::RequestResult<machine::Outcome> response) {
    if (!response) return tl::unexpected(call_error_of(response.error()));
    if (!response->code.empty())
      return tl::unexpected(call_error_of({.code = response->code, .error = response->error}));
    auto* outcome = std::get_if<machine::KvOutcome>(&response->body);
    if (outcome == nullptr)
      return tl::unexpected(make_call_error(CallClass::body, 0, "the response is not a KV result"));
    return std::move(*outcome);
  }

  broker::Broker& broker_;
  std::string tenant_;
};

class BrokerAdapter final : public BrokerPort {
 public:
  BrokerAdapter(broker::Broker& broker, std::string tenant, Clock& clock, Random& random,
                FetchThreads fetch_threads)
      : caller_(std::make_shared<Caller>(broker, std::move(tenant))),
        clock_(clock),
        random_(random),
        fetch_threads_(std::move(fetch_threads)) {}

  void fetch(std::string queue, std::vector<FetchRequest> requests, CallDone<FetchResponse> done) override {
    auto work = [caller = caller_, queue = std::move(queue), requests = std::move(requests),
                 done = std::move(done)]() mutable { done(caller->fetch_now(queue, requests)); };
    fetch_threads_(std::move(work));
  }

  void changed(std::string queue, ChangedRequest request, CallDone<ChangedPage> done) override {
    auto work = [caller = caller_, queue = std::move(queue), request = std::move(request),
                 done = std::move(done)]() mutable { done(caller->changed_now(queue, request)); };
    caller_->broker().queries().post(std::move(work));
  }

  void kv(std::vector<machine::KvOp> ops, CallDone<machine::KvOutcome> done) override {
    machine::Command command;
    command.tenant = caller_->tenant();
    command.request_id = make_uuid_v7(clock_.wall_us(), random_);
    command.body = machine::KvCommand{.ops = std::move(ops)};
    auto work = [caller = caller_, command = std::move(command), done = std::move(done)]() mutable {
      caller->kv(std::move(command), std::move(done));
    };
    caller_->broker().queries().post(std::move(work));
  }

  void list_queues(CallDone<std::vector<std::string>> done) override {
    auto work = [caller = caller_, done = std::move(done)]() mutable { done(caller->queues()); };
    caller_->broker().queries().post(std::move(work));
  }

 private:
  std::shared_ptr<Caller> caller_;
  Clock& clock_;
  Random& random_;
  FetchThreads fetch_threads_;
};

}  // namespace

CallError call_error_of(const broker::RequestError& error) {
  if (error.code == broker::kKeyMissing) return make_call_error(CallClass::config, 0, error.error);
  const auto* known = std::find_if(kStatuses.begin(), kStatuses.end(),
                                   [&](const CodeStatus& one) { return one.code == error.code; });
  const int status = known == kStatuses.end() ? 400 : known->status;
  std::string text = error.code + ": " + error.error;
  if (text.size() > kBodyCharactersMax) text.resize(kBodyCharactersMax);
  return make_call_error(CallClass::status, status, std::move(text));
}

RecordList records_of(const broker::Messages& messages) {
  std::vector<RecordView> records;
  records.reserve(messages.messages.size());
  for (const broker::Message& message : messages.messages) records.push_back(record_of(message));
  return RecordList(records);
}

std::unique_ptr<BrokerPort> make_broker_port(broker::Broker& broker, std::string tenant, Clock& clock,
                                             Random& random, FetchThreads fetch_threads) {
  return std::make_unique<BrokerAdapter>(broker, std::move(tenant), clock, random, std::move(fetch_threads));
}

}  // namespace queen::sink
