#include "proxy/usage/usage_writer.h"

namespace queen::proxy {

Task<void> UsageWriter::run(Signal& stop) {
  bool spool_stored = false, failing = false;
  for (bool stopped = false; !stopped;) {
    if (!spool_stored) spool_stored = co_await store_spool();
    stopped = co_await stop.wait_for(settings_.flush_us);
    const Status flushed = co_await meter_.flush();
    if (!flushed && !failing) log_.warn("usage_not_stored", {{"error", flushed.error().what}});
    failing = !flushed;
    stopped = stopped || (failing && stop.is_set());
  }
  write_spool();
}

Task<bool> UsageWriter::store_spool() {
  const auto entries = disk_.list(settings_.spool_directory);
  if (!entries) co_return entries.error().code == Errc::not_found;
  for (const disk::DirEntry& entry : *entries) {
    if (!entry.name.starts_with("usage-") || !entry.name.ends_with(".json")) continue;
    const std::string path = settings_.spool_directory + '/' + entry.name;
    const Status stored = co_await store_file(path);
    if (stored) continue;
    if (stored.error().code != Errc::corrupt) co_return false;
    log_.error("usage_spool_unreadable", {{"path", path}, {"error", stored.error().what}});
  }
  co_return true;
}

Task<Status> UsageWriter::store_file(std::string path) {
  constexpr std::uint64_t kFileBytesMax = 256 << 20;
  const auto text = disk::read_file(disk_, path, kFileBytesMax);
  auto puts = text ? decode_usage_spool(*text) : std::nullopt;
  if (!puts) co_return Error{Errc::corrupt, text ? "it is not a list of usage rows" : text.error().what};
  while (!puts->empty()) {
    std::vector<machine::KvOp> page;
    for (; !puts->empty() && page.size() < UsageStore::kPageRows; puts->pop_back())
      if (!store_.is_deleted(cluster_of_usage_key(puts->back().key))) page.push_back(std::move(puts->back()));
    if (page.empty()) break;
    Status written = co_await store_.write(std::move(page));
    if (!written) co_return written;
  }
  co_return disk_.remove_file(path);
}

void UsageWriter::write_spool() {
  const std::vector<machine::KvOp> puts = meter_.unstored();
  if (puts.empty()) return;
  const std::string path = fmt::format("{}/usage-{}.json", settings_.spool_directory, meter_.writer());
  Status written = disk_.make_dirs(settings_.spool_directory);
  if (written) written = disk::replace_file(disk_, path, encode_usage_spool(puts));
  if (written)
    log_.info("usage_spooled", {{"path", path}, {"rows", puts.size()}});
  else
    log_.error("usage_lost", {{"rows", puts.size()}, {"error", written.error().what}});
}

}  // namespace queen::proxy
