#include "sim/cluster/disk_damage.h"

#include <algorithm>
#include <array>

#include "store/schema/keys.h"
#include "store/schema/rows.h"

namespace queen::sim {
namespace {

constexpr std::string_view kLogFiles = "/data/qlog/", kManifest = "/data/qlog/manifest/";

// The records that can be read from the start of each file.
struct ReadableLogs {
  std::vector<PlacedRecord> records;
  std::string unreadable;  // a file with a damaged header, or in which more than zeros follows them

  explicit ReadableLogs(const disk::RamDisk& disk) {
    for (const auto& [path, bytes] : disk.files()) {
      if (!path.starts_with(kLogFiles) || !path.ends_with(".qlog")) continue;
      std::size_t at = qlog::decode_file_header(bytes) ? qlog::kFileHeaderBytes : 0;
      while (at > 0) {
        auto found = qlog::scan_record(BytesView(bytes).substr(at));
        if (found.outcome != qlog::Scan::record) break;
        found.record.body = {};
        records.push_back({path, std::exchange(at, at + found.bytes), found.bytes, found.record});
      }
      if (at == 0 ? !bytes.empty() : bytes.find_first_not_of('\0', at) != Bytes::npos) unreadable = path;
    }
  }
};

// Returns whether `after` is what `before` was at an earlier entry, without a trace of the later ones.
bool is_valid_shorter_log(const disk::RamDisk& before, const disk::RamDisk& after) {
  const ReadableLogs all(before), left(after);
  if (!left.unreadable.empty() || left.records.size() == all.records.size()) return false;
  std::uint64_t last = checkpoint_of(before);
  for (const PlacedRecord& each : left.records) last = std::max(last, each.record.seq);
  const auto kept =
      std::ranges::count_if(all.records, [&](const auto& each) { return each.record.seq <= last; });
  return static_cast<std::size_t>(kept) == left.records.size();
}

// What is not synced may still be lost, so both outcomes count.
bool leaves_valid_shorter_log(const Injury& injury, const disk::RamDisk& disk) {
  if (injury.kind == DamagePlan::Kind::removed ||
      (injury.kind == DamagePlan::Kind::truncated && injury.position == 0))
    return false;  // the manifest shows that the file is missing
  for (const bool power_loss : {false, true}) {
    const auto before = disk.copy();
    power_loss ? before->crash() : before->end_process();
    const auto after = before->copy();
    injury.inflict(*after);
    if (is_valid_shorter_log(*before, *after)) return true;
  }
  return false;
}

}  // namespace

std::uint64_t checkpoint_of(const disk::RamDisk& disk) {
  const auto copy = disk.copy();
  copy->crash();
  std::uint64_t index = 0;
  const auto file = crash::DiskCheckpoints(*copy).open("/data/store");
  if (!file) return 0;
  ignore((*file)->scan([&](store::Keyspace keyspace, BytesView key, BytesView value, std::uint64_t) {
    if (keyspace == store::Keyspace::meta && key == store::kMetaDurableIndex)
      index = *store::decode_meta_u64(value);
    return Status();
  }),
         "the visitor does not fail");
  return index;
}

void Injury::inflict(disk::RamDisk& disk) const {
  if (!disk.exists(path).value_or(false)) return;
  if (kind == DamagePlan::Kind::removed) return disk.lose_file(path);
  disk.damage(path, [this](Bytes& file) {
    if (position >= file.size()) return;
    const std::size_t count = std::min(bytes, file.size() - position);
    if (kind == DamagePlan::Kind::flip) file[position] = static_cast<char>(file[position] ^ (1 << bit));
    if (kind == DamagePlan::Kind::zeros) file.replace(position, count, count, '\0');
    if (kind == DamagePlan::Kind::truncated) file.resize(position);
  });
}

DiskDamage::Done DiskDamage::lose_newest_file(disk::RamDisk& disk) {
  const std::vector<PlacedRecord> records = ReadableLogs(disk).records;
  std::uint64_t first = 0;
  for (const PlacedRecord& each : records)
    if (each.position == qlog::kFileHeaderBytes) first = std::max(first, each.record.seq);
  if (first <= checkpoint_of(disk)) return Done::nothing_to_damage;
  trace_.note("damage", "lost the newest file, and the entries from {} on", first);
  for (const PlacedRecord& each : records) {
    if (each.record.seq < first) continue;
    Injury injury{each.path, DamagePlan::Kind::truncated, each.position};
    if (each.position == qlog::kFileHeaderBytes) injury.kind = DamagePlan::Kind::removed;
    injury.inflict(disk);
  }
  return Done::damaged;
}

DiskDamage::Done DiskDamage::damage(disk::RamDisk& disk, Area area, DamagePlan::Kind kind) {
  if (disk.power_is_off()) return Done::nothing_to_damage;
  if (area == Area::newest_file) return lose_newest_file(disk);
  std::vector<PlacedRecord> targets;
  const auto identity = [](const PlacedRecord& each) {
    return std::tuple(each.path.substr(0, each.path.rfind('/')), each.record.seq,
                      each.record.is_part() ? 0 : each.record.pid, each.record.base_offset);
  };
  if (area == Area::any_file || area == Area::log_file) {
    for (const auto& [path, bytes] : disk.files())
      if ((area == Area::any_file || path.starts_with(kLogFiles)) && !path.starts_with(kManifest))
        targets.push_back({path, 0, bytes.find_last_not_of('\0') + 1, {}});
  } else if (area == Area::new_record) {
    targets = ReadableLogs(disk).records;
    std::ranges::stable_sort(targets, std::greater<>(), [](const auto& each) { return each.record.seq; });
    targets.resize(std::min<std::size_t>(targets.size(), 8));
  } else {
    kind = DamagePlan::Kind::flip;
    targets = ReadableLogs(disk).records;
    std::erase_if(targets, [&, checkpoint = checkpoint_of(disk)](const PlacedRecord& each) {
      return each.record.seq > checkpoint || old_records_.contains(identity(each));
    });
  }
  if (targets.empty()) return Done::nothing_to_damage;
  const PlacedRecord& target = targets[rng_.below(targets.size())];
  if (area == Area::old_record) old_records_.insert(identity(target));
  // The start of a record is the hardest place for a truncation.
  const std::size_t offset = rng_.chance(15) ? 0 : rng_.below(target.bytes);
  Injury injury{target.path, kind, target.position + offset, rng_.pick<std::size_t>({8, 512, 4096}),
                rng_.below(8)};
  if (kind == DamagePlan::Kind::removed && injury.path.ends_with(".qlog") && rng_.chance(30))
    injury.path.resize(injury.path.rfind('/'));  // the whole log
  if (leaves_valid_shorter_log(injury, disk)) return Done::excused;
  constexpr std::array kNames = {"flipped", "zeroed", "truncated", "removed"};
  trace_.note("damage", "{} {} at byte {} (seq {})", injury.path, kNames.at(static_cast<std::size_t>(kind)),
              injury.position, target.record.seq);
  injury.inflict(disk);
  return Done::damaged;
}

std::string unreadable_log_file(const disk::RamDisk& disk) {
  return ReadableLogs(disk).unreadable;
}

}  // namespace queen::sim
