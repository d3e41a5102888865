#include "cli/commands/push/pusher.h"

#include <utility>

namespace queen::cli {
namespace {

constexpr std::size_t kBatchBytesMax = 1 << 20;  // exceeded only by the last message of a batch
constexpr std::int64_t kBatchMessagesMax = 100'000, kConnectionsMax = 64;

}  // namespace

Expected<PushSettings> PushSettings::of(const Invocation& in, std::string queue) {
  const std::int64_t batch = in.integer("batch").value_or(0),
                     connections = in.integer("concurrency").value_or(0);
  if (batch < 1 || batch > kBatchMessagesMax) return Outcome(Exit::user, "--batch must be from 1 to 100000");
  if (connections < 1 || connections > kConnectionsMax)
    return Outcome(Exit::user, "--concurrency must be from 1 to 64");
  if (queue.size() > UINT16_MAX) return Outcome(Exit::user, "the queue name exceeds 65535 bytes");
  auto endpoint = in.endpoint();
  if (!endpoint) return endpoint.error();
  return PushSettings{.endpoint = *std::move(endpoint),
                      .queue = std::move(queue),
                      .batch = static_cast<std::size_t>(batch),
                      .connections = static_cast<std::size_t>(connections)};
}

Pusher::Pusher(PushSettings settings) : settings_(std::move(settings)) {
  while (connections_.size() < settings_.connections)
    connections_.push_back({PushBatch(settings_.queue, settings_.encoding)});
}

Pusher::~Pusher() {
  finish();
}

Outcome Pusher::add(const PushMessage& message) {
  // Both names select the same partition.
  const std::string_view partition = message.partition.empty() ? "Default" : message.partition;
  Connection& connection = connections_[std::hash<std::string_view>{}(partition) % connections_.size()];
  connection.filling.add(message);
  const bool full =
      connection.filling.count() >= settings_.batch || connection.filling.bytes() >= kBatchBytesMax;
  return full ? submit(connection) : Outcome();
}

Outcome Pusher::flush() {
  for (Connection& connection : connections_)
    if (connection.filling.count() > 0) submit(connection);
  const std::lock_guard lock(mutex_);
  return failure_;
}

Outcome Pusher::finish() {
  flush();
  {
    const std::lock_guard lock(mutex_);
    finishing_ = true;
  }
  changed_.notify_all();
  for (Connection& connection : connections_)
    if (connection.thread.joinable()) connection.thread.join();
  return failure_;
}

PushCounts Pusher::counts() const {
  const std::lock_guard lock(mutex_);
  return counts_;
}

Outcome Pusher::submit(Connection& connection) {
  if (!connection.thread.joinable()) connection.thread = std::thread([&] { send_batches(connection); });
  PushBatch batch = std::exchange(connection.filling, PushBatch(settings_.queue, settings_.encoding));
  std::unique_lock lock(mutex_);
  changed_.wait(lock, [&] { return !connection.waiting || !failure_.ok(); });
  connection.waiting = std::move(batch);
  changed_.notify_all();
  return failure_;
}

void Pusher::send_batches(Connection& connection) {
  HttpClient client(settings_.endpoint);
  std::unique_lock lock(mutex_);
  while (true) {
    changed_.wait(lock, [&] { return connection.waiting || finishing_; });
    if (!connection.waiting || !failure_.ok()) return;
    PushBatch batch = *std::exchange(connection.waiting, std::nullopt);
    changed_.notify_all();
    lock.unlock();
    const auto sent = batch.send(client);
    lock.lock();
    if (sent) {
      counts_.queued += sent->queued;
      counts_.duplicate += sent->duplicate;
    } else if (failure_.ok()) {
      failure_ = sent.error();
      changed_.notify_all();
    }
  }
}

}  // namespace queen::cli
