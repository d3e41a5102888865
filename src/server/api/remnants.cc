#include "api/remnants.h"

#include "query/state/state_reads.h"
#include "store/schema/tables.h"

namespace queen::api {

std::uint64_t messages_awaiting_lake(Request& request, const std::string& queue) {
  const auto view = request.broker().queries().state().rows().read();
  const auto totals = store::kRemnantTotals.get(view, {request.tenant, queue});
  return totals ? static_cast<std::uint64_t>(totals->messages) : 0;
}

// There are remnants only once the upgrade is complete, so no older leader gets the command.
Task<RequestResult<std::uint64_t>> release_remnants(Request& request,
                                                    machine::RemnantReleaseCommand command) {
  if (messages_awaiting_lake(request, command.queue) == 0) co_return std::uint64_t{0};
  const auto released = co_await request.submit(std::move(command));
  if (!released) co_return released.error();
  co_return released->given_up;
}

}  // namespace queen::api
