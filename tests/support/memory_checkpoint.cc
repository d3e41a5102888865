#include "support/memory_checkpoint.h"

#include <map>

namespace queen::store {
namespace {

class MemoryCheckpoint final : public CheckpointFile {
 public:
  Status scan(const RowVisitor& visit) override {
    for (std::size_t i = 0; i < kKeyspaceCount; ++i)
      for (const auto& [key, row] : tables_[i])
        if (auto visited = visit(static_cast<Keyspace>(i), key, row.value, row.checksum); !visited)
          return visited;
    return {};
  }
  Result<VerifyProgress> verify(const ScanPosition& from, std::size_t rows_max) override {
    const auto& table = tables_[static_cast<std::size_t>(from.keyspace)];
    VerifyProgress out;
    for (auto at = table.upper_bound(from.after); at != table.end(); ++at) {
      if (out.rows++ == rows_max)
        return VerifyProgress{rows_max, ScanPosition{from.keyspace, std::prev(at)->first}};
      if (row_checksum(from.keyspace, at->first, at->second.value) != at->second.checksum)
        return row_corruption(from.keyspace, at->first, "checksum does not match");
    }
    out.next = next_table(from.keyspace);
    return out;
  }
  Status write(const Delta& delta) override {
    Status checked;
    delta.each([&](const DeltaRow& row) {
      if (row.value && row_checksum(row.keyspace, row.key, *row.value) != row.checksum)
        checked = row_corruption(row.keyspace, row.key, "checksum does not match in memory");
      return checked.has_value();
    });
    if (!checked) return checked;
    delta.each([&](const DeltaRow& row) {
      auto& table = tables_[static_cast<std::size_t>(row.keyspace)];
      if (row.value)
        table[Bytes(row.key)] = {Bytes(*row.value), row.checksum};
      else
        table.erase(Bytes(row.key));
      return true;
    });
    fresh_ = false;
    return {};
  }
  bool fresh() const override { return fresh_; }
  Usage usage() const override { return {}; }

 private:
  struct Stored {
    Bytes value;
    std::uint64_t checksum = 0;
  };
  std::array<std::map<Bytes, Stored>, kKeyspaceCount> tables_;
  bool fresh_ = true;
};

}  // namespace

std::unique_ptr<CheckpointFile> make_memory_checkpoint() {
  return std::make_unique<MemoryCheckpoint>();
}

}  // namespace queen::store
