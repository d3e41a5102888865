// Produce. The records of a request become one command, without an allocation for each. A batch is stored as
// it arrived where consumers can get it that way. Otherwise its records are encoded like those of a push.
//
// A client sends further requests before it has a response, and expects each partition to get its batches in
// the order of the connection. So requests overlap only while they wait for the log. The next one starts when
// this one is being submitted (allow_next()), and both submit from the connection's thread:
//
//   request 1   decode, admit, encode, submit ....... commit, respond
//   request 2                          decode, admit, encode, submit ....... commit, respond
//
// A command is valid only in the Raft term in which its request arrived. It is never forwarded to a new
// leader, where a later command could arrive first.
//
// A full queue can still break the order: if it refused batch 1 and then had room for batch 2, the client's
// retry of batch 1 would be stored second. Sequence numbers prevent this for an idempotent producer. For any
// other, a request to a topic with a maxSize runs alone on its connection (hold_back()), and a refused batch
// waits for room until the request's timeout. Until then nothing can overtake it, because nothing behind it
// has started.
//
// See docs/internals/kafka-producers.md for sequence numbers and stored batches.
#include <fmt/format.h>

#include <list>
#include <memory_resource>

#include "auth/bearer.h"
#include "base/backoff.h"
#include "base/time_units.h"
#include "broker/pipeline/key_activation.h"
#include "crypto/payload_cipher.h"
#include "kafka/call.h"
#include "kafka/keyless_names.h"
#include "query/state/topic_reads.h"
#include "request/key_names.h"
#include "store/typed/backlog.h"

namespace queen::kafka {
namespace {

using ProduceResult = produce_response::PartitionProduceResponse;

// Checks the records' timestamps against the topic's limits on their distance from the broker's clock
// (KIP-937). Records without a timestamp pass.
Reply<void> check_times(const machine::Topic& topic, const BatchSummary& summary, std::int64_t now_ms) {
  const auto check = [&](std::string_view config, std::int64_t time_ms,
                         std::int64_t distance_ms) -> Reply<void> {
    const std::int64_t limit_ms = machine::configured_limit(topic, config);
    if (distance_ms <= limit_ms) return {};
    return Failure{Code::invalid_timestamp,
                   fmt::format("the timestamp {} is {} ms from the broker's clock; correct it, or raise the "
                               "topic's {} ({})",
                               time_ms, distance_ms, config, limit_ms)};
  };
  if (summary.time_ms_max < 0) return {};
  const Reply<void> past =
      check(machine::kTimestampBeforeConfig, summary.time_ms_min, now_ms - summary.time_ms_min);
  return past ? check(machine::kTimestampAfterConfig, summary.time_ms_max, summary.time_ms_max - now_ms)
              : past;
}

Reply<void> check_records(const machine::Topic& topic, const BatchSummary& summary, std::int64_t now_ms) {
  if (summary.keyless && topic.compacted)
    return Failure{Code::invalid_record,
                   fmt::format("the compacted topic {} takes no record without a key", topic.name)};
  return check_times(topic, summary, now_ms);
}

// A valid batch. It has `stored` if it is stored as it arrived, and otherwise `items`, which refer to
// `bytes`.
struct DecodedBatch {
  machine::ProduceBatch head;
  ProduceResult& result;
  BatchSummary summary;
  std::string number = std::to_string(head.partition);
  std::optional<broker::BatchToStore> stored{};
  Bytes bytes{};  // the partition names and payloads
  std::vector<broker::PushItem> items{};
};

// One Produce request. It ignores the errors of Turns::next(), such as a closed connection: a producer with
// acks=0 may close its connection right after its last request, which must still be stored.
class ProduceJob {
 public:
  ProduceJob(Call& call, const ProduceRequest& request, ProduceResponse blank)
      : call_(call), request_(request), response_(std::move(blank)) {
    const request::RequestPolicy* policy = call.policy();
    left_.bytes = std::min(call.context.request_bytes_max,
                           policy != nullptr ? policy->decompressed_bytes_max : UINT64_MAX);
  }

