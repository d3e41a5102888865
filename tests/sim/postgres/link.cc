#include "sim/postgres/link.h"

namespace queen::sim::pg {

std::shared_ptr<Link> Host::new_link(SimNode& node, Executor& executor) {
  std::erase_if(links_, [](const std::weak_ptr<Link>& link) { return link.expired(); });
  auto link = std::make_shared<Link>(*this, node, executor);
  links_.push_back(link);
  return link;
}

void Host::begin_outage() {
  ++outages_;
  for (const std::weak_ptr<Link>& weak : links_)
    if (const auto link = weak.lock()) link->cut();
}

void Link::cut() {
  is_cut_ = true;
  if (*alive_) ended_.set();
  wake();
}

void Link::wake() {
  if (*alive_) woken_.set();
}

Task<bool> Link::travel() {
  const LinkFaults& faults = host_.faults;
  const bool is_slow = host_.rng.below(1000) < faults.slow_permille;
  co_await sleep(host_.rng.between(1, is_slow ? faults.slow_us_max : faults.delay_us_max));

  if (host_.is_down() || host_.rng.below(1000) < faults.lost_permille) cut();
  co_return !is_broken();
}

Task<bool> Link::sleep(std::int64_t us) {
  co_await ended_.wait_for(us);
  co_return !is_broken();
}

Task<bool> Link::await_news(std::int64_t us) {
  woken_.clear();
  if (!is_broken()) co_await woken_.wait_for(us);
  co_return !is_broken();
}

}  // namespace queen::sim::pg
