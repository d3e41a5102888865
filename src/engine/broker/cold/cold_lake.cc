#include "broker/cold/cold_lake.h"

#include "machine/apply/apply.h"
#include "query/read/cold_log.h"
#include "query/read/reader.h"

namespace queen::broker {
namespace {

using machine::ColdData;
using machine::ColdRead;

// Adds messages read from the lake to `facts`, the data that a command brings to the planner. Consecutive
// messages are recorded as one append. Skips the messages that `facts` already has.
void add_lake_appends(ColdData& facts, Pid pid, std::span<const query::Message> messages) {
  machine::ColdAppend* append = nullptr;
  for (const query::Message& message : messages) {
    const auto offset = static_cast<std::int64_t>(message.offset);
    if (const auto known = facts.at(pid, offset);
        known != facts.appends.end() && known->first <= ColdData::Key{pid, offset}) {
      append = nullptr;
      continue;
    }
    if (append == nullptr) append = &facts.appends[{pid, offset}];
    append->end = offset;
    append->created_at = message.ts_us;
    append->raw_bytes += message.transaction_id.size() + message.payload.size();
    append->hashes += xxh3_128(message.transaction_id).view();
  }
}

}  // namespace

std::optional<query::PartitionHistory> ColdLake::history_for(const ColdRead& lookup) const {
  auto partition = history_.of(lookup.pid);
  if (!partition || lookup.from >= partition->row.log_start) return std::nullopt;
  partition->range.from = static_cast<std::uint64_t>(lookup.from);
  return partition;
}

Task<RequestResult<void>> ColdLake::serve(ColdData& facts, std::vector<ColdRead>& lookups) {
  const std::vector<ColdRead> all = std::exchange(lookups, {});
  for (const ColdRead& lookup : all) {
    const auto partition = lookup.kind == ColdRead::Kind::appends ? std::nullopt : history_for(lookup);
    if (!partition) {
      lookups.push_back(lookup);
      continue;
    }

    const auto found = co_await history_.find(*partition, lookup.since_us);
    if (!found) {
      facts.set_unreadable(lookup.pid);
      co_return found.error();
    }

    ColdRead rest = lookup;
    rest.from = std::max(lookup.from, static_cast<std::int64_t>(found->offset));
    if (rest.from < partition->row.log_start || rest.from > rest.to) {
      facts.starts.push_back({lookup, rest.from, found->ts_us});
      continue;
    }

    co_await resume_on(*context_.threads.readers);
    if (const Status read =
            query::ColdLog(context_.logs, context_.settings.bounds.reads).read({&rest, 1}, facts);
        !read) {
      facts.set_unreadable(lookup.pid);
      co_return RequestError{ErrorCode::internal, read.error().what};
    }
    facts.starts.back().cold_read = lookup;
  }
  co_return RequestResult<void>();
}

Task<RequestResult<void>> ColdLake::serve(machine::PopCommand& pop, const machine::PopOutcome& asked,
                                          std::vector<ColdRead>& lookups) {
  const auto first = history_for(lookups.front());
  if (first && lookups.front().since_us <= first->newest_us && pop.cold.empty() && !pop.partition &&
      !asked.conflation) {
    auto chosen = co_await order_.choose(pop.group, asked, *first);
    if (!chosen.empty()) lookups = std::move(chosen);
  }

  // Drop the data that was read for earlier attempts of this pop. Those attempts leased no messages, and the
  // pop's command, which carries the data, would otherwise grow with every attempt.
  pop.cold.appends.clear();
  std::erase_if(pop.cold.covered, [](const ColdData::Range& range) { return range.from <= range.to; });
  // The most partitions that a pop remembers as unreadable from the lake, to bound its command's size. Each
  // is an empty range in `covered`, which has no others by now. The newest are kept, because the planner
  // resumes its search after the one that failed last.
  constexpr std::ptrdiff_t kUnreadableMax = 128;
  if (auto& marks = pop.cold.covered; std::ssize(marks) > kUnreadableMax)
    marks.erase(marks.begin(), marks.end() - kUnreadableMax);
  std::erase_if(pop.cold.starts, [&](const machine::ColdStart& start) {
    return std::ranges::count(lookups, start.cold_read.pid, &ColdRead::pid) == 0;
  });

  const auto searched = co_await serve(pop.cold, lookups);
  const auto measured = co_await serve_sizes(pop, lookups);
  co_return measured ? searched : measured;
}

Task<RequestResult<void>> ColdLake::serve_sizes(machine::PopCommand& pop, std::vector<ColdRead>& lookups) {
  std::vector<query::PartitionHistory> partitions;
  std::vector<ColdRead> served;
  std::erase_if(lookups, [&](const ColdRead& lookup) {
    auto partition = lookup.kind == ColdRead::Kind::appends ? history_for(lookup) : std::nullopt;
    if (!partition) return false;
    partition->range.count_max = static_cast<std::uint64_t>(lookup.to + 1 - lookup.from);
    order_.narrow(pop.group, *partition);
    partitions.push_back(*std::move(partition));
    served.push_back(lookup);
    return true;
  });

  const auto results = co_await history_.read(partitions, query::LakeRange().bytes_max);
  RequestResult<void> out;
  for (std::size_t i = 0; i < results.size(); ++i) {
    const Pid pid = partitions[i].pid;
    if (!results[i]) {
      out = results[i].error();
      pop.cold.set_unreadable(pid);
      order_.leave_out(pop.group, partitions[i]);
      continue;
    }

    const auto first = static_cast<std::int64_t>(results[i]->start);
    const std::vector<query::Message>& messages = results[i]->read.messages;
    if (first > served[i].from) pop.cold.set_history_start(pid, first);
    if (!messages.empty()) pop.cold.covered.push_back({pid, first, first + std::ssize(messages) - 1});
    add_lake_appends(pop.cold, pid, messages);
  }

  if (out && !results.empty() && pop.cold.appends.empty() && !pop.partition)
    co_await skip_expired_after(pop, partitions.back());
  co_return out;
}

// `expired` is a partition whose requested messages have expired even from the lake. Finds more such
// partitions among those that the pop would try next, and marks them for the planner to skip. They tend to be
// neighbours, and skipping them one at a time would cost a log entry each.
Task<void> ColdLake::skip_expired_after(machine::PopCommand& pop, const query::PartitionHistory& expired) {
  const auto next_ready = [&](Pid after) -> std::optional<Pid> {
    const auto view = context_.store.read();
    const store::Group* group = view->find_group(expired.row.queue, pop.group);
    if (group == nullptr) return std::nullopt;
    return view->next_ready(group->id, Pid{after.value + 1}, store::kPidEnd, machine::safe_time_us(view)).pid;
  };

  auto pid = next_ready(expired.pid);
  for (int i = 0; pid && i < context_.settings.bounds.expired_partitions; ++i, pid = next_ready(*pid)) {
    const auto partition = history_.of(*pid);
    if (!partition) break;
    const auto first = co_await history_.find(*partition, 0);
    if (!first || std::cmp_less_equal(first->offset, partition->row.last_offset)) break;
    pop.cold.set_history_start(*pid, partition->row.log_start);
  }
}

Task<RequestResult<void>> ColdLake::serve(machine::AckCommand& ack, std::vector<ColdRead>& lookups) {
  DeadLetterCopies copies(context_, ack);
  const std::vector<ColdRead> all = std::exchange(lookups, {});
  for (ColdRead lookup : all) {
    // Only the offsets below txns_start are read from the lake, because the log has the transaction id hashes
    // of the later ones.
    if (const auto partition = history_for(lookup); partition && lookup.from < partition->row.txns_start) {
      const auto last = static_cast<std::uint64_t>(std::min(lookup.to, partition->row.txns_start - 1));
      const auto served = co_await serve_hashes(ack, partition->only(partition->range.from, last), copies);
      if (!served) co_return served;
      ack.cold.covered.push_back({lookup.pid, lookup.from, lookup.to});
      lookup.from = partition->row.txns_start;
    }
    if (lookup.from <= lookup.to) lookups.push_back(lookup);
  }
  co_return RequestResult<void>();
}

// Searches the lake for the partition's messages that `ack` names. Reads growing pieces until all are found,
// the offset range ends, or the total reaches eight times the byte limit of one read.
Task<RequestResult<void>> ColdLake::serve_hashes(machine::AckCommand& ack, query::PartitionHistory partition,
                                                 DeadLetterCopies& copies) {
  copies.begin(partition.pid);
  query::LakeRange& range = partition.range;
  range.count_max = copies.items_left();
  for (std::uint64_t bytes = 0;
       copies.items_left() > 0 && range.from < range.end && bytes < 8 * range.bytes_max;) {
    query::PartitionHistory part = partition;
    order_.narrow(ack.group, part);
    const auto found = co_await history_.read(std::move(part));
    if (!found) co_return found.error();

    if (found->start > range.from)
      ack.cold.set_history_start(partition.pid, static_cast<std::int64_t>(found->start));
    add_lake_appends(ack.cold, partition.pid, found->read.messages);
    for (const query::Message& message : found->read.messages)
      if (auto copied = copies.offer(message, DeadLetterCopies::Source::lake); !copied) co_return copied;

    bytes += found->read.bytes();
    range.from = found->start + found->read.messages.size();
    range.count_max = std::min(4 * range.count_max, query::LakeRange().count_max);
  }
  co_return RequestResult<void>();
}

// If the lake cannot be read, the ack as a whole does not fail. The items that were to be searched for stay
// marked as failed.
Task<void> ColdLake::look_back(const machine::AckCommand& ack, machine::AckOutcome& outcome) {
  for (machine::AckOutcome::LookBack& search : outcome.look_back) {
    ColdRead& range = search.range;
    const auto partition = range.from <= range.to ? history_for(range) : std::nullopt;
    if (!partition || range.from >= partition->row.txns_start) continue;
    const auto found =
        co_await history_.read(partition->only(partition->range.from, static_cast<std::uint64_t>(range.to)));
    co_await resume_on(*context_.threads.readers);
    if (!found) break;

    ColdData facts;
    add_lake_appends(facts, range.pid, found->read.messages);
    machine::resolve_duplicate_acks(ack, range, facts, search.items, outcome);
    range.from = partition->row.txns_start;
  }
}

Task<RequestResult<machine::UnblockCommand::Message>> ColdLake::dead_letter(Pid pid, std::uint64_t queue_id,
                                                                            std::int64_t offset) {
  const auto at = static_cast<std::uint64_t>(offset);
  const query::Messages kept = query::Reader(context_.store, context_.logs).range(pid, queue_id, at, at, 1);
  if (const auto partition = history_.of(pid); partition && offset < partition->row.log_start) {
    const auto found = co_await history_.read(partition->only(at, at));
    if (!found) co_return found.error();
    if (!found->read.messages.empty()) {
      const query::Message& message = found->read.messages.front();
      auto copy = plaintext_copy(context_, partition->tenant, partition->encrypted, message);
      if (!copy) co_return copy.error();
      co_return machine::UnblockCommand::Message{pid, offset, std::string(message.transaction_id), message.id,
                                                 *std::move(copy)};
    }
  }

  if (kept.messages.empty())
    co_return RequestError{
        ErrorCode::conflict,
        fmt::format("the message at offset {} is removed or damaged; skip it instead", offset)};
  co_return machine::UnblockCommand::Message{pid, offset, std::string(kept.messages.front().transaction_id)};
}

Task<ColdLake::Claimed> ColdLake::read_claims(const std::string& group,
                                              std::span<const machine::PopClaim> claims,
                                              std::uint64_t bytes_max) {
  std::vector<query::PartitionHistory> partitions;
  for (const machine::PopClaim& claim : claims) {
    const auto partition = claim.cold ? history_.of(claim.pid) : std::nullopt;
    if (!partition || claim.deliver_from >= partition->range.end) continue;
    order_.narrow(group, partitions.emplace_back(partition->only(claim.deliver_from, claim.last)));
  }

  auto results = co_await history_.read(partitions, bytes_max);
  Claimed out;
  for (std::size_t i = 0; i < results.size(); ++i) {
    const query::LakeRange& range = partitions[i].range;
    RequestResult<query::Messages>& read = out[partitions[i].pid];
    if (!results[i])
      read = results[i].error();
    else if (results[i]->start > range.from)
      read = RequestError{
          ErrorCode::retry,
          fmt::format(
              "offset {} of partition {} has expired from the lake; retry, and skip it if the error stays",
              range.from, range.partition)};
    else
      read = std::move(results[i]->read);
  }
  co_return out;
}

}  // namespace queen::broker
