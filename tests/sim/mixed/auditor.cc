#include "sim/mixed/auditor.h"

#include "base/varint.h"
#include "broker/health.h"
#include "iceberg/file_names.h"
#include "iceberg/table_metadata.h"
#include "query/browse/dead_letters.h"
#include "query/state/state_reads.h"
#include "sim/workloads/kafka_client.h"

namespace queen::sim {
namespace {

constexpr const char* kReceiptRule = "nothing has an erased payload after the receipt";

bool is_running(SimNode& node) {
  return *node.alive() && node.up() && !node.powered_off();
}

void each_receipt(const NodeState& state, const auto& visit) {
  for (const auto& [name, queue] : state.queues)
    for (const auto& [partition, now] : queue.partitions)
      if (now.erasure && now.erasure->completed_at != 0) visit(PartitionName{name, partition}, *now.erasure);
}

// Returns what a message adds to the size of its stored batch, or nullopt if it is not in one. The first has
// the header too.
std::optional<std::int64_t> bytes_in_batch(SimNode& node, const PartitionName& where, std::uint64_t offset) {
  const query::FetchEntry entry{.queue = where.queue,
                                .partition = where.partition,
                                .offset = offset,
                                .bytes_max = 1,
                                .stored_batches = true};
  const auto read = node.broker().queries().fetch(std::string(kDefaultTenant), std::span(&entry, 1));
  if (!read || read->front().messages.messages.empty()) return std::nullopt;
  const query::Message& stored = read->front().messages.messages.front();
  if (stored.batch_records == 0) return std::nullopt;
  const Bytes records = uncompressed_records(kafka::read_batch(stored.payload).value());
  ByteReader in(records);
  std::size_t before = 0;
  for (std::uint64_t at = stored.offset; at <= offset; ++at) {
    before = in.left();
    in.take(take_varint(in) / 2);
  }
  return static_cast<std::int64_t>(before - in.left() +
                                   (offset == stored.offset ? record_batch::kHeaderBytes : 0));
}

}  // namespace

Auditor::Auditor(Harness& harness, MixedModel& model, const MixedPlan& plan, const NodePlan& settings)
    : harness_(harness),
      model_(model),
      plan_(plan),
      bucket_(settings.sink ? settings.sink->environment->bucket : ""),
      latest_(harness, model, bucket_, settings.sink ? settings.sink->node.delete_grace_us : 0) {
  for (SimNode* node : harness_.clients.nodes()) {
    node->after_apply = [this, node] { observe(*node); };
    node->on_planned = [this](const machine::Command& command) { harness_.mixed_counts.add(command); };
    if (!plan.has(Theme::limits)) continue;
    node->before_entry = [this, node](const machine::Entry& entry) {
      if (!harness_.trace.failed() && is_running(*node))
        limits_.check(node->broker().queries().state().rows().read(), entry);
    };
  }
}

Auditor::~Auditor() {
  for (SimNode* node : harness_.clients.nodes()) {
    node->after_apply = nullptr;
    node->before_entry = nullptr;
    node->on_planned = nullptr;
  }
}

// Returns false if the node has yet to repair the log.
bool Auditor::read_log(SimNode& node, const PartitionName& where) {
  const auto log = harness_.messages.read(node, where);
  if (!log) return false;
  for (const LogRecord& record : log->records) {
    const bool known = model_.messages(where).contains(static_cast<std::int64_t>(record.offset));
    model_.appended(where, record, known ? std::nullopt : bytes_in_batch(node, where, record.offset));
  }
  return true;
}

// Returns the offsets of the base's records, or nullopt if the node has yet to repair them.
std::optional<std::set<std::int64_t>> Auditor::read_base(SimNode& node, const PartitionName& where,
                                                         const PartitionState& state) {
  const std::string tenant(kDefaultTenant);
  const query::FetchLimits limits;
  std::set<std::int64_t> offsets;
  for (std::int64_t next = state.fetch_start(); next < state.start;) {
    const query::FetchEntry entry{where.queue, where.partition, static_cast<std::uint64_t>(next), 3'000};
    RequestResult<query::FetchResults> read = RequestError{ErrorCode::internal, "the read has not ended"};
    queen::start(node.broker().queries().read(tenant, std::span(&entry, 1), limits),
                 [&read](RequestResult<query::FetchResults> result) { read = std::move(result); });
    if (!read || read->front().messages.messages.empty()) {
      if (node.broker().cluster() == nullptr || node.broker().admin().health().damaged.empty())
        harness_.trace.violate(
            "a base can be read", "{}/{} at {}: {}", where.queue, where.partition, next,
            read ? std::string(name_for_clients(read->front().error)) : read.error().error);
      return std::nullopt;
    }
    for (const query::Message& message : read->front().messages.messages) {
      const auto offset = static_cast<std::int64_t>(message.offset);
      if (offset < std::exchange(next, offset + 1))
        harness_.trace.violate("delivered in order", "offset {} of a base", offset);
      if (offset >= state.start) break;
      offsets.insert(offset);
      model_.appended(where, {message.offset, message.ts_us, std::string(message.transaction_id),
                              std::string(message.payload), true, message.encrypted});
      model_.read(where, offset, message.payload, INT64_MAX);
      if (const auto known = model_.messages(where).find(offset);
          known != model_.messages(where).end() && known->second.ts_us != message.ts_us)
        harness_.trace.violate("a message keeps its timestamp", "offset {} of a base", offset);
    }
  }
  return offsets;
}

void Auditor::observe(SimNode& node) {
  if (harness_.trace.failed() || !is_running(node) || applied_index_of(node) <= model_.state().index) return;
  NodeState next = read_state(node, model_.state());
  model_.notice_deletions(next);
  std::vector<std::string> committed;
  for (auto& [name, queue] : next.queues) {
    // The first pointer of a restored node names files that may have been replaced since.
    if (model_.state().index > 0 && queue.pointer.table != model_.state().queues.at(name).pointer.table)
      committed.push_back(name);
    for (auto& [partition, now] : queue.partitions) {
      const PartitionName where{name, partition};
      const PartitionState& old = model_.state().at(where);
      const bool same_base = now.base == old.base && now.start == old.start;
      const auto survivors = same_base ? old.survivors : read_base(node, where, now);
      if (!survivors) return;
      now.survivors = *survivors;
      if (now.end > model_.state().at(where).end && !read_log(node, where)) return;
      for (std::int64_t offset = std::max(now.start, model_.state().at(where).end); offset < now.end;
           ++offset)
        if (!model_.messages(where).contains(offset))
          return harness_.trace.violate("logs can be read", "{}/{} lacks offset {}", name, partition, offset);
    }
  }
  std::vector<PartitionName> receipts;
  each_receipt(next, [&](const PartitionName& where, const store::ErasureRow& receipt) {
    const auto& old = model_.state().at(where).erasure;
    if (!old || old->completed_at != receipt.completed_at) receipts.push_back(where);
  });
  model_.advance(std::move(next));
  for (const std::string& queue : committed) check_table(queue);
  if (plan_.has(Theme::latest)) latest_.observe();
  for (const PartitionName& where : receipts) {
    check_receipt(node, where, *model_.state().at(where).erasure);
    if (model_.state().queues.at(where.queue).latest) harness_.mixed_counts.add(MixedEvent::latest_receipt);
  }
}

void Auditor::read_dead_letters(SimNode& node) {
  broker::AdminService& admin = node.broker().admin();
  const auto page = admin.dead_letters().page(std::string(kDefaultTenant), {}, {.limit = 100'000});
  for (const query::DeadLetter& letter : page.dead_letters) {
    if (!letter.partition) continue;  // its partition has been deleted, and it is about to be
    if (!model_.state().queues.contains(letter.queue)) continue;  // a connector's
    if (!letter.key_error)
      model_.read({letter.queue, *letter.partition}, letter.row.offset, letter.row.payload, INT64_MAX);
    else if (!plan_.disks_rot || admin.health().damaged.empty())
      harness_.trace.violate("every dead letter can be read", "{}", letter.key_error->error);
  }
}

void Auditor::read_all() {
  for (SimNode* node : harness_.clients.nodes()) {
    observe(*node);
    if (harness_.trace.failed() || !is_running(*node) || applied_index_of(*node) != model_.state().index)
      continue;
    read_dead_letters(*node);
    for (const auto& [name, queue] : model_.state().queues) {
      for (const auto& [partition, now] : queue.partitions) {
        const PartitionName where{name, partition};
        if (read_base(*node, where, now).value_or(now.survivors) != now.survivors)
          harness_.trace.violate("every node has the same base", "{}/{}", name, partition);
        const auto log = now.start < now.end ? harness_.messages.read(*node, where) : std::nullopt;
        if (!log) continue;
        if (std::ssize(log->records) != now.end - now.start)
          harness_.trace.violate("logs can be read", "{}/{} has {} records in [{}, {})", name, partition,
                                 log->records.size(), now.start, now.end);
        for (const LogRecord& record : log->records)
          model_.read(where, static_cast<std::int64_t>(record.offset), record.payload, INT64_MAX);
      }
    }
  }
}

const TableObject& Auditor::decoded(const std::string& key) {
  const auto [at, added] = decoded_.try_emplace(key);
  const auto object = harness_.bucket.objects().find(key);
  if (object == harness_.bucket.objects().end())
    harness_.trace.violate("a commit refers to objects that exist", "{}", key);
  else if (added)
    at->second = decode_table_object(bucket_, key, *object->second);
  return at->second;
}

void Auditor::collect_files(const std::string& key, std::vector<std::string>& files) {
  if (key.ends_with(".parquet")) files.push_back(key);
  for (const std::string& child : decoded(key).children) collect_files(child, files);
}

void Auditor::check_table(const std::string& queue) {
  const sink::Committed& pointer = model_.state().queues.at(queue).pointer;
  if (pointer.table.empty() || iceberg::snapshot_of(pointer.table) != pointer.k)
    return;  // it is being rebuilt
  const auto metadata = harness_.bucket.objects().find(iceberg::key_of(pointer.table, bucket_).value());
  if (metadata == harness_.bucket.objects().end())
    return harness_.trace.violate("a commit refers to objects that exist", "{}", pointer.table);
  const iceberg::TableMetadata table = iceberg::parse_table_metadata(*metadata->second).value();
  std::vector<std::string> files;
  collect_files(iceberg::key_of(table.snapshots.back().manifest_list, bucket_).value(), files);

  std::vector<const lake::ReadRecord*> rows;
  for (const std::string& key : files)
    for (const lake::ReadRecord& record : decoded(key).records) rows.push_back(&record);
  harness_.trace.note("model", "window {} of {} has {} rows from {} to {}", pointer.k, queue, rows.size(),
                      pointer.expired_before, pointer.t_end);
  model_.check_table(queue, rows);
  if (plan_.has(Theme::latest)) latest_.add_history(queue, rows);
  if (!harness_.trace.failed()) columns_.check_table(queue, table, files);
}

std::string Auditor::file_with_erased(const PartitionName& where, const store::ErasureRow& receipt) {
  for (SimNode* node : harness_.clients.nodes())
    for (const auto& [path, bytes] : node->env().disk.files())
      if (const std::string id = model_.erased_id_in(bytes, where, receipt); !id.empty())
        return fmt::format("{} has {}", path, id);
  return "";
}

std::string Auditor::unpurged_file() {
  std::string file;
  each_receipt(model_.state(), [&](const PartitionName& where, const store::ErasureRow& receipt) {
    if (file.empty()) file = file_with_erased(where, receipt);
  });
  return file;
}

void Auditor::check_receipt(SimNode& node, const PartitionName& where, const store::ErasureRow& receipt) {
  const auto search = [&](std::string_view place, BytesView text) {
    if (const std::string id = model_.erased_id_in(text, where, receipt); !id.empty())
      harness_.trace.violate(kReceiptRule, "{} has {}", place, id);
  };
  each_stored_text(node, search);
  const PartitionRead log = harness_.messages.read(node, where).value_or(PartitionRead());
  for (const LogRecord& record : log.records) search("the log", record.payload);
  if (const std::string file = plan_.disks_return ? "" : file_with_erased(where, receipt); !file.empty())
    harness_.trace.violate(kReceiptRule, "{}", file);
  if (receipt.lake.state == store::LakeErasureState::kept ||
      receipt.lake.state == store::LakeErasureState::incomplete)
    return;
  for (const auto& [key, body] : harness_.bucket.objects()) {
    search(key, *body);
    if (is_of_latest_table(key)) {
      search(key, text_of_latest_object(bucket_, key, *body));
      continue;
    }

    search(key, decoded(key).bounds);
    for (const lake::ReadRecord& record : decoded(key).records)
      search(key, record.payload.value_or("") + record.decoded);
  }
}

void Auditor::check() {
  read_all();
  model_.check_all_arrived();
  for (SimNode* node : harness_.clients.nodes()) {
    if (const std::string what = inconsistency_of(*node); !what.empty())
      harness_.trace.violate("rows are consistent", "{}", what);
    each_receipt(model_.state(), [&](const PartitionName& where, const store::ErasureRow& receipt) {
      if (applied_index_of(*node) == model_.state().index) check_receipt(*node, where, receipt);
    });
  }
}

}  // namespace queen::sim
