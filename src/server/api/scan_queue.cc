#include "api/scan_queue.h"

#include "api/errors.h"

namespace queen::api {

void shed_request(http::Responder& client) {
  client.send(error_response({ErrorCode::overloaded,
                              "the request was not run, because others are waiting and the client has closed "
                              "its side of the connection; retry and keep it open"}));
}

bool ScanQueue::is_full(const std::string& tenant) {
  std::shared_ptr<Line> line;  // destroyed after unlocking, because that may end requests
  MutexLock lock(mutex_);
  if (const auto found = lines_.find(tenant); found != lines_.end()) line = found->second.lock();
  if (!line || line->size() < kWaitingMax) return false;
  Line gone;
  for (Scan& scan : std::exchange(*line, {})) (scan.client_gone() ? gone : *line).push_back(std::move(scan));
  const bool full = line->size() >= kWaitingMax;
  lock.unlock();
  for (const Scan& scan : gone) shed_request(*scan.client);
  return full;
}

void ScanQueue::post(std::string tenant, http::Responder* client, UniqueFunction<void()> work) {
  post_turn(std::move(tenant), client, [scan = std::move(work)](EndTurn end_turn) mutable {
    scan();
    end_turn();
  });
}

void ScanQueue::charge(const std::string& tenant, std::int64_t cpu_us) {
  const std::int64_t began_us = timers_.clock().mono_us() - cpu_us;
  const MutexLock lock(mutex_);
  std::erase_if(paid_at_us_, [began_us](const auto& entry) { return entry.second <= began_us; });
  paid_at_us_.try_emplace(tenant, began_us).first->second += 2 * cpu_us;
}

std::int64_t ScanQueue::pause_us(const std::string& tenant) const {
  const auto found = paid_at_us_.find(tenant);
  return found == paid_at_us_.end() ? 0 : found->second - kBurstUs - timers_.clock().mono_us();
}

void ScanQueue::post_turn(std::string tenant, http::Responder* client, UniqueFunction<void(EndTurn)> work) {
  const auto self = shared_from_this();  // `work` may hold the last other reference
  MutexLock lock(mutex_);
  std::shared_ptr<Line> line = lines_[tenant].lock();
  const bool idle = !line;
  if (idle) lines_[tenant] = line = std::make_shared<Line>();
  line->push_back({client, std::move(work)});
  lock.unlock();
  if (idle) run_next(std::move(tenant), std::move(line));
}

// Each scan is posted by itself, behind those of the other tenants.
void ScanQueue::run_next(std::string tenant, std::shared_ptr<Line> line) {
  threads_.post([self = shared_from_this(), tenant = std::move(tenant), line = std::move(line)] {
    MutexLock lock(self->mutex_);
    if (line->empty()) return void(self->lines_.erase(tenant));
    if (const std::int64_t pause_us = self->pause_us(tenant); pause_us > 0) {
      lock.unlock();
      return self->timers_.post_after(pause_us, [self, tenant, line] { self->run_next(tenant, line); });
    }

    Scan scan = std::move(line->front());
    line->pop_front();
    const bool others_wait = !line->empty();
    lock.unlock();
    EndTurn end_turn = [self, tenant, line] { self->run_next(tenant, line); };
    if (others_wait && scan.client_gone()) {
      shed_request(*scan.client);
      return end_turn();
    }

    Clock& clock = self->timers_.clock();
    const std::int64_t before_us = clock.thread_cpu_us();
    scan.work(std::move(end_turn));
    self->charge(tenant, clock.thread_cpu_us() - before_us);
  });
}

}  // namespace queen::api
