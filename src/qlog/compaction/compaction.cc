#include "qlog/compaction/compaction.h"

#include "base/invariant.h"
#include "qlog/compaction/idle_pass.h"
#include "qlog/compaction/reclaim.h"
#include "qlog/index/directory_builder.h"

namespace queen::qlog::detail {
namespace {

// An index that is not searched for this long has its resident pages released.
constexpr std::int64_t kReleasePagesEveryUs = 30'000'000;

class CompactionImpl final : public LogCompaction {
 public:
  CompactionImpl(QueueLogsImpl& logs, CompactionHost& host, CompactionSettings settings)
      : settings_(settings),
        logs_(logs),
        idle_(logs, host, settings_),
        reclaimer_(logs, host, settings_),
        directories_(logs, [&host] { return host.should_continue(); }) {
    INVARIANT(settings_.clock != nullptr, "compaction requires a clock");
  }

  Result<IdleReport> idle_pass(std::int64_t now_us) override { return idle_.run(now_us); }
  ReclaimReport reclaim_pass() override {
    const ReclaimReport report = reclaimer_.pass();
    directories_.pass();
    release_idle_indexes();
    return report;
  }

 private:
  void release_idle_indexes() {
    const std::int64_t now = settings_.clock->mono_us();
    if (now < next_release_us_) return;
    next_release_us_ = now + kReleasePagesEveryUs;
    logs_.shared().indexes.release_idle_pages();
  }

  const CompactionSettings settings_;
  QueueLogsImpl& logs_;
  std::int64_t next_release_us_ = 0;
  IdlePass idle_;
  Reclaimer reclaimer_;
  DirectoryBuilder directories_;
};

}  // namespace

std::unique_ptr<LogCompaction> QueueLogsImpl::make_compaction(CompactionHost& host,
                                                              CompactionSettings settings) {
  return std::make_unique<CompactionImpl>(*this, host, settings);
}

}  // namespace queen::qlog::detail
