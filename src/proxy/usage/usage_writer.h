// Flushes the meter at intervals and at shutdown. What cannot be stored at shutdown is spooled to a file,
// which the next process stores.
#pragma once

#include "base/log.h"
#include "disk/disk.h"
#include "proxy/settings.h"
#include "proxy/usage/stored_meter.h"

namespace queen::proxy {

class UsageWriter {
 public:
  // The references must outlive it.
  UsageWriter(const UsageSettings& settings, StoredMeter& meter, UsageStore& store, disk::Disk& disk,
              Logger log)
      : settings_(settings), meter_(meter), store_(store), disk_(disk), log_(std::move(log)) {}

  // Completes after `stop` has been set. Spawn it once on the proxy's executor, which it blocks while it
  // reads or writes a spool file.
  Task<void> run(Signal& stop);

 private:
  Task<bool> store_spool();  // returns false if it must be called again
  Task<Status> store_file(std::string path);
  void write_spool();

  const UsageSettings& settings_;
  StoredMeter& meter_;
  UsageStore& store_;
  disk::Disk& disk_;
  Logger log_;
};

}  // namespace queen::proxy
