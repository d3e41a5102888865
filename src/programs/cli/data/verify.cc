#include "cli/data/verify.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <map>
#include <set>
#include <string>
#include <unordered_map>

#include "base/finding.h"
#include "broker/backup/restore.h"
#include "broker/boot/boot.h"
#include "broker/directory_lock.h"
#include "broker/sequencer/log_routing.h"
#include "broker/tenant_groups.h"
#include "cli/data/directory.h"
#include "machine/model/effects.h"
#include "machine/verify/check_state.h"
#include "qlog/verify/verify.h"
#include "query/read/base_block.h"
#include "replica/raft/apply_skip.h"
#include "replica/raft/snapshot/snapshots.h"
#include "store/schema/tables.h"
#include "store/store.h"
#include "store/typed/lookups.h"

namespace queen::cli {
namespace {

using store::Keyspace;

struct CoverageInput {
  const store::Store& store;  // must not change during the check
  const qlog::DurableState& durable;
  std::string directory;       // .../qlog
  bool store_known = true;     // false: the durable index is unknown, so nothing is compared
  bool store_complete = true;  // false: rows may be missing, which is reported elsewhere
};

// Cross-checks the logs and the store: each retained message must be in exactly one record, each append row
// must match its record, each partition must be charged the size of its records, the message of each dead
// letter and remnant must exist, and each base must have all of its blocks.
class Coverage final : public qlog::RecordReader {
 public:
  Coverage(CoverageInput input, Findings& findings) : input_(std::move(input)), findings_(findings) {
    // The store has only rows that decode.
    store::kDlq.each(input_.store, {},
                     [this](const store::Stored<store::DlqKey, store::DeadLetterRow>& stored) {
                       if (const auto head = stored.row<store::DeadLetterHead>(); head.in_log)
                         pinned_.emplace(head.pid, head.offset);
                     });
    store::kRedriven.each(input_.store, {},
                          [this](const store::DlqByPosKey& at, const store::RedrivenRow& row) {
                            if (!row.has_copy && input_.store.partition(at.pid))
                              pinned_.emplace(at.pid, at.offset);
                          });
    store::kBases.each(input_.store, {}, [this](const store::PidKey& key, const store::BaseRow& row) {
      if (row.blocks.records > 0) bases_.emplace(row.blocks.pid, Base{key.pid, row.blocks});
    });
    store::kRemnants.each(input_.store, {},
                          [this](const store::RemnantKey& key, const store::RemnantRow& row) {
                            remnants_.emplace(key.pid, Unseen{row.first(), row.ranges.back().end});
                          });
  }

  void message(const qlog::RecordLocation& place, const qlog::Record& record) override {
    // Records past the checkpoint have no rows yet. Recovery validates them against their entries.
    if (!input_.store_known || record.seq > input_.durable.durable_index) return;
    const Pid pid{record.pid};
    if (const auto found = bases_.find(pid); found != bases_.end())
      return add_block(place, record, found->second);
    Partition& partition = partition_of(pid);
    const auto base = static_cast<std::int64_t>(record.base_offset);
    const std::int64_t end = base + record.count;  // exclusive
    pinned_.erase(pinned_.lower_bound({pid, base}), pinned_.lower_bound({pid, end}));
    if (const auto found = remnants_.find(pid); found != remnants_.end() && base <= found->second.first)
      found->second.first = std::max(found->second.first, end);
    if (!partition.known || end <= partition.log_start) return;
    partition.log = place.log;
    if (end - 1 > partition.last_offset)
      return add_finding(FindingKind::message_coverage, place,
                         fmt::format("the record of partition {} ends at offset {}, the partition at {}",
                                     pid.value, end - 1, partition.last_offset));
    // The first record may begin below the first offset that is retained.
    const bool first = partition.next == partition.log_start;
    if (base < partition.next && !first)
      add_finding(
          FindingKind::message_coverage, place,
          fmt::format("offset {} of partition {} also appears in an earlier record", base, pid.value));
    if (base > partition.next) gap(pid, partition, partition.next, base - 1);
    partition.next = std::max(partition.next, end);
    // An append that DeleteRecords has cut is charged in full until its last message is removed.
    if (partition.bytes) *partition.bytes += qlog::raw_payload_bytes(record).value_or(0);
    compare_row(place, record, partition);
  }

