// The meter. Each process counts in memory and stores its own rows, so nodes never write the same key.
#pragma once

#include <map>
#include <mutex>

#include "proxy/usage/usage_rows.h"
#include "proxy/usage/usage_store.h"

namespace queen::proxy {

// The references must outlive it. Tasks must be awaited on the proxy's executor; the rest is thread-safe.
class StoredMeter final : public Meter {
 public:
  // With this many rows of minutes in memory, further minutes count only towards their month.
  static constexpr std::size_t kMinuteRowsMax = 100'000;

  // `writer` must differ from that of every other process, past or present.
  StoredMeter(UsageStore& store, Clock& clock, std::string writer, std::int64_t keep_days)
      : store_(store), clock_(clock), writer_(std::move(writer)), keep_days_(keep_days) {}

  void record(std::string_view cluster_id, std::string_view key_id, Operation op, Counts counts) override;
  std::int64_t messages_this_month(std::string_view cluster_id) const override;
  Task<Result<std::vector<MinuteUsage>>> minutes(std::string cluster_id, std::int64_t since_us) override;
  Task<Result<Activity>> activity(std::string cluster_id) override;
  KeyUses key_uses(std::string_view cluster_id) const override;
  Task<Status> remove(std::string cluster_id) override;

  // Stores the rows that have changed, and frees those of past periods. After an error, the rest is kept for
  // the next call. Calls must not overlap.
  Task<Status> flush();
  // Returns the puts that flush() would make.
  std::vector<machine::KvOp> unstored() const;
  std::size_t unstored_rows() const;
  const std::string& writer() const { return writer_; }

 private:
  struct OwnRow {
    UsageRow row;
    std::uint64_t version = 0, stored_version = 0;
  };
  using RowId = std::pair<Period, std::int64_t>;  // with the start of the period
  struct ClusterUsage {
    std::map<RowId, OwnRow> rows;
    // The start of a month and the messages that other processes had stored for it. Reset by flush().
    std::optional<std::pair<std::int64_t, std::int64_t>> others;
  };
  struct Change {
    machine::KvOp put;
    RowId id;
    std::uint64_t version;
  };

  ClusterUsage& usage_of(std::string_view cluster_id) const;
  std::string key_of(std::string_view cluster_id, RowId id) const;
  std::vector<Change> changes() const;
  void mark_stored(std::span<const Change> stored);
  void free_unused_rows();
  void drop_removed_keys(OwnRow& own) const;
  std::map<std::string, UsageRow> stored_rows(const std::string& prefix, std::string after) const;
  std::map<std::string, UsageRow> rows_since(std::string_view cluster_id, RowId first) const;

  UsageStore& store_;
  Clock& clock_;
  const std::string writer_;
  const std::int64_t keep_days_;
  mutable std::mutex mutex_;  // guards what follows
  mutable std::map<std::string, ClusterUsage, std::less<>> clusters_;
  std::size_t minute_rows_ = 0;
  std::int64_t latest_us_ = 0;  // the latest reading of the wall clock
};

}  // namespace queen::proxy
