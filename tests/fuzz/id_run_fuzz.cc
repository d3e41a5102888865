// Fuzzes the footer of a deduplication run, and searches the runs that open. The input is the footer after
// its magic. The pages before it and all checksums are valid, because checksums would reject most mutations.
#include <cstddef>
#include <cstdint>

#include "base/hash.h"
#include "base/invariant.h"
#include "broker/dedup/id_run.h"
#include "support/ram_disk.h"

namespace {

using namespace queen;
using broker::IdRun;

constexpr std::uint64_t kEntries = 600, kKeyStep = UINT64_MAX / kEntries;
constexpr std::size_t kPagesBytes = 3 * 4096;
constexpr const char* kPath = "/run";

Bytes valid_pages() {
  disk::RamDisk disk;
  broker::RunWriter writer(disk, kPath, {7, 1, 2});
  for (std::uint64_t i = 0; i < kEntries; ++i) writer.add(broker::IdEntry::of(i * kKeyStep, 3, i));
  INVARIANT(writer.finish().has_value(), "the run was not written");
  return disk::read_file(disk, kPath, 1 << 20).value().substr(0, kPagesBytes);
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  static const Bytes pages = valid_pages();
  const Bytes footer = "QDDX" + Bytes(reinterpret_cast<const char*>(data), size);
  Bytes file = pages + footer;
  append_le(file, static_cast<std::uint32_t>(footer.size()));
  append_le(file, xxh3_64(footer));
  disk::RamDisk disk;
  INVARIANT(disk::replace_file(disk, kPath, file).has_value(), "the file was not written");
  const auto run = IdRun::open(disk, kPath);
  if (!run) return 0;
  for (const std::uint64_t key : {std::uint64_t{0}, 255 * kKeyStep, 400 * kKeyStep + 1, UINT64_MAX}) {
    broker::RunCursor cursor(**run, key);
    for (std::uint64_t read = 0; cursor.valid(); cursor.advance())
      INVARIANT(++read <= (*run)->entries(), "a cursor returned more than {} entries", (*run)->entries());
  }
  return 0;
}
