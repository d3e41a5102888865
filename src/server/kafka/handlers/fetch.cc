// Fetch: reads of numbered partitions. There are no fetch sessions (KIP-227), and the log has only committed
// records, so both isolation levels read the same.
#include "base/time_units.h"
#include "kafka/partition_reads.h"
#include "kafka/protocol/record_batch.h"
#include "kafka/wakeup.h"

namespace queen::kafka {
namespace {

// While a fetch waits for its minimum, the records that arrive are added to those that it has.
class FetchJob {
 public:
  FetchJob(Call& call, const FetchRequest& request, FetchResponse blank)
      : call_(call), request_(request), response_(std::move(blank)) {}

  Task<Reply<FetchResponse>> run() {
    constexpr std::int32_t kWaitMsMax = 60'000;
    broker::QueryService& queries = call_.broker().queries();
    const std::int64_t end_us =
        call_.context.clock.mono_us() + std::min(request_.max_wait_ms, kWaitMsMax) * kMsUs;
    const Reply<void> resolved = co_await resolve_partitions();
    if (!resolved) co_return resolved.error();
    co_await read_all();
    while (!is_complete(end_us)) {
      // Read again after registering, so that no append is missed.
      const Wakeup wakeup;
      const auto wait = queries.on_partition_append(call_.tenant, entries_, wakeup);
      const std::int64_t began_us = call_.context.clock.mono_us();
      co_await read_all();
      if (!is_complete(end_us)) {
        // Pause for a multiple of the time that a read takes. Each round visits every partition twice, and a
        // fetch that waits for its minimum should spend at most a tenth of the time reading.
        const std::int64_t next_us = began_us + 20 * (call_.context.clock.mono_us() - began_us);
        const Wakeup pause;
        if (bytes_ > 0) co_await pause.wait(call_.context, std::min(next_us, end_us), call_.client.closed);
        co_await wakeup.wait(call_.context, end_us, call_.client.closed);
        co_await resume_on(queries);
        if (topics_exist()) co_await read_all();
      }
      queries.cancel_wait(wait);
    }
    co_return std::move(response_);
  }

 private:
  // Of the batches that are built for a partition.
  struct Format {
    TopicCompression::Setting compression;
    bool append_time;
  };
  // The most that a batch and a record add to the size of the payloads.
  static constexpr std::int64_t kBatchBytes = record_batch::kHeaderBytes, kRecordBytes = 24;
  static constexpr std::size_t kBoundsAtOnce = 256;  // partitions, under one lock of the store

  Task<Reply<void>> resolve_partitions() {
    constexpr std::int16_t kTopicIdsFrom = 13;
    const bool by_id = call_.version >= kTopicIdsFrom;
    PartitionCheck check_readable(call_);
    for (std::size_t t = 0; t < request_.topics.size(); ++t) {
      if (const auto turn = co_await turns_.next(); !turn) co_return turn;
      const auto& asked = request_.topics[t];
      const auto topic = by_id ? call_.topic(asked.topic_id) : call_.topic(asked.topic);
      for (std::size_t p = 0; p < asked.partitions.size(); ++p) {
        if (const auto turn = co_await turns_.next(); !turn) co_return turn;
        const auto& partition = asked.partitions[p];
        auto& result = response_.responses[t].partitions[p];
        const Code code = check_readable(topic, partition.partition, partition.current_leader_epoch);
        if (code != Code::none) {
          fail(result, code);
          continue;
        }
        call_.memory.charge(sizeof(query::FetchEntry) + topic->name.size());
        if (topic_ids_.empty() || topic_ids_.back() != topic->id) topic_ids_.push_back(topic->id);
        entries_.push_back(
            {.queue = topic->name,
             .partition = std::to_string(partition.partition),
             .offset = static_cast<std::uint64_t>(partition.fetch_offset),
             .bytes_max = static_cast<std::uint64_t>(std::clamp(partition.partition_max_bytes, 1, 8 << 20)),
             .bounds_only = true});
        results_.push_back(&result);
        formats_.push_back({TopicCompression::setting_of(*topic), topic->uses_append_time()});
      }
    }
    co_return call_.check_memory();
  }

  bool client_reads(Compression compression) const {
    constexpr std::int16_t kZstdFrom = 10;  // KIP-110
    return compression != Compression::zstd || call_.version >= kZstdFrom;
  }

  Compression compression_of(const TopicCompression::Setting& setting) const {
    const Compression compression = call_.context.compression.of(setting);
    return client_reads(compression) ? compression : Compression::none;
  }

  // Partitions are read by name, so a wait must end if a topic has been created again.
  bool topics_exist() {
    if (std::ranges::all_of(topic_ids_, [&](const Uuid& id) { return call_.topics().find(id).has_value(); }))
      return true;
    call_.report.error = Code::unknown_topic_id;
    return false;
  }

