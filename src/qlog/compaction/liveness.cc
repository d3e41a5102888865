#include "qlog/compaction/liveness.h"

#include <algorithm>

namespace queen::qlog::detail {
namespace {

constexpr std::size_t kSampleRecords = 32;
// Lookups are batched because the host holds a lock that blocks apply while it serves them.
constexpr std::size_t kLookupBatchSize = 256;

}  // namespace

LivenessScan::LivenessScan(LogId log, SealedFile file, std::shared_ptr<const SealedIndex> index,
                           std::size_t dead_prefix)
    : log_(log),
      file_(file),
      index_(std::move(index)),
      dead_prefix_(dead_prefix),
      at_(dead_prefix),
      any_dead_(dead_prefix > 0) {}

bool LivenessScan::expired(const IndexRecord& record,
                           const std::optional<CompactionHost::Partition>& partition) const {
  return !partition || partition->log != log_ || record.end <= partition->txns_start;
}

double LivenessScan::sample_dead_pct(CompactionHost& host, ReclaimBudget& budget) const {
  const std::size_t left = index_->count() - dead_prefix_;
  const std::size_t count = std::min({kSampleRecords, left, budget.lookups_left});
  if (count == 0) return 100;
  std::vector<IndexRecord> sample;
  std::vector<Pid> pids;
  for (std::size_t i = 0; i < count; ++i) {
    const std::size_t at = dead_prefix_ + i * left / count;
    sample.push_back(index_->at(at));
    pids.push_back({sample.back().pid});
  }
  const auto partitions = host.look_up(pids);
  budget.lookups_left -= count;
  std::size_t dead_of_sample = 0;
  // Pins are not looked up. An estimate that is too high only causes a complete scan.
  for (std::size_t i = 0; i < count; ++i)
    if (expired(sample[i], partitions[i])) ++dead_of_sample;
  const double estimated = static_cast<double>(dead_of_sample * left) / static_cast<double>(count);
  return 100.0 * (static_cast<double>(dead_prefix_) + estimated) / static_cast<double>(index_->count());
}

std::vector<LivenessScan::Run> LivenessScan::next_runs(std::size_t limit) const {
  std::vector<Run> runs;
  for (std::size_t at = at_; at < index_->count() && runs.size() < limit;) {
    Run run{.pid = {index_->at(at).pid}, .from = at, .to = at, .dead_to = at};
    run.to = index_->partition_point(at, index_->count(),
                                     [&](const IndexRecord& record) { return record.pid == run.pid.value; });
    at = run.to;
    runs.push_back(run);
  }
  return runs;
}

bool LivenessScan::advance(CompactionHost& host, ReclaimBudget& budget) {
  while (at_ < index_->count()) {
    if (budget.spent()) return false;
    const auto runs = next_runs(std::min(kLookupBatchSize, budget.lookups_left));
    std::vector<Pid> pids;
    pids.reserve(runs.size());
    for (const auto& run : runs) pids.push_back(run.pid);
    const auto partitions = host.look_up(pids);
    budget.lookups_left -= pids.size();
    for (std::size_t i = 0; i < runs.size(); ++i) classify(host, runs[i], partitions[i]);
    at_ = runs.back().to;
  }
  return true;
}

std::vector<LivenessScan::Run> LivenessScan::pinned(CompactionHost& host, const Run& run) const {
  std::vector<Run> records;
  std::size_t at = run.from;
  for (const std::uint64_t offset :
       host.pinned_offsets(run.pid, index_->at(run.from).base_offset, index_->at(run.dead_to - 1).end)) {
    at = index_->partition_point(at, run.dead_to,
                                 [&](const IndexRecord& record) { return record.end <= offset; });
    if (at == run.dead_to || index_->at(at).base_offset > offset) continue;
    records.push_back({.pid = run.pid, .from = at, .to = at + 1, .dead_to = at});
    ++at;
  }
  return records;
}

void LivenessScan::classify(CompactionHost& host, Run run,
                            const std::optional<CompactionHost::Partition>& partition) {
  run.dead_to = index_->partition_point(
      run.from, run.to, [&](const IndexRecord& record) { return expired(record, partition); });
  const bool may_be_pinned =
      run.dead_to > run.from && partition && partition->log == log_ && partition->has_pins;
  const std::vector<Run> pins = may_be_pinned ? pinned(host, run) : std::vector<Run>();
  any_dead_ = any_dead_ || run.dead_to - run.from > pins.size();
  if (dead_prefix_ == run.from) dead_prefix_ = pins.empty() ? run.dead_to : pins.front().from;
  alive_.insert(alive_.end(), pins.begin(), pins.end());
  if (run.dead_to < run.to) alive_.push_back(run);
}

double LivenessScan::dead_pct() const {
  std::uint64_t total = 0, alive = 0;
  index_->for_each(0, index_->count(), [&](const IndexRecord& record) { total += record.length; });
  for (const auto& run : alive_)
    index_->for_each(run.dead_to, run.to, [&](const IndexRecord& record) { alive += record.length; });
  return total == 0 ? 0 : 100.0 * static_cast<double>(total - alive) / static_cast<double>(total);
}

std::vector<IndexRecord> LivenessScan::live() const {
  std::vector<IndexRecord> records;
  for (const auto& run : alive_)
    index_->for_each(run.dead_to, run.to, [&](const IndexRecord& record) { records.push_back(record); });
  std::ranges::sort(records, {}, &IndexRecord::position);
  return records;
}

}  // namespace queen::qlog::detail
