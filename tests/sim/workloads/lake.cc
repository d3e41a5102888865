#include "sim/workloads/lake.h"

#include <algorithm>

#include "base/text.h"
#include "broker/query/state/kv_reads.h"
#include "machine/model/sink_keys.h"
#include "s3/digests.h"
#include "sim/checkers/lake_oracle.h"
#include "sim/models/deleted_partitions.h"
#include "sink/broker_port.h"
#include "sink/commit/tombstones.h"
#include "sink/format/manifest.h"

namespace queen::sim {
namespace {

constexpr std::int64_t kLakeCallTimeoutUs = 5 * kSecondUs;
constexpr std::int64_t kLakePollUs = 700 * kMsUs;

// What the status said of a queue at some moment.
struct StatusSeen {
  std::int64_t complete_through = 0;
  std::int64_t committed_to = 0;  // end of the last window that this node knew of
};

std::optional<std::int64_t> time_field(std::string_view json, std::string_view name) {
  const std::string key = fmt::format("\"{}\":\"", name);
  const std::size_t at = json.find(key);
  if (at == std::string_view::npos) return std::nullopt;
  const std::size_t from = at + key.size();
  return parse_iso_micros(json.substr(from, json.find('"', from) - from));
}

class Lake final : public Workload {
 public:
  Lake(Scene& scene, LakePlan plan) : scene_(scene), plan_(std::move(plan)), tasks_(scene.clients.lane) {}
  // The node outlives it.
  ~Lake() override {
    scene_.story.on_line = nullptr;
    scene_.node.sink_ways() = {};
  }

  std::string_view name() const override { return "lake"; }
  void start() override;
  bool ended() const override { return tasks_.ended(); }
  void drain() override;
  void check() override;

 private:
  const sink::UnitSettings& unit() const { return *plan_.sink->environment; }
  Task<void> watch(Client& client);
  Task<void> wait_for_bucket(Client& client);
  Task<std::optional<sink::Committed>> pointer(Client& client, const std::string& queue);
  bool reached(const std::string& queue, const std::optional<sink::Committed>& pointer) const;
  void look_at_status();
  void look_at(const std::string& status);
  void read_pointers();
  void on_put(const std::string& key, const Bytes& body);
  std::optional<store::KvRow> first_row(const std::string& prefix);
  void add_coverage(const std::string& queue, LakeQuestion& question);
  void check_deleted_pushes(const LakeQuestion& question);
  void read_logs();
  void add_uploads(const std::string& queue, LakeQuestion& question);
  bool is_reborn(const std::string& queue) const { return plan_.reborn && plan_.reborn->queue == queue; }
  void check_queue(const std::string& queue);
  void check_lag(const std::string& queue);
  PartitionLife life_of(const PartitionName& where, const PartitionRead& log) const;
  sink::LakePath path(const std::string& queue) const {
    return {unit().prefix, std::string(kDefaultTenant), queue};
  }

