#include "qlog/recovery/link_logs.h"

#include <algorithm>

#include "qlog/format/paths.h"

namespace queen::qlog {
namespace {

Status link_required(disk::Disk& disk, const std::string& from, const std::string& to) {
  auto linked = disk.link(from, to);
  if (!linked && linked.error().code != Errc::full) linked.error().code = Errc::unavailable;
  return linked;
}

// Hard-links one log's files from `from` into `to`: those in `listed`, which the checkpoint needs, and any
// older ones that still exist. These were due for deletion, but are checked again after a boot and may turn
// out to have live records. Newer files hold only entries after the checkpoint, and are left out.
Status link_log_files(disk::Disk& disk, const std::string& from, const std::string& to, LogId log,
                      const std::vector<std::uint32_t>& listed) {
  if (auto made = disk.make_dirs(detail::log_directory(to, log)); !made) return made;
  for (const std::uint32_t id : listed) {
    auto linked = link_required(disk, detail::record_file(from, log, id), detail::record_file(to, log, id));
    if (!linked) return linked;
  }
  const auto ids = detail::list_record_files(disk, from, log);
  if (!ids) return ids.error();
  for (const std::uint32_t id : *ids) {
    if (id > listed.back() || std::ranges::binary_search(listed, id)) continue;
    auto linked = disk.link(detail::record_file(from, log, id), detail::record_file(to, log, id));
    if (!linked && linked.error().code != Errc::not_found) return linked;
  }
  return {};
}

}  // namespace

Status link_logs(disk::Disk& disk, const std::string& from, const std::string& to,
                 const DurableState& durable) {
  if (auto made = disk.make_dirs(to); !made) return made;
  for (const char* name : {"/LANES", "/SHARDS"})
    if (auto linked = link_required(disk, from + name, to + name); !linked) return linked;
  // Always create the marker file REMOVED, which says that entries are missing from the logs, so that a boot
  // needs a checkpoint. Even if the source has no such marker yet, its logs that are about to be removed are
  // left out of the copy.
  if (const auto marker = disk.open(detail::removal_marker_path(to), disk::Open::create); !marker)
    return marker.error();
  for (const auto& [log, listed] : durable.files) {
    if (listed.empty()) continue;
    if (auto linked = link_log_files(disk, from, to, log, listed); !linked) return linked;
  }
  return {};
}

bool is_linked_file(std::string_view path) {
  const std::size_t slash = path.find('/');
  if (slash == std::string_view::npos) return path == "LANES" || path == "SHARDS" || path == "REMOVED";
  return detail::parse_log_directory(path.substr(0, slash)) &&
         detail::parse_file_name(path.substr(slash + 1), ".qlog");
}

}  // namespace queen::qlog
