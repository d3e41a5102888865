#include "sim/checkers/control_history.h"

#include <fmt/format.h>

#include <algorithm>
#include <boost/describe/enum_to_string.hpp>

namespace queen::sim {
namespace {

bool precedes(const QueueCall& earlier, const QueueCall& later) {
  return earlier.effect == QueueCall::Effect::applied && earlier.returned < later.called;
}

bool share_cursor(const QueueCall& one, const QueueCall& other) {
  const auto meet = [](const auto& a, const auto& b) { return !a || !b || a == b; };
  return (one.pid == 0 || other.pid == 0 || one.pid == other.pid) && meet(one.group, other.group) &&
         meet(one.partition, other.partition);
}

// For a seek, this means that the group will read the message.
auto covering(std::int64_t offset) {
  return [offset](const QueueCall& call) { return call.first <= offset && offset <= call.last; };
}

class ControlCheck {
  using enum QueueAction;
  using Actions = std::initializer_list<QueueAction>;

 public:
  ControlCheck(std::span<const QueueCall> history, const QueueContract& contract)
      : history_(history), contract_(contract) {}

  ControlVerdict run() {
    for (const QueueCall& call : history_) {
      if (call.effect == QueueCall::Effect::unknown) ++out_.counts.unknown;
      if (call.effect != QueueCall::Effect::applied) continue;
      ++out_.counts.applied[static_cast<std::size_t>(call.action)];
      if (call.action == deliver) check_delivery(call);
    }
    for (const QueueCall& call : history_)
      if (call.effect == QueueCall::Effect::applied) check_nothing_lost(call);
    return out_;
  }

 private:
  // Returns whether such a call may have changed the cursor of `to`, after `from` and before `to`.
  bool between(const QueueCall& from, const QueueCall& to, Actions actions, const auto& matches) const {
    return std::ranges::any_of(history_, [&](const QueueCall& call) {
      return call.effect != QueueCall::Effect::none && &call != &from && call.returned > from.called &&
             call.called < to.returned && std::ranges::count(actions, call.action) > 0 &&
             share_cursor(call, to) && matches(call);
    });
  }
  bool between(const QueueCall& from, const QueueCall& to, Actions actions) const {
    return between(from, to, actions, [](const QueueCall&) { return true; });
  }
  bool ever_before(const QueueCall& to, QueueAction action, std::int64_t offset) const {
    return between(beginning_, to, {action}, covering(offset));
  }
  bool settled(const QueueCall& from, const QueueCall& to, std::int64_t offset) const {
    return between(from, to, {complete, skip, dead_letter, purge, delete_partition}, covering(offset));
  }
  bool passed(const QueueCall& from, const QueueCall& to, std::int64_t offset) const {
    return settled(from, to, offset) ||
           between(from, to, {seek}, [&](const QueueCall& call) { return call.first > offset; });
  }
  void expect(bool holds, std::string_view rule, const QueueCall& earlier, const QueueCall& later) {
    if (holds || !out_.rule.empty()) return;
    out_.rule = rule;
    out_.what = fmt::format("{}; then {}", to_string(earlier), to_string(later));
  }

  void check_delivery(const QueueCall& delivery) {
    bool redriven = false;
    for (const QueueCall& call : history_) {
      if (!share_cursor(call, delivery)) continue;
      if (call.id == delivery.id && call.action != deliver) check_fence(delivery, call);
      if (!precedes(call, delivery)) continue;
      const std::int64_t common = std::max(call.first, delivery.first);
      const bool overlaps = common <= std::min(call.last, delivery.last);
      if (call.action == push) after_push(call, delivery);
      if (call.action == deliver) after_delivery(call, delivery);
      if (call.action == fail) after_failure(call, delivery);
      if (call.action == pause) after_pause(call, delivery);
      if (call.action == seek && !covering(delivery.first)(call)) after_seek_past(call, delivery);
      if ((call.action == complete || call.action == skip) && overlaps)
        after_settling(call, delivery, common);
      if (call.action != dead_letter || !overlaps || ever_before(delivery, seek, common)) continue;
      after_dead_letter(call, delivery);
      redriven = true;
    }
    if (redriven) ++out_.counts.redriven_deliveries;
  }

