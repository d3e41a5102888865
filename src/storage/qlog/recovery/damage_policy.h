// Decides how damage is handled: recovery stops at the first problem, verification records it and continues.
#pragma once

#include <fmt/format.h>

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "base/finding.h"
#include "base/ids.h"
#include "base/result.h"
#include "qlog/format/record.h"

namespace queen::qlog::detail {

// Returns an error that stops a boot. Its text names only the damage; the caller of open() adds the remedy,
// which differs between a single node and a cluster.
template <class... Values>
Error boot_error(fmt::format_string<Values...> format, Values&&... values) {
  return {Errc::corrupt, fmt::format(format, std::forward<Values>(values)...)};
}

struct FoundFile;

// The file and byte at which damage was found, and the kind of finding that `queenctl data verify` reports
// for it.
struct DamageLocation {
  FindingKind kind{};
  std::string path;
  std::optional<std::uint64_t> position;
};

class DamagePolicy {
 public:
  virtual ~DamagePolicy() = default;
  // Reports damage that prevents a boot. Returns an error to stop the scan, or success to continue it.
  virtual Status damage(const DamageLocation& location, Error error) = 0;
  // Returns whether to also scan the files that a boot skips: checkpointed sealed files with a valid index.
  virtual bool scans_all_files() const { return false; }
  // Called for each valid record that the scan of a log finds, in file order.
  virtual void record(LogId, const FoundFile&, std::uint64_t /*position*/, const ScanResult&) {}
  // Called after a sealed file is scanned. `damaged` is set if part of it was unreadable.
  virtual void sealed_file(LogId, const FoundFile&, bool /*damaged*/) {}
  // Reports an anomaly, or damage that a boot would not detect.
  // NOLINTNEXTLINE(performance-unnecessary-value-param): overriders keep the text
  virtual void report(Severity, const DamageLocation&, std::string) {}
};

class FailOnDamage final : public DamagePolicy {
 public:
  Status damage(const DamageLocation&, Error error) override { return error; }
};

}  // namespace queen::qlog::detail
