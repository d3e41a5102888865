// Results of integrity checks, shared by recovery, the scrubbers and `queenctl data verify`.
#pragma once

#include <boost/describe/enum.hpp>
#include <boost/describe/enum_to_string.hpp>
#include <cstdint>
#include <optional>
#include <string>
#include <utility>
#include <vector>

namespace queen {

enum class Severity : std::uint8_t {
  note,    // no data is lost, such as crash leftovers or a file that can be rebuilt
  damage,  // required data is corrupt or missing
};
// Whether the finding prevents the node from starting.
enum class Boot : bool { starts, refused };

// What was found. docs/operations/verify-a-directory.md explains each kind to operators.
BOOST_DEFINE_ENUM_CLASS(FindingKind, unreadable_record, damaged_record, damaged_messages, invalid_entry,
                        broken_sequence, short_log, conflicting_parts, missing_file, file_header, log_layout,
                        torn_tail, truncation_marker, unusable_index, wrong_index, unusable_directory_file,
                        directory_file_coverage, leftover_file, unknown_file, no_checkpoint,
                        damaged_checkpoint, damaged_row, invalid_row, unknown_table, unsupported_version,
                        message_coverage, consistency, retained_bytes, raft_groups, raft, snapshot, restore)

inline std::string_view name_of(FindingKind kind) {
  return boost::describe::enum_to_string(kind, "");
}

struct Finding {
  Severity severity = Severity::damage;
  Boot boot = Boot::starts;
  FindingKind kind = FindingKind::consistency;
  std::string what;                       // human-readable description
  std::string path;                       // empty if several files are affected
  std::optional<std::uint64_t> position;  // byte offset in the file
  std::string keyspace;                   // empty unless a row is affected
  std::string key;                        // raw key of that row
};

// Receives findings in the order they are detected. Called from one thread.
class Findings {
 public:
  virtual ~Findings() = default;
  virtual void add(Finding finding) = 0;
};

class FindingList final : public Findings {
 public:
  void add(Finding finding) override { all.push_back(std::move(finding)); }
  std::vector<Finding> all;
};

}  // namespace queen
