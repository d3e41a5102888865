#include "sim/postgres/target.h"

namespace queen::sim::pg {
namespace {

using postgres::ConnectorResult;
using postgres::Done;

class SinkSession final : public postgres::SinkDatabase {
 public:
  SinkSession(Harness& harness, Target& target, std::string sink, std::shared_ptr<Link> link)
      : harness_(harness), target_(target), sink_(std::move(sink)), link_(std::move(link)) {}

  Task<Done> connect() override { return round_trip(); }
  void close() override { link_->cut(); }
  Task<Done> prepare() override { return round_trip(); }

  Task<ConnectorResult<std::vector<postgres::ConnectorError>>> check() override {
    if (!co_await link_->travel()) co_return connection_lost();
    co_return std::vector<postgres::ConnectorError>();
  }

  // The model detects no deadlock, so sinks that lock in different orders never finish.
  Task<ConnectorResult<std::vector<postgres::Progress>>> begin(
      std::span<const postgres::SinkPartition* const> partitions) override {
    if (!co_await link_->travel()) co_return connection_lost();

    std::vector<postgres::Progress> found;
    for (const postgres::SinkPartition* partition : partitions) {
      Target::Row& row = target_.progress[{sink_, partition->uuid}];
      while (is_locked(row))
        if (!co_await link_->sleep(10 * kMsUs)) co_return connection_lost();
      row.locked_by = link_;
      locked_.push_back(&row);
      found.push_back(row.progress);
    }

    if (!co_await link_->travel()) co_return connection_lost();
    co_return found;
  }

  Task<ConnectorResult<std::optional<postgres::Rejection>>> commit(
      std::span<const postgres::SinkMessage> messages,
      std::span<const postgres::ProgressRow> progress) override {
    if (!co_await link_->travel()) co_return connection_lost();

    const auto is_poison = [](const postgres::SinkMessage& message) {
      return message.payload.find(kPoison) != std::string_view::npos;
    };
    std::optional<postgres::Rejection> rejection;
    if (target_.rejects_poison && std::ranges::any_of(messages, is_poison)) {
      rejection = postgres::Rejection{"SQLSTATE 23514"};
      harness_.mixed_counts.add(MixedEvent::sink_rejected);
    } else {
      store(messages, progress);
    }
    for (Target::Row* row : std::exchange(locked_, {})) row->locked_by.reset();

    // A sink cannot know whether such a commit has happened, so it is lost more often than other responses.
    if (target_.host.rng.below(1000) < 5 * target_.host.faults.lost_permille) link_->cut();
    if (co_await link_->travel()) co_return rejection;
    if (!rejection && !messages.empty()) harness_.mixed_counts.add(MixedEvent::sink_commit_unanswered);
    co_return connection_lost();
  }

 private:
  static bool is_locked(const Target::Row& row) {
    const auto holder = row.locked_by.lock();
    return holder && !holder->is_broken();
  }

  Task<Done> round_trip() {
    if (!co_await link_->travel()) co_return connection_lost();
    if (!co_await link_->travel()) co_return connection_lost();
    co_return Done();
  }

  void store(std::span<const postgres::SinkMessage> messages,
             std::span<const postgres::ProgressRow> progress) {
    for (const postgres::SinkMessage& message : messages) {
      harness_.trace.note("target", "{} writes offset {} of {}", sink_, message.offset,
                          message.partition->name);
      target_.written[sink_].push_back({.partition = message.partition->name,
                                        .offset = message.offset,
                                        .created_us = message.created_us,
                                        .json = std::string(message.payload)});
    }

    for (const postgres::ProgressRow& changed : progress) {
      Target::Row& row = target_.progress[{sink_, changed.partition->uuid}];
      if (row.locked_by.lock() != link_)
        harness_.trace.violate("a sink locks its progress", "{} in {}", sink_, changed.partition->name);
      row.progress = changed.progress;
    }
  }

  Harness& harness_;
  Target& target_;
  const std::string sink_;
  const std::shared_ptr<Link> link_;
  std::vector<Target::Row*> locked_;
};

}  // namespace

std::unique_ptr<postgres::SinkDatabase> make_sink_session(Harness& harness, Target& target, std::string sink,
                                                          std::shared_ptr<Link> link) {
  return std::make_unique<SinkSession>(harness, target, std::move(sink), std::move(link));
}

}  // namespace queen::sim::pg
