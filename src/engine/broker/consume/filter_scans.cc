#include "broker/consume/filter_scans.h"

#include <algorithm>

#include "query/filter/match_scan.h"

namespace queen::broker {

Task<RequestResult<void>> FilterScans::serve(machine::Command& command, const machine::PopOutcome& asked,
                                             FailedScans& failed) {
  // A read from a lake that is unavailable takes long to fail.
  constexpr int kScanOutagesMax = 3;
  auto& pop = std::get<machine::PopCommand>(command.body);

  // A follower may not have applied what the leader has planned with.
  const bool is_current = query::can_scan(reader_.store().read(), pop.group, asked.scans.front());
  if (!is_current)
    if (const auto current = co_await submitter_.barrier(command.deadline_mono_us); !current)
      co_return current;

  const std::string_view tenant = command.tenant == kDefaultTenant ? std::string_view() : command.tenant;
  const query::Resume turn{
      [this, tenant](UniqueFunction<void()> step) { turns_.post(tenant, 0, std::move(step)); }};
  const query::ScanGoal goal{.messages = asked.batch, .partitions = asked.partitions_max};
  query::Scans scans = co_await query::scan_for_matches(reader_, pop.group, asked.scans, goal, turn);

  for (const auto& [pid, error] : scans.failures) {
    submitter_.unreadable_queues().record(pop, pid, error);
    submitter_.unreadable_queues().serve_last(pop, pid);
    if (!failed.first) failed.first = error;
    if (error.code == ErrorCode::lake_unavailable) ++failed.outages;
  }

  // Only the marks of unreadable partitions are still of use. The rest would grow with every round.
  if (!pop.scanned.empty()) pop.cold = {};
  std::erase_if(pop.scanned, [](const machine::ScanResult& result) { return !result.unreadable; });
  if (failed.first &&
      (failed.outages >= kScanOutagesMax || pop.scanned.size() >= machine::kScanPartitionsMax))
    co_return *failed.first;

  std::ranges::move(scans.results, std::back_inserter(pop.scanned));
  co_return RequestResult<void>();
}

}  // namespace queen::broker
