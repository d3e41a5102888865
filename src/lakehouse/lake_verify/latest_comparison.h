// Compares the rows of a latest table with those that the history table's messages give. No I/O.
//
// It shares with the broker what one message means and which cells it gives, but not how changes are sorted
// and merged. A hash map has, for each key, a digest of the table's row and one of its last change.
//
// History cannot decide on every row. Those are left out, and are no finding:
//
//   - A key has no message that history has kept, and its row is older than those.
//   - An erasure covers the row or the key's last message. The two tables lose them at different times.
//   - A row is missing, and its key may have had a later message in a partition that was erased since.
//   - The last message leaves a value unchanged, and the message that has it may be gone.
#pragma once

#include <boost/unordered/unordered_flat_map.hpp>
#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "lake_reader/windows.h"
#include "latest_format/change_reader.h"
#include "latest_format/row_layout.h"

namespace queen::lake_tools {

struct RowDifference {
  enum class Kind : std::uint8_t { missing, surplus, erased, cells };
  Kind kind = Kind::missing;
  const latest::RowFile* file = nullptr;  // that has the row or, if it is missing, its key's range; or null
  std::uint64_t row = 0;                  // in that file, unless it is missing
  std::int64_t ts = 0;                    // of the key's last message, or else of the row
};

// What is known of the messages that a comparison has been given.
struct KeptHistory {
  std::int64_t from = 0;  // all from this time on were given, unless they are erased
  LakeErasures erasures;
  LakeErasures running;  // those that may have yet to reach the latest table
};

// Call the methods in the order of their declarations. Not thread-safe.
class LatestComparison {
 public:
  // `version` and its `layout` outlive this object.
  LatestComparison(const latest::Version& version, const latest::RowLayout& layout);

  // Takes the content of `version.files[index]`, whose hash has been checked. Errors: corrupt.
  Status add_file(std::size_t index, BytesView content);
  // Takes the messages that the version should have, in any order.
  void add_message(const lake::Record& record);
  // If it does, give all messages once more, to find the values that the last ones leave unchanged.
  bool needs_earlier_values() const { return !partial_rows_.empty(); }
  void add_message_again(const lake::Record& record);

  // Returns how many of the table's rows were compared.
  std::uint64_t finish(const KeptHistory& history, const std::function<void(const RowDifference&)>& report);

 private:
  struct Side {
    std::uint64_t cells = 0, partition = 0;  // hashes
    std::int64_t ts = 0;
    std::uint64_t gen = 0;
  };
  struct Entry {
    Side row, change;
    latest::Position position;  // of the change
    std::uint32_t row_index = 0;
    bool has_row = false, has_change = false, is_delete = false;
  };
  // A last change that leaves values unchanged, and for each of those the last change that does not.
  struct PartialRow {
    struct Value {
      std::string name;
      std::optional<latest::Position> position = {};
      std::uint64_t gen = 0;
      Bytes json = {};  // empty if that change has none
    };
    Bytes change;  // encoded
    std::vector<Value> values;
  };

  const latest::RowFile* file_of(BytesView key) const;
  std::uint64_t digest_of(const std::vector<lake::LeafCell>& row, const latest::RowFile* file);
  void add_change(const latest::Change& change);
  void add_earlier_change(const latest::Change& change);
  std::optional<std::uint64_t> expected_cells(const Bytes& key, const Entry& entry,
                                              const KeptHistory& history, bool may_lack_messages);

  const latest::Version& version_;
  const latest::RowLayout& layout_;
  latest::ChangeReader reader_;
  latest::RowEncoder encoder_;

  struct Leaf {
    bool is_compared = true, has_value = false;
    std::uint64_t hash = 0;
  };
  std::vector<Leaf> leaves_;

  boost::unordered_flat_map<Bytes, Entry> entries_;
  boost::unordered_flat_map<Bytes, PartialRow> partial_rows_;
};

}  // namespace queen::lake_tools