  bool is_complete(std::int64_t end_us) const {
    // A fetch waits with its records only while three quarters of the response budget are free.
    const ResponseBudget& budget = *call_.context.responses;
    const bool needs_memory = bytes_ > 0 && 16 * budget.allowance() < 3 * budget.bytes_max();
    return full_ || needs_memory || bytes_ >= request_.min_bytes || call_.report.error != Code::none ||
           call_.context.clock.mono_us() >= end_us || call_.client.closed.stop_requested() ||
           call_.broker().draining();
  }

  Task<void> read_all() {
    ResponseBudget& budget = *call_.context.responses;
    const std::uint64_t allowed = std::min(
        budget.allowance(), call_.policy() != nullptr ? call_.policy()->decompressed_bytes_max : UINT64_MAX);
    bytes_max_ = std::min<std::int64_t>(request_.max_bytes, static_cast<std::int64_t>(allowed));
    // Stop adding records after a time, because even a few bytes can take long to read if they are parts of
    // large appends.
    const std::int64_t enough_us = call_.context.clock.mono_us() + 250 * kMsUs;
    query::FetchResults bounds;
    for (std::size_t i = 0; i < entries_.size(); ++i) {
      if (i % kBoundsAtOnce == 0) bounds = co_await read_bounds(i);
      if (!bounds.empty() && is_at_end(entries_[i], bounds[i % kBoundsAtOnce])) {
        set_bounds(*results_[i], bounds[i % kBoundsAtOnce]);
        continue;
      }

      const Reply<void> turn = co_await turns_.next();
      if (bytes_ > 0 && call_.context.clock.mono_us() >= enough_us) bytes_max_ = 0;
      Code code = turn ? Code::none : turn.error().code;
      if (turn) code = co_await read_one(entries_[i], formats_[i], *results_[i]);
      if (code != Code::none) fail(*results_[i], code);
    }
    if (bytes_ > 0) charge_ = budget.charge(static_cast<std::uint64_t>(bytes_));
  }

  // Most partitions of a consumer that keeps up have nothing new, and one look at the store shows that for
  // many. Returns nothing after an error, which the read of each partition then reports.
  Task<query::FetchResults> read_bounds(std::size_t first) {
    if (const Reply<void> turn = co_await turns_.next(); !turn) co_return query::FetchResults();

    const auto some = std::span(entries_).subspan(first, std::min(kBoundsAtOnce, entries_.size() - first));
    const query::FetchLimits limits;
    auto bounds = co_await call_.broker().queries().read(call_.tenant, some, limits);
    co_return bounds ? *std::move(bounds) : query::FetchResults();
  }

  static bool is_at_end(const query::FetchEntry& entry, const query::FetchEntryResponse& bounds) {
    return bounds.error == query::EntryError::none && entry.offset == bounds.high_watermark;
  }

  static void set_bounds(fetch_response::PartitionData& result, const query::FetchEntryResponse& read) {
    result.high_watermark = result.last_stable_offset = static_cast<std::int64_t>(read.high_watermark);
    result.log_start_offset = static_cast<std::int64_t>(read.first_readable);
    result.aborted_transactions.emplace();
  }

  Task<Code> read_one(query::FetchEntry& entry, const Format& format, fetch_response::PartitionData& result) {
    const std::int64_t room = std::min(
        static_cast<std::int64_t>(entry.bytes_max) - std::ssize(result.records), bytes_max_ - bytes_);
    query::FetchEntry part = entry;
    part.bytes_max = static_cast<std::uint64_t>(std::max<std::int64_t>(room, 1));
    part.whole_appends = compression_of(format.compression) != Compression::none;
    part.stored_batches = true;
    part.bounds_only = room <= 0 && bytes_ > 0;
    auto read = co_await read_partition(call_, part);
    // This node may have been deposed unawares, and must not make the consumer reset its position.
    if (read && entry.offset > read->high_watermark && !caught_up_) {
      const Reply<void> current = co_await call_.catch_up();
      co_await resume_on(call_.broker().queries());
      caught_up_ = current.has_value();
      read = co_await read_partition(call_, part);
    }
    const auto is_unreadable = [this](const query::Message& message) {
      return message.batch_records > 0 && !client_reads(record_batch::compression_of_stored(message.payload));
    };
    if (read && std::ranges::any_of(read->messages.messages, is_unreadable)) {
      part.stored_batches = false;
      read = co_await read_partition(call_, part);
    }
    if (!read) co_return read.error().code;
    if (read->error != query::EntryError::none)
      co_return caught_up_.value_or(true) ? Code::offset_out_of_range : Code::not_leader_or_follower;
    set_bounds(result, *read);
    append_records(read->messages.messages, room, format, entry, result.records);
    full_ = full_ || (bytes_ > 0 && entry.offset < read->high_watermark);
    co_return Code::none;
  }

