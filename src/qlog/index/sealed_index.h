// The index of a sealed file, searched in its encoded form in a mapping or a heap buffer.
#pragma once

#include <atomic>
#include <memory>

#include "disk/disk.h"
#include "disk/mapped_reads.h"
#include "qlog/index/index_file.h"

namespace queen::qlog::detail {

// Verified on creation. Immutable and thread-safe.
class SealedIndex {
 public:
  // Both factories fail with corrupt if the index is invalid or does not match `file_id` and `file_bytes`.
  static Result<std::shared_ptr<const SealedIndex>> from_bytes(Bytes bytes, std::uint32_t file_id,
                                                               std::uint64_t file_bytes);
  static Result<std::shared_ptr<const SealedIndex>> from_mapping(std::unique_ptr<disk::Mapping> mapping,
                                                                 std::uint32_t file_id,
                                                                 std::uint64_t file_bytes);

  IndexResult find(const IndexQuery& query, std::size_t records_max) const;
  // Returns the records of `pid` starting at index position `from`, to continue a find() without searching.
  std::vector<IndexRecord> from(std::size_t from, std::uint64_t pid, std::size_t records_max) const;
  // Visits the records at positions [from, to) in (pid, base_offset) order.
  template <class Visit>
  void for_each(std::size_t from, std::size_t to, const Visit& visit) const {
    const View view(*this);
    for (std::size_t i = from; i < to; ++i) visit(index_record_at(view.bytes, i));
  }
  IndexRecord at(std::size_t position) const {
    const View view(*this);
    return index_record_at(view.bytes, position);
  }
  // Like std::partition_point: returns the first position in [from, to) for which `below` is false.
  template <class Below>
  std::size_t partition_point(std::size_t from, std::size_t to, const Below& below) const {
    const View view(*this);
    while (from < to) {
      const std::size_t middle = from + (to - from) / 2;
      const bool further = below(index_record_at(view.bytes, middle));
      (further ? from : to) = further ? middle + 1 : middle;
    }
    return from;
  }
  std::size_t count() const { return count_; }
  bool mapped() const { return mapping_ != nullptr; }
  // Releases the resident pages. Call after a full scan, because searches need only a few of them.
  void release_pages() const {
    if (mapping_) mapping_->release_pages();
  }
  // Releases the resident pages if the index has been searched, but not since the previous call.
  void release_pages_if_idle() const {
    if (searched_.load(std::memory_order_relaxed) == Searched::never) return;
    const bool recently = searched_.exchange(Searched::before) == Searched::recently;
    if (recently) return;
    searched_ = Searched::never;
    release_pages();
  }

 private:
  // Provides the bytes, holding a MappedReadGuard if they are mapped.
  struct View {
    explicit View(const SealedIndex& index) : bytes(index.buffer_) {
      if (!index.mapping_) return;
      guard.emplace(*index.mapping_);
      bytes = index.mapping_->bytes();
    }
    std::optional<disk::MappedReadGuard> guard;
    BytesView bytes;
  };

  std::vector<IndexRecord> records_from(BytesView bytes, std::size_t from, std::uint64_t pid,
                                        std::size_t records_max) const;
  Status verify(std::uint32_t file_id, std::uint64_t file_bytes);

  enum class Searched : std::uint8_t { never, before, recently };
  void note_search() const {
    // Test before storing, so that most searches do not write to a shared cache line.
    if (searched_.load(std::memory_order_relaxed) != Searched::recently)
      searched_.store(Searched::recently, std::memory_order_relaxed);
  }

  Bytes buffer_;
  std::unique_ptr<disk::Mapping> mapping_;  // null if the index is on the heap
  mutable std::atomic<Searched> searched_{Searched::never};
  std::size_t count_ = 0;
};

}  // namespace queen::qlog::detail
