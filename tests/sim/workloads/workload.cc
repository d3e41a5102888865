#include "sim/workloads/workload.h"

#include "base/invariant.h"
#include "qlog/format/record.h"

namespace queen::sim {
namespace {

constexpr std::int64_t kConfigureTimeoutUs = 3 * kSecondUs;
constexpr std::size_t kCompressFrom = 512;

}  // namespace

// A stopping node returns `retry` for commands that it has not planned.
bool changed_nothing(ErrorCode code) {
  return code == ErrorCode::storage_full || code == ErrorCode::overloaded || code == ErrorCode::bad_request ||
         code == ErrorCode::retry || code == ErrorCode::name_too_long ||
         code == ErrorCode::encryption_required || code == ErrorCode::no_leader ||
         code == ErrorCode::memory_pressure;
}

machine::Command command_of(Client& client, decltype(machine::Command::body) body) {
  return {std::string(kDefaultTenant), client.uuid(), std::move(body)};
}

machine::Command with_deadline(machine::Command command, SimNode& node) {
  command.deadline_mono_us = node.request_deadline_us();
  return command;
}

Task<void> configure(Client& client, machine::ConfigureCommand command) {
  for (;;) {
    auto result = co_await submit<machine::ConfigureOutcome>(client, command, kConfigureTimeoutUs);
    if (result && result->ok()) co_return;
    if (result && result->code == ErrorCode::bad_request)
      client.trace().violate("queues can be configured", "{}", command.queue);
    co_await client.sleep(client.rng().between(kMsUs, 500 * kMsUs));
  }
}

Bytes maybe_encrypt(Client& client, Bytes text, const crypto::PayloadCipher* cipher,
                    const crypto::Binding& binding) {
  if (cipher == nullptr) return text;
  crypto::Nonce nonce{};
  for (auto& byte : nonce) byte = static_cast<std::uint8_t>(client.rng().next());
  return cipher->encrypt_with_nonce(binding, text, nonce);
}

machine::PushBatch batch_of(Client& client, const PartitionName& where, const std::vector<std::string>& ids,
                            const crypto::PayloadCipher* cipher) {
  machine::PushBatch batch;
  batch.queue = where.queue;
  batch.partition = where.partition;
  batch.encrypted = cipher != nullptr;
  Bytes hashes, frames;
  for (const auto& id : ids) {
    const Bytes text = maybe_encrypt(client, payload_of(id), cipher);
    qlog::MessageFrame frame;
    frame.encrypted = cipher != nullptr;
    frame.message_id = client.uuid();
    frame.transaction_id = id;
    frame.payload = text;
    qlog::append_frame(frames, frame);
    hashes += xxh3_128(id).view();
    batch.frame_ends.push_back(static_cast<std::uint32_t>(frames.size()));
  }
  batch.hashes = std::move(hashes);
  batch.frames = std::move(frames);
  batch.stored.emplace().raw_bytes = static_cast<std::uint32_t>(batch.frames.size());
  static thread_local qlog::PayloadCompressor compressor;  // expensive to construct
  auto small = batch.frames.size() >= kCompressFrom ? compressor.compress(batch.frames, 1) : std::nullopt;
  batch.stored->compressed = small.has_value();
  batch.stored->bytes = small ? SharedBytes(std::move(*small)) : batch.frames;
  return batch;
}

}  // namespace queen::sim
