#include "broker/dedup/id_source.h"

#include <algorithm>

#include "broker/query/store_scan.h"
#include "machine/apply/apply.h"
#include "machine/model/retention_policy.h"
#include "machine/model/row_lookup.h"

namespace queen::broker {
namespace {

constexpr std::size_t kAppendsPerRead = 256;

// Reads the ids of one partition in offset order. Rows may be evicted between any two steps.
class PartitionIds {
 public:
  PartitionIds(Pid pid, LogId queue, std::int64_t since_us, std::int64_t until_us)
      : pid_(pid), queue_(queue), since_us_(since_us), until_us_(until_us) {}

  Status read(const NodeContext& node, const VisitIds& visit) {
    while (!done_) {
      std::vector<AppendIds> appends;
      if (const auto evicted_end = read_rows(node.store, appends))
        if (Status status = read_log(node, *evicted_end, appends); !status) return status;
      for (const AppendIds& append : appends)
        if (Status status = visit(append); !status) return status;
    }
    return {};
  }

 private:
  // Returns the end of the evicted range instead, if the next appends may be in it.
  std::optional<std::int64_t> read_rows(const store::Store& store, std::vector<AppendIds>& out) {
    using namespace machine::detail;
    const auto store_lock = store.read_lock();
    const auto partition = must(partition_row(store, pid_));
    done_ = !partition || store.get(Keyspace::garbage, store::garbage_key(pid_));
    if (done_) return std::nullopt;
    next_ = std::max(next_, partition->txns_start);
    if (next_ < partition->rows_start && machine::evicted_before_us(store) > since_us_)
      return partition->rows_start;
    next_ = first_offset_since(store, pid_, *partition, std::max(next_, partition->rows_start), since_us_);
    const auto first = append_at(store, pid_, next_);
    done_ = true;
    if (!first) return std::nullopt;
    store.scan(Keyspace::txns, store::txns_prefix(pid_), store::txns_key(pid_, first->base),
               [&](BytesView, BytesView value) {
                 const auto row = must(store::AppendRowView::decode(value));
                 if (row.created_at >= until_us_) return false;
                 next_ = row.end + 1;
                 out.push_back(ids(static_cast<std::uint64_t>(next_) - row.count(), Bytes(row.hashes)));
                 done_ = out.size() < kAppendsPerRead;
                 return done_;
               });
    return std::nullopt;
  }

  Status read_log(const NodeContext& node, std::int64_t evicted_end, std::vector<AppendIds>& out) {
    const LogId log = node.logs.layout().of_partition(queue_, pid_);
    const auto end = static_cast<std::uint64_t>(evicted_end);
    const auto first =
        node.logs.offset_for_timestamp(log, pid_, static_cast<std::uint64_t>(next_), end, since_us_);
    if (!first) return first.error();
    const auto appends = node.logs.locate(log, pid_, *first, kAppendsPerRead);
    if (!appends) return appends.error();
    next_ = static_cast<std::int64_t>(appends->empty() ? end : std::min(end, appends->back().end));
    for (const qlog::AppendInfo& append : *appends) {
      if (append.base_offset >= end) break;
      done_ = append.created_at >= until_us_;
      if (done_) break;
      auto read = node.logs.hashes_at(log, pid_, append.base_offset);
      if (!read && read.error().code != Errc::corrupt) return read.error();
      if (!read && node.settings.raft && node.settings.raft->peers.size() > 1)
        return Error{Errc::unavailable, read.error().what + "; waiting for its repair"};
      if (!read)
        Logger(node.log).error("dedup_ids_lost", {{"partition", pid_.value}, {"reason", read.error().what}});
      if (read && *read) out.push_back(ids(append.base_offset, std::move((*read)->hashes)));
    }
    return {};
  }

  AppendIds ids(std::uint64_t base_offset, Bytes hashes) const {
    return {pid_, static_cast<QueueTag>(queue_.value), base_offset, std::move(hashes)};
  }

  Pid pid_;
  LogId queue_;
  std::int64_t since_us_, until_us_;
  std::int64_t next_ = 0;  // offset
  bool done_ = false;
};

}  // namespace

IdCutoffs id_cutoffs(const NodeContext& node) {
  // The time is read first, so that a window that grows during the scan cannot look older than it is.
  const std::int64_t now_us = [&] {
    const auto store_lock = node.store.read_lock();
    return machine::safe_time_us(node.store);
  }();
  IdCutoffs out;
  each_row(node.store, store::Keyspace::queues, {}, [&](BytesView key, BytesView value) {
    const auto name = store::parse_queue_key(key);
    INVARIANT(name.has_value(), "a queues key does not parse");
    const std::int64_t window_us = decode_row<store::QueueRow>(value).dedup_window_seconds * kSecondUs;
    const std::int64_t cutoff = now_us - std::max(window_us, node.settings.retention.txn_window_min_us);
    const auto tag = static_cast<QueueTag>(qlog::Layout::queue_id(name->tenant, name->queue).value);
    std::int64_t& earliest = out.try_emplace(tag, cutoff).first->second;
    earliest = std::min(earliest, cutoff);
    return true;
  });
  return out;
}

Status read_ids(const NodeContext& node, std::int64_t from_us, std::int64_t until_us, const VisitIds& visit) {
  const IdCutoffs cutoffs = id_cutoffs(node);
  RowScan scan(node.store, store::Keyspace::partitions, {}, kPartitionsPerStep);
  for (bool more = true; more;) {
    std::vector<PartitionIds> partitions;
    more = scan.step([&](BytesView key, BytesView value) {
      const auto row = decode_row<store::PartitionRow>(value);
      if (row.last_created_at < from_us) return true;
      const LogId queue = qlog::Layout::queue_id(row.tenant, row.queue);
      const auto cutoff = cutoffs.find(static_cast<QueueTag>(queue.value));
      if (cutoff != cutoffs.end() && row.last_created_at >= cutoff->second)
        partitions.emplace_back(*store::parse_partition_key(key), queue, std::max(from_us, cutoff->second),
                                until_us);
      return true;
    });
    for (PartitionIds& partition : partitions)
      if (Status status = partition.read(node, visit); !status) return status;
  }
  return {};
}

}  // namespace queen::broker
