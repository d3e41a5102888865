// Implements Groups on this node's store and logs.
#pragma once

#include <functional>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "query/groups.h"
#include "query/read/reader.h"
#include "query/state/partition_stats.h"
#include "store/store.h"

namespace queen::query {

class GroupReads final : public Groups {
 public:
  GroupReads(const store::SharedStore& store, qlog::QueueLogs& logs, Clock& clock)
      : store_(store), clock_(clock), reader_(store, logs) {}

  std::vector<GroupOnQueue> all(const std::string& tenant) override;
  std::vector<GroupOnQueue> one(const std::string& tenant, const std::string& group) override;
  std::vector<GroupCursor> lagging(const std::string& tenant, std::int64_t longer_than_us) override;
  std::vector<PositionResponse> positions(
      const std::string& tenant, const std::string& group,
      const std::optional<std::vector<PositionRequest>>& requested) override;
  // The queues where the group has a registration or a cursor.
  std::vector<std::string> queues_of(const std::string& tenant, const std::string& group);

 private:
  // A cursor whose next message's timestamp is no longer in memory, and must be read from the log's index.
  struct Cold {
    std::size_t index = 0;  // the cursor's index in CursorBatch::cursors
    Pid pid;
    std::int64_t offset = 0;
  };
  struct CursorBatch {
    // The cursors of the current batch of partitions are the first `count` elements. The others remain from
    // earlier batches, so that their strings are reused.
    std::vector<GroupCursor> cursors;
    std::size_t count = 0;
    std::vector<Cold> cold;
    std::int64_t now = 0;
    std::span<GroupCursor> used() { return std::span(cursors).first(count); }
  };
  using Visit = std::function<void(const GroupCursor& cursor)>;

  std::vector<std::string> queue_names(const std::string& tenant) const;
  std::optional<store::GroupRow> registration(const std::string& tenant, const std::string& queue,
                                              const std::string& group) const;
  std::vector<GroupOnQueue> groups_on(const std::string& tenant, const std::string& queue,
                                      const std::optional<std::string>& only) const;
  void each_cursor(const std::string& tenant, const std::string& queue,
                   const std::optional<std::string>& group, const Visit& visit);
  void add_cursor(const store::View& view, Pid pid, const store::Partition& row, const CursorState& state,
                  CursorBatch& batch) const;
  void compute_lags(std::uint64_t queue_id, CursorBatch& batch);
  std::optional<PositionResponse> position_at(const store::View& view, Pid pid,
                                              const std::string& group) const;
  std::vector<PositionResponse> requested_positions(const std::string& tenant, const std::string& group,
                                                    const std::vector<PositionRequest>& requested) const;

  const store::SharedStore& store_;
  Clock& clock_;
  const Reader reader_;
};

}  // namespace queen::query