  Task<Reply<ProduceResponse>> run() {
    for (std::size_t t = 0; t < request_.topic_data.size(); ++t) {
      const auto& partitions = request_.topic_data[t].partition_data;
      std::ignore = co_await turns_.next();
      const auto topic = call_.topic(any_part_of(request_.topic_data[t].name));
      for (std::size_t p = 0; p < partitions.size(); ++p) {
        if (p > 0) std::ignore = co_await turns_.next();
        while (!decode(topic, partitions[p].records, response_.responses[t].partition_responses[p])) {
          turns_.end_turn();
          std::ignore = co_await turns_.next();
        }
      }
    }
    if (batches_.empty()) co_return std::move(response_);

    const Reply<void> admitted = co_await admit();
    if (!admitted) co_return admitted.error();
    machine::ProduceCommand body = co_await encode();

    // Submit from the connection's thread, so that the requests of a connection keep their order.
    if (call_.large) co_await resume_on(call_.host.executor());
    call_.large = submitted_.size() > kInline.batches;  // only the work on the results is left

    if (may_wait_) co_return co_await submit_in_order(std::move(body));
    call_.host.allow_next();
    const auto outcome = co_await call_.submit(command_of(std::move(body)));
    if (!outcome) co_return failure_of_command(outcome.error());
    co_return respond(std::get<machine::ProduceOutcome>(outcome->body).batches);
  }

