#include "peer/detail/failure_log.h"

namespace queen::peer::detail {

void FailureLog::write(NodeId node, const std::string& address, const Failure& failure) {
  const Reason reason = failure.cause.reason;
  if (!is_due({node, address, failure.kind, reason})) return;
  std::string text = failure.cause.text;
  if (failure.kind == Failure::Kind::lost)
    return log_.warn("peer_unreachable", {{"peer", node.value}, {"address", address}, {"error", text}});
  const bool by_peer = failure.kind == Failure::Kind::refused_by_peer;
  if (by_peer && reason == Reason::token)
    text = fmt::format("node {} refused this node's QUEEN_RAFT_TOKEN", node.value);
  log_.warn(by_peer ? "refused_by_peer" : "peer_refused",
            {{"peer", node.value}, {"address", address}, {"reason", reason_name(reason)}, {"error", text}});
}

bool FailureLog::is_due(Key key) {
  const std::lock_guard lock(mutex_);
  const std::int64_t now_us = clock_.mono_us();
  std::erase_if(logged_at_us_, [now_us](const auto& entry) { return now_us - entry.second >= kPeriodUs; });
  return logged_at_us_.size() < kEntriesMax && logged_at_us_.try_emplace(std::move(key), now_us).second;
}

}  // namespace queen::peer::detail