  Status entry(const qlog::RecordLocation&, const qlog::Record& record) override {
    const auto entry = machine::decode_entry(record.body);
    if (!entry) return entry.error();
    return machine::validate_entry(*entry);
  }

  // Reports partitions whose last offsets are missing. Call after reading all logs.
  void finish() {
    if (!input_.store_known) return;
    for (auto pid = input_.store.next_pid({}); pid; pid = input_.store.next_pid(Pid{pid->value + 1})) {
      Partition& partition = partition_of(*pid);
      if (!partition.known) continue;
      if (partition.next <= partition.last_offset)
        gap(*pid, partition, partition.next, partition.last_offset);
      if (partition.bytes && input_.store_complete) compare_bytes(*pid, *partition.bytes);
    }
    for (const auto& [chain, base] : bases_)
      if (base.found.chain() != base.expected)
        add_finding(
            Severity::damage, FindingKind::message_coverage, base.pid, input_.directory,
            fmt::format("the base of partition {} has {} records in {} bytes, but its blocks have {} in {}",
                        base.pid.value, base.expected.records, base.expected.bytes,
                        base.found.chain().records, base.found.chain().bytes));
    for (const auto& [pid, unseen] : remnants_)
      if (unseen.first < unseen.end)
        add_finding(Severity::damage, FindingKind::message_coverage, pid, input_.directory,
                    fmt::format("offset {} of partition {} is missing from the logs, and a sink waits for it",
                                unseen.first, pid.value));
    // Report the missing messages of dead letters that lie below the partition's start. Those from the start
    // on have already been reported as gaps.
    for (const auto& [pid, offset] : pinned_) {
      const Partition& partition = partition_of(pid);
      if (offset >= partition.log_start) continue;
      // Release 0.1 redrove messages from the lake without their copies.
      if (offset >= store::first_readable(input_.store, *input_.store.partition(pid))) continue;
      add_finding(
          Severity::damage, FindingKind::message_coverage, pid, input_.directory,
          fmt::format("offset {} of partition {} is missing from the logs, and a dead letter refers to it",
                      offset, pid.value));
    }
  }

 private:
  struct Partition {
    LogId log;
    std::int64_t log_start = 0, rows_start = 0, last_offset = -1;
    std::int64_t next = 0;                   // next expected offset
    std::optional<std::uint64_t> bytes = 0;  // of its retained records; unknown after a gap
    bool known = false;
  };

  // The offsets of a remnant that no record has had so far.
  struct Unseen {
    std::int64_t first = 0, end = 0;
  };

  struct Base {
    Pid pid;  // of its partition
    store::BlockChain expected;
    query::BlockWriter found{expected.pid};  // computes the totals
  };

  // A damaged payload is reported by the check of the record.
  void add_block(const qlog::RecordLocation& place, const qlog::Record& record, Base& base) {
    const Bytes raw =
        record.compressed ? qlog::decompress_payload(record.payload()).value_or("") : Bytes(record.payload());
    const auto frames = qlog::decode_frames(raw, 1);
    if (!frames) return;
    const auto block = query::decode_block(frames->front().payload);
    if (!block) return add_finding(FindingKind::message_coverage, place, block.error().what);
    if (block->previous != base.found.chain().last_offset)
      add_finding(FindingKind::message_coverage, place,
                  fmt::format("the base of partition {} lacks the block that ends at offset {}",
                              base.pid.value, block->previous));
    for (const query::Survivor& survivor : block->survivors) base.found.add(survivor);
    base.found.take();
  }

  Partition& partition_of(Pid pid) {
    const auto [found, made] = partitions_.try_emplace(pid);
    Partition& partition = found->second;
    if (!made) return partition;
    const auto row = input_.store.partition(pid);
    if (!row) return partition;
    partition.known = true;
    partition.log_start = row->log_start;
    partition.rows_start = row->rows_start;
    partition.last_offset = row->last_offset;
    partition.next = row->log_start;
    return partition;
  }

  void gap(Pid pid, Partition& partition, std::int64_t from, std::int64_t to) {
    partition.bytes.reset();
    add_finding(
        Severity::damage, FindingKind::message_coverage, pid,
        fmt::format("{}/q{}", input_.directory, partition.log.value),
        fmt::format("offsets {} to {} of partition {} are missing from the logs", from, to, pid.value));
  }

