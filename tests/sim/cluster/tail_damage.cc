#include "sim/cluster/tail_damage.h"

#include <algorithm>

#include "qlog/format/paths.h"

namespace queen::sim {
namespace {

constexpr std::uint64_t kForgedMarker = 0xF0F0'F0F0'F0F0'F0F0;
constexpr std::size_t kForgeryAt = 8;

// Returns the log whose records a file has.
std::optional<LogId> log_of_file(const std::string& path) {
  const std::size_t slash = path.rfind('/');
  if (path.starts_with("/data/cut/")) {
    const auto name = qlog::detail::parse_cut_name(path.substr(slash + 1));
    return name ? std::optional(name->log) : std::nullopt;
  }
  constexpr std::string_view kLogs = "/data/qlog/";
  if (!path.starts_with(kLogs) || !path.ends_with(".qlog")) return std::nullopt;
  return qlog::detail::parse_log_directory(path.substr(kLogs.size(), slash - kLogs.size()));
}

void forge_record(Bytes& file, std::size_t position) {
  auto found = qlog::scan_record(BytesView(file).substr(std::min(position, file.size())));
  if (found.outcome != qlog::Scan::record || found.record.stamp.marker == 0) return;
  Bytes body(found.record.body), forged(kForgeryAt, '\0');
  body.back() ^= 1;
  found.record.stamp.marker = kForgedMarker;
  qlog::append_record(forged, found.record, body);
  if (position + forged.size() <= file.size()) file.replace(position, forged.size(), forged);
}

}  // namespace

TailDamage::TailDamage(Rng& rng, Trace& trace, const std::vector<disk::RamDisk*>& disks)
    : rng_(rng), trace_(trace) {
  for (disk::RamDisk* disk : disks)
    for (const Copy& copy : nodes_.emplace_back(read(*disk)).intact) ++copies_[copy.identity];
}

TailDamage::Node TailDamage::read(disk::RamDisk& disk) {
  const auto durable = disk.copy();
  durable->crash();
  Node node{&disk, checkpoint_of(disk)};
  for (const auto& [path, bytes] : durable->files()) {
    const auto log = log_of_file(path);
    const bool in_cut = path.starts_with("/data/cut/");
    for (std::size_t at = 0, end = log ? bytes.find_last_not_of('\0') + 1 : 0; at < end;) {
      auto found = qlog::scan_record(BytesView(bytes).substr(at));
      const std::size_t position = std::exchange(at, at + std::max<std::size_t>(found.bytes, 1));
      qlog::Record& record = found.record;
      if (found.outcome != qlog::Scan::record || record.kind == qlog::RecordKind::padding ||
          record.stamp.marker == kForgedMarker)
        continue;
      record.body = {};
      const std::uint64_t term = record.is_part() ? record.term() : record.stamp.previous_term;
      node.entries.emplace(record.seq, term);
      if (!in_cut) node.synced = std::max(node.synced, record.synced_seq());
      node.intact.push_back(
          {{path, position, found.bytes, record},
           {record.seq, term, *log, record.is_part() ? 0 : record.pid + 1, record.base_offset},
           in_cut});
    }
  }
  std::ranges::stable_sort(node.intact, {}, [](const Copy& copy) { return copy.record.seq; });
  return node;
}

bool TailDamage::may_be_committed(const Identity& record) const {
  const std::pair entry(std::get<0>(record), std::get<1>(record));
  const auto holds = [&](const Node& node) {
    return node.checkpoint >= entry.first || node.entries.contains(entry);
  };
  return static_cast<std::size_t>(std::ranges::count_if(nodes_, holds)) > nodes_.size() / 2;
}

bool TailDamage::damage_one(Node& node, const std::vector<Copy>& targets, Harm harm, bool unspared) {
  using enum DamagePlan::Kind;
  if (targets.empty()) return false;
  const Copy& target = targets[rng_.below(targets.size())];
  Injury injury{target.path, flip, target.position, 1, rng_.below(8)};
  if (harm == Harm::flip) {
    injury.position += rng_.below(rng_.pick<std::size_t>({4, qlog::kRecordFixedBytes, target.bytes}));
  } else if (harm == Harm::forgery) {
    injury.bytes = kForgeryAt + target.bytes;
  } else {
    injury.kind = harm == Harm::zeros ? zeros : truncated;
    injury.bytes = harm == Harm::zeros ? rng_.pick<std::size_t>({8, 64, 512}) : SIZE_MAX / 2;
    // Some trace must remain, or the result could be a valid shorter log.
    const bool record_follows = std::ranges::any_of(node.intact, [&](const Copy& copy) {
      return copy.path == injury.path && copy.position >= injury.position + injury.bytes;
    });
    if (!record_follows || rng_.chance(25)) injury.position += 8 + rng_.below(8);
  }
  const auto is_hit = [&](const Copy& copy) {
    return copy.path == injury.path && copy.position < injury.position + injury.bytes &&
           injury.position < copy.position + copy.bytes;
  };
  const auto is_lost = [&](const Copy& copy) {
    return is_hit(copy) && copies_.at(copy.identity) == 1 && (!unspared || may_be_committed(copy.identity));
  };
  if (std::ranges::any_of(node.intact, is_lost)) return false;
  trace_.note("damage", "node {}: {} at byte {} + {} (seq {}, harm {}, {} bytes)", &node - nodes_.data() + 1,
              target.path, target.position, injury.position - target.position, target.record.seq,
              static_cast<int>(harm), injury.bytes);
  if (harm != Harm::forgery) {
    injury.inflict(*node.disk);
  } else if (node.disk->exists(target.path).value_or(false)) {
    node.disk->damage(target.path, [&](Bytes& file) { forge_record(file, target.position); });
  }
  damaged_.insert(target.identity);
  for (const Copy& copy : node.intact)
    if (is_hit(copy)) --copies_.at(copy.identity);
  std::erase_if(node.intact, is_hit);
  return true;
}

std::size_t TailDamage::spare_one_copy(Again again) {
  // One node may lose the only copy of an uncommitted entry, and one may need a repair before it can start.
  const Node* unspared = again == Again::no ? &nodes_[rng_.below(nodes_.size())] : nullptr;
  const Node* older = again == Again::no && rng_.chance(25) ? &nodes_[rng_.below(nodes_.size())] : nullptr;
  const auto draw_harm = [this] {
    return rng_.chance(55) ? Harm::flip
                           : rng_.pick({Harm::zeros, Harm::zeros, Harm::truncation, Harm::forgery});
  };
  const auto last_of = [](const std::vector<Copy>& all, std::size_t count) {
    return std::vector(all.end() - static_cast<std::ptrdiff_t>(std::min(count, all.size())), all.end());
  };
  std::size_t disks = 0;
  for (Node& node : nodes_) {
    std::vector<Copy> old, tail, cut;
    for (const Copy& copy : node.intact)
      (copy.in_cut ? cut : copy.record.seq > node.checkpoint ? tail : old).push_back(copy);
    for (int left = rng_.pick({0, 1, 3}); left > 0; --left) damage_one(node, cut, draw_harm(), false);
    if (!cut.empty() && rng_.chance(25)) {
      const std::string& path = cut[rng_.below(cut.size())].path;
      Injury{path.substr(0, path.rfind('/')) + "/base.bin"}.inflict(*node.disk);
    }
    bool damaged = &node == older && damage_one(node, last_of(old, 8), Harm::flip, false);
    for (int left = rng_.pick({1, 1, 2, 4, 12}), tries = 0; left > 0 && tries < 30; ++tries) {
      std::vector<Copy> targets = last_of(tail, rng_.pick<std::size_t>({1, 6, tail.size(), tail.size()}));
      // The hardest records to lose are those that another node has lost, and the first entries of terms.
      if (const std::uint64_t choice = rng_.below(100); choice < 40) {
        targets = tail;
        std::erase_if(targets, [&](const Copy& copy) {
          const bool begins_term = std::get<1>(copy.identity) != copy.record.stamp.previous_term;
          return choice < 25 ? !damaged_.contains(copy.identity) : !begins_term;
        });
      }
      if (!damage_one(node, targets, draw_harm(), &node == unspared)) continue;
      damaged = true;
      --left;
      std::erase_if(tail, [&](const Copy& copy) {
        return std::ranges::none_of(node.intact, [&](const Copy& each) {
          return each.position == copy.position && each.path == copy.path;
        });
      });
    }
    disks += damaged ? 1 : 0;
  }
  return disks;
}

bool TailDamage::spare_no_copy() {
  std::vector<Identity> targets;
  for (const Copy& each : nodes_.front().intact) {
    const std::uint64_t seq = each.record.seq;
    const auto proves = [&](const Node& node) {
      return node.checkpoint < seq && seq <= node.synced &&
             std::ranges::any_of(
                 node.intact,
                 [&](const Copy& copy) { return !copy.in_cut && copy.identity == each.identity; });
    };
    // A stub and entry 1 can be restored without any copy.
    if (each.record.kind != qlog::RecordKind::entry_stub && seq > 1 && std::ranges::all_of(nodes_, proves))
      targets.push_back(each.identity);
  }
  if (targets.empty()) return false;
  const Identity target = targets[rng_.below(targets.size())];
  trace_.note("damage", "every copy of a record of entry {}", std::get<0>(target));
  for (const Node& node : nodes_)
    for (const Copy& copy : node.intact)
      if (copy.identity == target)
        Injury{copy.path, DamagePlan::Kind::flip, copy.position + copy.bytes - 1}.inflict(*node.disk);
  return true;
}

}  // namespace queen::sim
