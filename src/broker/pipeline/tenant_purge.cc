#include "broker/pipeline/tenant_purge.h"

#include <fmt/format.h>

#include "base/time_units.h"
#include "machine/model/effect_codec.h"
#include "machine/model/row_lookup.h"

namespace queen::broker {
namespace {

constexpr std::int64_t kPurgePassUs = 5 * kSecondUs;

struct PurgePass {
  PurgeParts parts;
  machine::Command command;
  Callback<machine::Outcome> done;
  std::int64_t until_mono_us = 0;
  machine::TenantPurgeOutcome total{};
};

void run_purge_step(std::unique_ptr<PurgePass> pass) {
  machine::Command step = pass->command;
  step.request_id = make_uuid_v7(pass->parts.clock.wall_us(), pass->parts.random);
  const Submit submit = pass->parts.submit;
  submit(std::move(step), [pass = std::move(pass)](RequestResult<machine::Outcome> result) mutable {
    auto* outcome =
        result && result->code.empty() ? std::get_if<machine::TenantPurgeOutcome>(&result->body) : nullptr;
    if (outcome == nullptr) return pass->done(std::move(result));
    pass->total = {pass->total.found || outcome->found, outcome->done,
                   pass->total.partitions + outcome->partitions};
    const bool dry_run = std::get<machine::TenantPurgeCommand>(pass->command.body).dry_run;
    if (!outcome->done && !dry_run && pass->parts.clock.mono_us() < pass->until_mono_us)
      return run_purge_step(std::move(pass));
    *outcome = pass->total;
    pass->done(std::move(result));
  });
}

std::uint64_t applied_data_version(const store::Store& store) {
  using namespace machine::detail;
  const auto store_lock = store.read_lock();
  return must(meta_number(store, store::kMetaClusterVersion, machine::kKindsVersion));
}

}  // namespace

void purge_tenant(PurgeParts parts, machine::Command command, Callback<machine::Outcome> done) {
  // The planner checks only effects, and a leader of an older release could not decode the command.
  const std::uint32_t needed = machine::detail::catalogue_of(machine::TenantPurge{});
  if (const std::uint64_t version = applied_data_version(parts.store); version < needed)
    return done(tl::unexpected(RequestError{
        "retry", fmt::format("a purge needs data version {} and the cluster has {}; every node must be "
                             "upgraded first; nothing was changed",
                             needed, version)}));
  const std::int64_t until_mono_us = parts.clock.mono_us() + kPurgePassUs;
  run_purge_step(std::make_unique<PurgePass>(
      PurgePass{std::move(parts), std::move(command), std::move(done), until_mono_us}));
}

}  // namespace queen::broker
