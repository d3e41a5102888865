#include "api/common/scan_queue.h"

#include <utility>

#include "api/errors.h"

namespace queen::api {

// Starts the tenant's next scan when it is sent.
class ScanQueue::RunningReply final : public Reply {
 public:
  RunningReply(std::shared_ptr<ScanQueue> queue, std::string tenant, std::unique_ptr<Reply> reply)
      : queue_(std::move(queue)), tenant_(std::move(tenant)), reply_(std::move(reply)) {}
  // A reply stays unsent only if the node is stopping, and then nothing may be started.
  ~RunningReply() override {
    if (queue_) queue_->drop_waiting(tenant_);
  }

  void send(http::Response response) override {
    reply_->send(std::move(response));
    std::exchange(queue_, nullptr)->run_next(tenant_);
  }
  void on_disconnect(UniqueFunction<void()> gone) override { reply_->on_disconnect(std::move(gone)); }
  bool client_gone() const override { return reply_->client_gone(); }

 private:
  std::shared_ptr<ScanQueue> queue_;  // null once the reply is sent
  const std::string tenant_;
  const std::unique_ptr<Reply> reply_;
};

void ScanQueue::add(const std::string& tenant, std::unique_ptr<Reply> reply, Start start) {
  std::unique_lock lock(mutex_);
  const auto [entry, idle] = waiting_.try_emplace(tenant);
  if (idle) {
    lock.unlock();
    return run(tenant, {std::move(reply), std::move(start)});
  }
  std::deque<Scan>& scans = entry->second;
  if (scans.size() == kWaitingMax)
    std::erase_if(scans, [](const Scan& scan) { return scan.reply->client_gone(); });
  if (scans.size() == kWaitingMax) {
    lock.unlock();
    return reply->send(
        error_response("overloaded", "too many statistics requests of this tenant are waiting"));
  }
  scans.push_back({std::move(reply), std::move(start)});
}

void ScanQueue::run(const std::string& tenant, Scan scan) {
  scan.start(std::make_unique<RunningReply>(shared_from_this(), tenant, std::move(scan.reply)));
}

void ScanQueue::run_next(const std::string& tenant) {
  std::unique_lock lock(mutex_);
  std::deque<Scan>& scans = waiting_.at(tenant);
  while (!scans.empty() && scans.front().reply->client_gone()) scans.pop_front();
  if (scans.empty()) {
    waiting_.erase(tenant);
    return;
  }
  Scan next = std::move(scans.front());
  scans.pop_front();
  lock.unlock();
  run(tenant, std::move(next));
}

void ScanQueue::drop_waiting(const std::string& tenant) {
  const std::lock_guard lock(mutex_);
  waiting_.erase(tenant);
}

}  // namespace queen::api