  void check_fence(const QueueCall& delivery, const QueueCall& ack) {
    for (const QueueCall& control : history_) {
      if (std::ranges::count(Actions{release, skip, dead_letter, seek, purge, delete_partition},
                             control.action) == 0)
        continue;
      if (!precedes(delivery, control) || !precedes(control, ack) || !share_cursor(control, ack)) continue;
      ++out_.counts.fenced_acks;
      return expect(ack.effect != QueueCall::Effect::applied, "a control ends the lease", control, ack);
    }
  }

  void after_push(const QueueCall& pushed, const QueueCall& delivery) {
    for (std::int64_t offset = pushed.first; offset <= pushed.last && offset < delivery.first; ++offset)
      expect(passed(pushed, delivery, offset), "delivered in order", pushed, delivery);
    const auto found = std::ranges::find_first_of(delivery.messages, pushed.messages);
    if (found == delivery.messages.end()) return;
    const std::int64_t offset = delivery.first + (found - delivery.messages.begin());
    expect(covering(offset)(pushed) &&
               pushed.messages[static_cast<std::size_t>(offset - pushed.first)] == *found,
           "stored once", pushed, delivery);
    for (const QueueCall& call : history_) {
      if (call.action != purge && call.action != delete_partition) continue;
      if (precedes(pushed, call) && precedes(call, delivery) && share_cursor(call, delivery))
        expect(call.action == purge && ever_before(delivery, dead_letter, offset),
               "deleted data stays deleted", call, delivery);
    }
  }

  void after_delivery(const QueueCall& earlier, const QueueCall& delivery) {
    expect(delivery.after_us >= earlier.before_us + contract_.lease_us ||
               between(earlier, delivery, {complete, fail, release, skip, dead_letter, seek, purge}),
           "leases are exclusive", earlier, delivery);
  }

  // An earlier failure counts only if nothing can have restarted the count. A redrive can do so at any time.
  void after_failure(const QueueCall& failure, const QueueCall& delivery) {
    if (delivery.after_us >= failure.before_us + contract_.retry_delay_max_us) return;
    std::int64_t delay_us = contract_.retry_delay_us;
    for (const QueueCall& call : history_)
      if (call.action == fail && precedes(call, failure) && share_cursor(call, failure) &&
          !between(call, failure, {complete, skip, dead_letter, seek, purge}) &&
          !between(beginning_, failure, {redrive}))
        delay_us = std::min(2 * delay_us, contract_.retry_delay_max_us);
    const auto by_operator = [](const QueueCall& call) { return call.id.empty(); };
    expect(delivery.after_us >= failure.before_us + delay_us ||
               between(failure, delivery, {release, skip, dead_letter, seek, purge}, by_operator),
           "retries wait for their backoff", failure, delivery);
  }

  void after_pause(const QueueCall& paused, const QueueCall& delivery) {
    const auto same_scope = [&](const QueueCall& call) {
      return call.group == paused.group && call.partition == paused.partition;
    };
    expect(between(paused, delivery, {resume, delete_partition}, same_scope), "a pause stops deliveries",
           paused, delivery);
  }

  void after_seek_past(const QueueCall& sought, const QueueCall& delivery) {
    expect(between(sought, delivery, {seek, delete_partition}, covering(delivery.first)) ||
               ever_before(delivery, dead_letter, delivery.first),
           "a seek moves the cursor", sought, delivery);
  }

