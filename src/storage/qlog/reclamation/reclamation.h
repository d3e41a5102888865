// Reclamation frees the disk space of the logs. It seals files by age, unlinks or rewrites the sealed files
// that hold dead records (file_reclaimer.h explains why that is safe), and removes empty logs.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <span>
#include <vector>

#include "base/clock.h"
#include "base/ids.h"
#include "base/result.h"

namespace queen::qlog {

// The node state that reclamation needs. Called only on the reclamation thread; no method may block on I/O.
class ReclamationHost {
 public:
  virtual ~ReclamationHost() = default;

  // The applied state of a partition. Below `txns_start`, retention has removed the messages and
  // deduplication no longer needs their transaction ids. Records that end at or below it are dead, unless
  // they contain a *pinned* offset: one that a dead letter or a lease still refers to.
  struct Partition {
    LogId log;  // the log that receives its appends
    std::uint64_t txns_start = 0;
    bool has_pins = false;
  };
  // Returns a consistent snapshot in the order of `pids`, with nullopt for partitions that do not exist.
  virtual std::vector<std::optional<Partition>> look_up(std::span<const Pid> pids) = 0;
  // Returns the pinned offsets in [from, end) of a partition that has pins, in ascending order. An offset
  // must be pinned before `txns_start` passes it; a later pin may find its record already removed.
  virtual std::vector<std::uint64_t> pinned_offsets(Pid /*pid*/, std::uint64_t /*from*/,
                                                    std::uint64_t /*end*/) {
    return {};
  }

  // Says that the records of a partition that end at or below `end` have become dead, unless they are pinned.
  struct Release {
    static constexpr std::uint64_t kWholeLog = UINT64_MAX;  // as `end`: any record of the log may have died
    LogId log;
    Pid pid;
    std::uint64_t end = 0;  // at least 1
    bool operator==(const Release&) const = default;
  };
  // Returns the releases since the last call, or nullopt if they are unknown, in which case every file is
  // scanned again. look_up() must already reflect them. The removal of a pin need not be reported.
  virtual std::optional<std::vector<Release>> take_releases() { return std::nullopt; }
  // Returns the *recovery floor*: the highest entry that neither recovery nor another replica needs any more.
  // Only files at or below it are reclaimed. Never decreases.
  virtual EntryIndex recovery_floor() = 0;
  // Checkpoints are numbered from 1 in the order they begin. If this returns n, every checkpoint numbered
  // above n includes all changes made before the call.
  virtual std::uint64_t checkpoints_begun() = 0;
  virtual std::uint64_t checkpoints_durable() = 0;  // number of the newest durable checkpoint

  // Returns false once the node has failed or is stopping, which ends the current pass.
  virtual bool should_continue() = 0;
  // While this is true, idle_pass() seals all but small files without waiting for the seal age.
  virtual bool disk_is_full() { return false; }
  // Called before a rewrite copies `bytes`. Returns false if the disk has no room for the copy, which
  // postpones the rewrite. Unlike the other methods, it may wait for the disk.
  virtual bool make_room(std::uint64_t /*bytes*/) { return true; }
};

struct ReclamationSettings {
  std::int64_t seal_age_us = 600'000'000;  // 0 = never by age (QUEEN_QLOG_SEAL_AGE_S)
  bool reclaim = true;                     // false keeps every sealed file
  // Percentage of a file's message bytes that must be dead before it is rewritten
  // (QUEEN_QLOG_COMPACT_MIN_DEAD_PCT). Defaults to 0 for per-queue logs and 50 for shared logs.
  std::optional<double> min_dead_pct;
  Clock* clock = nullptr;  // must outlive the LogReclamation
};

// The age and size from which the active file of one log is sealed, whatever the node's settings allow.
struct SealLimit {
  std::int64_t age_ms = INT64_MAX, bytes = INT64_MAX;
};
using SealLimits = std::map<LogId, SealLimit>;

struct IdleReport {
  std::uint32_t sealed = 0, removed = 0;
};
struct ReclaimReport {
  std::uint32_t examined = 0, unlinked = 0, rewritten = 0;
  std::uint64_t lookups = 0;
  std::uint64_t freed_bytes = 0;
};

// Call both passes from the same thread. Neither blocks an append for longer than it takes to seal one file.
class LogReclamation {
 public:
  virtual ~LogReclamation() = default;

  // Seals active files that have reached the seal age or their limit at `now_us` (µs since the epoch) and
  // removes empty per-queue logs. Stops after 64 such steps; the next call resumes there. A full volume only
  // postpones a seal. Errors: unavailable (the logs accept no more writes and the node must stop).
  virtual Result<IdleReport> idle_pass(std::int64_t now_us, const SealLimits& limits = {}) = 0;

  // Unlinks files without live records and rewrites at most one partly dead file. Stops after 256 files,
  // 262,144 partition lookups or 200 ms, but finishes a copy in progress; the next call resumes there.
  // Failures are logged and retried later. Also builds at most one directory file and, every 30 s, releases
  // the pages of idle indexes.
  virtual ReclaimReport reclaim_pass() = 0;

  // Starts a purge (see purge.cc), which removes from all files the entries up to `index` and every record
  // that is dead now, even from files that are mostly live. The host must have applied `index`.
  // reclaim_pass() does the work, as the recovery floor allows.
  virtual void begin_purge(EntryIndex index) = 0;
  // Seals the active files that the purge needs, and returns whether it is complete. Errors: as idle_pass().
  virtual Result<bool> purge_pass(std::int64_t now_us) = 0;
};

}  // namespace queen::qlog
