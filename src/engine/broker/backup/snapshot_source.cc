#include "broker/backup/snapshot_source.h"

#include "broker/cluster/snapshot_storage.h"
#include "broker/pipeline/pipeline.h"
#include "machine/model/row_lookup.h"

namespace queen::broker {

SnapshotSource::SnapshotSource(const ReplicaContext& context, Pipeline& pipeline)
    : context_(context),
      pipeline_(pipeline),
      storage_(make_snapshot_storage(context, pipeline.checkpointer())) {}

SnapshotSource::~SnapshotSource() = default;

Task<RequestResult<GroupSnapshot>> SnapshotSource::create(std::string directory) {
  const auto passed = co_await pipeline_.submitter().barrier();
  if (!passed) co_return passed.error();

  co_await resume_on(*context_.threads.apply);
  if (auto cause = pipeline_.sequencer().stopped_cause(); !cause.empty())
    co_return RequestError{ErrorCode::retry, std::move(cause)};
  // Start a checkpoint now: the snapshot needs one, and the next periodic one may be far away.
  pipeline_.checkpointer().begin();
  const auto position = co_await completion<Result<replica::SnapshotStorage::Position>>(
      [&](auto done) { storage_->create(directory, pipeline_.sequencer().applied(), std::move(done)); });
  if (!position) co_return snapshot_error(position.error());

  const std::uint64_t version = machine::detail::data_version(context_.store.read());
  co_return GroupSnapshot{position->index, position->term, version, {}};
}

RequestError snapshot_error(const Error& error) {
  if (error.code == Errc::full) return {ErrorCode::storage_full, error.what};
  return {error.code == Errc::corrupt ? ErrorCode::internal : ErrorCode::retry, error.what};
}

}  // namespace queen::broker
