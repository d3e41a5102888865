// Runs jobs on a manual executor, on a node that leads.
#pragma once

#include "base/async/job.h"
#include "support/manual_executor.h"

namespace queen {

struct ManualJobs {
  explicit ManualJobs(ManualExecutor& executor) : lane(executor) { jobs.set_leading(true); }
  // Adds a job that calls `run(arguments..., job)`, and runs it until it first waits.
  void start(Pace pace, auto run, auto... arguments) {
    jobs.add("test", Runs::on_the_leader, lane, pace, run, arguments...);
    lane.run_ready();
  }

  ManualExecutor& lane;
  Pacer pacer{lane.clock()};
  Jobs jobs{pacer};
};

}  // namespace queen
