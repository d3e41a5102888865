#include "sim/checkers/linearizable.h"

#include <fmt/format.h>

#include <algorithm>
#include <charconv>
#include <limits>
#include <unordered_set>
#include <utility>
#include <vector>

#include "base/bytes.h"

namespace queen::sim {
namespace {

constexpr std::int64_t kNever = std::numeric_limits<std::int64_t>::max();
constexpr std::size_t kNoStep = std::numeric_limits<std::size_t>::max();

// A call, or the expiry of a row that a call wrote.
struct Step {
  const KvCall* call = nullptr;
  std::size_t ends = kNoStep;  // the step whose row expires; kNoStep for a call
  std::int64_t from = 0;
  std::int64_t to = kNever;  // must precede every step that starts after this time
  bool completed = false;
};

// The state of the key after a sequence of steps.
struct KeyState {
  bool exists = false;
  std::string value;
  std::uint64_t version = 0;  // 0: written by a pending call and not yet observed
  std::size_t lifetime_of = kNoStep;
  std::vector<std::uint64_t> seen;  // versions assigned to pending writes
};

std::optional<std::int64_t> number(const KeyState& state) {
  std::int64_t out = 0;
  if (!state.exists) return 0;
  const char* const end = state.value.data() + state.value.size();
  const auto [at, error] = std::from_chars(state.value.data(), end, out);
  if (error != std::errc() || at != end) return std::nullopt;
  return out;
}

bool changes(const KvCall& call) {
  return call.kind != KvKind::get;
}

// Returns true for operations that create a new version.
bool writes(const KvCall& call) {
  return changes(call) && call.kind != KvKind::del;
}

std::optional<std::uint64_t> expected(const KvCall& call) {
  if (call.kind == KvKind::put_if_absent) return 0;
  return call.kind == KvKind::incr || call.kind == KvKind::get ? std::nullopt : call.expect;
}

class Search {
 public:
  Search(std::vector<Step> steps, std::size_t steps_max) : steps_(std::move(steps)), left_(steps_max) {
    done_.resize(steps_.size());
    for (const Step& step : steps_)
      if (step.completed && writes(*step.call) && step.call->response.applied && step.call->response.row)
        acknowledged_versions_.push_back(step.call->response.row->version);
    std::ranges::sort(acknowledged_versions_);
  }

  Linearizability run() {
    const auto twice = std::ranges::adjacent_find(
        acknowledged_versions_, [](std::uint64_t a, std::uint64_t b) { return a == b && a != 0; });
    if (twice != acknowledged_versions_.end()) return Linearizability::no;
    if (search(KeyState{})) return Linearizability::yes;
    return left_ == 0 ? Linearizability::undecided : Linearizability::no;
  }

 private:
  bool search(const KeyState& state) {
    std::int64_t latest = kNever;
    bool open = false;
    for (std::size_t i = 0; i < steps_.size(); ++i) {
      if (done_[i] || !due(i)) continue;
      open = open || steps_[i].completed;
      latest = std::min(latest, steps_[i].to);
    }
    if (!open) return true;
    if (left_ == 0 || !visited_.insert(key_of(state)).second) return false;
    --left_;
    for (std::size_t i = 0; i < steps_.size(); ++i) {
      if (done_[i] || !due(i) || steps_[i].from > latest) continue;
      KeyState next = state;
      if (!apply(i, next)) continue;
      done_[i] = 1;
      if (search(next)) return true;
      done_[i] = 0;
    }
    return false;
  }

  // An expiry is enabled only after the write of its row.
  bool due(std::size_t i) const { return steps_[i].ends == kNoStep || done_[steps_[i].ends] != 0; }

  std::string key_of(const KeyState& state) const {
    std::string key(done_.begin(), done_.end());
    key += state.exists ? '+' : '-';
    for (const std::uint64_t number : {state.version, std::uint64_t{state.lifetime_of}})
      append_le(key, number);
    for (const std::uint64_t version : state.seen) append_le(key, version);
    return key + state.value;
  }

