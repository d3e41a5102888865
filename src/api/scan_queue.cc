#include "api/scan_queue.h"

namespace queen::api {

bool ScanQueue::is_full(const std::string& tenant) {
  Line all;  // these two are destroyed after unlocking, because that may end requests
  std::shared_ptr<Line> line;
  const std::lock_guard lock(mutex_);
  if (const auto found = lines_.find(tenant); found != lines_.end()) line = found->second.lock();
  if (!line || line->size() < kWaitingMax) return false;
  all.swap(*line);
  for (Scan& scan : all)
    if (!scan.client->client_gone()) line->push_back(std::move(scan));
  return line->size() >= kWaitingMax;
}

void ScanQueue::post(std::string tenant, const http::Responder& client, UniqueFunction<void()> work) {
  const auto self = shared_from_this();  // `work` may hold the last other reference
  std::unique_lock lock(mutex_);
  std::shared_ptr<Line> line = lines_[tenant].lock();
  const bool idle = !line;
  if (idle) lines_[tenant] = line = std::make_shared<Line>();
  line->push_back({&client, std::move(work)});
  lock.unlock();
  if (idle) run_next(std::move(tenant), std::move(line));
}

// Each scan is posted by itself, behind those of the other tenants.
void ScanQueue::run_next(std::string tenant, std::shared_ptr<Line> line) {
  threads_.post_for(tenant, [self = shared_from_this(), tenant, line = std::move(line)] {
    std::unique_lock lock(self->mutex_);
    if (line->empty()) return void(self->lines_.erase(tenant));
    Scan scan = std::move(line->front());
    line->pop_front();
    lock.unlock();
    if (!scan.client->client_gone()) scan.work();
    self->run_next(tenant, line);
  });
}

}  // namespace queen::api
