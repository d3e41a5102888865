// Loads a checkpoint in three stages that overlap. The caller's thread reads and verifies the rows, and
// appends those of the ordered tables. Any number of threads decode batches of the typed rows. They then take
// turns to add their batches, in the order of the file, so neither the store nor an error depends on the
// threads.
#include <algorithm>

#include "base/async/pool.h"
#include "store/checkpoint/checkpoint_file.h"

namespace queen::store {
namespace {

class BatchLoader {
 public:
  BatchLoader(Store& store, Pool* pool) : store_(store), pool_(pool) {}

  // Copies a checkpoint row (a partition, cursor, append or counter) into the batch that will be decoded
  // next. May return the error of a row that was added earlier.
  Status add(Keyspace keyspace, BytesView key, BytesView value) {
    const std::size_t bytes = key.size() + value.size();
    if (!open_.takes(keyspace, bytes)) {
      if (Status status = submit(kBatchesMax); !status) return status;
      open_.bytes.reserve(std::max(bytes, kBatchBytes));
    }
    open_.rows.push_back({keyspace, open_.copy(key), open_.copy(value)});
    return {};
  }

  // Waits until all rows are in the store, and returns the first error. Call it before the destructor.
  Status finish() { return submit(0); }

 private:
  // The size of a batch of checkpoint rows: small enough to stay in one core's cache while the rows are
  // decoded and added to the store.
  static constexpr std::size_t kBatchBytes = 128 << 10;
  // The most batches of checkpoint rows that may wait to be decoded and added to the store.
  static constexpr std::size_t kBatchesMax = 16;

  struct Batch {
    // The keys and values of the batch's rows. Never reallocated, because `rows` point into it.
    std::vector<char> bytes;
    std::vector<DeltaRow> rows;

    bool takes(Keyspace keyspace, std::size_t row_bytes) const {
      return !rows.empty() && rows.front().keyspace == keyspace &&
             bytes.size() + row_bytes <= bytes.capacity();
    }
    BytesView copy(BytesView from) {
      return {std::to_address(bytes.insert(bytes.end(), from.begin(), from.end())), from.size()};
    }
  };

  // Submits the current batch of checkpoint rows for decoding, and waits until at most `pending_max`
  // submitted batches have yet to be added to the store.
  Status submit(std::size_t pending_max) {
    if (!open_.rows.empty()) {
      auto task = [this, batch = std::exchange(open_, {}), number = submitted_++] { load(batch, number); };
      if (pool_ != nullptr)
        pool_->post(std::move(task));
      else
        task();
    }
    const MutexLock lock(mutex_);
    while (submitted_ - added_ > pending_max) batch_added_.wait(mutex_);
    return status_;
  }

  // Decodes a batch of checkpoint rows, waits until all earlier batches are in the store, and adds it. The
  // wait cannot deadlock: the thread pool starts tasks in order, so the earlier ones are already running.
  void load(const Batch& batch, std::size_t number) {
    auto add_rows = store_.decode_typed(batch.rows);
    MutexLock lock(mutex_);
    while (added_ != number) batch_added_.wait(mutex_);
    if (status_) {
      lock.unlock();
      Status status = add_rows();
      lock.lock();
      status_ = std::move(status);
    }
    ++added_;
    batch_added_.notify_all();
  }

  Store& store_;
  Pool* const pool_;
  Batch open_;
  std::size_t submitted_ = 0;
  Mutex mutex_;
  ConditionVariable batch_added_;
  std::size_t added_ GUARDED_BY(mutex_) = 0;
  Status status_ GUARDED_BY(mutex_);
};

}  // namespace

Status CheckpointFile::load(Store& store, const RowVisitor& check, Pool* pool) {
  BatchLoader typed(store, pool);
  Status scanned = scan([&](Keyspace keyspace, BytesView key, BytesView value, std::uint64_t checksum) {
    if (Status checked = check ? check(keyspace, key, value, checksum) : Status(); !checked) return checked;
    return kind_of(keyspace) == TableKind::typed ? typed.add(keyspace, key, value)
                                                 : store.load(keyspace, key, value, checksum);
  });
  if (Status added = typed.finish(); !added) return added;
  if (scanned) store.end_load();
  return scanned;
}

}  // namespace queen::store
