#include "broker/consume/ack_flow.h"

#include <fmt/format.h>

#include <algorithm>
#include <span>

#include "broker/consume/dead_lettering.h"
#include "machine/model/row_lookup.h"

namespace queen::broker {
namespace {

using machine::AckCommand;
using machine::AckOutcome;
using machine::TransactionCommand;
using machine::TransactionOutcome;

// More rows may be evicted while the log is read, so the planner may need several lookups.
constexpr int kRoundsMax = 8;

std::span<AckCommand> acks_of(machine::Command& command) {
  if (auto* transaction = std::get_if<TransactionCommand>(&command.body)) return transaction->acks;
  return {&std::get<AckCommand>(command.body), 1};
}

// Returns the ack outcomes in the command's order, or none if the command was rejected.
std::span<const AckOutcome> acks_of(const machine::Outcome& outcome) {
  if (const auto* transaction = std::get_if<TransactionOutcome>(&outcome.body)) return transaction->acks;
  if (const auto* ack = std::get_if<AckOutcome>(&outcome.body)) return {ack, 1};
  return {};
}

bool needs_lookup(const machine::Outcome& outcome) {
  const auto acks = acks_of(outcome);
  return std::any_of(acks.begin(), acks.end(), [](const AckOutcome& ack) { return !ack.cold_reads.empty(); });
}

bool may_dead_letter(const AckCommand& ack) {
  return std::any_of(ack.items.begin(), ack.items.end(), [](const machine::AckItem& item) {
    return item.status == machine::AckStatus::failed || item.status == machine::AckStatus::dlq;
  });
}

// Returns the size that the entry limit applies to. Of a single ack only the error counts: its message was
// accepted by a push, perhaps under a higher limit, and would block its partition if it could not be removed.
std::uint64_t limited_bytes(std::span<const AckCommand> acks) {
  if (acks.size() == 1 && acks.front().items.size() == 1) {
    const auto& error = acks.front().items.front().error;
    return error ? error->size() : 0;
  }
  std::uint64_t bytes = 0;
  for (const AckCommand& ack : acks) bytes += machine::estimated_bytes(ack);
  return bytes;
}

}  // namespace

AckFlow::AckFlow(std::function<void(Pending)> admit, Reads& reads, Pool& readers,
                 std::uint64_t entry_bytes_max, std::uint64_t payload_bytes_max)
    : admit_(std::move(admit)),
      reads_(reads),
      readers_(readers),
      entry_bytes_max_(entry_bytes_max),
      payload_bytes_max_(payload_bytes_max) {}

struct AckFlow::Call {
  machine::Command command;
  Done done;
  std::shared_ptr<machine::Command> kept = std::make_shared<machine::Command>();
  bool transaction = false;
  int rounds = 0;

  // An ack reports `code`; a transaction is rolled back with `reason`.
  struct Failure {
    std::string code, reason, error;
  };
  void fail(Failure failure) {
    if (!transaction)
      return done(tl::unexpected(RequestError{std::move(failure.code), std::move(failure.error)}));
    TransactionOutcome rolled_back;
    rolled_back.reason = std::move(failure.reason);
    rolled_back.error = std::move(failure.error);
    done(machine::Outcome{{}, {}, std::move(rolled_back)});
  }
  void fail_read(const Error& error) {
    const bool full = error.code == Errc::full;
    fail({full ? "bad_request" : "internal", full ? "too_large" : "unavailable", error.what});
  }
};

bool AckFlow::reads_payloads(machine::Command& command) const {
  if (!std::ranges::any_of(acks_of(command), may_dead_letter)) return false;
  const auto store_lock = reads_.store().read_lock();
  return machine::detail::data_version(reads_.store()) < machine::kDeadLetterInLogVersion;
}

void AckFlow::ack(machine::Command command, Done done) {
  auto call = std::make_shared<Call>();
  call->transaction = std::holds_alternative<TransactionCommand>(command.body);
  call->command = std::move(command);
  call->done = std::move(done);
  if (!reads_payloads(call->command)) return submit(call);
  fill_in_turn(std::move(call));
}

// The size of the payloads is not known beforehand, so one request at a time loads them.
void AckFlow::fill_in_turn(CallPtr call) {
  {
    const std::lock_guard lock(mutex_);
    filling_.push_back(std::move(call));
    if (filling_.size() > 1) return;
  }
  readers_.post([this] { fill_next(); });
}

void AckFlow::fill_next() {
  std::unique_lock lock(mutex_);
  const CallPtr call = filling_.front();
  lock.unlock();
  fill_and_submit(call);
  lock.lock();
  filling_.pop_front();
  const bool more = !filling_.empty();
  lock.unlock();
  if (more) readers_.post([this] { fill_next(); });
}

void AckFlow::fill_and_submit(const CallPtr& call) {
  const Status status =
      fill_payloads(reads_, call->command.tenant, acks_of(call->command), payload_bytes_max_);
  if (!status) return call->fail_read(status.error());
  submit(call);
}

void AckFlow::submit(const CallPtr& call) {
  // The other parts of a transaction have their own limits.
  const std::uint64_t bytes = limited_bytes(acks_of(call->command));
  if (bytes > entry_bytes_max_)
    return call->fail(
        {"bad_request", "too_large",
         fmt::format("the acknowledgments and their dead letters ({} bytes) exceed "
                     "QUEEN_RAFT_ENTRY_MAX_BYTES ({}); send fewer at a time, or a shorter error",
                     bytes, entry_bytes_max_)});
  admit_({std::move(call->command),
          [this, call](RequestResult<machine::Outcome> outcome) { on_outcome(call, std::move(outcome)); },
          call->kept});
}

void AckFlow::on_outcome(const CallPtr& call, RequestResult<machine::Outcome> outcome) {
  if (!outcome || !outcome->code.empty()) return call->done(std::move(outcome));
  if (needs_lookup(*outcome)) {
    call->command = std::move(*call->kept);
    return load_evicted_rows(call, *outcome);
  }
  const auto* acked = std::get_if<AckOutcome>(&outcome->body);
  if (acked == nullptr || acked->look_back.empty()) return call->done(std::move(outcome));
  call->command = std::move(*call->kept);
  look_back(call, std::move(outcome));
}

// Loads the evicted append rows that the planner requested, then resubmits the command.
void AckFlow::load_evicted_rows(const CallPtr& call, const machine::Outcome& outcome) {
  if (++call->rounds > kRoundsMax)
    return call->fail({"retry", "unavailable", "partition changed during the read; retry"});
  std::vector<std::vector<machine::ColdRead>> lookups;
  for (const AckOutcome& ack : acks_of(outcome)) lookups.push_back(ack.cold_reads);
  readers_.post([this, call, lookups = std::move(lookups)] {
    const auto acks = acks_of(call->command);
    for (std::size_t i = 0; i < lookups.size(); ++i) {
      const Status status = reads_.cold().read(lookups[i], acks[i].cold);
      if (!status) return call->fail_read(status.error());
    }
    submit(call);
  });
}

void AckFlow::look_back(const CallPtr& call, RequestResult<machine::Outcome> outcome) {
  readers_.post([this, call, outcome = std::move(outcome)]() mutable {
    ignore(reads_.cold().look_back(acks_of(call->command).front(), std::get<AckOutcome>(outcome->body)),
           "the items keep the planner's results");
    call->done(std::move(outcome));
  });
}

}  // namespace queen::broker
