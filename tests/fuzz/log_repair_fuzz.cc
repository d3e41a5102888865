// Fuzzes the repair of a damaged log file from another node's, with any records on both sides. A repair must
// not crash, change a byte outside its hole, or find the same hole again.
#include <fuzzer/FuzzedDataProvider.h>

#include "base/invariant.h"
#include "qlog/format/paths.h"
#include "qlog/repair/hole.h"
#include "support/ram_disk.h"

namespace {

using namespace queen;
using namespace queen::qlog;

constexpr LogId kLog{5};

// The numbers are small, so that the two files often have records in common.
Bytes make_file(FuzzedDataProvider& input) {
  Bytes file = encode_file_header({.file_id = 1, .first_seq = 1});
  std::uint64_t seq = 1;
  for (int left = input.ConsumeIntegralInRange(0, 12); left > 0; --left) {
    const auto bits = input.ConsumeIntegral<std::uint8_t>();
    const bool message = (bits & 1) != 0;
    seq += bits >> 1 & 1;
    const Record record{.kind = message ? RecordKind::message : RecordKind::entry,
                        .seq = seq,
                        .pid = 1U + (bits >> 2 & 1),
                        .base_offset = 1U + (bits >> 3 & 1),
                        .count = message ? 1U : 0U,
                        .body = {}};
    append_record(file, record, Bytes(16 + (bits >> 4) * 8, 'x'));
  }
  const Bytes noise = input.ConsumeRandomLengthString(200);
  file.replace(input.ConsumeIntegralInRange<std::size_t>(0, file.size()), noise.size(), noise);
  if (input.ConsumeBool()) file.resize(input.ConsumeIntegralInRange<std::size_t>(0, file.size() + 100));
  return file;
}

void write_file(disk::Disk& disk, const std::string& root, const Bytes& bytes) {
  ignore(disk.make_dirs(qlog::detail::log_directory(root, kLog)), "open() would fail");
  const auto file = disk.open(qlog::detail::record_file(root, kLog, 1), disk::Open::create).value();
  INVARIANT(file->pwrite(0, bytes) && file->sync(), "cannot write a file of {}", root);
}

Bytes contents(disk::RamDisk& disk, const std::string& path) {
  Bytes bytes;
  disk.damage(path, [&](const Bytes& stored) { bytes = stored; });
  return bytes;
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  FuzzedDataProvider input(data, size);
  const auto seq = [&] { return input.ConsumeIntegralInRange<std::uint64_t>(0, 14); };
  disk::RamDisk disk;
  const Bytes own = make_file(input);
  write_file(disk, "own", own);
  write_file(disk, "peer", make_file(input));
  FileExtent extent{
      .log = kLog, .file_id = 1, .sealed = input.ConsumeBool(), .last_seq = seq(), .committed = {seq()}};
  // Open logs know the length of a file, and the checkpoint of closed ones knows their last entry.
  if (input.ConsumeBool()) {
    extent.bytes = std::max(own.size(), kFileHeaderBytes) + seq() * 8;
  } else {
    extent.tail = seq();
    if (!extent.sealed) extent.last_seq = UINT64_MAX;
  }
  const EntryIndex peer_committed{seq()};
  for (std::uint64_t filled_from = 0;;) {
    const auto found = find_hole(disk, "own", extent);
    if (!found || !*found) return 0;
    const Hole& hole = **found;
    INVARIANT(hole.begin > filled_from, "a hole at {} after filling the one at {}", hole.begin, filled_from);
    filled_from = hole.begin;
    const Bytes before = contents(disk, hole.path);
    const auto range = read_record_range(disk, "peer", kLog, {{1, 0}}, hole.first_seq, hole.last_seq);
    if (!range) return 0;
    const bool filled = fill_hole(hole, *range, peer_committed, [](EntryIndex) { return 1; }).value();
    const Bytes after = contents(disk, hole.path);
    INVARIANT(filled || after == before, "a repair that failed has changed the file");
    if (!filled) return 0;
    INVARIANT(after.starts_with(before.substr(0, hole.begin)), "a repair wrote before its hole");
    if (hole.end && *hole.end < before.size())
      INVARIANT(after.substr(*hole.end) == before.substr(*hole.end), "a repair wrote after its hole");
  }
}
