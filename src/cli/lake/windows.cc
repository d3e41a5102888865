#include "cli/lake/windows.h"

#include <fmt/format.h>

namespace queen::cli {
namespace {

struct WindowRun {  // inclusive; 0 if there are no windows
  std::uint64_t first = 0, last = 0;
};

std::string folder_of(const std::string& key) {
  return key.substr(0, key.rfind('/') + 1);
}

// Returns the last run of consecutive windows in `folder`, ignoring those after `k_max`.
Result<WindowRun> last_run(LakeBucket& bucket, const std::string& folder, std::uint64_t k_max) {
  WindowRun run;
  const Status listed = bucket.each_key(folder, [&](const std::string& key, const s3::ObjectDetails&) {
    const auto k = window_of_manifest_key(key, folder);
    if (k && *k > 0 && *k <= k_max) run = {run.last > 0 && *k == run.last + 1 ? run.first : *k, *k};
    return Status();
  });
  if (!listed) return listed.error();
  return run;
}

}  // namespace

Result<LakeWindows> LakeWindows::find(LakeBucket& bucket) {
  LakeWindows windows(bucket);
  std::string folder = folder_of(sink::manifest_key(bucket.path(), 1));
  auto run = last_run(bucket, folder, INT64_MAX);
  if (!run) return run.error();
  if (run->last == 0)
    return Error{Errc::not_found,
                 fmt::format("no windows found for queue {} under {}", bucket.path().queue, folder)};
  windows.last_ = run->last;
  windows.complete_from_ = run->last + 1;
  while (run->last > 0) {
    windows.folders_[run->first] = folder;
    if (run->last + 1 == windows.complete_from_) windows.complete_from_ = run->first;
    const auto oldest = windows.read(run->first);
    if (!oldest && oldest.error().code != Errc::corrupt) return oldest.error();
    if (run->first == 1) break;
    if (oldest && !oldest->previous.empty()) folder = folder_of(oldest->previous);
    run = last_run(bucket, folder, run->first - 1);
    if (!run) return run.error();
  }
  return windows;
}

std::map<std::uint64_t, std::string> LakeWindows::prefixes() const {
  std::map<std::uint64_t, std::string> out;
  for (const auto& [k, folder] : folders_) out[k] = folder.substr(0, folder.rfind("/_queen/"));
  return out;
}

Result<sink::Manifest> LakeWindows::read(std::uint64_t k) const {
  if (k < first() || k > last_)
    return Error{Errc::corrupt, fmt::format("the manifest of window {} is missing", k)};
  const std::string key = fmt::format("{}{:010}.json", std::prev(folders_.upper_bound(k))->second, k);
  auto manifest = bucket_->manifest_at(key);
  if (!manifest) return Error{manifest.error().code, key + ": " + manifest.error().what};
  if (!*manifest) return Error{Errc::corrupt, key + " is missing"};
  if ((*manifest)->bounds.k != k || (*manifest)->queue != bucket_->path().queue)
    return Error{Errc::corrupt, key + " belongs to another window or queue"};
  return **std::move(manifest);
}

Result<std::optional<sink::Manifest>> LakeWindows::next_readable(std::uint64_t k) const {
  for (k = std::max(k, first()); k <= last_; ++k) {
    auto manifest = read(k);
    if (manifest) return std::optional(*std::move(manifest));
    if (manifest.error().code != Errc::corrupt) return manifest.error();
  }
  return std::optional<sink::Manifest>();
}

Result<std::uint64_t> LakeWindows::first_ending_after(std::int64_t us) const {
  std::uint64_t low = 1, high = last_ + 1;
  while (low < high) {
    const std::uint64_t middle = low + (high - low) / 2;
    const auto manifest = next_readable(middle);
    if (!manifest) return manifest.error();
    if (!*manifest || (*manifest)->bounds.t_end > us)
      high = middle;
    else
      low = (*manifest)->bounds.k + 1;
  }
  return low;
}

}  // namespace queen::cli
