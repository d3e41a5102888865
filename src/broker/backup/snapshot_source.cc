#include "broker/backup/snapshot_source.h"

#include "broker/cluster/snapshot_storage.h"
#include "broker/pipeline/pipeline.h"
#include "store/schema/keys.h"

namespace queen::broker {

SnapshotSource::SnapshotSource(const NodeContext& node, Pipeline& pipeline, QueryService& queries)
    : node_(node),
      pipeline_(pipeline),
      queries_(queries),
      storage_(make_snapshot_storage(node, pipeline.checkpointer())) {}

SnapshotSource::~SnapshotSource() = default;

void SnapshotSource::create(std::string directory, Callback<GroupSnapshot> done) {
  queries_.barrier(
      [this, into = std::move(directory), then = std::move(done)](const RequestResult<void>& passed) mutable {
        if (!passed) return then(tl::unexpected(passed.error()));
        node_.threads.apply->post(
            [this, into, reply = std::move(then)]() mutable { create_at_applied(into, std::move(reply)); });
      });
}

// Runs on the apply thread. It starts a checkpoint, because the next periodic one may be far away.
void SnapshotSource::create_at_applied(const std::string& directory, Callback<GroupSnapshot> done) {
  if (auto cause = pipeline_.core().stopped_cause(); !cause.empty())
    return done(tl::unexpected(RequestError{"retry", std::move(cause)}));
  pipeline_.checkpointer().begin();
  storage_->create(
      directory, pipeline_.core().applied(),
      [this, then = std::move(done)](const Result<replica::SnapshotStorage::Position>& position) mutable {
        if (!position) return then(tl::unexpected(snapshot_error(position.error())));
        then(GroupSnapshot{position->index, position->term, data_version(), {}});
      });
}

std::uint64_t SnapshotSource::data_version() const {
  const auto store_lock = node_.store.read_lock();
  const auto row = node_.store.get(store::Keyspace::meta, store::kMetaClusterVersion);
  return store::decode_meta_u64(row.value_or("")).value_or(kClusterVersion);
}

RequestError snapshot_error(const Error& error) {
  if (error.code == Errc::full) return {"storage_full", error.what};
  return {error.code == Errc::corrupt ? "internal" : "retry", error.what};
}

}  // namespace queen::broker
