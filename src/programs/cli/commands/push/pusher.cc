#include "cli/commands/push/pusher.h"

#include <iterator>
#include <utility>

namespace queen::cli {
namespace {

constexpr std::size_t kBatchBytesMax = 1 << 20;  // exceeded only by the last message of a batch
// The product of the two is the default of QUEEN_PROXY_MAX_BATCH_ITEMS.
constexpr std::size_t kDefaultBatchMessages = 1000, kCombinedBatchesMax = 10;
constexpr std::size_t kCombinedBytesMax = 4 << 20;

}  // namespace

Expected<PushSettings> PushSettings::of(const Invocation& in, std::string queue) {
  const std::int64_t batch = in.integer("batch").value_or(kDefaultBatchMessages),
                     connections = in.integer("concurrency").value_or(0);
  if (queue.size() > UINT16_MAX) return Outcome(Exit::user, "the queue name exceeds 65535 bytes");
  auto endpoint = in.endpoint();
  if (!endpoint) return endpoint.error();
  return PushSettings{.endpoint = *std::move(endpoint),
                      .queue = std::move(queue),
                      .batch = static_cast<std::size_t>(batch),
                      .connections = static_cast<std::size_t>(connections),
                      .combined_max = in.integer("batch") ? 1 : kCombinedBatchesMax};
}

Pusher::Pusher(PushSettings settings) : settings_(std::move(settings)) {
  while (connections_.size() < settings_.connections)
    connections_.push_back({PushBatch(settings_.queue, settings_.encoding)});
}

Pusher::~Pusher() {
  finish();
}

Outcome Pusher::add(const PushMessage& message) {
  // An empty name and "Default" select the same partition, so they must use the same connection.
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
  const MutexLock lock(mutex_);
  return failure_;
}

Outcome Pusher::finish() {
  flush();
  {
    const MutexLock lock(mutex_);
    finishing_ = true;
  }
  changed_.notify_all();
  for (Connection& connection : connections_)
    if (connection.thread.joinable()) connection.thread.join();
  const MutexLock lock(mutex_);
  return failure_;
}

PushCounts Pusher::counts() const {
  const MutexLock lock(mutex_);
  return counts_;
}

std::optional<std::uint64_t> Pusher::first_unacknowledged_line() const {
  const MutexLock lock(mutex_);
  return unacknowledged_.empty() ? std::nullopt : std::optional(*unacknowledged_.begin());
}

Outcome Pusher::submit(Connection& connection) {
  if (!connection.thread.joinable()) connection.thread = std::thread([&] { send_batches(connection); });
  PushBatch batch = std::exchange(connection.filling, PushBatch(settings_.queue, settings_.encoding));
  MutexLock lock(mutex_);
  unacknowledged_.insert(batch.first_line());
  while (!may_wait(connection, batch) && failure_.ok()) changed_.wait(mutex_);
  if (failure_.ok()) connection.waiting.push_back(std::move(batch));
  changed_.notify_all();
  return failure_;
}

// One batch can always wait. The limits for more apply to all connections together, which bounds memory.
bool Pusher::may_wait(const Connection& connection, const PushBatch& batch) const {
  std::size_t batches = 1, bytes = batch.bytes();
  for (const Connection& any : connections_) {
    batches += any.waiting.size();
    for (const PushBatch& waiting : any.waiting) bytes += waiting.bytes();
  }
  return connection.waiting.empty() || (batches <= combined_max_ && bytes <= kCombinedBytesMax);
}

void Pusher::send_batches(Connection& connection) {
  HttpClient client(settings_.endpoint);
  std::vector<PushBatch>& waiting = connection.waiting;
  MutexLock lock(mutex_);
  while (true) {
    while (waiting.empty() && !finishing_) changed_.wait(mutex_);
    if (waiting.empty() || !failure_.ok()) return;
    const auto end = waiting.begin() + static_cast<std::ptrdiff_t>(std::min(waiting.size(), combined_max_));
    const std::vector<PushBatch> batches(std::make_move_iterator(waiting.begin()),
                                         std::make_move_iterator(end));
    waiting.erase(waiting.begin(), end);
    changed_.notify_all();
    lock.unlock();
    const auto sent = PushBatch::send(client, batches);
    lock.lock();
    if (sent) {
      counts_.queued += sent->queued;
      counts_.duplicate += sent->duplicate;
      for (const PushBatch& batch : batches) unacknowledged_.extract(batch.first_line());
    } else if (sent.error().exit == Exit::user && batches.size() > 1) {
      combined_max_ = 1;
      waiting.insert(waiting.begin(), batches.begin(), batches.end());
    } else if (failure_.ok()) {
      failure_ = sent.error();
      changed_.notify_all();
    }
  }
}

}  // namespace queen::cli