  // A group that seeks back over its own dead letter has the message twice. A skip settles one of the two,
  // and completing the redriven one does not undo the seek.
  void after_settling(const QueueCall& settling, const QueueCall& delivery, std::int64_t offset) {
    const bool twice = ever_before(settling, seek, offset) && ever_before(settling, dead_letter, offset);
    expect(between(settling, delivery, {seek}, covering(offset)) ||
               (twice && (settling.action == skip || ever_before(settling, redrive, offset))),
           "completed and skipped messages are not delivered again", settling, delivery);
  }

  void after_dead_letter(const QueueCall& failed, const QueueCall& delivery) {
    expect(between(failed, delivery, {redrive}, [&](const QueueCall& call) { return selects(call, failed); }),
           "only a later, matching redrive returns a dead letter", failed, delivery);
    expect(delivery.first <= failed.first || settled(failed, delivery, delivery.first - 1),
           "redriven oldest first", failed, delivery);
  }

  // Each of these calls leaves a group with messages that some later call must settle.
  void check_nothing_lost(const QueueCall& call) {
    if (call.action == push)
      for (const std::string& group : contract_.groups) expect_settled(call, group, call.first, call.last);
    if (call.action == deliver || call.action == dead_letter)
      expect_settled(call, *call.group, call.first, call.last);
    if (call.action != seek) return;
    for (const QueueCall& pushed : history_)
      if (pushed.action == push && precedes(pushed, call) && share_cursor(pushed, call) &&
          !between(pushed, call, {delete_partition}))
        expect_settled(call, *call.group, std::max(call.first, pushed.first), pushed.last);
  }

  // A dead letter survives seeks, and purges too until it is redriven.
  void expect_settled(const QueueCall& from, const std::string& group, std::int64_t first,
                      std::int64_t last) {
    for (std::int64_t offset = first; offset <= last; ++offset) {
      const QueueCall end{complete, group, from.partition, offset, offset, from.pid};
      const auto discards = [&](const QueueCall& call) {
        if (from.action != dead_letter) return call.action == purge || call.first > offset;
        return call.action == purge && between(from, call, {redrive});
      };
      if (!out_.rule.empty() || between(from, end, {complete, skip, delete_partition}, covering(offset)) ||
          between(from, end, {purge, seek}, discards))
        continue;
      out_.rule = "no message is lost";
      out_.what = fmt::format("{}; then group {} never settled offset {}", to_string(from), group, offset);
    }
  }

  const std::span<const QueueCall> history_;
  const QueueContract& contract_;
  const QueueCall beginning_{};
  ControlVerdict out_;
};

}  // namespace

ControlVerdict check_controls(std::span<const QueueCall> history, const QueueContract& contract) {
  return ControlCheck(history, contract).run();
}

bool selects(const QueueCall& redrive, const QueueCall& dead_letter) {
  return share_cursor(redrive, dead_letter) && (redrive.error.empty() || redrive.error == dead_letter.error);
}

std::string to_string(const QueueCall& call) {
  const auto bound = [](std::int64_t value) { return value == INT64_MAX ? "" : std::to_string(value); };
  return fmt::format("[{}..{}] {} {}/{} {}..{} {} {}", call.called, bound(call.returned),
                     boost::describe::enum_to_string(call.action, ""), call.group.value_or("*"),
                     call.partition.value_or("*"), call.first, bound(call.last), call.error, call.id);
}

void ControlCounts::operator+=(const ControlCounts& other) {
  for (std::size_t i = 0; i < applied.size(); ++i) applied[i] += other.applied[i];
  unknown += other.unknown;
  redriven_deliveries += other.redriven_deliveries;
  fenced_acks += other.fenced_acks;
}

std::string to_string(const ControlCounts& counts) {
  std::string out;
  for (std::size_t i = 0; i < counts.applied.size(); ++i)
    out += fmt::format("{} {}, ", counts.applied[i],
                       boost::describe::enum_to_string(static_cast<QueueAction>(i), ""));
  return out + fmt::format("{} of unknown outcome; {} deliveries by a redrive, {} acks after a control",
                           counts.unknown, counts.redriven_deliveries, counts.fenced_acks);
}

}  // namespace queen::sim
