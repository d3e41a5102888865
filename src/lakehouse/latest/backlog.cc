#include "latest/backlog.h"

#include <algorithm>

#include "base/message_content.h"
#include "sink_format/file_scan.h"
#include "sink_format/live_files.h"
#include "sink_runtime/bucket/stored_window.h"

namespace queen::latest {
namespace {

void add_overlapping(Backlog& backlog, sink::FilePage page) {
  for (sink::LiveFile& file : page.files) {
    if (file.max_ts < backlog.from || file.min_ts >= backlog.to) continue;
    file.object.statistics.clear();
    backlog.files.push_back(std::move(file));
  }
}

// Any time is a barrier, because all older messages are in the files that begin before it.
void shorten(Backlog& backlog, std::uint64_t bytes_max) {
  std::ranges::stable_sort(backlog.files, {}, &sink::LiveFile::min_ts);
  std::uint64_t bytes = 0;
  for (const sink::LiveFile& file : backlog.files) {
    if (bytes >= bytes_max && file.min_ts > std::max(backlog.from, backlog.files.front().min_ts)) {
      backlog.to = file.min_ts;
      break;
    }
    bytes += file.object.bytes;
  }
  std::erase_if(backlog.files, [&backlog](const sink::LiveFile& file) { return file.min_ts >= backlog.to; });
}

}  // namespace

std::uint64_t Backlog::bytes() const {
  std::uint64_t sum = 0;
  for (const sink::LiveFile& file : files) sum += file.object.bytes;
  return sum;
}

Task<Outcome<Backlog>> find_backlog(Workspace& work, const sink::Committed& history, std::int64_t from,
                                    std::int64_t to) {
  Backlog backlog{.from = from, .to = to};
  if (from >= std::min(to, history.t_end)) co_return backlog;

  // This reads the root of the inventory, and then the later windows, newest first.
  sink::LiveFiles files(history);
  for (bool is_root = !history.inventory.empty(); is_root || files.next_window() != 0; is_root = false) {
    const auto text = co_await sink::get_manifest_text(work.context, work.lease, files.next_key());
    if (!text) co_return stopped_by(text.error());
    auto page = files.read(*text);
    if (!page) co_return failed(page.error().what);

    add_overlapping(backlog, *std::move(page));
    if (files.window() && files.window()->bounds.t_start <= from) break;
  }

  backlog.omits_files = files.inventory().omitted_before > from;
  for (const sink::PageEntry& entry : files.inventory().pages) {
    if (entry.max_ts < from || entry.min_ts >= to) continue;
    auto page = co_await sink::read_file_page(work.context, work.lease, entry.key);
    if (!page) co_return stopped_by(std::move(page.error()));
    add_overlapping(backlog, *std::move(page));
  }

  shorten(backlog, work.bounds().latest_backlog_bytes);
  co_return backlog;
}

SortedChanges::SortedChanges(Workspace& work)
    : work_(work),
      hash_seed_(work.context.sink.random.secret()),
      buffer_(work.bounds().latest_block_bytes, hash_seed_) {
  merge_.emplace(runs_, HeldRun(), 1, hash_seed_);
}

Task<Outcome<void>> SortedChanges::collect(const Backlog& backlog, OpenErasures& erasures,
                                           ChangeReader& reader, ShapeFinder& shapes) {
  const auto add = [&](const Change& change) {
    if (!change.is_delete) shapes.add(change.fields);
    buffer_.add(change);
  };
  const auto take = [&](const lake::Record& record) {
    const bool is_due = record.ts >= backlog.from && record.ts < backlog.to;
    if (!is_due || erasures.covers(record.partition, record.ts)) return;
    if (erasures.has_earlier_queues())
      if (const auto key = MessageContent::of(record.payload).key) erasures.note_key(key, record.ts);
    reader.read(record, add);
  };

  const auto parts = shapes.kind() == RowKind::source ? lake::RecordParts::json : lake::RecordParts::all;
  for (const sink::LiveFile& file : backlog.files)
    if (const auto scanned = co_await scan(file.object, parts, take); !scanned) co_return scanned;

  const std::uint64_t read_bytes = work_.run_bytes() / 4 / (runs_.size() + 1);
  co_return co_await work_.run([&](std::uint64_t) {
    merge_.emplace(std::move(runs_), buffer_.take_sorted(), read_bytes, hash_seed_);
    return Result<bool>(true);
  });
}

Task<Outcome<void>> SortedChanges::scan(const sink::ManifestObject& object, lake::RecordParts parts,
                                        Take take) {
  const sink::SinkContext& sink = work_.context.sink;
  sink::FileScan file(object, sink::download_bytes_max(sink.unit, sink.node), parts);
  std::shared_ptr<const Bytes> fetched;
  bool is_at_end = false;

  // It is done when the file needs a range, the buffer is full or the file ends.
  const Workspace::Step read_some = [&](std::uint64_t bytes) -> Result<bool> {
    const auto unreadable = [&object](const Error& error) {
      return Error{error.code, sink::cannot_read(object.key, error.what).why};
    };
    if (fetched)
      if (const Status status = file.supply(std::exchange(fetched, nullptr)); !status)
        return unreadable(status.error());

    for (std::uint64_t done = 0; buffer_.memory_bytes() < work_.run_bytes();) {
      if (done >= bytes) return false;
      const auto record = file.next();
      if (!record) return unreadable(record.error());
      is_at_end = *record == nullptr && !file.wanted();
      if (*record == nullptr) break;

      take(**record);
      done += sizeof(lake::Record) + (*record)->payload.size();
    }
    return true;
  };

  while (!is_at_end) {
    if (file.wanted()) {
      auto range = co_await work_.download_range(object.key, *file.wanted());
      if (!range) co_return std::unexpected(std::move(range.error()));
      fetched = std::make_shared<const Bytes>(*std::move(range));
    }

    Outcome<void> done = co_await work_.run(read_some);
    if (done && buffer_.memory_bytes() >= work_.run_bytes()) done = co_await store_run();
    if (!done) co_return done;
  }

  if (file.finish_sha256() == object.sha256) co_return {};
  co_return stopped_by(sink::cannot_read(object.key, "its SHA-256 differs from the manifest"));
}

Task<Outcome<void>> SortedChanges::store_run() {
  SortedRun run;
  const auto sorted = co_await work_.run([&](std::uint64_t bytes) { return buffer_.drain_into(run, bytes); });
  if (!sorted) co_return sorted;

  runs_.push_back(std::move(run.blocks));
  const auto name = co_await work_.upload(ObjectKind::run, std::move(run.content));
  if (!name) co_return std::unexpected(name.error());
  run_keys_.push_back(work_.key_of(*name));
  co_return {};
}

Task<Outcome<void>> SortedChanges::fetch() {
  const RunMerge::Wanted wanted = *merge_->wanted();
  auto bytes = co_await work_.download_range(run_keys_[wanted.run], wanted.range);
  if (!bytes) co_return std::unexpected(std::move(bytes.error()));
  merge_->supply(*std::move(bytes));
  co_return {};
}

Task<void> SortedChanges::remove_runs() {
  for (const std::string& key : run_keys_) {
    if (sink::interrupted(work_.context, work_.lease)) co_return;
    std::ignore = co_await work_.context.sink.store.remove(key);
  }
}

}  // namespace queen::latest
