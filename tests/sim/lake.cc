#include "lake.h"

#include <algorithm>

#include "base/text.h"
#include "broker/kv_reads.h"
#include "checkers/lake_oracle.h"
#include "checkers/short_redo.h"
#include "past_lives.h"
#include "s3/digests.h"
#include "sink/broker_port.h"
#include "sink/manifest.h"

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
  void on_restored(std::span<const LogField> fields);
  void read_logs();
  void add_uploads(const std::string& queue, LakeQuestion& question);
  bool is_reborn(const std::string& queue) const { return plan_.reborn && plan_.reborn->queue == queue; }
  std::string data_root(const std::string& queue) const;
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
  std::map<std::string, std::set<std::uint64_t>> run_starts_;  // windows, by queue
  // By queue and window: how many PUTs the bucket had received when the first redo began.
  std::map<std::string, std::map<std::uint64_t, std::size_t>> redone_;
  std::map<PartitionName, PartitionRead> logs_;
  PastLives past_;            // of the queue that is made again
  std::vector<Uuid> living_;  // its partitions
};

void Lake::start() {
  scene_.bucket.on_put = [this](const std::string& key, const Bytes& body) { on_put(key, body); };
  scene_.story.on_line = [this](std::string_view event, std::span<const LogField> fields) {
    if (event == "queue_restored") on_restored(fields);
  };
  scene_.node.sink_ways().on_row = [this](const auto& queue, const auto& row) {
    if (is_reborn(queue)) past_.named(row);
  };
  scene_.node.sink_ways().on_read = [this](const auto& queue, const auto& partition, const auto& entry) {
    scene_.story.note("sink", "read {}/{}: {} records of [{}, {}) {}", queue, partition, entry.records.size(),
                      entry.log_start, entry.high_watermark, entry.deferred ? "deferred" : entry.error);
    if (is_reborn(queue)) past_.read(partition, entry);
  };
  watcher_ = scene_.new_client();
  tasks_.start(watch(*watcher_));
}

void Lake::on_restored(std::span<const LogField> fields) {
  std::map<std::string, std::string> line;
  for (const LogField& field : fields) line[field.key] = field.text;
  const std::string& queue = line.at("queue");
  const std::uint64_t k = std::stoull(line.at("committed_k")) + 1;
  run_starts_[queue].insert(k);
  if (line.at("redo") != "true") return;
  redone_[queue].try_emplace(k, scene_.bucket.puts().size());
  run_starts_[queue].insert(k + 1);  // the manifest of k may be that of the run before
}

// After a check of the ledger, which knows all queues but the one that is made again.
void Lake::read_logs() {
  logs_ = scene_.ledger.logs();
  if (!plan_.reborn) return;
  const broker::ChangedEntry all{plan_.reborn->queue, std::nullopt, "", 1000};
  const auto answer = scene_.node.broker().queries().changed(std::string(kDefaultTenant), {&all, 1});
  living_.clear();
  for (const auto& partition : answer.entries.at(0).partitions) {
    const PartitionName where{all.queue, partition.name};
    logs_[where] = scene_.ledger.read(scene_.node, where).value_or(PartitionRead{});
    living_.push_back(partition.id);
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
      if (reached(queue, committed)) break;
      look_at_status();
      co_await client.sleep(kLakePollUs);
    }
  }
}

PartitionLife Lake::life_of(const PartitionName& where, const PartitionRead& log) const {
  PartitionLife life{where.partition, {}};
  for (const auto& gone : scene_.ledger.gone(where, log.log_start)) {
    // A sink that starts with what is new need not ship what may be older.
    const bool held = plan_.held_queues.contains(where.queue);
    const bool may_be_old = !gone.stamp_known && unit().start == sink::StartFrom::latest;
    life.records.push_back({gone.offset, gone.ts_us, gone.transaction_id, gone.payload,
                            may_be_old ? Fate::deleted
                            : held     ? Fate::kept
                                       : Fate::lost_maybe,
                            gone.stamp_known});
  }
  for (const auto& record : log.records)
    life.records.push_back({record.offset, record.ts_us, record.transaction_id, record.payload, Fate::kept});
  return life;
}

void Lake::add_uploads(const std::string& queue, LakeQuestion& question) {
  const bool loses = !plan_.retained_queues.contains(queue) && !plan_.held_queues.contains(queue);
  const std::uint64_t committed = question.pointer ? question.pointer->k : 0;
  const std::string root = data_root(queue), name = "/queue=" + queue + "/";
  std::vector<Upload> uploads;
  const auto& redone = redone_[queue];
  std::size_t received = 0;
  for (const auto& put : scene_.bucket.puts()) {
    ++received;
    const auto redo = redone.find(window_of(put.key).value_or(0));
    const bool before_redo = redo != redone.end() && received <= redo->second;
    if (put.key.find(name) != std::string::npos) uploads.push_back({put.key, *put.body, before_redo});
    // Of a window under way nobody knows yet which attempt counts.
    if (put.key.starts_with(root) && !(loses && window_of(put.key) > committed))
      question.puts.emplace_back(put.key, s3::sha256_hex(*put.body));
  }
  if (!loses) return;
  for (const auto& [k, puts] : redone)
    if (excuse_short_redo(question, k, uploads)) scene_.short_redo = true;
}

std::string Lake::data_root(const std::string& queue) const {
  const std::string example = sink::data_key(path(queue), unit().align, {}, "x");
  return example.substr(0, example.rfind("/dt=") + 1);
}

void Lake::check_queue(const std::string& queue) {
  LakeQuestion question;
  for (const auto& [key, body] : scene_.bucket.objects()) question.objects[key] = *body;
  question.path = path(queue);
  question.sink = unit().sink;
  question.align = unit().align;
  question.hour_and_day = scene_.alignment_changed;
  if (is_reborn(queue)) question.log = past_.without(living_);
  for (const auto& [where, log] : logs_)
    if (where.queue == queue) question.log.push_back(life_of(where, log));
  const auto pointer = pointers_.find(queue);
  if (pointer != pointers_.end()) question.pointer = pointer->second;
  if (unit().start == sink::StartFrom::latest) {
    const auto first = question.objects.find(sink::manifest_key(question.path, 1));
    if (first == question.objects.end()) return;
    if (const auto manifest = sink::parse_manifest(first->second))
      question.ships_from = manifest->bounds.t_start;
    question.in_flight =
        LakeQuestion::InFlight::allowed;  // without a window yet there was nothing to wait for
  }
  if (!plan_.retained_queues.contains(queue)) {
    question.run_starts = run_starts_[queue];
    question.in_flight = LakeQuestion::InFlight::allowed;  // the check waits for what is kept
  }
  add_uploads(queue, question);
  const LakeAnswer answer = check_lake(question);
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
  const broker::KvReads rows(scene_.node.broker().queries().state());
  for (const auto& queue : unit().queues) {
    broker::KvListQuery query;
    query.ns = sink::kKvNamespace;
    query.prefix = sink::committed_key(unit().sink, queue);
    for (const auto& row : rows.list(std::string(kDefaultTenant), query, 0).rows) {
      const auto committed = sink::parse_committed(row.row.value);
      if (row.key == query.prefix && committed) pointers_[queue] = *committed;
    }
  }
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
