#include "sim/models/position_model.h"

#include <algorithm>

#include "query/groups.h"

namespace queen::sim {
namespace {

std::string text_of(const GroupPosition& position) {
  if (const auto* at = std::get_if<AtOffset>(&position)) return fmt::format("offset {}", at->offset);
  if (const auto* since = std::get_if<SinceTimestamp>(&position))
    return fmt::format("timestamp {}", since->us);
  const auto& moment = std::get<AtEnd>(position);
  return fmt::format("the end between {} and {}", moment.before_us, moment.after_us);
}

}  // namespace

void PositionModel::registered(const std::string& group, GroupPosition start) {
  auto& known = groups_[group];
  if (!known.start) known.start = start;
}

void PositionModel::popped(const std::string& group, const std::optional<std::string>& partition,
                           GroupPosition start, bool delivered) {
  if (!partition) return registered(group, start);
  const bool noted = delivered || std::holds_alternative<AtEnd>(start);
  auto& known = groups_[group];
  if (noted && !known.start) known.positions.try_emplace(*partition, start);
}

void PositionModel::subscribed(const std::string& group, std::int64_t from_us) {
  if (is_registered(group)) groups_[group].start = SinceTimestamp{from_us};
}

void PositionModel::set_position(const std::string& group, const std::string& partition,
                                 GroupPosition position) {
  groups_[group].positions[partition] = position;
}

void PositionModel::clear_position(const std::string& group, const std::string& partition) {
  groups_[group].positions.erase(partition);
}

void PositionModel::deleted(const std::string& group, bool registration_too) {
  groups_[group].positions.clear();
  if (registration_too) groups_[group].start.reset();
}

void PositionModel::delivered(const std::string& group, const std::string& partition, std::int64_t first) {
  const auto& known = groups_[group];
  const auto position = known.positions.find(partition);
  deliveries_.push_back(
      {group, partition, position == known.positions.end() ? *known.start : position->second, first});
  set_position(group, partition, AtOffset{first});
}

bool PositionModel::fits(const GroupPosition& position, std::int64_t first,
                         const std::vector<LogRecord>& records) const {
  if (const auto* at = std::get_if<AtOffset>(&position)) return first == at->offset;
  const auto end = static_cast<std::int64_t>(records.size());
  if (first > end) return false;
  if (const auto* since = std::get_if<SinceTimestamp>(&position)) {
    const auto found = std::partition_point(records.begin(), records.end(),
                                            [&](const LogRecord& one) { return one.ts_us < since->us; });
    return first == found - records.begin();
  }
  const auto& moment = std::get<AtEnd>(position);
  const auto timestamp = [&](std::int64_t offset) { return records[static_cast<std::size_t>(offset)].ts_us; };
  return (first == 0 || timestamp(first - 1) <= moment.after_us) &&
         (first == end || timestamp(first) > moment.before_us);
}

void PositionModel::check(const std::map<PartitionName, PartitionRead>& logs, SimNode& node) {
  for (const auto& one : deliveries_)
    if (!fits(one.position, one.first, logs.at({queue_, one.partition}).records))
      return trace_.violate("a group resumes at its position", "{} in {}: delivered from {}, expected {}",
                            one.group, one.partition, one.first, text_of(one.position));
  for (const auto& [group, known] : groups_) {
    std::vector<query::PositionRequest> requests;
    for (const auto& [partition, position] : known.positions) requests.push_back({queue_, partition});
    for (const auto& response :
         node.broker().admin().groups().positions(std::string(kDefaultTenant), group, std::move(requests))) {
      const GroupPosition& position = known.positions.at(response.partition);
      const auto& records = logs.at({queue_, response.partition}).records;
      if (response.offset && !fits(position, static_cast<std::int64_t>(*response.offset), records))
        return trace_.violate("a group resumes at its position", "{} in {}: reported {}, expected {}", group,
                              response.partition, *response.offset, text_of(position));
    }
  }
}

}  // namespace queen::sim
