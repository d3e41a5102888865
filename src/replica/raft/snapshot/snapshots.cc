// Moves calls and messages onto the executor, where the sender and the receiver run.
#include "replica/raft/snapshot/snapshots.h"

#include <atomic>
#include <mutex>

#include "replica/raft/snapshot/receiver.h"
#include "replica/raft/snapshot/sender.h"

namespace queen::replica {
namespace {

class SnapshotsImpl final : public Snapshots {
 public:
  explicit SnapshotsImpl(Parts parts) : parts_(std::move(parts)) {}

  void prepare(NodeId to, EntryIndex index_min, UniqueFunction<void(Result<SnapshotOffer>)> done) override {
    parts_.executor.post([this, to, index_min, then = std::move(done)]() mutable {
      sender_.prepare(to, index_min, std::move(then));
    });
  }

  void release(NodeId to) override {
    parts_.executor.post([this, to] { sender_.release(to); });
  }

  void fetch(NodeId from, SnapshotOffer offer, UniqueFunction<void(Status)> done) override {
    discard();
    SnapshotReceiver::Done keep = [this,
                                   then = std::move(done)](const Result<StagedSnapshot>& staged) mutable {
      if (!staged) return then(staged.error());
      exchange_staged(*staged);
      then(Status());
    };
    parts_.executor.post([this, from, offer, then = std::move(keep)]() mutable {
      receiver_.fetch(from, offer, std::move(then));
    });
  }

  // Even a failed write may leave the file in place, so from here on discard() must not find the snapshot.
  Status activate() override {
    const auto staged = exchange_staged(std::nullopt);
    if (!staged) return Error{Errc::not_found, "no snapshot is staged"};
    auto written = disk::replace_file(parts_.disk, pending_snapshot_path(parts_.directory),
                                      encode_staged_snapshot(*staged));
    if (written) reach_point(parts_.crash_points, CrashPoint::snapshot_activated);
    return written;
  }

  void discard() override {
    if (const auto staged = exchange_staged(std::nullopt))
      parts_.executor.post([this, staged] { receiver_.discard(*staged); });
  }

  Status on_message(NodeId from, BytesView bytes) override {
    auto decoded = decode_snapshot_message(bytes);
    if (!decoded) return std::move(decoded).error();
    if (queued_messages_.fetch_add(1) >= kQueuedMessagesMax) {
      --queued_messages_;
      return {};
    }
    parts_.executor.post([this, from, message = std::move(*decoded)]() mutable {
      --queued_messages_;
      if (std::holds_alternative<ChunkRequest>(message.body))
        return sender_.on_request(from, message.snapshot_id, message.chunk_number);
      receiver_.on_response(from, std::move(message));
    });
    return {};
  }

 private:
  // Further messages are dropped, and the receiver repeats its request.
  static constexpr std::size_t kQueuedMessagesMax = 32;

  std::optional<StagedSnapshot> exchange_staged(std::optional<StagedSnapshot> staged) {
    const std::lock_guard guard(mutex_);
    return std::exchange(staged_, staged);
  }

  Parts parts_;
  SnapshotSender sender_{parts_};
  SnapshotReceiver receiver_{parts_};
  std::atomic<std::size_t> queued_messages_{0};
  std::mutex mutex_;                      // guards staged_
  std::optional<StagedSnapshot> staged_;  // fetched, and neither activated nor discarded
};

}  // namespace

std::unique_ptr<Snapshots> Snapshots::make(Parts parts) {
  return std::make_unique<SnapshotsImpl>(std::move(parts));
}

}  // namespace queen::replica