 private:
  struct Limits {
    std::size_t bytes, records, batches;
  };
  // The limits of a request, which exist because all other writes wait while its batches are planned. The
  // constructor takes the limit on bytes from the settings.
  static constexpr Limits kWhole{.bytes = 0, .records = 250'000, .batches = machine::kTopicPartitionsMax};
  // The limits of one step on the connection's thread. A larger step would keep the thread from its other
  // clients for milliseconds, so it moves to the parser threads.
  static constexpr Limits kInline{.bytes = 2 << 20, .records = 10'000, .batches = 1000};

  enum class Decoded : bool { yes, needs_parsers };
  struct Submitted {
    ProduceResult* result = nullptr;
    std::size_t records = 0;
  };

  // Adds a valid batch to `batches_`, and gives an invalid one its error. Returns false, with no effect, if
  // the batch is too much work for the connection's thread.
  bool decode(const Reply<machine::Topic>& topic, BytesView bytes, ProduceResult& result) {
    if (const Code code = check_partition(topic, result.index); code != Code::none) {
      set_result(result, topic ? Failure{code} : topic.error(), -1);
      return true;
    }

    const Reply<Decoded> decoded = decode_batch(*topic, bytes, result);
    if (decoded && *decoded == Decoded::needs_parsers) return false;
    if (!decoded) set_result(result, decoded.error(), -1);

    // A batch that exceeds only what earlier batches have left of the request's limits may fit the next
    // request, so it gets an error that clients retry.
    if (result.error_code == Code::message_too_large && std::ssize(bytes) <= topic->batch_bytes_max() &&
        left_.batches < kWhole.batches)
      result.error_code = Code::request_timed_out;
    if (left_.batches > 0) --left_.batches;
    return true;
  }

  // The checks that need not read the batch.
  Reply<void> check_topic_and_size(const machine::Topic& topic, BytesView bytes) const {
    if (topic.is_internal())
      return Failure{Code::invalid_topic_exception, "clients cannot write to this topic"};
    if (call_.context.cipher == nullptr && topic.encrypted)
      return call_.failure(
          {ErrorCode::encryption_required,
           fmt::format("topic {} is encrypted; set QUEEN_ENCRYPTION_KEY on this node", topic.name)});
    if (std::ssize(bytes) > topic.batch_bytes_max())
      return Failure{
          Code::message_too_large,
          fmt::format("the batch has {} bytes; send less, or raise the topic's max.message.bytes ({})",
                      bytes.size(), topic.batch_bytes_max())};
    if (left_.batches == 0)
      return Failure{Code::message_too_large,
                     fmt::format("the request has more than {} batches; split it", kWhole.batches)};
    return {};
  }

  Reply<Decoded> decode_batch(const machine::Topic& topic, BytesView bytes, ProduceResult& result) {
    if (const auto valid = check_topic_and_size(topic, bytes); !valid) return valid.error();
    if (!call_.large && bytes.size() > kInline.bytes) return Decoded::needs_parsers;

    auto batch = read_batch(bytes);
    if (!batch) return failure_of(batch.error());
    const std::int64_t now_ms = call_.context.clock.wall_us() / kMsUs;
    batch->append_time_ms = topic.uses_append_time() ? std::optional(now_ms) : std::nullopt;
    if (!call_.large && std::cmp_greater(batch->count, kInline.records)) return Decoded::needs_parsers;

    // Limiting the output of decompression also limits its time.
    const bool compressed = batch->compression != Compression::none;
    const std::size_t bytes_max = call_.large ? left_.bytes : std::min(left_.bytes, kInline.bytes);
    Reply<Bytes> expanded;
    if (compressed) expanded = expand(*batch, bytes_max);
    if (!expanded) {
      if (expanded.error().code == Code::message_too_large && bytes_max < left_.bytes)
        return Decoded::needs_parsers;
      left_.bytes /= 2;  // bounds the total work if every batch of the request fails to decompress
      return expanded.error();
    }

    const BytesView records = compressed ? *expanded : batch->records;
    if (const auto taken = take(records.size(), static_cast<std::size_t>(batch->count)); !taken)
      return taken.error();
    const auto summary = summarize(*batch, records);
    if (!summary) return failure_of(summary.error());
    if (const auto valid = check_records(topic, *summary, now_ms); !valid) return valid.error();

    if (const auto added = add_batch(topic, *batch, records, *summary, result); !added) return added.error();
    if (has_digests_ && batch->producer.id >= 0 && !batch->producer.transactional)
      batches_.back().head.digest = digest_of_batch(topic, bytes);
    return Decoded::yes;
  }

  // The hash is cryptographic, so that no sender can pass its own records off as another's. For an encrypted
  // topic it has a key, because it is stored, and could confirm a guess of the records.
  std::uint64_t digest_of_batch(const machine::Topic& topic, BytesView bytes) const {
    constexpr std::size_t kSkippedBytes =
        16;  // the offset, length and leader epoch, which a retry may change
    bytes.remove_prefix(kSkippedBytes);
    const auth::Digest digest =
        topic.encrypted ? call_.context.cipher->digest(bytes) : auth::digest_of(bytes);
    return load_le<std::uint64_t>(reinterpret_cast<const char*>(digest.data()));
  }

  // Adds a valid batch to `batches_`, unless the sender may not write to its partitions. `records` are
  // uncompressed.
  Reply<void> add_batch(const machine::Topic& topic, const RecordBatch& batch, BytesView records,
                        const BatchSummary& summary, ProduceResult& result) {
    const BatchProducer& producer = batch.producer;
    batches_.push_back({{.topic = topic.name,
                         .topic_id = topic.id,
                         .keyed = topic.keyed,
                         .partition = result.index,
                         .producer = {producer.id, producer.epoch},
                         .sequence = producer.first_sequence,
                         .transactional = producer.transactional,
                         .append_time_ms = batch.append_time_ms.value_or(-1)},
                        result,
                        summary});
    DecodedBatch& out = batches_.back();
    if (topic.allows_stored_batches && is_regular(batch, summary, records.size())) {
      out.stored =
          broker::BatchToStore{out.head.topic, out.number, batch, records.size(), summary.time_ms_max};
    } else {
      read_items(batch, records, out);
    }

    if (const auto allowed = require_partitions(topic, out); !allowed) {
      batches_.pop_back();
      return allowed.error();
    }

    call_.context.compression.received(topic.id, batch.compression);
    may_wait_ |= topic.bounded && producer.id < 0;
    return {};
  }

  // Checks the sender's grants for the partitions to which the batch goes.
  Reply<void> require_partitions(const machine::Topic& topic, const DecodedBatch& batch) const {
    const machine::ProduceBatch& head = batch.head;
    if (call_.allows(Resource::messages(head.topic))) return {};
    // The first batch turns a queue into a numbered topic. That affects all its partitions, so the sender
    // needs a grant for all of them.
    if (!topic.declared) return call_.require(Resource::messages(head.topic));
    if (!head.keyed) return call_.require(Resource::messages(head.topic, batch.number));
    for (const broker::PushItem& item : batch.items)
      if (auto allowed = call_.require(Resource::messages(head.topic, item.partition)); !allowed)
        return allowed;
    return {};
  }

  // Returns whether the batch can be stored as it arrived: every Kafka client must be able to decompress it,
  // and must find the same offsets and times in it as a pop does. A pop gives a record without a timestamp
  // its log time.
  bool is_regular(const RecordBatch& batch, const BatchSummary& summary, std::size_t records_bytes) const {
    constexpr std::size_t kBytesMax = 128 << 20;  // libzstd reads no larger frame in one segment
    return summary.consecutive && !summary.untimed && records_bytes <= kBytesMax &&
           (batch.compression == Compression::none ||
            (decompressor_.was_plain() && is_portable(batch.compression, batch.records)));
  }

  // Decompresses the records. Of the memory that this needs, only the size of the result stays charged, to
  // cover the copy of the records that outlives the result.
  Reply<Bytes> expand(const RecordBatch& batch, std::size_t bytes_max) {
    const std::size_t before = call_.memory.used_bytes();
    Reply<void> reserved;
    auto expanded = decompressor_.decompress(format_of(batch.compression), batch.records, {bytes_max},
                                             [&](std::size_t more) {
                                               reserved = reserve(more);
                                               return reserved ? Status() : Status(Error{Errc::busy, {}});
                                             });

    const std::size_t charged = call_.memory.used_bytes() - before;
    call_.memory.release(charged - std::min(charged, expanded ? expanded->size() : 0));

    if (expanded) return *std::move(expanded);
    if (!reserved) return reserved.error();
    if (expanded.error().code == Errc::full)
      return Failure{Code::message_too_large,
                     fmt::format("the records have {}; send smaller batches", expanded.error().what)};
    // The CRC has matched, so sending the batch again would not help.
    return Failure{Code::invalid_record, "the records cannot be decompressed: " + expanded.error().what};
  }

  // Counts the uncompressed records of a batch against the request's limits and memory.
  Reply<void> take(std::size_t bytes, std::size_t records) {
    constexpr std::size_t kRecordBytesMin = 7, kRecordOverheadBytes = 256, kBatchOverheadBytes = 512;
    if (records * kRecordBytesMin > bytes)
      return Failure{Code::invalid_record, "the batch has fewer records than its count"};
    if (bytes > left_.bytes || records > left_.records)
      return Failure{Code::message_too_large,
                     fmt::format("the batch has {} records in {} bytes, and the request has room for {} in "
                                 "{}; send smaller requests",
                                 records, bytes, left_.records, left_.bytes)};

    // The records exist in up to four copies: as items, as frames, as compressed frames, and packed for the
    // entry or in the log's buffer.
    constexpr std::size_t kCopies = 4;
    if (!call_.memory.allows_copies(kCopies * (taken_bytes_ + bytes)))
      return call_.out_of_memory(Refusal::for_good);
    taken_bytes_ += bytes;
    left_.bytes -= bytes;
    left_.records -= records;

    // The memory budget already allows for the copies of a request, but not for the fixed overhead of many
    // tiny records.
    const std::size_t overhead = kBatchOverheadBytes + records * kRecordOverheadBytes;
    return reserve(overhead - std::min(overhead, 2 * bytes));
  }

  // Charges memory. Unlike a refused RequestMemory::charge(), a refusal here fails only the batch.
  Reply<void> reserve(std::size_t bytes) {
    if (const Refusal refusal = call_.memory.expect(bytes); refusal != Refusal::none)
      return call_.out_of_memory(refusal);
    call_.memory.charge(bytes);
    return {};
  }

  // Converts the records, which summarize() has validated, into the items of a push.
  void read_items(const RecordBatch& batch, BytesView records, DecodedBatch& out) const {
    const auto count = static_cast<std::size_t>(batch.count);
    out.bytes.reserve(records.size() + count * (out.head.keyed ? 48 : 8) + 16);

    // Where each name and payload ends. Views must wait until `out.bytes` is complete, because it may
    // reallocate.
    std::vector<std::pair<std::size_t, std::size_t>> ends;
    ends.reserve(count);
    request::KeyNames names(call_.state().rows(), call_.tenant, out.head.topic);
    KeylessNames keyless(call_, out.head.topic);
    std::ignore = read_records(batch, records, [&](const MessageContent& content) {
      if (out.head.keyed && content.key) names.append(out.bytes, *content.key);
      if (out.head.keyed && !content.key) keyless.append(out.bytes);
      const std::size_t name_end = out.bytes.size();
      content.append_to(out.bytes);
      ends.emplace_back(name_end, out.bytes.size());
    });
    out.head.shares_key_names = names.shared();

    const BytesView bytes = out.bytes, number = out.number;
    out.items.reserve(count);
    std::size_t at = 0;
    for (const auto& [name_end, end] : ends) {
      out.items.push_back({.queue = out.head.topic,
                           .partition = name_end == at ? number : bytes.substr(at, name_end - at),
                           .payload = bytes.substr(name_end, end - name_end),
                           .null_payload = name_end == end,
                           .transaction_id = {},
                           .trace_id = {},
                           .message_id = {}});
      at = end;
    }
  }

  // Applies the tenant's plan, and makes this node's encryption key usable if a topic needs it.
  Task<Reply<void>> admit() {
    if (call_.policy() != nullptr) {
      request::RequestSummary summary;
      for (const DecodedBatch& batch : batches_) {
        summary.add(batch.items);
        if (!batch.stored) continue;
        summary.add_message({batch.head.topic, batch.number}, batch.summary.record_bytes_max);
        summary.messages += batch.stored->batch.count - 1;
        summary.stored_bytes +=
            static_cast<std::int64_t>(batch.stored->records_bytes - batch.summary.record_bytes_max);
      }

      for (int step = 0;; ++step) {
        const Reply<void> allowed = call_.check_policy(summary);
        if (allowed) break;
        if (step == kThrottleStepsMax || std::exchange(call_.report.throttle_ms, 0) == 0) co_return allowed;
        co_await sleep_for(call_.host.executor(), kThrottleStepMs * kMsUs);
        if (call_.large) co_await resume_on(call_);
      }
    }

    const query::EncryptionKeys keys(call_.context.cipher, call_.state());
    const auto encrypts = [this](const DecodedBatch& batch) {
      return call_.state().encrypts(call_.tenant, batch.head.topic);
    };
    if (keys.cipher() == nullptr || std::ranges::none_of(batches_, encrypts) || keys.active()) co_return {};

    const broker::Submit submit = [this](machine::Command step) { return call_.submit(std::move(step)); };
    const auto activated = co_await broker::activate_key(keys, submit, call_.context.new_id());
    if (!activated) co_return call_.failure(activated.error());
    co_return {};
  }

  Task<machine::ProduceCommand> encode() {
    Context& context = call_.context;
    const broker::PayloadEncryptor encryptor(context.cipher, call_.state(), call_.tenant);
    const auto limits = call_.broker().writes().options();
    broker::EncodeOptions options{context.clock.wall_us(), context.random,         context.compressors,
                                  limits.zstd_level,       limits.entry_bytes_max, &encryptor,
                                  call_.producer()};
    options.state = &call_.state();

    machine::ProduceCommand body{.transactional_id = request_.transactional_id.value_or(""),
                                 .sender = sender_};
    body.batches.reserve(batches_.size());
    submitted_.reserve(batches_.size());
    for (; !batches_.empty(); batches_.pop_front()) {
      if (call_.large || !submitted_.empty()) std::ignore = co_await turns_.next();
      DecodedBatch& batch = batches_.front();
      options.split_bytes = batch.head.keyed ? context.settings.bounds.keyed_append_bytes.get() : SIZE_MAX;
      batch.head.push = batch.stored ? broker::encode_stored_batch(*batch.stored, options)
                                     : broker::encode_push(batch.items, options).command;
      body.batches.push_back(std::move(batch.head));
      const std::size_t records =
          batch.stored ? static_cast<std::size_t>(batch.stored->batch.count) : batch.items.size();
      submitted_.push_back({.result = &batch.result, .records = records});
    }
    co_return body;
  }

  machine::Command command_of(machine::ProduceCommand body) const {
    machine::Command command = call_.command(std::move(body));
    command.leader_term = call_.term;  // forwarding could reorder the requests of a connection
    return command;
  }

  Failure failure_of_command(const RequestError& error) const {
    // If this node has a key, encryption was enabled after the records had been encoded, and a retry
    // succeeds.
    const bool raced = error.code == ErrorCode::encryption_required && call_.context.cipher != nullptr;
    return call_.failure({raced ? ErrorCode::retry : error.code, error.error});
  }

  // Submits the batches. Those that a full queue refuses are submitted again whenever the queue has room.
  Task<Reply<ProduceResponse>> submit_in_order(machine::ProduceCommand body) {
    // The wait is capped, because the connection is not read meanwhile and so stays open even if its client
    // has closed it. The cap is librdkafka's longest timeout.
    constexpr std::int32_t kWaitMsMax = 900'000;
    const std::int64_t wait_us = std::min(request_.timeout_ms, kWaitMsMax) * kMsUs;
    const std::int64_t deadline_us = call_.context.clock.mono_us() + wait_us;

    call_.host.hold_back();
    std::vector<machine::KafkaOutcome> refusals;
    for (bool has_room = true; has_room;) {
      const auto outcome = co_await call_.submit(command_of(body));
      if (!outcome) {
        const Failure failure = failure_of_command(outcome.error());
        if (refusals.empty()) co_return failure;
        // An earlier attempt may have stored some batches, so fail only those that were still waiting.
        for (const Submitted& batch : submitted_) set_result(*batch.result, failure, -1);
        co_return std::move(response_);
      }

      refusals = keep_refused(body, std::get<machine::ProduceOutcome>(outcome->body).batches);
      if (refusals.empty()) co_return std::move(response_);
      has_room = co_await wait_for_room(body, deadline_us);
    }

    // A closing connection would still run the requests that it has received, and they could overtake the
    // refused batches. A fatal error discards them.
    if (call_.client.closed.stop_requested())
      call_.report.fatal = "it ended while a batch waited for room: " + refusals.front().error;
    co_return respond(refusals);
  }

  // Leaves only the batches that wait for room in `body` and `submitted_`, and returns their outcomes. The
  // others get their results.
  std::vector<machine::KafkaOutcome> keep_refused(machine::ProduceCommand& body,
                                                  std::span<const machine::KafkaOutcome> outcomes) {
    std::vector<machine::ProduceBatch> batches = std::exchange(body.batches, {});
    const std::vector<Submitted> submitted = std::exchange(submitted_, {});
    std::vector<machine::KafkaOutcome> refusals;
    for (std::size_t i = 0; i < batches.size(); ++i) {
      if (outcomes[i].code == machine::KafkaCode::not_enough_replicas && batches[i].producer.id < 0) {
        body.batches.push_back(std::move(batches[i]));
        submitted_.push_back(submitted[i]);
        refusals.push_back(outcomes[i]);
      } else {
        report(submitted[i], outcomes[i]);
      }
    }
    return refusals;
  }

  // Returns true once a topic of `body` has room, and false at the deadline, when the connection closes or
  // when this node no longer leads. It polls, because no single event makes room: acks, commits, seeks,
  // retention, deletions and new options all do.
  Task<bool> wait_for_room(const machine::ProduceCommand& body, std::int64_t deadline_us) {
    constexpr std::int64_t kPauseUsMax = kThrottleStepMs * kMsUs;
    for (Backoff backoff(kMsUs, kPauseUsMax);;) {
      const std::int64_t left_us = deadline_us - call_.context.clock.mono_us();
      if (left_us <= 0) co_return false;
      co_await sleep_for(call_.host.executor(), std::min(backoff.next(), left_us));
      if (call_.large) co_await resume_on(call_);

      if (call_.client.closed.stop_requested() || call_.context.leading_term() != call_.term) co_return false;
      if (any_topic_has_room(body)) co_return true;
    }
  }

  bool any_topic_has_room(const machine::ProduceCommand& body) const {
    std::string_view checked;
    for (const machine::ProduceBatch& batch : body.batches) {
      if (std::exchange(checked, batch.topic) == batch.topic) continue;
      const auto backlog = store::bounded_backlog(call_.state().rows().read(), call_.tenant, batch.topic);
      if (!backlog || !backlog->full()) return true;
    }
    return false;
  }

  // `outcomes` has one element for each of `submitted_`.
  ProduceResponse respond(const std::vector<machine::KafkaOutcome>& outcomes) {
    for (std::size_t i = 0; i < submitted_.size(); ++i) report(submitted_[i], outcomes.at(i));
    return std::move(response_);
  }

  void report(const Submitted& batch, const machine::KafkaOutcome& outcome) {
    Failure result{static_cast<Code>(outcome.code), outcome.error};
    if (outcome.code == machine::KafkaCode::not_enough_replicas && call_.rights.restricted())
      result.message = request::kQueueFullWithoutNames;
    set_result(*batch.result, result, outcome.offset);
    batch.result->log_append_time_ms = outcome.append_time_ms;
    if (outcome.ok()) call_.report.records += batch.records;
  }

  void set_result(ProduceResult& result, const Failure& failure, std::int64_t offset) {
    result.error_code = failure.code;
    result.error_message = call_.memory.explain(failure.message);
    result.base_offset = offset;
    if (failure.code != Code::none) call_.report.error = failure.code;
  }

  Call& call_;
  const ProduceRequest& request_;
  ProduceResponse response_;
  Turns turns_{call_};
  Limits left_ = kWhole;
  std::size_t taken_bytes_ = 0;  // of the records
  const std::string sender_ = call_.sequence_sender();
  const bool has_digests_ = !sender_.empty() && call_.state().upgrade_complete();
  compression::Decompressor decompressor_;
  std::pmr::monotonic_buffer_resource batch_memory_{16 * sizeof(DecodedBatch)};
  std::pmr::list<DecodedBatch> batches_{&batch_memory_};  // a list, because items point into their batch
  std::vector<Submitted> submitted_;  // in the order of the command, until they have their results
  bool may_wait_ = false;             // a batch without sequence numbers is for a topic with a maxSize
};

Task<Reply<ProduceResponse>> produce(Call& call, const ProduceRequest& request) {
  if (request.acks < -1 || request.acks > 1)
    co_return Failure{Code::invalid_required_acks, "acks must be 0, 1 or all"};
  auto blank = call.blank_response(request);
  if (!blank) co_return blank.error();
  ProduceJob job(call, request, *std::move(blank));
  co_return co_await job.run();
}

}  // namespace

std::vector<Api> produce_apis() {
  return {serve<produce>(kProduce.growing(), Target::partition_leader,
                         {.transactional_id = Action::write, .topic = Action::produce})};
}

}  // namespace queen::kafka
