// One call's view of a queue's lake, as of one commit pointer: its files, row groups and index, read through
// the node's cache. Used on the reader's executor, in the tenant's turns.
#pragma once

#include "lake/row_group.h"
#include "sink/format/inventory.h"
#include "sink/history/decoded_rows.h"
#include "sink/history/read_cache.h"

namespace queen::sink {

using FileRef = std::shared_ptr<const LiveFile>;

struct FileLayout {
  std::vector<lake::RowGroup> groups;  // a JSONL object counts as one, without bounds
  std::shared_ptr<const Bytes> whole;  // of a small object, which came with its footer
};

// Errors: not_found (an object is missing), corrupt, full, busy, unavailable. They name the object.
// For kRememberedUs after corrupt or full, a read of the same value repeats the error without a request.
class LakeView {
 public:
  static constexpr std::int64_t kRememberedUs = 10'000'000;

  // Holds `call`, a permit of `tenant->calls`.
  LakeView(ReadCache& cache, std::shared_ptr<TenantReads> tenant, AsyncSemaphore::Permit call);

  // Must succeed before any other call. `pointer` may be empty.
  Task<Status> open(std::string queue, std::string pointer);

  // The part of `times` that is committed and has not expired.
  TimeSpan live(TimeSpan times) const { return times.within({pointer_.expired_before, pointer_.t_end - 1}); }
  // Records before this time were mirrored, but the lists of their files are lost.
  std::int64_t omitted_before() const { return root_->omitted_before; }
  // Whether a record of this time was pushed after a backup from which the node was then restored.
  bool abandoned(std::int64_t ts) const;

  // The partition's extents that overlap `times`, in time order. Times that are not indexed yet appear as
  // extents of all offsets, with the slice kUnindexed.
  static constexpr std::uint64_t kUnindexed = UINT64_MAX;
  Task<Result<Extents>> extents(std::string_view partition, TimeSpan times);
  // The first offset of the partition that is recorded as lost and not indexed yet, or UINT64_MAX.
  Task<Result<std::uint64_t>> first_unindexed_loss(std::string_view partition, TimeSpan times);

  // The files that overlap `times`, in lake order: all, or at least `enough`.
  Task<Result<std::vector<FileRef>>> files(TimeSpan times, std::size_t enough = SIZE_MAX);
  Task<Cached<FileLayout>> layout(const LiveFile& file);
  Task<Cached<DecodedRows>> rows(const LiveFile& file, const FileLayout& layout, std::size_t group);

  const Bounds& bounds() const { return lake_->bounds(); }
  std::uint64_t requests() const { return requests_; }
  std::uint64_t cache_bytes() const { return cache_bytes_; }

  bool read_ahead = false;  // rows() fetches several row groups with one request

 private:
  struct Loaded {
    std::shared_ptr<const void> value;
    std::uint64_t bytes = 0;
  };
  using Load = Task<Result<Loaded>>;
  struct Download {
    Bytes bytes;
    ReadCharge charge;
  };

  const std::string& owner() const { return tenant_->account->tenant; }
  auto next_turn() { return cache_.turns.turn(owner()); }
  ReadCharge charge(std::uint64_t bytes) const { return {tenant_->account, bytes}; }
  // Errors: busy.
  Status check_deadline() const;

  // Runs `load` unless the value is cached or being loaded. `part` tells the values of one object apart.
  template <class T>
  Task<Cached<T>> cached(const std::string& key, std::uint64_t part, Load load);
  Task<Cached<void>> load_once(std::string name, const std::string& key, Load load);
  // Caches a value of `bytes`, or an error for kRememberedUs. Returns it.
  Cached<void> keep(const std::string& name, Cached<void> value, std::uint64_t bytes);

  Task<Result<Download>> get(const std::string& key, std::optional<s3::ByteRange> range,
                             ReadCache::Traffic& traffic);
  template <class T>
  Load load_json(const std::string& key, Result<T> (*parse)(std::string_view, std::string_view));
  Load load_windows();
  Load load_block(const IndexSegment& segment, std::size_t block);
  Load load_layout(const LiveFile& file);
  Load load_range(const std::string& key, s3::ByteRange range);
  Load load_rows(const LiveFile& file, const FileLayout& layout, std::size_t index);
  // Decodes in short steps. `Records` is a FileScan or a lake::RowCursor.
  template <class Records>
  Load decode_rows(Records& records);
  Task<std::string> sha256_hex(BytesView bytes);

  // Pages are numbered as in the inventory. One more, at the end, has the files of the windows after it.
  TimeSpan times_of_page(std::size_t index) const;
  Task<Cached<FilePage>> page(std::size_t index);
  // Returns true for every 128th lookup. A call that finds everything in the cache never waits, so it must
  // end its turn now and then, to let others run and to unwind its stack.
  bool ends_turn() { return ++lookups_ % 128 == 0; }
  std::uint64_t value_bytes_max() const { return cache_.bytes_max / 2; }

  ReadCache& cache_;
  const std::shared_ptr<TenantReads> tenant_;
  const AsyncSemaphore::Permit call_;
  const std::shared_ptr<TenantLake> lake_;
  const std::int64_t deadline_mono_us_;
  const std::shared_ptr<void> replica_ = tenant_->replica.lock();
  const std::uint64_t cache_bytes_ = cache_.share_of(*tenant_);
  Committed pointer_;
  std::shared_ptr<const Inventory> root_;
  std::optional<Error> outage_;  // fails the remaining requests at once
  std::uint64_t requests_ = 0, lookups_ = 0;
};

}  // namespace queen::sink
