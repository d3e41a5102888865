#include "postgres/source/stream_position.h"

#include <fmt/format.h>

#include "base/text.h"

namespace queen::postgres {
namespace {

constexpr std::uint64_t kAllChanges = UINT64_MAX;

ConnectorError lost_transaction(const LastTransaction& last) {
  return {
      Code::system_changed,
      fmt::format("the database no longer has transaction {}, which committed at {} ({}) and whose events "
                  "have been pushed; it has been restored, or has failed over to a standby that was "
                  "behind; resync the connector",
                  last.xid, lsn_text(last.commit), iso_micros(last.committed_us))};
}

ConnectorError out_of_order(std::string_view what) {
  return {Code::protocol, fmt::format("the replication stream has {} out of order", what)};
}

}  // namespace

StreamPosition::StreamPosition(const Pointer& pointer, Lsn start)
    : progress_{.position = start, .last = pointer.last, .truncates_skipped = pointer.truncates_skipped},
      awaited_(pointer.last.commit != 0 && pointer.last.commit >= start) {}

Done StreamPosition::check_end_of_wal(Lsn flushed) const {
  if (awaited_ && flushed <= progress_.last.commit) return lost_transaction(progress_.last);
  return {};
}

Done StreamPosition::begin(const pgoutput::Begin& begin) {
  if (open_) return out_of_order("the start of a transaction");
  open_ = begin;
  changes_ = 0;

  LastTransaction& last = progress_.last;
  if (!awaited_) {
    if (begin.commit <= last.commit) return out_of_order("a transaction");
    last = {.commit = begin.commit, .committed_us = begin.committed_us, .xid = begin.xid, .changes_done = 0};
    skip_ = 0;
    return {};
  }
  if (begin.commit < last.commit) {
    skip_ = kAllChanges;
    return {};
  }

  const bool is_same =
      begin.commit == last.commit && begin.committed_us == last.committed_us && begin.xid == last.xid;
  if (!is_same) return lost_transaction(last);
  awaited_ = false;
  skip_ = last.changes_done.value_or(kAllChanges);
  return {};
}

std::optional<std::uint64_t> StreamPosition::next_change() {
  const std::uint64_t index = changes_++;
  if (index < skip_) return std::nullopt;

  progress_.last.changes_done = changes_;
  return index;
}

Done StreamPosition::commit(const pgoutput::Commit& commit) {
  if (!open_ || open_->commit != commit.commit) return out_of_order("a commit");
  open_.reset();
  if (awaited_) return {};

  progress_.last.changes_done.reset();
  progress_.position = std::max(progress_.position, commit.end);
  return {};
}

Done StreamPosition::pass(const pgoutput::Keepalive& keepalive) {
  if (open_) return {};
  if (awaited_) return keepalive.position > progress_.last.commit ? lost_transaction(progress_.last) : Done();

  progress_.position = std::max(progress_.position, keepalive.position);
  return {};
}

}  // namespace queen::postgres
