// Damages the records after the checkpoints of all members at once. It reads them without the product's
// recovery, and keeps track of which records still have an intact copy, in a log or in a cut.
#pragma once

#include <map>
#include <set>
#include <tuple>
#include <vector>

#include "sim/cluster/disk_damage.h"

namespace queen::sim {

class TailDamage {
 public:
  // The nodes must be down. The arguments must outlive it.
  TailDamage(Rng& rng, Trace& trace, const std::vector<disk::RamDisk*>& disks);

  // Leaves an intact copy of every record that may be committed. `again`: after earlier damage, it cannot
  // tell which those are, and leaves one of every record. Returns the number of disks that it has damaged.
  enum class Again : bool { no, yes };
  std::size_t spare_one_copy(Again again);
  // Damages all copies of a record that a majority can prove to have synced. Returns false if there is none.
  bool spare_no_copy();

 private:
  // The seq, the term, the log, and for a message its partition and offset.
  using Identity = std::tuple<std::uint64_t, std::uint64_t, LogId, std::uint64_t, std::uint64_t>;
  struct Copy : PlacedRecord {
    Identity identity;
    bool in_cut = false;
  };
  // What would survive a power loss.
  struct Node {
    disk::RamDisk* disk = nullptr;
    std::uint64_t checkpoint = 0, synced = 0;
    std::set<std::pair<std::uint64_t, std::uint64_t>> entries = {};  // seqs and terms, complete or not
    std::vector<Copy> intact = {};                                   // by seq
  };
  enum class Harm : std::uint8_t {
    flip,
    zeros,
    truncation,
    forgery,  // as if the record were inside a payload whose header is lost, and had other contents
  };
  static Node read(disk::RamDisk& disk);
  bool may_be_committed(const Identity& record) const;
  bool damage_one(Node& node, const std::vector<Copy>& targets, Harm harm, bool unspared);

  Rng& rng_;
  Trace& trace_;
  std::vector<Node> nodes_;
  std::map<Identity, std::size_t> copies_;  // that are intact
  std::set<Identity> damaged_;
};

}  // namespace queen::sim