  // Release 0.1 estimated what a removal frees, so a difference does not show damage.
  void compare_bytes(Pid pid, std::uint64_t bytes) {
    const std::int64_t counted = input_.store.partition(pid)->retained_bytes;
    if (std::cmp_equal(counted, bytes)) return;
    add_finding(Severity::note, FindingKind::retained_bytes, pid, input_.directory,
                fmt::format("partition {} counts {} retained bytes, but its records have {}", pid.value,
                            counted, bytes));
  }

  void compare_row(const qlog::RecordLocation& place, const qlog::Record& record,
                   const Partition& partition) {
    const auto base = static_cast<std::int64_t>(record.base_offset);
    const std::int64_t last = base + record.count - 1;
    const auto row = input_.store.next_append(Pid{record.pid}, base);
    const bool found = row && row->base == base;
    if (!found && (last < partition.rows_start || !input_.store_complete)) return;
    const auto name = fmt::format("the append row of partition {} at offset {}", record.pid, base);
    if (!found) return add_finding(FindingKind::consistency, place, name + " is missing from the store");
    if (row->end == last && row->created_at == record.created_at && row->hashes == record.hashes()) return;
    add_finding(FindingKind::consistency, place,
                name + " differs from this record in end offset, timestamp or hashes");
  }

  void add_finding(FindingKind kind, const qlog::RecordLocation& place, std::string what) {
    findings_.add({Severity::damage,
                   Boot::starts,
                   kind,
                   std::move(what),
                   qlog::record_path(input_.directory, place),
                   place.position,
                   {},
                   {}});
  }

  void add_finding(Severity severity, FindingKind kind, Pid pid, std::string path, std::string what) {
    findings_.add({severity, Boot::starts, kind, std::move(what), std::move(path), std::nullopt, "partitions",
                   store::kPartitions.key(pid)});
  }

  const CoverageInput input_;
  Findings& findings_;
  std::unordered_map<Pid, Partition> partitions_;
  std::map<Pid, Base> bases_;  // by the pid of their blocks
  std::map<Pid, Unseen> remnants_;
  std::set<std::pair<Pid, std::int64_t>> pinned_;  // the offsets of dead letters, until their record is seen
};

// Replaces the durable index if the checkpoint is unreadable. It exceeds every real sequence number but is
// small enough to reject random bytes.
constexpr std::uint64_t kUnknownDurable = 1ULL << 40;

constexpr auto kRootNames = std::to_array<std::string_view>(
    {"LOCK", "store", "qlog", "raft", "snapshots", "local.db", "dash.db", "reserve.bin", "groups", "metrics",
     "groups.json", "snapshot.pending", "dedup", "cut"});

class ReportFindings final : public Findings {
 public:
  explicit ReportFindings(VerifyReport& report) : report_(report) {}
  void add(Finding finding) override {
    if (finding.severity == Severity::damage) report_.damaged = true;
    if (finding.boot == Boot::refused) report_.would_boot = false;
    if (report_.findings.size() < kFindingsMax)
      report_.findings.push_back(std::move(finding));
    else
      ++report_.left_out;
  }

 private:
  VerifyReport& report_;
};

class DataVerification {
 public:
  DataVerification(disk::Disk& disk, const std::string& directory, Clock& clock, Logger log)
      : disk_(disk),
        root_(directory),
        directory_(directory),
        clock_(clock),
        log_(std::move(log)),
        findings_(report_) {
    report_.directory = directory;
  }

