// Results of integrity checks, shared by recovery, the scrubbers and `queenctl data verify`.
#pragma once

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

struct Finding {
  Severity severity = Severity::damage;
  Boot boot = Boot::starts;
  std::string rule;                       // machine-readable id of the failed check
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
