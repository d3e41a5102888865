// Finds the state of a queue's latest table, and checks the objects that it names (docs/formats/latest.md).
#pragma once

#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "lake_reader/bucket.h"
#include "lake_verify/broker_log.h"
#include "latest_format/row_layout.h"

namespace queen::lake_tools {

struct LatestFault {
  std::string name;  // of an object in the table's folder
  std::string what;
  // It is no fault if the table has stopped referring to the object meanwhile.
  bool may_be_outdated = false;
};

// Where the table is at one moment. All are names in its folder, or empty.
struct LatestRoot {
  std::string hinted, state_name;
  std::optional<latest::State> state;  // unset if there is no table, or after a fault

  bool refers_to(const std::string& name) const;
};

// Every call blocks. Damage is added to faults(). Errors: unavailable; corrupt (a response of the broker).
class LatestObjects {
 public:
  // Both outlive this object. `log` may be null.
  LatestObjects(LakeBucket& bucket, BrokerLog* log, std::string sink);

  std::string key_of(const std::string& name) const { return folder_ + "/" + name; }
  std::vector<LatestFault>& faults() { return faults_; }

  // Finds the state that the broker has committed or, without one, the newest with the hinted metadata.
  Result<LatestRoot> find_root();
  // Compares the Iceberg files with the published version, which has `layout`.
  Status check_metadata(const latest::State& state, const latest::RowLayout& layout);
  // Checks each file of `version`, and gives the sound ones to `each` with their index. Returns whether all
  // are.
  using EachFile = std::function<Status(std::size_t index, BytesView content)>;
  Result<bool> check_files(const latest::Version& version, const latest::RowLayout& layout,
                           const EachFile& each);

 private:
  void add_fault(std::string name, std::string what);
  // Returns nullopt after a fault.
  Result<std::optional<Bytes>> read(const std::string& name, std::uint64_t bytes_max);
  Result<std::optional<latest::State>> read_state(const std::string& name);
  Result<std::string> read_hint();
  Result<std::optional<latest::Pointer>> read_pointer();
  Status find_committed_state(LatestRoot& root, const latest::Pointer& pointer);
  Status check_hint(const std::string& hinted, const latest::Pointer& pointer);
  Status find_hinted_state(LatestRoot& root);

  LakeBucket& bucket_;
  BrokerLog* const log_;
  const std::string sink_, folder_;
  std::vector<LatestFault> faults_;
};

}  // namespace queen::lake_tools
