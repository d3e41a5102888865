#include "machine/model/upgrade.h"

#include <fmt/format.h>

#include <algorithm>

#include "machine/model/data_version.h"
#include "machine/model/row_lookup.h"

namespace queen::machine {

bool upgrade_complete(const store::View& view) {
  return detail::data_version(view) >= kDataVersion;
}

bool upgrade_confirmed(const store::View& view) {
  return detail::meta_number(view, store::kMetaClusterVersion, 0).value_or(0) >= kDataVersion;
}

std::optional<RequestError> require_upgrade_complete(const store::View& view, std::string_view feature) {
  if (upgrade_complete(view)) return std::nullopt;
  return RequestError{ErrorCode::retry,
                      fmt::format("upgrade in progress: {} needs data version {}, and the cluster has {}; "
                                  "upgrade every node, and then repeat the request; nothing was changed",
                                  feature, kDataVersion, detail::data_version(view))};
}

std::optional<RequestError> check_members_read(const store::View& view, std::span<const Effect> effects) {
  const std::uint64_t version = detail::data_version(view);
  const auto is_too_new = [version](const Effect& effect) { return data_version_of(effect) > version; };
  if (std::ranges::none_of(effects, is_too_new)) return std::nullopt;
  return require_upgrade_complete(view, "this request");
}

}  // namespace queen::machine
