#include "cli/data/verify.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>

#include "broker/boot.h"
#include "broker/pipeline/placement.h"
#include "cli/data/coverage.h"
#include "cli/data/directory.h"
#include "machine/verify/check_state.h"
#include "store/schema/keys.h"
#include "store/schema/rows.h"

namespace queen::cli {
namespace {

using store::Keyspace;

// Replaces the durable index if the checkpoint is unreadable. It exceeds every real sequence number but is
// small enough to reject random bytes.
constexpr std::uint64_t kUnknownDurable = 1ULL << 40;

constexpr std::array<std::string_view, 10> kRootNames = {
    "LOCK", "store", "qlog", "raft", "snapshots", "local.db", "dash.db", "reserve.bin", "groups", "figures"};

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
      : disk_(disk), directory_(directory), clock_(clock), log_(std::move(log)), findings_(report_) {
    report_.directory = directory;
  }

  Result<VerifyReport> run() {
    if (auto done = check_root(); !done) return std::move(done).error();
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
      note("consistency", directory_ + "/store/data.mdb",
           "rows are damaged or missing, so the tables were not compared with each other");
    }
    return std::move(report_);
  }

 private:
  void note(const char* rule, const std::string& path, std::string what) {
    findings_.add(finding(Severity::note, Boot::starts, rule, path, std::move(what)));
  }
  void add_fatal(const char* rule, const std::string& path, std::string what) {
    findings_.add(finding(Severity::damage, Boot::refused, rule, path, std::move(what)));
  }
  static Finding finding(Severity severity, Boot boot, const char* rule, const std::string& path,
                         std::string what) {
    Finding out;
    out.severity = severity;
    out.boot = boot;
    out.rule = rule;
    out.path = path;
    out.what = std::move(what);
    return out;
  }

  Status check_root() {
    const auto names = disk_.list(directory_);
    if (!names) return names.error();
    for (const auto& [name, unused] : *names) {
      if (std::ranges::find(kRootNames, name) != kRootNames.end()) continue;
      const bool temporary = name.ends_with(".tmp");
      note(temporary ? "DIR-1" : "DIR-8", directory_ + "/" + name,
           temporary ? "incomplete temporary file; ignored" : "unrecognized file; ignored");
    }
    if (const auto owner = broker::check_owner(directory_, disk_); !owner) {
      if (owner.error().code != Errc::corrupt) return owner;
      add_fatal("BR-13", directory_ + "/raft/state.json", owner.error().what);
    }
    return {};
  }

  Status check_store() {
    const auto store_lock = store_.write_lock();
    auto facts = store::verify_store_file(directory_ + "/store", findings_, [&](const store::StoredRow& row) {
      const bool of_file = row.keyspace == Keyspace::meta && (row.key == store::kMetaStoreFormat ||
                                                              row.key.starts_with(store::kMetaRowsPrefix));
      if (!of_file) store_.load(row.keyspace, row.key, row.value, row.checksum);
    });
    if (!facts) return std::move(facts).error();
    report_.store = *facts;
    if (!facts->exists)
      note("HD-29", directory_ + "/store/data.mdb",
           "there is no checkpoint: the logs alone must be complete");
    if (const auto known = broker::check_version(store_); !known)
      add_fatal("BR-7", directory_ + "/store/data.mdb", known.error().what);
    return {};
  }

  qlog::DurableState durable_state() {
    auto durable = broker::durable_state(store_);
    store_known_ = durable && (report_.store.complete || durable->durable_index > 0);
    if (store_known_) {
      durable->store_missing = !report_.store.exists || !report_.store.written;
      return std::move(*durable);
    }
    if (!durable) add_fatal("BR-5", directory_ + "/store/data.mdb", durable.error().what);
    if (!report_.store.exists) {
      store_known_ = true;
      qlog::DurableState none;
      none.store_missing = true;
      return none;
    }
    note("consistency", directory_ + "/store/data.mdb",
         "the checkpoint's log metadata is unreadable; the logs are checked without it");
    qlog::DurableState unknown;
    unknown.durable_index = kUnknownDurable;
    return unknown;
  }

  disk::Disk& disk_;
  const std::string directory_;
  Clock& clock_;
  Logger log_;
  VerifyReport report_;
  ReportFindings findings_;
  store::Store store_;
  bool store_known_ = false;
};

}  // namespace

Result<VerifyReport> verify_directory(disk::Disk& disk, const std::string& directory, Clock& clock,
                                      Logger log) {
  const auto lock = lock_directory_shared(directory);
  if (!lock) return lock.error();
  return DataVerification(disk, directory, clock, std::move(log)).run();
}

}  // namespace queen::cli