  // Returns false if step `i` is impossible in this state, or is optional and has no effect.
  bool apply(std::size_t i, KeyState& state) const {
    const Step& step = steps_[i];
    if (step.ends != kNoStep) {
      if (state.exists && state.lifetime_of == step.ends) remove(state);
      return true;
    }
    if (step.completed && may_see_temporary_expiry(*step.call, state)) {
      KeyState none;
      if (apply_completed(i, none)) return true;
    }
    return step.completed ? apply_completed(i, state) : apply_pending(i, state);
  }

  bool may_see_temporary_expiry(const KvCall& call, const KeyState& state) const {
    if (!state.exists || state.lifetime_of == kNoStep || (changes(call) && call.response.applied))
      return false;
    const auto& lifetime = steps_[state.lifetime_of].call->lifetime;
    return lifetime && call.returned >= lifetime->earliest && call.called < lifetime->set_back_by;
  }

  bool apply_completed(std::size_t i, KeyState& state) const {
    const KvCall& call = *steps_[i].call;
    const auto& row = call.response.row;
    if (call.kind == KvKind::get) return row && matches(state, *row);
    if (!call.response.applied) return (!row || matches(state, *row)) && rejects(state, call);
    if (call.kind == KvKind::del) {
      if (row && !matches(state, *row)) return false;
      if (!accepts(state, call)) return false;
      remove(state);
      return true;
    }
    if (!row || row->version == 0 || std::ranges::count(state.seen, row->version) > 0) return false;
    if (!accepts(state, call)) return false;
    write(i, state, row->version);
    return state.value == row->value;
  }

  bool apply_pending(std::size_t i, KeyState& state) const {
    const KvCall& call = *steps_[i].call;
    if (!changes(call) || !accepts(state, call)) return false;
    if (call.kind == KvKind::del && !state.exists) return false;
    if (call.kind == KvKind::del)
      remove(state);
    else
      write(i, state, 0);
    return true;
  }

  // Returns true if the state matches `row`. Binds an unobserved version to that of `row`.
  bool matches(KeyState& state, const KvRow& row) const {
    if (row.version == 0) return !state.exists;
    return state.exists && state.value == row.value && has_version(state, row.version);
  }

  bool has_version(KeyState& state, std::uint64_t version) const {
    if (state.version != 0) return state.version == version;
    if (std::ranges::binary_search(acknowledged_versions_, version)) return false;
    if (std::ranges::count(state.seen, version) > 0) return false;
    state.version = version;
    state.seen.insert(std::ranges::upper_bound(state.seen, version), version);
    return true;
  }

  bool accepts(KeyState& state, const KvCall& call) const {
    if (call.kind == KvKind::incr) return number(state).has_value();
    const auto expect = expected(call);
    if (!expect) return call.kind != KvKind::del || state.exists;
    if (*expect == 0) return !state.exists;
    return state.exists && has_version(state, *expect);
  }

  static bool rejects(const KeyState& state, const KvCall& call) {
    if (call.kind == KvKind::incr) return !number(state).has_value();
    const auto expect = expected(call);
    if (!expect) return call.kind == KvKind::del && !state.exists;
    if (*expect == 0) return state.exists;
    return !state.exists || state.version != *expect;
  }

  void write(std::size_t i, KeyState& state, std::uint64_t version) const {
    const KvCall& call = *steps_[i].call;
    const bool keeps = call.kind == KvKind::incr && state.exists;
    if (call.kind == KvKind::incr)
      state.value = fmt::format("{}", *number(state) + call.delta);
    else
      state.value = call.value;
    state.exists = true;
    state.version = version;
    if (!keeps) state.lifetime_of = call.lifetime ? i : kNoStep;
  }

  static void remove(KeyState& state) {
    state.exists = false;
    state.value.clear();
    state.version = 0;
    state.lifetime_of = kNoStep;
  }

