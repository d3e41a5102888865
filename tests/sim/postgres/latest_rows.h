// Checks that each snapshot of the source's table of latest rows is a state that the table has had: never a
// copy in progress, a part of a bundle, or the events after a migration that awaits its repair.
#pragma once

#include "sim/postgres/consumer.h"
#include "sim/postgres/deployment.h"

namespace queen::sim::pg {

class LatestRows {
 public:
  // Watches the nodes, if the plan has a lake. The arguments outlive it.
  LatestRows(Deployment& deployment, const PostgresPlan& plan);
  ~LatestRows();

  bool exists() const { return newest_.has_value(); }
  // Returns the first row in which the last snapshot differs from the table; empty if none does.
  std::string difference() const;

 private:
  void observe(SimNode& node);
  bool has_had(const Wal& wal, const Copy& rows) const;

  Harness& harness_;
  const Server& server_;
  const PostgresPlan& plan_;
  std::uint64_t pointer_version_ = 0;
  std::set<std::string> checked_;  // the locations of the snapshots
  std::optional<Copy> newest_;
};

}  // namespace queen::sim::pg