  Scene& scene_;
  LakePlan plan_;
  Tasks tasks_;
  std::unique_ptr<Client> watcher_;
  std::map<std::string, sink::Committed> pointers_;
  std::map<std::string, std::vector<StatusSeen>> seen_;
  std::map<PartitionName, std::int64_t> created_at_;
  std::map<PartitionName, PartitionRead> logs_;
  PastLives past_;            // of the queue that is made again
  std::vector<Uuid> living_;  // its partitions
};

void Lake::start() {
  scene_.bucket.on_put = [this](const std::string& key, const Bytes& body) { on_put(key, body); };
  scene_.story.on_line = [this](std::string_view event, std::span<const LogField>) {
    if (event == "redo_waits") scene_.sink_figures.redo_waited = 1;
  };
  scene_.node.sink_ways().on_row = [this](const auto& queue, const auto& row) {
    if (is_reborn(queue)) past_.named(row);
  };
  scene_.node.sink_ways().on_read = [this](const auto& queue, const auto& partition, const auto& entry) {
    scene_.story.note("sink", "read {}/{}: {} records of [{}, {}) {}", queue, partition, entry.records.size(),
                      entry.log_start, entry.high_watermark, entry.deferred ? "deferred" : entry.error);
    if (is_reborn(queue)) return past_.read(partition, entry);
    if (std::ranges::count(unit().queues, queue) == 0) return;
    for (const sink::RecordView record : entry.records)
      scene_.ledger.seen({queue, partition}, {record.offset, record.ts, std::string(record.transaction_id),
                                              payload_of(record.transaction_id)});
  };
  watcher_ = scene_.new_client();
  tasks_.start(watch(*watcher_));
}

std::optional<store::KvRow> Lake::first_row(const std::string& prefix) {
  const broker::KvListQuery query{
      .ns = std::string(sink::kKvNamespace), .prefix = prefix, .after = "", .limit = 1};
  const auto page =
      broker::KvReads(scene_.node.broker().queries().state()).list(std::string(kDefaultTenant), query, 0);
  if (page.rows.empty()) return std::nullopt;
  return page.rows.front().row;
}

// After a check of the ledger, which knows all queues but the one that is made again.
void Lake::read_logs() {
  logs_ = scene_.ledger.logs();
  living_.clear();
  for (const auto& queue : unit().queues) {
    const broker::ChangedEntry all{queue, std::nullopt, "", 1000};
    const auto answer = scene_.node.broker().queries().changed(std::string(kDefaultTenant), {&all, 1});
    for (const auto& partition : answer.entries.at(0).partitions) {
      const PartitionName where{queue, partition.name};
      created_at_[where] = partition.created_at;
      if (!is_reborn(queue)) continue;
      logs_[where] = scene_.ledger.read(scene_.node, where).value_or(PartitionRead{});
      living_.push_back(partition.id);
    }
  }
}

// A window that is written ends below what this node had applied, less the guard.
void Lake::on_put(const std::string& key, const Bytes& body) {
  if (key.find("/windows/") == std::string::npos || !scene_.node.up()) return;
  const auto manifest = sink::parse_manifest(body);
  if (!manifest) return scene_.story.violate("manifests can be read", "{}: {}", key, manifest.error().what);
  scene_.story.note("bucket", "{}: [{}, {}), {} records", key, manifest->bounds.t_start,
                    manifest->bounds.t_end, manifest->records);
  const std::int64_t safe = scene_.node.safe_time_us() - plan_.sink->node.safe_guard_us;
  if (manifest->bounds.t_end > safe)
    scene_.story.violate("no window above safe time", "{}: ends at {}, {} was safe", key,
                         manifest->bounds.t_end, safe);
}

Task<void> Lake::watch(Client& client) {
  while (!scene_.quiet && !scene_.story.failed()) {
    look_at_status();
    co_await client.sleep(kLakePollUs);
  }
}

void Lake::look_at_status() {
  for (std::size_t i = 0; scene_.node.up() && i < scene_.node.sinks(); ++i)
    look_at(scene_.node.sink_status(i));
}

void Lake::look_at(const std::string& status) {
  for (const auto& queue : unit().queues) {
    const std::size_t at = status.find(fmt::format("{{\"name\":\"{}\"", queue));
    if (at == std::string::npos) continue;
    const std::string_view row = std::string_view(status).substr(at, status.find("lagSeconds", at) - at);
    const auto through = time_field(row, "completeThrough");
    if (through) seen_[queue].push_back({*through, time_field(row, "tEnd").value_or(INT64_MIN)});
  }
}

Task<std::optional<sink::Committed>> Lake::pointer(Client& client, const std::string& queue) {
  machine::KvCommand body;
  machine::KvOp get;
  get.ns = "queen-s3";
  get.key = sink::committed_key(unit().sink, queue);
  body.ops.push_back(std::move(get));
  const auto said = co_await submit<machine::KvOutcome>(client, std::move(body), kLakeCallTimeoutUs);
  if (!said || !said->code.empty() || said->outcome.ops.empty() || !said->outcome.ops[0].row)
    co_return std::nullopt;
  const auto committed = sink::parse_committed(said->outcome.ops[0].row->value);
  if (!committed) {
    scene_.story.violate("the commit pointer can be read", "{}: {}", queue, committed.error().what);
    co_return std::nullopt;
  }
  co_return *committed;
}

bool Lake::reached(const std::string& queue, const std::optional<sink::Committed>& pointer) const {
  std::int64_t last = INT64_MIN;
  for (const auto& [where, log] : logs_)
    if (where.queue == queue && !log.records.empty()) last = std::max(last, log.records.back().ts_us);
  if (last == INT64_MIN) return true;
  if (unit().start == sink::StartFrom::latest && !pointer)
    return true;  // what there is may be too old for it
  if (pointer && pointer->t_end > last) return true;
  // Retention was faster, and nothing is left to commit.
  const auto seen = seen_.find(queue);
  return !plan_.retained_queues.contains(queue) && seen != seen_.end() &&
         seen->second.back().complete_through > last;
}

void Lake::drain() {
  scene_.ledger.check(scene_.node);
  read_logs();
  tasks_.start(wait_for_bucket(*watcher_));
}

Task<void> Lake::wait_for_bucket(Client& client) {
  for (const auto& queue : unit().queues) {
    while (!scene_.story.failed()) {
      const auto committed = co_await pointer(client, queue);
      if (committed) pointers_[queue] = *committed;
      if (reached(queue, committed) && scene_.node.up() &&
          !first_row(machine::tombstone_prefix(unit().sink, queue)))
        break;
      look_at_status();
      co_await client.sleep(kLakePollUs);
    }
  }
}

PartitionLife Lake::life_of(const PartitionName& where, const PartitionRead& log) const {
  PartitionLife life{where.partition, {}};
  if (const auto created = created_at_.find(where); created != created_at_.end())
    life.created_at = created->second;
  // A push whose answer was lost may have left the log unread.
  while (life.records.size() < log.log_start)
    life.records.push_back({life.records.size(), INT64_MAX, "", "", Fate::lost_maybe, false});
  for (const auto& gone : scene_.ledger.gone(where, log.log_start)) {
    // The hold does not keep what `latest` has skipped.
    const bool may_be_old = !gone.stamp_known && unit().start == sink::StartFrom::latest;
    const bool held = plan_.held_queues.contains(where.queue) && !may_be_old;
    life.records.at(gone.offset) = {
        gone.offset,     gone.ts_us, gone.transaction_id, gone.payload, held ? Fate::kept : Fate::lost_maybe,
        gone.stamp_known};
  }
  for (const auto& record : log.records)
    life.records.push_back({record.offset, record.ts_us, record.transaction_id, record.payload, Fate::kept});
  return life;
}

void Lake::add_uploads(const std::string& queue, LakeQuestion& question) {
  const std::string name = fmt::format("/tenant={}/queue={}/", kDefaultTenant, queue);
  for (const auto& put : scene_.bucket.puts())
    if (put.key.find(name) != std::string::npos)
      question.puts.emplace_back(put.key, s3::sha256_hex(*put.body));
}

// From when, and from which offsets, the sink has undertaken to mirror the queue.
void Lake::add_coverage(const std::string& queue, LakeQuestion& question) {
  const auto registration = first_row(sink::mirror_key(unit().sink, queue));
  std::int64_t since = registration ? registration->updated + 1 : INT64_MAX;
  if (unit().start == sink::StartFrom::latest) {
    const auto start = first_row(sink::start_key(unit().sink, queue));
    question.ships_from = since = start ? sink::parse_start(start->value).value() : INT64_MAX;
  }
  const auto row = first_row(sink::baseline_key(unit().sink, queue));
  const sink::Baseline baseline = row ? sink::parse_baseline(row->value).value() : sink::Baseline();
  for (PartitionLife& life : question.log) {
    if (life.created_at >= since) continue;
    life.mirrored_from.reset();
    if (baseline.contains(life.partition)) life.mirrored_from = baseline.at(life.partition);
  }
}

// The deleted partitions in `question` are those that the broker reported. The producers know what it must
// report.
void Lake::check_deleted_pushes(const LakeQuestion& question) {
  const auto registration = first_row(sink::mirror_key(unit().sink, question.path.queue));
  for (const Scene::Push& push : scene_.pushes_to_deleted_queue) {
    const auto has_it = [&](const PartitionLife& life) {
      return life.partition == push.partition && life.created_at <= push.after_us &&
             push.offset < life.records.size() && life.records[push.offset].ts > push.before_us;
    };
    if (registration && push.before_us >= registration->updated && std::ranges::none_of(question.log, has_it))
      scene_.story.violate("the sink learns of every deleted record", "{} offset {}, pushed after {}",
                           push.partition, push.offset, push.before_us);
  }
}

void Lake::check_queue(const std::string& queue) {
  LakeQuestion question;
  for (const auto& [key, body] : scene_.bucket.objects()) question.objects[key] = *body;
  question.path = path(queue);
  question.sink = unit().sink;
  question.align = unit().align;
  question.hour_and_day = scene_.alignment_changed;
  if (is_reborn(queue)) question.log = past_.without(living_);
  if (!question.log.empty()) scene_.sink_figures.queue_deleted = 1;
  question.later_prefixes = scene_.later_prefixes;
  for (const auto& [where, log] : logs_)
    if (where.queue == queue) question.log.push_back(life_of(where, log));
  const auto pointer = pointers_.find(queue);
  if (pointer != pointers_.end()) question.pointer = pointer->second;
  // The drain waits only for the records that are kept, and with `latest` only once there is a window.
  if (unit().start == sink::StartFrom::latest || !plan_.retained_queues.contains(queue))
    question.in_flight = LakeQuestion::InFlight::allowed;
  if (is_reborn(queue)) check_deleted_pushes(question);
  add_coverage(queue, question);
  add_uploads(queue, question);
  const LakeResponse answer = check_lake(question);
  if (answer.lost > 0) scene_.sink_figures.records_lost = 1;
  if (answer.before_baseline > 0) scene_.sink_figures.before_baseline = 1;
  if (!answer.right()) scene_.story.violate("the lake is right", "{}: {}", queue, answer.complaints.front());
}

// What the status called complete was complete: nothing stamped below was outside the windows committed by
// then.
void Lake::check_lag(const std::string& queue) {
  for (const auto& [where, log] : logs_) {
    if (where.queue != queue) continue;
    for (const auto& record : log.records)
      for (const auto& seen : seen_[queue])
        if (record.ts_us < seen.complete_through && record.ts_us >= seen.committed_to &&
            unit().start == sink::StartFrom::earliest)
          return scene_.story.violate(
              "lag is never understated", "{}/{} offset {} stamped {}: {} was complete, {} committed", queue,
              where.partition, record.offset, record.ts_us, seen.complete_through, seen.committed_to);
  }
}

// As the node has them now: the sink went on meanwhile.
void Lake::read_pointers() {
  for (const auto& queue : unit().queues)
    if (const auto row = first_row(sink::committed_key(unit().sink, queue)))
      pointers_[queue] = sink::parse_committed(row->value).value();
}

void Lake::check() {
  read_logs();
  read_pointers();
  for (const auto& queue : unit().queues) {
    if (scene_.story.failed()) return;
    check_queue(queue);
    check_lag(queue);
  }
}

}  // namespace

std::unique_ptr<Workload> make_lake(Scene& scene, LakePlan plan) {
  return std::make_unique<Lake>(scene, std::move(plan));
}

}  // namespace queen::sim
