#include "proxy/usage/meter.h"

#include <algorithm>

#include "base/time_units.h"
#include "broker/broker.h"
#include "broker/proxy_tenant.h"
#include "machine/model/system_namespaces.h"

namespace queen::proxy {
namespace {

class KvUsageStore final : public UsageStore {
 public:
  explicit KvUsageStore(Context& context) : context_(context) {}

  Task<Status> write(std::vector<machine::KvOp> ops) override {
    auto outcome = co_await context_.store->kv(std::move(ops));
    if (!outcome) co_return std::move(outcome).error();
    co_return Status();
  }

  Page read(const std::string& prefix, const std::string& after) const override {
    const query::KvReads reads(context_.own_broker.queries().state());
    const query::KvListQuery query{std::string(machine::kProxyUsageNamespace), prefix, after, kPageRows};
    Page page;
    for (auto& listed : reads.list(std::string(broker::kProxyTenant), query, context_.clock.wall_us()).rows)
      page.emplace_back(std::move(listed.key), std::move(listed.row.value));
    return page;
  }

  bool is_deleted(std::string_view workspace_id) const override {
    return context_.directory().revision() != 0 && !context_.directory().account(workspace_id);
  }

  bool has_key(std::string_view key_id) const override { return context_.directory().key(key_id) != nullptr; }

