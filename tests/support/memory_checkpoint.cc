#include "support/memory_checkpoint.h"

#include <map>

namespace queen::store {
namespace {

class MemoryCheckpoint final : public CheckpointFile {
 public:
  Status load(Store& store) override {
    for (std::size_t i = 0; i < kKeyspaceCount; ++i)
      for (const auto& [key, row] : tables_[i])
        store.load(static_cast<Keyspace>(i), key, *row.value, row.checksum);
    return {};
  }
  Status scan(const RowVisitor& visit) override {
    for (std::size_t i = 0; i < kKeyspaceCount; ++i)
      for (const auto& [key, row] : tables_[i])
        if (auto visited = visit(static_cast<Keyspace>(i), key, *row.value, row.checksum); !visited)
          return visited;
    return {};
  }
  Result<VerifyProgress> verify(const ScanPosition& from, std::size_t rows_max) override {
    const auto& table = tables_[static_cast<std::size_t>(from.keyspace)];
    VerifyProgress out;
    for (auto at = table.upper_bound(from.after); at != table.end(); ++at) {
      if (out.rows++ == rows_max)
        return VerifyProgress{rows_max, ScanPosition{from.keyspace, std::prev(at)->first}};
      if (row_checksum(from.keyspace, at->first, *at->second.value) != at->second.checksum)
        return row_corruption(from.keyspace, at->first, "checksum does not match");
    }
    out.next = next_table(from.keyspace);
    return out;
  }
  Status write(const Delta& delta) override {
    for (std::size_t i = 0; i < kKeyspaceCount; ++i) {
      if (auto checked = check(static_cast<Keyspace>(i), delta.rows[i]); !checked) return checked;
    }
    for (std::size_t i = 0; i < kKeyspaceCount; ++i) {
      for (const DeltaRow& row : delta.rows[i]) {
        if (row.value)
          tables_[i].insert_or_assign(row.key, row);
        else
          tables_[i].erase(row.key);
      }
    }
    fresh_ = false;
    return {};
  }
  bool fresh() const override { return fresh_; }
  Usage usage() const override { return {}; }

 private:
  static Status check(Keyspace keyspace, const std::vector<DeltaRow>& rows) {
    for (const DeltaRow& row : rows) {
      if (!row.value || row_checksum(keyspace, row.key, *row.value) == row.checksum) continue;
      return row_corruption(keyspace, row.key, "checksum does not match in memory");
    }
    return {};
  }
  std::array<std::map<Bytes, DeltaRow>, kKeyspaceCount> tables_;
  bool fresh_ = true;
};

}  // namespace

std::unique_ptr<CheckpointFile> make_memory_checkpoint() {
  return std::make_unique<MemoryCheckpoint>();
}

}  // namespace queen::store
