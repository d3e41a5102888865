#include "broker/dedup/id_run.h"

#include <fmt/format.h>

#include <algorithm>
#include <bit>

#include "base/hash.h"
#include "base/invariant.h"
#include "wire/binary.h"

namespace queen::broker {
namespace {

constexpr std::string_view kRunMagic = "QDDX";
constexpr std::uint32_t kRunVersion = 2;
constexpr std::size_t kRunPageBytes = 4096, kRunEntryBytes = 16, kEntriesPerPage = 255;
constexpr std::size_t kPageChecksumAt = kRunPageBytes - sizeof(std::uint64_t);
constexpr std::size_t kRunTailBytes = 12;  // the footer's length and checksum
constexpr std::size_t kFooterBytesMax = 1 << 20;
constexpr std::size_t kRunBufferBytes = 64 * kRunPageBytes;
// An index file is synced after every so many bytes, because a single sync of a large file would delay the
// syncs of the logs.
constexpr std::uint64_t kRunSyncBytes = 32 * kRunBufferBytes;
// A search in an index file switches to bisection after this many steps of interpolation, which makes no
// progress if many entries have the same key.
constexpr int kInterpolationsMax = 6;
// The most fences (first keys of evenly spaced pages) of an index file, which take 32 KiB of memory. A file
// of 1 GiB has one fence for every 64 pages.
constexpr std::uint64_t kFencesMax = 4096;

// Returns the number of pages from one fence (a page whose first key is kept in memory) to the next, in a
// file of `pages` pages.
std::uint64_t fence_stride(std::uint64_t pages) {
  return std::bit_ceil((pages + kFencesMax - 1) / kFencesMax);
}

// The checksum of a page depends on the file's salt and the page number. It therefore detects an intact page
// of another file or position, which a lost or misdirected write can leave behind.
std::uint64_t page_checksum(const RunInfo& info, std::uint64_t page, const char* bytes) {
  return xxh3_64({bytes, kPageChecksumAt}, info.salt + page);
}

Error run_damage(const std::string& path, std::string_view what) {
  return {Errc::corrupt, fmt::format("{}: {}", path, what)};
}

Result<Bytes> read_exactly(disk::File& file, const std::string& path, std::uint64_t at, std::size_t size) {
  Bytes bytes(size, '\0');
  const auto read = file.pread(at, bytes);
  if (!read) return read.error();
  if (*read != size) return run_damage(path, "the file is truncated");
  return bytes;
}

Bytes encode_footer(const RunInfo& info) {
  Bytes out(kRunMagic);
  wire::BinaryWriter<> write(out);
  write(kRunVersion, info.seed, info.from_us, info.until_us, info.salt, info.fences);
  for (const auto& [tag, count] : info.counts) write(tag, count);
  write(static_cast<std::uint32_t>(out.size()), xxh3_64(out));
  return out;
}

std::optional<RunInfo> decode_footer(BytesView bytes) {
  if (!bytes.starts_with(kRunMagic)) return {};
  wire::BinaryReader<> read(bytes.substr(kRunMagic.size()));
  RunInfo info;
  read.constant(kRunVersion);
  read(info.seed, info.from_us, info.until_us, info.salt, info.fences);
  read.require(info.fences.size() <= kFencesMax && std::ranges::is_sorted(info.fences));
  while (read.ok() && !read.done()) read(info.counts[read.next<QueueTag>()]);
  if (!read.ok() || info.from_us >= info.until_us) return {};
  return info;
}

Result<Bytes> read_footer(disk::File& file, const std::string& path, std::uint64_t size) {
  if (size < kRunTailBytes) return run_damage(path, "the file is truncated");
  const auto tail = read_exactly(file, path, size - kRunTailBytes, kRunTailBytes);
  if (!tail) return tail.error();

  ByteReader reader(*tail);
  const auto length = reader.le<std::uint32_t>();
  if (length > std::min<std::uint64_t>(kFooterBytesMax, size - kRunTailBytes))
    return run_damage(path, "the footer is too long");

  auto footer = read_exactly(file, path, size - kRunTailBytes - length, length);
  if (footer && xxh3_64(*footer) != reader.le<std::uint64_t>())
    return run_damage(path, "the footer has a wrong checksum");
  return footer;
}

// Returns the bit that `key` sets in one word of its Bloom filter block. The keys of one block have similar
// high bits, so the position is taken from a product that mixes all bits of the key.
std::uint64_t filter_bit(std::uint64_t key, std::size_t word) {
  return std::uint64_t{1} << ((key * 0x9E3779B97F4A7C15ULL) >> (16 + 6 * word) & 63);
}

}  // namespace

IdEntry IdEntry::of(std::uint64_t key, QueueTag tag, std::uint64_t offset) {
  INVARIANT(offset >> kOffsetBits == 0, "offset {} does not fit in the index", offset);
  return {key, std::uint64_t{tag} << kOffsetBits | offset};
}

Result<std::shared_ptr<const IdRun>> IdRun::open(disk::Disk& disk, const std::string& path) {
  auto file = disk.open(path, disk::Open::read);
  if (!file) return file.error();
  const auto size = (*file)->size();
  if (!size) return size.error();
  const auto footer = read_footer(**file, path, *size);
  if (!footer) return footer.error();
  auto info = decode_footer(*footer);
  if (!info) return run_damage(path, "the footer is invalid or of another version");

  IdRun run;
  run.path_ = path;
  run.file_ = std::move(*file);
  run.info_ = std::move(*info);
  for (const auto& [tag, count] : run.info_.counts) run.entries_ += count;

  run.pages_ = (*size - kRunTailBytes - footer->size()) / kRunPageBytes;
  if (run.pages_ != (run.entries_ + kEntriesPerPage - 1) / kEntriesPerPage)
    return run_damage(path, "the size does not match the number of entries");
  const std::uint64_t stride = fence_stride(run.pages_);
  if (run.info_.fences.size() != (run.pages_ + stride - 1) / stride)
    return run_damage(path, "the size does not match the number of fences");
  return std::make_shared<const IdRun>(std::move(run));
}

IdRun::PageRange IdRun::range_of(std::uint64_t key) const {
  const auto& fences = info_.fences;
  const auto above = static_cast<std::size_t>(std::ranges::lower_bound(fences, key) - fences.begin());
  const std::uint64_t stride = fence_stride(pages_);
  PageRange range{0, pages_, 0, UINT64_MAX};
  if (above > 0) {
    range.low = (above - 1) * stride;
    range.low_key = fences[above - 1];
  }
  if (above < fences.size()) {
    range.high = above * stride;
    range.high_key = fences[above];
  }
  return range;
}

Status IdRun::read_pages(std::uint64_t first, std::uint64_t count, std::vector<IdEntry>& out) const {
  out.clear();
  count = std::min(count, pages_ - first);
  if (count == 0) return {};
  const auto bytes = read_exactly(*file_, path_, first * kRunPageBytes, count * kRunPageBytes);
  if (!bytes) return bytes.error();

  out.reserve(count * kEntriesPerPage);
  const std::uint64_t stride = fence_stride(pages_);
  for (std::uint64_t page = first; page < first + count; ++page) {
    const char* at = bytes->data() + (page - first) * kRunPageBytes;
    if (page_checksum(info_, page, at) != load_le<std::uint64_t>(at + kPageChecksumAt))
      return run_damage(path_, fmt::format("page {} has a wrong checksum", page));
    if (page % stride == 0 && info_.fences[page / stride] != load_le<std::uint64_t>(at))
      return run_damage(path_, fmt::format("page {} does not start with its fence key", page));

    const auto entries = std::min<std::uint64_t>(kEntriesPerPage, entries_ - page * kEntriesPerPage);
    for (std::uint64_t i = 0; i < entries; ++i, at += kRunEntryBytes)
      out.push_back({load_le<std::uint64_t>(at), load_le<std::uint64_t>(at + sizeof(std::uint64_t))});
  }
  return {};
}

RunCursor::RunCursor(const IdRun& run, std::uint64_t key) : run_(&run) {
  seek(key);
}

void RunCursor::load(std::uint64_t page, std::uint64_t count) {
  status_ = run_->read_pages(page, count, entries_);
  if (!status_) entries_.clear();
  next_ = 0;
  next_page_ = std::min(page + count, run_->pages_);
}

// Keys are uniform hashes, so interpolation search (Perl, Itai and Avni, 1978) finds the key's page between
// the two nearest pages whose first keys are kept in memory.
void RunCursor::seek(std::uint64_t key) {
  auto [low, high, low_key, high_key] = run_->range_of(key);
  for (int step = 0; low < high; ++step) {
    const double share = step < kInterpolationsMax ? static_cast<double>(key - low_key) /
                                                         (static_cast<double>(high_key - low_key) + 1)
                                                   : 0.5;
    const auto page =
        std::min(low + static_cast<std::uint64_t>(share * static_cast<double>(high - low)), high - 1);
    load(page, 1);
    if (!status_) return;

    if (entries_.back().key < key) {
      low = page + 1;
      low_key = entries_.back().key;
    } else if (entries_.front().key < key) {
      low = high = page;
    } else {
      high = page;
      high_key = entries_.front().key;
    }
  }

  if (next_page_ != low + 1) load(low, 1);
  next_ =
      static_cast<std::size_t>(std::ranges::lower_bound(entries_, key, {}, &IdEntry::key) - entries_.begin());
}

RunWriter::RunWriter(disk::Disk& disk, const std::string& path, RunInfo info)
    : info_(std::move(info)), file_(disk.open(path, disk::Open::create_new)) {}

void RunWriter::add(const IdEntry& entry) {
  if (entry.tag() >= counts_.size()) counts_.resize(entry.tag() + 1U);
  ++counts_[entry.tag()];
  if (entries_ % kEntriesPerPage == 0) add_fence(entries_ / kEntriesPerPage, entry.key);
  append_le(buffer_, entry.key);
  append_le(buffer_, entry.place);
  if (++entries_ % kEntriesPerPage == 0) close_page();
}

// Keeps the first key of evenly spaced pages (the fences) for searches. The size of the file is not known in
// advance, so when there are kFencesMax fences, every second one is dropped and the spacing doubles.
void RunWriter::add_fence(std::uint64_t page, std::uint64_t key) {
  if (page % fence_stride(page + 1) != 0) return;
  auto& fences = info_.fences;
  if (fences.size() == kFencesMax) {
    for (std::size_t i = 0; i < kFencesMax / 2; ++i) fences[i] = fences[2 * i];
    fences.resize(kFencesMax / 2);
  }
  fences.push_back(key);
}

void RunWriter::close_page() {
  const std::size_t start = buffer_.size() / kRunPageBytes * kRunPageBytes;
  buffer_.resize(start + kPageChecksumAt, '\0');
  append_le(buffer_, page_checksum(info_, (entries_ - 1) / kEntriesPerPage, buffer_.data() + start));
  if (buffer_.size() == kRunBufferBytes) write_buffer();
}

void RunWriter::write_buffer() {
  if (file_) {
    Status status = (*file_)->pwrite(written_bytes_, buffer_);
    written_bytes_ += buffer_.size();
    if (status && written_bytes_ % kRunSyncBytes == 0) status = (*file_)->sync();
    if (!status) file_ = std::move(status).error();
  }
  buffer_.clear();
}

Status RunWriter::finish() {
  if (entries_ % kEntriesPerPage != 0) close_page();
  for (std::size_t tag = 0; tag < counts_.size(); ++tag)
    if (counts_[tag] > 0) info_.counts[static_cast<QueueTag>(tag)] = counts_[tag];
  buffer_ += encode_footer(info_);
  write_buffer();
  if (!file_) return file_.error();
  return (*file_)->sync();
}

IdFilter::IdFilter(std::uint64_t bytes) : blocks_(std::max<std::uint64_t>(bytes / sizeof(Block), 1)) {}

void IdFilter::add(std::uint64_t key) {
  if (blocks_.empty()) return;
  auto& words = blocks_[block_of(key)].words;
  for (std::size_t i = 0; i < words.size(); ++i) words[i] |= filter_bit(key, i);
}

bool IdFilter::may_contain(std::uint64_t key) const {
  if (blocks_.empty()) return true;
  const auto& words = blocks_[block_of(key)].words;
  std::uint64_t missing = 0;
  for (std::size_t i = 0; i < words.size(); ++i) missing |= filter_bit(key, i) & ~words[i];
  return missing == 0;
}

}  // namespace queen::broker