  Result<VerifyReport> run() {
    if (auto done = check_root(); !done) return std::move(done).error();
    if (auto done = check_pending_snapshot(); !done) return std::move(done).error();
    log_.info("verifying_store", {{"path", directory_ + "/store"}});
    if (auto done = check_store(); !done) return std::move(done).error();
    const qlog::DurableState durable = durable_state();
    log_.info("verifying_logs", {{"path", directory_ + "/qlog"}, {"durable_index", durable.durable_index}});
    Coverage coverage({store_, durable, directory_ + "/qlog", store_known_, report_.store.complete},
                      findings_);
    const auto appends_of = broker::appends_of_entry();
    auto logs = qlog::verify_logs({disk_, directory_ + "/qlog", durable, appends_of, clock_, log_}, coverage,
                                  findings_);
    if (!logs) return std::move(logs).error();
    report_.logs = std::move(*logs);
    coverage.finish();
    if (report_.store.complete) {
      machine::check_state(store_, directory_ + "/store/data.mdb", findings_);
    } else if (report_.store.exists) {
      note(FindingKind::consistency, directory_ + "/store/data.mdb",
           "rows are damaged or missing, so the tables were not compared with each other");
    }
    if (auto done = check_raft(); !done) return std::move(done).error();
    return std::move(report_);
  }

  // Call it before run(), for group 0 only. `node` is the data directory of the node.
  Result<broker::TenantGroups> load_groups(const std::string& node) {
    if (const auto restored = broker::check_no_unfinished_restore(disk_, node); !restored && node != root_)
      add_fatal(FindingKind::restore, node, restored.error().what);
    const auto groups = broker::load_tenant_groups(disk_, node);
    if (groups) return groups->value_or(broker::TenantGroups());
    if (auto added = add_if_corrupt(FindingKind::raft_groups, node + "/groups.json", groups.error()); !added)
      return added.error();
    return broker::TenantGroups();
  }

 private:
  void note(FindingKind kind, const std::string& path, std::string what) {
    findings_.add({Severity::note, Boot::starts, kind, std::move(what), path, std::nullopt, {}, {}});
  }
  void add_fatal(FindingKind kind, const std::string& path, std::string what) {
    findings_.add({Severity::damage, Boot::refused, kind, std::move(what), path, std::nullopt, {}, {}});
  }

  Status check_root() {
    if (const auto restored = broker::check_no_unfinished_restore(disk_, root_); !restored)
      return add_if_corrupt(FindingKind::restore, root_, restored.error());
    const auto names = disk_.list(directory_);
    if (!names) return names.error();
    for (const auto& [name, unused] : *names) {
      if (std::ranges::find(kRootNames, name) != kRootNames.end()) continue;
      const bool temporary = name.ends_with(".tmp");
      note(temporary ? FindingKind::leftover_file : FindingKind::unknown_file, directory_ + "/" + name,
           temporary ? "incomplete temporary file; ignored" : "unrecognized file; ignored");
    }
    return {};
  }

  // Turns a `corrupt` error into a fatal finding, and returns any other error.
  Status add_if_corrupt(FindingKind kind, const std::string& path, const Error& error) {
    if (error.code != Errc::corrupt) return error;
    add_fatal(kind, path, error.what);
    return {};
  }

  // The present store and logs may already be partly replaced.
  Status check_pending_snapshot() {
    const std::string path = root_ + "/snapshot.pending";
    const auto snapshot = replica::find_pending_snapshot(disk_, root_);
    if (!snapshot) return add_if_corrupt(FindingKind::snapshot, path, snapshot.error());
    if (!*snapshot) return {};
    directory_ = **snapshot;
    note(FindingKind::snapshot, path,
         fmt::format("the next boot replaces store/ and qlog/ with those in {}, which are checked instead",
                     directory_));
    return {};
  }

  Status check_raft() {
    const std::string path = root_ + "/raft/state.json";
    const auto state = replica::load_state(disk_, root_);
    if (!state) return add_if_corrupt(FindingKind::raft, path, state.error());
    if (const auto purged = replica::load_purged(disk_, root_); !purged)
      return add_if_corrupt(FindingKind::raft, root_ + "/raft/purged.json", purged.error());
    if (*state) return check_raft_log((*state)->hard, path);
    if (applied_term() > 0)
      add_fatal(FindingKind::raft, path, "the file is missing, but the data is that of a cluster node");
    return {};
  }