  const std::vector<Step> steps_;
  std::size_t left_;
  std::vector<char> done_;
  std::vector<std::uint64_t> acknowledged_versions_;  // versions of acknowledged writes
  std::unordered_set<std::string> visited_;
};

// Returns the history as of time `end`.
std::vector<Step> steps_until(std::span<const KvCall> history, std::int64_t end) {
  std::vector<Step> steps;
  for (const KvCall& call : history) {
    if (call.called > end) continue;
    const bool completed = call.returned && *call.returned <= end;
    if (!completed && !changes(call)) continue;
    steps.push_back({&call, kNoStep, call.called, completed ? *call.returned : kNever, completed});
  }
  const std::size_t calls = steps.size();
  for (std::size_t i = 0; i < calls; ++i) {
    if (!steps[i].call->lifetime) continue;
    const KvLifetime& lifetime = *steps[i].call->lifetime;
    steps.push_back({steps[i].call, i, lifetime.earliest, lifetime.latest, false});
  }
  return steps;
}

std::string describe(const KvRow& row) {
  return row.version == 0 ? "no row" : fmt::format("{} (version {})", row.value, row.version);
}

std::string describe(const KvCall& call) {
  static constexpr std::string_view kNames[] = {"put", "put_if_absent", "delete", "incr", "get"};
  std::string text(kNames[static_cast<std::size_t>(call.kind)]);
  if (call.kind == KvKind::put || call.kind == KvKind::put_if_absent) text += " " + call.value;
  if (call.kind == KvKind::incr) text += fmt::format(" by {}", call.delta);
  if (call.expect) text += fmt::format(" expecting version {}", *call.expect);
  if (call.lifetime) text += fmt::format(", gone in {}..{}", call.lifetime->earliest, call.lifetime->latest);
  return text;
}

std::string describe(const KvCall& call, std::int64_t end) {
  if (!call.returned || *call.returned > end)
    return fmt::format("[{}, …] {}: no response yet", call.called, describe(call));
  std::string result = call.kind == KvKind::get ? "" : call.response.applied ? "done" : "not done";
  if (call.response.row) result += (result.empty() ? "" : ", ") + describe(*call.response.row);
  const char* const mark = *call.returned == end ? " <- not linearizable" : "";
  return fmt::format("[{}, {}] {}: {}{}", call.called, *call.returned, describe(call), result, mark);
}

std::string describe(std::span<const KvCall> history, std::int64_t end) {
  std::vector<const KvCall*> calls;
  for (const KvCall& call : history)
    if (call.called <= end) calls.push_back(&call);
  std::ranges::stable_sort(calls, {}, [](const KvCall* call) { return call->called; });
  std::string text;
  for (const KvCall* call : calls) text += describe(*call, end) + "\n";
  return text;
}

}  // namespace

LinearizabilityResult check_linearizable(std::span<const KvCall> history, std::size_t steps_max) {
  std::vector<std::int64_t> returns;
  for (const KvCall& call : history)
    if (call.returned) returns.push_back(*call.returned);
  std::ranges::sort(returns);
  if (returns.empty()) return {};
  const auto linearizable = [&](std::int64_t end) {
    return Search(steps_until(history, end), steps_max).run();
  };
  const Linearizability whole = linearizable(returns.back());
  if (whole != Linearizability::no) return {.linearizable = whole, .responses = 0, .text = {}};
  // Linearizability is prefix-closed, so binary search finds the shortest failing prefix.
  std::size_t from = 0, to = returns.size() - 1;
  while (from < to) {
    const std::size_t middle = from + (to - from) / 2;
    if (linearizable(returns[middle]) == Linearizability::no)
      to = middle;
    else
      from = middle + 1;
  }
  const std::int64_t end = returns[to];
  const auto responses = static_cast<std::size_t>(std::ranges::upper_bound(returns, end) - returns.begin());
  return {.linearizable = Linearizability::no, .responses = responses, .text = describe(history, end)};
}

}  // namespace queen::sim