 private:
  Context& context_;
};

Task<Status> store_spool_file(UsageStore& store, disk::Disk& disk, std::string path) {
  constexpr std::uint64_t kFileBytesMax = 256 << 20;
  const auto text = disk::read_file(disk, path, kFileBytesMax);
  auto puts = text ? decode_usage_spool(*text) : std::nullopt;
  if (!puts) co_return Error{Errc::corrupt, text ? "it is not a list of usage rows" : text.error().what};
  while (!puts->empty()) {
    std::vector<machine::KvOp> page;
    for (; !puts->empty() && page.size() < UsageStore::kPageRows; puts->pop_back())
      if (!store.is_deleted(workspace_of_usage_key(puts->back().key)))
        page.push_back(std::move(puts->back()));
    if (page.empty()) break;
    Status written = co_await store.write(std::move(page));
    if (!written) co_return written;
  }
  co_return disk.remove_file(path);
}

// Returns false if it must be called again.
Task<bool> store_spool(UsageStore& store, disk::Disk& disk, std::string directory, Logger log) {
  const auto entries = disk.list(directory);
  if (!entries) co_return entries.error().code == Errc::not_found;
  for (const disk::DirEntry& entry : *entries) {
    if (!entry.name.starts_with("usage-") || !entry.name.ends_with(".json")) continue;
    const std::string path = directory + '/' + entry.name;
    const Status stored = co_await store_spool_file(store, disk, path);
    if (stored) continue;
    if (stored.error().code != Errc::corrupt) co_return false;
    log.error("usage_spool_unreadable", {{"path", path}, {"error", stored.error().what}});
  }
  co_return true;
}

}  // namespace

std::unique_ptr<UsageStore> make_usage_store(Context& context) {
  return std::make_unique<KvUsageStore>(context);
}

Meter::WorkspaceUsage& Meter::usage_of(std::string_view workspace_id) const {
  const auto found = workspaces_.find(workspace_id);
  return found != workspaces_.end() ? found->second : workspaces_[std::string(workspace_id)];
}

std::string Meter::key_of(std::string_view workspace_id, RowId id) const {
  return usage_prefix(workspace_id, id.first, id.second) + writer_;
}

void Meter::record(std::string_view workspace_id, std::string_view key_id, Operation op, Counts counts) {
  const MutexLock lock(mutex_);
  // Never let the time go back. The row of an earlier minute may have been stored and freed; it would start
  // again at zero and overwrite the stored totals.
  const std::int64_t now_us = latest_us_ = std::max(latest_us_, clock_.wall_us());
  auto& rows = usage_of(workspace_id).rows;
  const auto add_to = [&](RowId id) -> UsageRow& {
    OwnRow& own = rows[id];
    ++own.version;
    own.row.start_us = id.second;
    add_counts(own.row.counts[op], counts);
    return own.row;
  };
  const RowId minute{Period::minute, start_of(Period::minute, now_us)};
  const bool known = rows.contains(minute);
  if (known || minute_rows_ < kMinuteRowsMax) {
    minute_rows_ += known ? 0 : 1;
    add_to(minute);
  }
  UsageRow& month = add_to({Period::month, start_of(Period::month, now_us)});
  month.last_request_us = now_us;
  const bool pushed = counts.msgs > 0 && op != Operation::delivery;
  if (pushed && !month.first_push_us) month.first_push_us = now_us;
  if (key_id.empty()) return;
  if (const auto used = month.key_used_us.find(key_id); used != month.key_used_us.end())
    used->second = now_us;
  else
    month.key_used_us.emplace(key_id, now_us);
}

std::int64_t Meter::messages_this_month(std::string_view workspace_id) const {
  const RowId month{Period::month, start_of(Period::month, clock_.wall_us())};
  MutexLock lock(mutex_);
  auto others = usage_of(workspace_id).others;
  if (!others || others->first != month.second) {
    lock.unlock();
    auto stored = stored_rows(usage_prefix(workspace_id, month.first, month.second), "");
    stored.erase(key_of(workspace_id, month));
    others = {month.second, 0};
    for (const auto& [key, row] : stored) others->second += row.messages();
    lock.lock();
  }
  WorkspaceUsage& usage = usage_of(workspace_id);
  usage.others = others;
  const auto own = usage.rows.find(month);
  return others->second + (own == usage.rows.end() ? 0 : own->second.row.messages());
}

std::map<std::string, UsageRow> Meter::stored_rows(const std::string& prefix, std::string after) const {
  std::map<std::string, UsageRow> rows;
  for (auto page = store_.read(prefix, after); !page.empty(); page = store_.read(prefix, after)) {
    for (const auto& [key, value] : page)
      if (auto row = decode_usage_row(value)) rows.emplace(key, *std::move(row));
    after = page.back().first;
  }
  return rows;
}

// Returns the stored rows, with this process's rows as they are in memory.
std::map<std::string, UsageRow> Meter::rows_since(std::string_view workspace_id, RowId first) const {
  auto rows = stored_rows(usage_prefix(workspace_id, first.first),
                          usage_prefix(workspace_id, first.first, first.second));
  const MutexLock lock(mutex_);
  for (const auto& [id, own] : usage_of(workspace_id).rows)
    if (id.first == first.first && id.second >= first.second) rows[key_of(workspace_id, id)] = own.row;
  return rows;
}

std::vector<MinuteUsage> Meter::minutes(std::string_view workspace_id, std::int64_t since_us) const {
  std::map<std::pair<std::int64_t, Operation>, Counts> sums;
  for (const auto& [key, row] :
       rows_since(workspace_id, {Period::minute, start_of(Period::minute, since_us)}))
    for (const auto& [operation, counts] : row.counts) add_counts(sums[{row.start_us, operation}], counts);
  std::vector<MinuteUsage> out;
  out.reserve(sums.size());
  for (const auto& [id, counts] : sums) out.push_back({id.first, id.second, counts});
  return out;
}

Activity Meter::activity(std::string_view workspace_id) const {
  Activity out;
  for (const auto& [key, row] : rows_since(workspace_id, {Period::month, 0})) {
    // An empty optional is less than any time.
    out.last_active_minute_us = std::max(out.last_active_minute_us, row.last_request_us);
    if (row.first_push_us)
      out.first_push_us = std::min(*row.first_push_us, out.first_push_us.value_or(INT64_MAX));
    for (const auto& [key_id, used_us] : row.key_used_us)
      out.last_key_use_us = std::max(used_us, out.last_key_use_us.value_or(0));
  }
  if (auto& last = out.last_active_minute_us) last = start_of(Period::minute, *last);
  return out;
}

KeyUses Meter::key_uses(std::string_view workspace_id) const {
  const std::int64_t since_us = std::max<std::int64_t>(clock_.wall_us() - 365 * kDayUs, 0);
  KeyUses uses;
  for (const auto& [key, row] : rows_since(workspace_id, {Period::month, start_of(Period::month, since_us)}))
    for (const auto& [key_id, used_us] : row.key_used_us) uses[key_id] = std::max(uses[key_id], used_us);
  return uses;
}

Task<Status> Meter::remove(std::string workspace_id) {
  free_unused_rows();
  for (std::string after;;) {
    std::vector<machine::KvOp> deletes;
    for (auto& row : store_.read(usage_prefix(workspace_id), after))
      deletes.push_back(kv_op(machine::KvKind::del, machine::kProxyUsageNamespace, std::move(row.first)));
    if (deletes.empty()) co_return Status();
    after = deletes.back().key;
    Status written = co_await store_.write(std::move(deletes));
    if (!written) co_return written;
  }
}

std::vector<Meter::Change> Meter::changes() const {
  std::vector<Change> out;
  const MutexLock lock(mutex_);
  for (const auto& [workspace_id, usage] : workspaces_) {
    for (const auto& [id, own] : usage.rows) {
      if (own.version == own.stored_version) continue;
      machine::KvOp put =
          kv_op(machine::KvKind::put, machine::kProxyUsageNamespace, key_of(workspace_id, id));
      put.value = encode_usage_row(own.row);
      if (id.first == Period::minute) put.ttl_seconds = keep_days_ * (kDayUs / kSecondUs);
      out.push_back({std::move(put), id, own.version});
    }
  }
  return out;
}

std::vector<machine::KvOp> Meter::unstored() const {
  std::vector<machine::KvOp> puts;
  for (Change& change : changes()) puts.push_back(std::move(change.put));
  return puts;
}

std::size_t Meter::unstored_rows() const {
  std::size_t count = 0;
  const MutexLock lock(mutex_);
  for (const auto& [workspace_id, usage] : workspaces_)
    for (const auto& [id, own] : usage.rows) count += own.version != own.stored_version ? 1 : 0;
  return count;
}

void Meter::mark_stored(std::span<const Change> stored) {
  const MutexLock lock(mutex_);
  for (const Change& change : stored) {
    auto& rows = usage_of(workspace_of_usage_key(change.put.key)).rows;
    if (const auto own = rows.find(change.id); own != rows.end()) own->second.stored_version = change.version;
  }
}

// The latest use is kept for activity(), even if its key is gone.
void Meter::drop_removed_keys(OwnRow& own) const {
  KeyUses& uses = own.row.key_used_us;
  if (uses.empty()) return;
  const std::string latest = std::ranges::max_element(uses, {}, &KeyUses::value_type::second)->first;
  const auto removed = [&](const auto& use) { return use.first != latest && !store_.has_key(use.first); };
  if (std::erase_if(uses, removed) > 0) ++own.version;
}

void Meter::free_unused_rows() {
  const MutexLock lock(mutex_);
  latest_us_ = std::max(latest_us_, clock_.wall_us());
  minute_rows_ = 0;
  for (auto& [workspace_id, usage] : workspaces_) {
    usage.others.reset();
    if (store_.is_deleted(workspace_id)) usage.rows.clear();
    for (auto& [id, own] : usage.rows) drop_removed_keys(own);
    std::erase_if(usage.rows, [this](const auto& entry) REQUIRES(mutex_) {
      const auto& [id, own] = entry;
      return own.version == own.stored_version && id.second < start_of(id.first, latest_us_);
    });
    for (const auto& [id, own] : usage.rows) minute_rows_ += id.first == Period::minute ? 1 : 0;
  }
  std::erase_if(workspaces_, [](const auto& entry) { return entry.second.rows.empty(); });
}

Task<Status> Meter::flush() {
  free_unused_rows();
  const std::vector<Change> all = changes();
  for (std::span<const Change> rest = all; !rest.empty();) {
    const auto page = rest.first(std::min(rest.size(), UsageStore::kPageRows));
    std::vector<machine::KvOp> puts;
    for (const Change& change : page) puts.push_back(change.put);
    Status written = co_await store_.write(std::move(puts));
    if (!written) co_return written;
    mark_stored(page);
    rest = rest.subspan(page.size());
  }
  co_return Status();
}

Task<void> Meter::run(UsageSettings settings, disk::Disk& disk, Logger log, const bool& stopping, Job& job) {
  bool spool_stored = false, failing = false;
  for (bool stopped = false; !stopped;) {
    if (!spool_stored)
      spool_stored = co_await job.wait(store_spool(store_, disk, settings.spool_directory, log));
    if (!stopping) co_await job.rest(settings.flush_us);
    stopped = stopping;
    const Status flushed = co_await job.wait(flush());
    if (!flushed) job.fail("the usage could not be stored");
    if (!flushed && !failing) log.warn("usage_not_stored", {{"error", flushed.error().what}});
    failing = !flushed;
    stopped = stopped || (failing && stopping);
  }

  const std::vector<machine::KvOp> puts = unstored();
  if (puts.empty()) co_return;
  const std::string path = fmt::format("{}/usage-{}.json", settings.spool_directory, writer_);
  Status written = disk.make_dirs(settings.spool_directory);
  if (written) written = disk::replace_file(disk, path, encode_usage_spool(puts));
  if (written)
    log.info("usage_spooled", {{"path", path}, {"rows", puts.size()}});
  else
    log.error("usage_lost", {{"rows", puts.size()}, {"error", written.error().what}});
}

}  // namespace queen::proxy