  // The first record or stored batch of a partition may exceed its limit, and the first of the response any
  // limit (KIP-74). For batches that are built here, limits apply before compression, so then the whole first
  // append may, as the producer's batch would in Kafka.
  void append_records(std::span<const query::Message> messages, std::int64_t room, const Format& format,
                      query::FetchEntry& entry, Bytes& out) {
    const bool compresses = compression_of(format.compression) != Compression::none;
    std::int64_t bytes = 0;
    std::size_t count = 0;
    for (; count < messages.size(); ++count) {
      std::int64_t with_next = bytes + std::ssize(messages[count].payload);
      const bool begins_batch = count == 0 || messages[count - 1].batch_records > 0 ||
                                (format.append_time && messages[count].ts_us != messages[count - 1].ts_us);
      if (messages[count].batch_records == 0) with_next += kRecordBytes + (begins_batch ? kBatchBytes : 0);
      const bool leads = count == 0 || (compresses && messages[count].ts_us == messages[0].ts_us);
      const bool fits = bytes_ == 0 && count == 0
                            ? call_.context.responses->admits(static_cast<std::uint64_t>(with_next))
                            : with_next <= (leads ? bytes_max_ - bytes_ : room);
      if (!fits) break;
      bytes = with_next;
    }
    if (count == 0) {
      if (!messages.empty() && bytes_ > 0) bytes_max_ = 0;  // spares the other partitions a read in vain
      return;
    }
    out.reserve(out.size() + static_cast<std::size_t>(bytes));
    for (auto rest = messages.first(count); !rest.empty();)
      rest = rest.subspan(append_batch(rest, format, out));
    for (const query::Message& message : messages.first(count))
      call_.report.records += message.end_offset() - std::max(entry.offset, message.offset);
    entry.offset = messages[count - 1].end_offset();
  }

  // Appends a stored batch, or builds one of the messages up to the next. Returns how many it has taken.
  std::size_t append_batch(std::span<const query::Message> messages, const Format& format, Bytes& out) {
    const auto epoch = static_cast<std::int32_t>(call_.term);
    if (const query::Message& stored = messages.front(); stored.batch_records > 0) {
      record_batch::append_stored(out, stored.payload, static_cast<std::int64_t>(stored.offset), epoch);
      bytes_ += std::ssize(stored.payload);
      return 1;
    }
    bytes_ -= std::ssize(out);
    const Compression compression = compression_of(format.compression);
    BatchWriter batch(out, epoch);
    if (format.append_time) batch.use_append_time(compression);
    std::size_t count = 0;
    for (; count < messages.size() && messages[count].batch_records == 0; ++count)
      batch.add(static_cast<std::int64_t>(messages[count].offset), messages[count].ts_us / kMsUs,
                MessageContent::of(messages[count].payload));
    bytes_ += std::ssize(out);
    batch.finish(compression);
    return count;
  }

  void fail(fetch_response::PartitionData& result, Code code) {
    call_.report.error = code;
    if (result.records.empty())
      result = {.partition_index = result.partition_index, .error_code = code, .high_watermark = -1};
  }

  Call& call_;
  const FetchRequest& request_;
  Turns turns_{call_, Turns::On::readers};
  FetchResponse response_;
  std::vector<query::FetchEntry> entries_;               // with the next offset to read; `bounds_only`
  std::vector<fetch_response::PartitionData*> results_;  // of each entry
  std::vector<Format> formats_;                          // the same
  std::vector<Uuid> topic_ids_;
  std::int64_t bytes_ = 0, bytes_max_ = 0;
  ResponseBudget::Charge charge_;
  bool full_ = false;              // a limit has kept records out
  std::optional<bool> caught_up_;  // whether the read barrier has passed, if one was needed
};

Task<Reply<FetchResponse>> fetch(Call& call, const FetchRequest& request) {
  if (request.session_epoch > 0) co_return FetchResponse{.error_code = Code::fetch_session_id_not_found};
  if (const auto allowed = call.check_policy({.waits = request.max_wait_ms > 0 && request.min_bytes > 0});
      !allowed)
    co_return allowed.error();
  auto blank = call.blank_response(request);
  if (!blank) co_return blank.error();
  FetchJob job(call, request, *std::move(blank));
  co_return co_await job.run();
}

}  // namespace

std::vector<Api> fetch_apis() {
  return {serve<fetch>(kFetch, Target::partition_leader, {.topic = Action::fetch})};
}

}  // namespace queen::kafka
