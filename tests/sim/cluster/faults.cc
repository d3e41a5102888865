#include "sim/cluster/faults.h"

#include <fmt/ranges.h>

#include <algorithm>

#include "sim/cluster/tail_damage.h"

namespace queen::sim {
namespace {

// How long a crash waits for its disk changes. An ambush may have to wait for a restart.
constexpr std::int64_t kCrashWithinUs = 100 * kMsUs, kAmbushWithinUs = 1500 * kMsUs;

}  // namespace

FaultInjector::FaultInjector(Machine::World& world, Machines& machines, Operator& the_operator)
    : world_(world),
      machines_(machines),
      operator_(the_operator),
      rng_(world.scheduler.rng().next(), "faults") {
  world.on_log = [this](Machine& machine, std::string_view event) { on_log(machine, event); };
}

std::vector<Machine*> FaultInjector::choose(ClusterFault::Target target) {
  using enum ClusterFault::Target;
  if (target == bad_disk) {
    if (bad_disks_.empty()) bad_disks_ = choose(minority);
    return {bad_disks_[rng_.below(bad_disks_.size())]};
  }
  std::vector<Machine*> chosen;
  for (const auto& machine : machines_) {
    chosen.push_back(machine.get());
    std::swap(chosen.back(), chosen[rng_.below(chosen.size())]);
  }
  if (const auto leads = std::ranges::find(chosen, world_.observer.leader(), &Machine::id);
      leads != chosen.end()) {
    if (target == leader) std::iter_swap(leads, chosen.begin());
    if (target == follower) std::iter_swap(leads, chosen.rbegin());
  }
  const std::size_t half = chosen.size() / 2;
  if (target != all) chosen.resize(target == majority ? half + 1 : target == minority ? half : 1);
  return chosen;
}

void FaultInjector::begin(const ClusterFault& fault) {
  using enum ClusterFault::Kind;
  if (fault.kind == lost_tail) return lose_tail(fault);
  if (fault.kind == damaged_tails) return damage_tails(fault);
  if (fault.kind == lost_record) return lose_record(fault);
  const std::vector<Machine*> targets = choose(fault.target);
  std::vector<std::uint64_t> ids;
  for (const Machine* machine : targets) ids.push_back(machine->id().value);
  if (world_.trace.keeps())
    world_.trace.note("fault", "{}: nodes {}", to_string(fault), fmt::join(ids, ", "));
  if (fault.kind == ambush) return ambushes_.push_back(fault);
  if (fault.kind == small_volume) {
    ambushes_.emplace_back(fault).name = "snapshot_download";
    return;
  }
  if (fault.kind == pause_all) return world_.scheduler.pass(fault.us);
  if (fault.kind >= rolling_restart) return operator_.submit(fault, targets);
  if (fault.kind >= isolate) return partition(fault, targets);
  for (Machine* machine : targets) strike(fault, *machine);
}

void FaultInjector::strike(const ClusterFault& fault, Machine& machine) {
  using Kind = ClusterFault::Kind;
  // Nodes that come back at different times elect a leader among the first ones.
  const std::int64_t down_us =
      fault.target >= ClusterFault::Target::majority ? rng_.between(0, fault.us) : fault.us;
  if (fault.kind == Kind::crash) machine.crash({fault.count, kCrashWithinUs, fault.loss, down_us});
  if (fault.kind == Kind::stop) machine.stop(down_us);
  if (fault.kind == Kind::pause) machine.pause(fault.us);
  if (fault.kind == Kind::stall) machine.stall(fault.name, fault.us);
  if (fault.kind == Kind::clock) machine.clock().jump_wall(fault.us);
  if (fault.kind == Kind::disk_full) machine.fill_disk(fault.count, fault.us);
  if (fault.kind == Kind::disk_error)
    machine.fail_disk(rng_.pick({disk::RamOp::pwrite, disk::RamOp::sync, disk::RamOp::sync_dir}),
                      fault.count);
  if (fault.kind == Kind::disk_hang) machine.hang_disk(fault.us);
  if (fault.kind == Kind::rot) damage(fault, machine);
  if (fault.kind == Kind::damage)
    machine.crash({fault.count, kCrashWithinUs, fault.loss, down_us,
                   [this, fault, &machine] { damage(fault, machine); }});
}

void FaultInjector::damage(const ClusterFault& fault, Machine& machine) {
  const auto done = damage_.damage(machine.disk(), fault.area, fault.damage);
  if (done == DiskDamage::Done::excused) world_.counts.add(ClusterEvent::damage_excused);
  if (done != DiskDamage::Done::damaged) return;
  world_.counts.add(ClusterEvent::damage);
  machine.expect_damage(Machine::Expendable{fault.target == ClusterFault::Target::bad_disk});
}

// The nodes that can reach each other in the end have a majority, but none has the last committed entries.
void FaultInjector::lose_tail(const ClusterFault& fault) {
  using Kind = ClusterFault::Kind;
  Machine* leader = choose(ClusterFault::Target::leader).front();
  std::vector<Machine*> victims, laggards;
  for (Machine* machine : choose(ClusterFault::Target::all)) {
    const bool bad = bad_disks_.empty() ? victims.size() < machines_.size() / 2
                                        : std::ranges::count(bad_disks_, machine) > 0;
    if (machine != leader) (bad ? victims : laggards).push_back(machine);
  }
  if (bad_disks_.empty()) bad_disks_ = victims;
  world_.trace.note("fault", "{}: leader {}", to_string(fault), leader->id().value);
  partition({.kind = Kind::isolate, .us = fault.us}, laggards);
  world_.network_lane.post_after(fault.us, [this, crash = fault, leader, victims]() mutable {
    if (healed_) return;
    partition({.kind = Kind::isolate, .us = 600 * kMsUs}, {leader});
    crash.kind = Kind::damage;
    crash.us = kMsUs;
    for (Machine* victim : victims) strike(crash, *victim);
  });
}

void FaultInjector::when(std::function<bool()> ready, std::function<void()> then) {
  if (ready()) return then();
  world_.network_lane.post_after(kMsUs, [this, ready, then] { when(ready, then); });
}

void FaultInjector::while_all_are_down(const ClusterFault& fault,
                                       std::function<void(std::vector<disk::RamDisk*>)> then) {
  if (std::exchange(all_held_, true)) return;
  world_.trace.note("fault", "{}", to_string(fault));
  for (const auto& machine : machines_) {
    machine->set_unplugged(true);
    machine->crash({fault.count, 5 * kMsUs, fault.loss});
  }
  when([this] { return std::ranges::all_of(machines_, [](const auto& machine) { return machine->down(); }); },
       [this, then, us = fault.us] {
         std::vector<disk::RamDisk*> disks;
         for (const auto& machine : machines_) {
           disks.push_back(&machine->disk());
           machine->expect_damage(Machine::Expendable::no);
           world_.network_lane.post_after(rng_.between(0, us),
                                          [&held = *machine] { held.set_unplugged(false); });
         }
         world_.network_lane.post_after(us + 1, [this] { all_held_ = false; });
         then(std::move(disks));
       });
}

void FaultInjector::damage_tails(const ClusterFault& fault) {
  while_all_are_down(fault, [this](const std::vector<disk::RamDisk*>& disks) {
    const TailDamage::Again again{std::exchange(tails_damaged_, true)};
    if (TailDamage(rng_, world_.trace, disks).spare_one_copy(again) == disks.size())
      world_.counts.add(ClusterEvent::all_tails_damaged);
  });
}

// The history does not converge unless every node reports the loss. The disks are put back only after the
// time for several elections, and the other checks notice a leader that lacks an acknowledged entry.
void FaultInjector::lose_record(const ClusterFault& fault) {
  while_all_are_down(fault, [this, fault](const std::vector<disk::RamDisk*>& disks) {
    std::vector<std::shared_ptr<disk::RamDisk>> copies;  // shared, because std::function copies
    for (const disk::RamDisk* each : disks) copies.push_back(each->copy());
    if (!TailDamage(rng_, world_.trace, disks).spare_no_copy()) return;
    world_.counts.add(ClusterEvent::tail_without_copy);
    reported_loss_.clear();
    const auto put_back = [this, fault, copies] {
      while_all_are_down(fault, [this, copies](const std::vector<disk::RamDisk*>&) {
        for (std::size_t i = 0; i < copies.size(); ++i) machines_[i]->replace_disk(*copies[i]);
      });
    };
    when([this] { return !all_held_ && reported_loss_.size() == machines_.size(); },
         [this, put_back] { world_.network_lane.post_after(600 * kMsUs, put_back); });
  });
}

bool FaultInjector::separates(const ClusterFault& fault, const std::vector<Machine*>& targets, Machine& from,
                              Machine& to) {
  using enum ClusterFault::Kind;
  const bool from_target = std::ranges::count(targets, &from) > 0,
             to_target = std::ranges::count(targets, &to) > 0;
  const std::size_t nodes = machines_.size();
  const auto half_of = [&](const Machine& machine) {
    return (machine.id().value + nodes - targets.front()->id().value) % nodes <= nodes / 2;
  };
  switch (fault.kind) {
    case isolate:
      return from_target != to_target;
    case deaf:
      return to_target;
    case mute:
      return from_target;
    case bridge:
      return &from != targets.front() && &to != targets.front() && half_of(from) != half_of(to);
    case random_links:
      return rng_.chance(40);
    default:
      return true;
  }
}

void FaultInjector::partition(const ClusterFault& fault, const std::vector<Machine*>& targets) {
  const bool one_channel = fault.kind == ClusterFault::Kind::slow_channel;
  for (const auto& from : machines_) {
    for (const auto& to : machines_) {
      if (from == to || !separates(fault, targets, *from, *to)) continue;
      if (!fault.delays && !one_channel) world_.peers.cut(from->id(), to->id(), fault.us);
      for (std::size_t channel = 0; channel < peer::kChannels; ++channel)
        if (one_channel ? channel == fault.count : fault.delays)
          world_.peers.hold(from->id(), to->id(), static_cast<peer::Channel>(channel), fault.us);
    }
  }
}

void FaultInjector::on_log(Machine& machine, std::string_view event) {
  if (event == "log_tail_not_repaired") reported_loss_.insert(machine.id());
  const auto ambush = std::ranges::find(ambushes_, event, &ClusterFault::name);
  if (ambush == ambushes_.end()) return;
  if (event == "log_tail_repaired") world_.counts.add(ClusterEvent::tail_repair_crash);
  if (ambush->kind == ClusterFault::Kind::small_volume) {
    std::uint64_t bytes = 0;
    for (const auto& [path, contents] : machine.disk().files()) bytes += contents.size();
    machine.fill_disk(bytes / 2, ambush->us);
  } else {
    machine.crash({ambush->count, kAmbushWithinUs, ambush->loss, ambush->us});
  }
  ambushes_.erase(ambush);
}

// A snapshot is often sent only after the other faults have ended, so its ambush stays.
void FaultInjector::heal() {
  std::erase_if(ambushes_, [](const ClusterFault& ambush) { return !ambush.name.starts_with("snapshot"); });
  world_.peers.heal();
  healed_ = true;
  for (const auto& machine : machines_) {
    if (machine->damaged()) machine->crash({.loss = PowerLoss::none});
    machine->heal();
  }
}

}  // namespace queen::sim
