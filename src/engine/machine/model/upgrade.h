// The one rule for running beside nodes of the last release (docs/formats/entry.md).
//
// The leader raises the cluster's data version once every member reads the new one. Until then, some member
// may run the last release, and it may lead or apply anything that this node writes. So whatever that release
// cannot read must wait: a new effect, row, command field, outcome field, KV document or bucket format.
// Existing requests succeed without it, a request for a new feature is refused, and new background work
// waits.
//
// The version never falls, so an answer of true stays true. A node that has applied only an earlier
// membership waits longer. One that has applied none answers true; at worst, the leader cannot decode its
// command, and refuses it.
#pragma once

#include <optional>
#include <span>
#include <string_view>

#include "base/request_error.h"
#include "machine/model/effects.h"
#include "store/schema/view.h"

namespace queen::machine {

// Whether every member of the cluster runs this release.
bool upgrade_complete(const store::View& view);
// The same, but false on a node that has applied no membership. For bytes that a leader stores unread, and so
// cannot refuse.
bool upgrade_confirmed(const store::View& view);

// Returns an error with the code `retry`, which names `feature`, unless upgrade_complete(). The node that
// receives a request must call it, and not only the leader, which may run the last release.
std::optional<RequestError> require_upgrade_complete(const store::View& view, std::string_view feature);

// Returns the same error if some member could not decode one of the effects, and would stop at their entry.
// The planner calls it for every command, in case the command itself has not asked.
std::optional<RequestError> check_members_read(const store::View& view, std::span<const Effect> effects);

}  // namespace queen::machine
