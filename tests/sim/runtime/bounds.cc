#include "sim/runtime/bounds.h"

#include <fmt/ranges.h>

#include <bit>
#include <boost/describe/members.hpp>
#include <boost/mp11/algorithm.hpp>

namespace queen::sim {
namespace {

template <class Bounds, template <class...> class List, class... Members>
constexpr std::size_t described_bytes(List<Members...>) {
  return (sizeof(std::declval<Bounds&>().*Members::pointer) + ...);
}

// Calls `visit(module, name, bound)` for each member, and for those of a nested Bounds of a lower module.
template <class Bounds>
void each_bound_of(std::string_view module, Bounds& bounds, const auto& visit) {
  using Members = boost::describe::describe_members<std::remove_const_t<Bounds>, boost::describe::mod_public>;
  static_assert(sizeof(Bounds) == described_bytes<Bounds>(Members{}),
                "every member of Bounds must be listed in its BOOST_DESCRIBE_STRUCT");

  boost::mp11::mp_for_each<Members>([&](auto member) {
    auto& value = bounds.*member.pointer;
    if constexpr (boost::describe::has_describe_members<std::remove_cvref_t<decltype(value)>>::value)
      each_bound_of(module, value, visit);
    else
      visit(module, member.name, value);
  });
}

void each_bound(auto& node, const auto& visit) {
  each_bound_of("store", node.broker.store_bounds, visit);
  each_bound_of("qlog", node.broker.logs.bounds, visit);
  each_bound_of("machine", node.broker.planner_bounds, visit);
  each_bound_of("broker", node.broker.bounds, visit);
  each_bound_of("sink", node.sink_bounds, visit);
  each_bound_of("kafka", node.kafka_bounds, visit);
  if (!node.broker.raft) return;
  each_bound_of("replica", node.broker.raft->bounds, visit);
  each_bound_of("placement", node.placement_bounds, visit);
}

// A history has few of anything, so counts must be close to the minimum to matter. Sizes in bytes matter at
// any order of magnitude.
std::int64_t draw_small(Rng& rng, std::int64_t minimum, std::int64_t declared) {
  if (rng.chance(40)) return minimum;
  if (rng.chance(60)) return minimum + rng.between(1, 8);

  const std::int64_t bits = rng.between(1, std::bit_width(static_cast<std::uint64_t>(declared)));
  return minimum + rng.between(1, std::int64_t{1} << bits);
}

}  // namespace

void draw_bounds(Rng& rng, NodePlan& node) {
  // One small bound can keep a history from reaching another, so seeds differ in how many they shrink.
  const auto percent = rng.pick<std::uint64_t>({0, 10, 30, 70});

  each_bound(node, [&](std::string_view, std::string_view, auto& bound) {
    if (!rng.chance(percent)) return;
    const std::int64_t small = draw_small(rng, bound.minimum(), bound.declared());
    bound.shrink_to(std::min(small, static_cast<std::int64_t>(bound.get())));
  });
}

bool restore_bounds(NodePlan& node, std::string_view name) {
  bool changed = false;
  each_bound(node, [&](std::string_view module, std::string_view member, auto& bound) {
    if (name != module && name != fmt::format("{}.{}", module, member)) return;
    changed = changed || std::cmp_not_equal(bound.get(), bound.declared());
    bound.shrink_to(bound.declared());
  });
  return changed;
}

std::string describe_bounds(const NodePlan& node) {
  std::vector<std::string> shrunk;
  each_bound(node, [&](std::string_view module, std::string_view name, const auto& bound) {
    if (std::cmp_not_equal(bound.get(), bound.declared()))
      shrunk.push_back(fmt::format("{}.{}={}", module, name, bound.get()));
  });
  return fmt::format("{}", fmt::join(shrunk, " "));
}

}  // namespace queen::sim