  // Only the leader can tell which of the entries above the checkpoint are committed.
  Status check_raft_log(const replica::HardState& state, const std::string& path) {
    const std::string journal = replica::skip_journal_path(root_);
    const auto rewriting = disk_.exists(journal);
    if (!rewriting) return rewriting.error();
    if (*rewriting)
      note(FindingKind::raft, journal,
           "unfinished QUEEN_RAFT_APPLY_SKIP: the next boot rewrites the end of the log");
    if (applied_term() > state.term)
      add_fatal(
          FindingKind::raft, path,
          fmt::format("it has term {}, but an entry of term {} was applied", state.term, applied_term()));
    if (!*rewriting && !report_.damaged && state.membership_commit.value > report_.logs.last_index)
      add_fatal(FindingKind::raft, path,
                fmt::format("the log ends at entry {}, but entry {} was committed", report_.logs.last_index,
                            state.membership_commit.value));
    if (report_.logs.entries_to_replay > 0)
      note(FindingKind::raft, directory_ + "/qlog",
           fmt::format("{} entries follow the checkpoint: the node applies those that are committed, and the "
                       "leader may replace the others",
                       report_.logs.entries_to_replay));
    return {};
  }

  std::uint64_t applied_term() const {
    const auto row = store_.get(Keyspace::meta, store::kMetaAppliedTerm);
    return row ? store::decode_meta_u64(*row).value_or(0) : 0;
  }

  Status check_store() {
    const auto store_lock = store_.write_lock();
    Status loaded;
    auto facts = store::verify_store_file(directory_ + "/store", findings_, [&](const store::StoredRow& row) {
      if (row.of_file) return;
      Status status = store_.load(row.keyspace, row.key, row.value, row.checksum);
      if (loaded) loaded = std::move(status);
    });
    if (!facts) return std::move(facts).error();
    store_.end_load();
    report_.store = *facts;
    // In a damaged file, a row may fail to load only because another one is missing.
    if (!loaded && std::exchange(report_.store.complete, false))
      add_fatal(FindingKind::invalid_row, directory_ + "/store/data.mdb", loaded.error().what);
    if (!facts->exists)
      note(FindingKind::no_checkpoint, directory_ + "/store/data.mdb",
           "there is no checkpoint: the logs alone must be complete");
    if (const auto known = broker::check_version(store_); !known)
      add_fatal(FindingKind::unsupported_version, directory_ + "/store/data.mdb", known.error().what);
    return {};
  }

  qlog::DurableState durable_state() {
    auto durable = broker::durable_state(store_);
    store_known_ = durable && (report_.store.complete || durable->durable_index > 0);
    if (store_known_) {
      durable->store_missing = !report_.store.exists || !report_.store.written;
      return std::move(*durable);
    }
    if (!durable) add_fatal(FindingKind::damaged_row, directory_ + "/store/data.mdb", durable.error().what);
    if (!report_.store.exists) {
      store_known_ = true;
      qlog::DurableState none;
      none.store_missing = true;
      return none;
    }
    note(FindingKind::consistency, directory_ + "/store/data.mdb",
         "the checkpoint's log metadata is unreadable; the logs are checked without it");
    qlog::DurableState unknown;
    unknown.durable_index = kUnknownDurable;
    return unknown;
  }

  disk::Disk& disk_;
  const std::string root_;
  std::string directory_;  // has the store and the logs that the next boot uses
  Clock& clock_;
  Logger log_;
  VerifyReport report_;
  ReportFindings findings_;
  store::Store store_;
  bool store_known_ = false;
};

}  // namespace

Result<VerifyReport> verify_directory(disk::Disk& disk, const std::string& directory, Clock& clock,
                                      const Logger& log) {
  // groups.json, which tells whether there is placement, may be damaged.
  const std::string placed = directory + "/groups/g0";
  const std::string& first_directory = disk.exists(placed).value_or(false) ? placed : directory;
  const auto lock = lock_directory_shared(first_directory);
  if (!lock) return lock.error();
  DataVerification first(disk, first_directory, clock, log);
  const auto groups = first.load_groups(directory);
  if (!groups) return groups.error();
  auto report = first.run();
  for (std::size_t group = 1; report && group < groups->count(); ++group) {
    const std::string path = groups->directory_of(directory, group);
    if (groups->placed() && !disk.exists(path).value_or(true)) continue;
    auto other = DataVerification(disk, path, clock, log).run();
    if (!other) return other;
    report->damaged = report->damaged || other->damaged;
    report->would_boot = report->would_boot && other->would_boot;
    report->groups.push_back(std::move(*other));
  }
  return report;
}

}  // namespace queen::cli
