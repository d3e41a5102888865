#include "replica/raft/log/raft_log.h"

#include <fmt/format.h>

#include <algorithm>

#include "replica/raft/log/entries.h"
#include "replica/raft/state_files.h"

namespace queen::replica {
namespace {

constexpr std::int64_t kLoadRetryUs = 20'000;

// Estimates the memory of a cached entry. The encoded bytes count twice, because the node that proposed the
// entry also keeps a decoded copy.
std::uint64_t memory_of(const LogEntry& entry) {
  return 512 + entry.bytes + entry.entry.size() + 256 * entry.messages.size();
}

Result<std::deque<EntryPtr>> load_entries(qlog::QueueLogs& logs, EntryIndex first, EntryIndex last,
                                          std::uint64_t bytes_max) {
  auto stored = logs.read_entries(first, last, bytes_max);
  if (!stored) return std::move(stored).error();
  std::deque<EntryPtr> out;
  for (qlog::StoredEntry& each : *stored) {
    auto entry = entry_from(std::move(each));
    if (!entry) return std::move(entry).error();
    out.push_back(*std::move(entry));
  }
  return out;
}

// Every node keeps this many bytes of the newest entries in memory even after they are applied and
// replicated, so that a new leader rarely has to read the disk.
constexpr std::uint64_t kCacheBytesMin = 4ULL << 20;
constexpr std::int64_t kPurgeIntervalUs = 2'000'000;
constexpr std::int64_t kUnreadableElections = 10;
constexpr std::uint64_t kBlockedWritesPerLine = 500;

}  // namespace

void EntryCache::append(std::span<const EntryPtr> entries) {
  const EntryIndex from = entries.front()->index;
  for (; !entries_.empty() && entries_.back()->index >= from; entries_.pop_back())
    bytes_ -= memory_of(*entries_.back());
  if (entries_.empty()) first_ = from;
  for (const EntryPtr& entry : entries) {
    bytes_ += memory_of(*entry);
    entries_.push_back(entry);
  }
}

void EntryCache::evict(EntryIndex up_to, std::uint64_t bytes_max) {
  for (; bytes_ > bytes_max && first_ <= up_to; ++first_.value) {
    bytes_ -= memory_of(*entries_.front());
    entries_.pop_front();
  }
}

std::vector<EntryPtr> EntryReader::read(EntryIndex first, EntryIndex last, std::uint64_t bytes_max) {
  auto& loaded = loaded_->entries;
  while (!loaded.empty() && loaded.front()->index != first) loaded.pop_front();

  const EntryIndex cached = source_.cache.first();
  std::vector<EntryPtr> out;
  std::uint64_t bytes = 0;
  EntryIndex next = first;
  for (; next <= last && (next >= cached || !loaded.empty()); ++next.value) {
    const EntryPtr& entry = loaded.empty() ? source_.cache.at(next) : loaded.front();
    bytes += entry->bytes;
    if (!out.empty() && bytes > bytes_max) return out;
    out.push_back(entry);
    if (!loaded.empty()) loaded.pop_front();
  }

  if (next <= last)
    load(next,
         EntryIndex{std::min({last.value, cached.value - 1, next.value + source_.bounds.load_entries})});
  return out;
}

void EntryReader::load(EntryIndex first, EntryIndex last) {
  if (std::exchange(loaded_->loading, true)) return;
  source_.loader.post([&source = source_, weak = std::weak_ptr(loaded_), first, last] {
    auto entries = load_entries(source.logs, first, last, source.bounds.load_bytes);
    const std::int64_t delay_us = entries ? 0 : kLoadRetryUs;
    source.thread.post_after(delay_us, [&source, weak, first, entries = std::move(entries)]() mutable {
      const auto loaded = weak.lock();
      if (!loaded) return;
      loaded->loading = false;
      if (!entries) return source.on_loaded(first, entries.error());
      loaded->entries = std::move(*entries);
      source.on_loaded(first, {});
    });
  });
}

// Queues the entries that raft-rs wants to send to the follower. While raft-rs searches for the end of the
// follower's log, it repeats its request with every heartbeat. Entries that were already sent are not sent
// again. An empty append that follows them is sent instead, which the follower rejects if they never arrived.
void AppendStream::request(const RaftMessage& append, std::uint64_t count) {
  const std::uint64_t from = append.index + 1;
  if (from < first_ || from > end_) {
    reset();
    first_ = next_ = from;
  }
  end_ = std::max(end_, from + count);
  append_ = append;
  requested_ = true;
}

std::optional<RaftMessage> AppendStream::next(const Consensus& consensus) {
  const bool may_send_entries = next_ < end_ && in_flight_bytes_ < window_bytes();
  if (!requested_ && !may_send_entries) return std::nullopt;

  RaftMessage append = append_;
  append.index = next_ - 1;
  append.log_term = consensus.term_at(EntryIndex{append.index});
  if (append.log_term == 0) {  // the previous entry has been purged from the log meanwhile
    reset();
    return std::nullopt;
  }

  if (may_send_entries)
    append.entries = reader_.read(EntryIndex{next_}, EntryIndex{end_ - 1}, bounds_.append_bytes);
  if (!std::exchange(requested_, false) && append.entries.empty()) return std::nullopt;
  if (append.entries.empty()) return append;

  next_ += append.entries.size();
  Sent& sent = in_flight_.emplace_back(Sent{.last = next_ - 1});
  for (const auto& entry : append.entries) sent.bytes += entry->bytes;
  in_flight_bytes_ += sent.bytes;
  return append;
}

void AppendStream::acknowledged(EntryIndex index) {
  if (index.value + 1 >= first_) probing_ = false;
  for (; !in_flight_.empty() && in_flight_.front().last <= index.value; in_flight_.pop_front())
    in_flight_bytes_ -= in_flight_.front().bytes;
}

void AppendStream::reset() {
  first_ = next_ = end_ = 0;
  requested_ = false;
  probing_ = true;
  in_flight_.clear();
  in_flight_bytes_ = 0;
}

RaftLog::RaftLog(RaftContext& context, const PeerTracker& peers, Parts parts, Events events)
    : context_(context),
      peers_(peers),
      parts_(std::move(parts)),
      events_(std::move(events)),
      cache_(parts_.writer.last),
      source_{cache_,
              parts_.writer.logs,
              context.settings.bounds,
              context.thread,
              parts_.loader,
              [this](EntryIndex first, const Status& status) { on_loaded(first, status); }},
      delivered_(parts_.applied),
      applied_(parts_.applied.value),
      purged_(parts_.purged.value),
      writer_(parts_.writer, {}, writer_events()) {}

LogWriter::Events RaftLog::writer_events() {
  return {
      .on_durable =
          [this](const std::vector<EntryPtr>& entries) {
            context_.thread.defer([this, count = entries.size()] { on_written(count); });
          },
      .on_blocked = [this](EntryIndex, const Error& cause) { on_blocked(cause); },
      .on_failed =
          [this](const Error& cause) { context_.thread.post([this, cause] { events_.on_failed(cause); }); }};
}

void RaftLog::write(std::uint64_t number, std::vector<EntryPtr> entries) {
  cache_.append(entries);
  writes_.push_back({number, entries.size(), context_.now_us()});
  for (EntryPtr& entry : entries) writer_.append(std::move(entry));
}

void RaftLog::on_written(std::size_t entries) {
  std::optional<std::uint64_t> number;
  for (; entries > 0 && entries >= writes_.front().entries_left; writes_.pop_front()) {
    entries -= writes_.front().entries_left;
    number = writes_.front().number;
  }
  if (entries > 0) writes_.front().entries_left -= entries;
  if (number) events_.on_durable(*number);
}

// Called on the writer thread when a log write lacks disk space or file descriptors. Raft counts on every
// entry that it has accepted, so the write is retried until it succeeds or the node stops.
void RaftLog::on_blocked(const Error& cause) {
  if (stopping_) return writer_.discard();
  if (blocked_writes_++ % kBlockedWritesPerLine == 0)
    Logger(parts_.writer.log).warn("log_write_retrying", {{"reason", cause.what}});
  if (cause.code == Errc::full) events_.on_volume_full();
}

std::int64_t RaftLog::write_delay_us() const {
  return writes_.empty() ? 0 : context_.now_us() - writes_.front().started_us;
}

void RaftLog::replicate(const RaftMessage& append, std::uint64_t count) {
  if (std::exchange(streams_term_, append.term) != append.term) streams_.clear();
  streams_.try_emplace(append.to, source_).first->second.request(append, count);
}

void RaftLog::on_append_response(const RaftMessage& response) {
  const auto stream = streams_.find(response.from);
  if (stream == streams_.end() || response.term != streams_term_) return;
  if (response.reject) return stream->second.reset();
  stream->second.acknowledged(EntryIndex{response.index});
}

void RaftLog::on_unreachable(NodeId member) {
  if (const auto stream = streams_.find(member); stream != streams_.end()) stream->second.reset();
  context_.consensus->unreachable(member);
}

void RaftLog::pump() {
  const auto status = context_.consensus->status();
  deliver(status.durable_commit);
  send_appends(status);
  cache_.evict(std::min({status.durable, delivered_, peers_.cache_floor()}), kCacheBytesMin);
  cache_.evict(status.durable, context_.settings.cache_bytes_max);
}

void RaftLog::deliver(EntryIndex commit) {
  for (const EntryIndex done = applied(); !unapplied_.empty() && unapplied_.front().last <= done;
       unapplied_.pop_front())
    unapplied_bytes_ -= unapplied_.front().bytes;

  // Limit the bytes of committed entries that wait for the apply thread. They cannot be evicted from memory,
  // so besides their own limit they may take at most half of the entry cache.
  const Bounds& bounds = context_.settings.bounds;
  const std::uint64_t cached_max =
      std::max(context_.settings.cache_bytes_max / 2, bounds.delivery_bytes.get());
  const std::uint64_t bytes_max = std::min(cached_max, bounds.unapplied_bytes.get());

  while (delivered_ < commit && unapplied_bytes_ < bytes_max) {
    auto entries = delivery_reader_.read(EntryIndex{delivered_.value + 1}, commit, bounds.delivery_bytes);
    if (entries.empty()) return;
    delivered_ = entries.back()->index;
    Delivery& delivery = unapplied_.emplace_back(Delivery{.last = delivered_});
    for (const auto& entry : entries) delivery.bytes += entry->bytes;
    unapplied_bytes_ += delivery.bytes;
    events_.on_committed(std::move(entries));
  }
}

void RaftLog::send_appends(const Consensus::Status& status) {
  if (!status.leads || status.term != streams_term_) streams_.clear();
  std::erase_if(streams_,
                [this](const auto& stream) { return context_.membership().find(stream.first) == nullptr; });
  for (auto& [to, stream] : streams_) {
    const std::uint64_t directory_id = context_.membership().find(to)->directory_id;
    while (auto append = stream.next(*context_.consensus))
      if (!context_.links.send(to, std::move(*append), directory_id)) on_unreachable(to);
  }
}

void RaftLog::on_loaded(EntryIndex first, const Status& status) {
  const bool needed_here = first > delivered_;
  // Carry on if the read of log entries succeeded or can be retried (`busy`). Also ignore a failure to read
  // entries that this node does not need and has purged from the Raft log meanwhile, since their files may
  // have been deleted.
  if (status || status.error().code == Errc::busy ||
      (!needed_here && first <= context_.consensus->status().purged))
    return events_.on_loaded();

  const std::string what =
      fmt::format("entry {} cannot be read from the logs: {}", first.value, status.error().what);
  if (needed_here) return events_.on_failed({status.error().code, what});
  if (!unreadable()) context_.log.error("log_unreadable", {{"reason", what}});
  unreadable_until_us_ = context_.now_us() + kUnreadableElections * context_.settings.election_us;
}

// Drops a prefix of the Raft log. The new start is saved on disk before purged() allows the files to be
// deleted. After a restart, Raft would otherwise try to send entries that are no longer on the disk.
void RaftLog::purge(EntryIndex limit) {
  if (context_.now_us() < next_purge_us_) return;
  const auto status = context_.consensus->status();
  const EntryIndex index =
      std::max(status.purged, std::min({limit, status.durable_commit, peers_.purge_floor()}));
  if (index <= purged()) return;

  next_purge_us_ = INT64_MAX;
  context_.consensus->purge(index);
  parts_.loader.post([this, index] {
    // If the index cannot be saved, the only effect is that old log files are kept until the next attempt.
    if (save_purged(parts_.disk, parts_.directory, index))
      purged_.store(index.value, std::memory_order_release);
    context_.thread.post([this] { next_purge_us_ = context_.now_us() + kPurgeIntervalUs; });
  });
}

void RaftLog::stop() {
  stopping_ = true;
  writer_.stop();
}

}  // namespace queen::replica
