#include "sim/workloads/traffic.h"

namespace queen::sim {
namespace {

using PushCallResult = RequestResult<broker::PushResponse>;
using PopCallResult = RequestResult<broker::PopResponse>;
using ItemStatus = broker::PushItemResponse::Status;

constexpr int kTriesMax = 6;
constexpr std::int64_t kWaitUs = 2 * kSecondUs;

// Returns false if any item failed.
bool record_push(Harness& harness, const Batches& batches, const Reply<PushCallResult>& reply) {
  bool all = true;
  for (std::size_t b = 0; b < batches.size(); ++b) {
    const auto& [where, ids] = batches[b];
    for (std::size_t i = 0; i < ids.size(); ++i) {
      const auto& item = reply.value->batches.at(b).at(i);
      all = all && item.status != ItemStatus::error;
      if (item.status == ItemStatus::error) continue;
      const bool queued = item.status == ItemStatus::queued;
      harness.trace.note("client", "pushed {} at {} {}", ids[i], item.offset, queued ? "" : "(duplicate)");
      harness.messages.stored(where, ids[i], item.offset,
                              queued ? std::optional(reply.before_us) : std::nullopt, reply.after_us);
    }
  }
  return all;
}

// Sets `claim` to the messages actually delivered. Returns false if there were none.
bool record_delivery(Harness& harness, const broker::PopPart& part, ObservedClaim& claim) {
  claim.pid = part.claim.pid.value;
  claim.first = static_cast<std::int64_t>(part.claim.first);
  std::int64_t next = claim.first;
  for (const auto& message : part.messages) {
    if (static_cast<std::int64_t>(message.offset) != next++) {
      harness.trace.violate("delivered in order", "{}/{} offset {}: not the next", claim.where.queue,
                            claim.where.partition, message.offset);
      return false;
    }
    harness.messages.seen(claim.where, {message.offset, message.ts_us, std::string(message.transaction_id),
                                        std::string(message.payload)});
  }
  claim.last = next - 1;
  harness.trace.note("client", "group {} received {}/{} {}..{} of lease {}, {} to {}", claim.group,
                     claim.where.queue, claim.where.partition, claim.first, claim.last, claim.lease_id,
                     claim.before_us, claim.after_us);
  return claim.last >= claim.first;
}

}  // namespace

machine::PushCommand push_command(Harness& harness, Client& client, const Batches& batches) {
  machine::PushCommand body;
  for (const auto& [where, ids] : batches)
    body.batches.push_back(batch_of(
        client, where, ids, harness.messages.rules(where.queue).encrypted ? harness.cipher : nullptr));
  return body;
}

Task<bool> tracked_push(Harness& harness, Client& client, Batches batches, PushRetry retry) {
  const bool must_know = retry == PushRetry::until_acknowledged;
  const int most = retry == PushRetry::one_try ? 1 : kTriesMax;
  for (const auto& [where, ids] : batches)
    for (const auto& id : ids) harness.messages.sending(where, id);
  bool maybe_stored = false;
  for (int tries = 0; tries < most || must_know; ++tries) {
    const machine::Command command = command_of(client, push_command(harness, client, batches));
    Client::Start<PushCallResult> start = [command](SimNode& node,
                                                    UniqueFunction<void(PushCallResult)> done) {
      queen::start(node.broker().writes().push(with_deadline(command, node)), std::move(done));
    };
    ++harness.calls;
    const auto reply = co_await client.call<PushCallResult>(std::move(start), kCallTimeoutUs);
    if (reply) ++harness.responses;
    if (reply && reply->value) co_return record_push(harness, batches, *reply);
    maybe_stored = maybe_stored || !reply || !changed_nothing(reply->value.error().code);
    if (harness.quiet && !must_know && client.rng().chance(50)) break;
    co_await client.sleep(client.rng().between(0, kSecondUs));
  }
  if (maybe_stored) co_return false;
  for (const auto& [where, ids] : batches)
    for (const auto& id : ids) harness.messages.rejected(where, id);
  co_return false;
}

machine::PopCommand pop_command(Client& client, const std::string& queue, const std::string& group) {
  machine::PopCommand body;
  body.queue = queue;
  body.group = group;
  body.partitions_max = 10;
  body.lease_seconds = 2;
  body.subscription.mode = machine::Subscription::Mode::all;
  body.lease_id = client.uuid();
  body.queue_uuid = client.uuid();
  body.group_uuid = client.uuid();
  return body;
}

Task<std::optional<Reply<PopCallResult>>> untracked_pop(Client& client, const machine::PopCommand& body,
                                                        bool wait) {
  const machine::Command command = command_of(client, body);
  Client::Start<PopCallResult> start = [command, wait](SimNode& node,
                                                       UniqueFunction<void(PopCallResult)> done) {
    const std::int64_t deadline_us = node.request_deadline_us();
    queen::start(node.broker().writes().pop(
                     command, wait, deadline_us != 0 ? deadline_us : node.clock().mono_us() + kWaitUs, {}),
                 std::move(done));
  };
  return client.call<PopCallResult>(std::move(start), kCallTimeoutUs);
}

Task<std::optional<std::vector<ObservedClaim>>> tracked_pop(Harness& harness, Client& client,
                                                            machine::PopCommand body, bool wait) {
  ++harness.calls;
  const auto reply = co_await untracked_pop(client, body, wait);
  if (reply) ++harness.responses;
  if (!reply || !reply->value) co_return std::nullopt;
  std::vector<ObservedClaim> claims;
  for (const auto& part : reply->value->parts) {
    ObservedClaim claim;
    claim.where = {body.queue, part.claim.partition.str()};
    claim.group = body.group;
    claim.lease_id = body.lease_id.str();
    claim.lease_us = body.lease_seconds * kSecondUs;
    claim.before_us = reply->before_us;
    claim.after_us = reply->after_us;
    claim.kept = harness.messages.rules(body.queue).kept;
    if (!record_delivery(harness, part, claim)) continue;
    if (body.commit_on_delivery) {
      harness.cursors.committed_on_delivery(claim.where, claim.group, claim.first, claim.last);
      continue;
    }
    harness.cursors.claimed(claim);
    claims.push_back(std::move(claim));
  }
  co_return claims;
}

machine::AckItem ack_item(Harness& harness, Client& client, const ObservedClaim& claim, std::int64_t offset,
                          machine::AckStatus status) {
  machine::AckItem item;
  item.partition_id = std::to_string(claim.pid);
  item.lease_id = claim.lease_id;
  item.transaction_id = harness.messages.transaction_at(claim.where, static_cast<std::uint64_t>(offset));
  item.hash = xxh3_128(item.transaction_id);
  item.status = status;
  item.dlq_id = client.uuid();
  return item;
}

}  // namespace queen::sim
