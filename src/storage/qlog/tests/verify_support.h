// Runs verify_logs() on a test node and collects the findings.
#pragma once

#include "qlog/tests/support.h"
#include "qlog/verify/verify.h"
#include "support/manual_clock.h"

namespace queen::qlog {

class CountingReader final : public RecordReader {
 public:
  void message(const RecordLocation&, const Record&) override { ++messages; }
  Status entry(const RecordLocation&, const Record&) override {
    ++entries;
    return {};
  }
  std::size_t messages = 0, entries = 0;
};

struct Verified {
  FindingList found;
  CountingReader reader;
  VerifySummary summary;
  std::vector<std::string> kinds(Severity severity) const {
    std::vector<std::string> out;
    for (const auto& finding : found.all)
      if (finding.severity == severity) out.emplace_back(name_of(finding.kind));
    return out;
  }
};

inline Verified verify(Node& node, std::size_t parts_max = 1000) {
  Verified out;
  ManualClock clock;
  const AppendsOf appends = appends_of;
  const auto before = node.disk.files();
  auto summary = verify_logs({node.disk, node.options.directory, node.durable, appends, clock,
                              Logger(null_log(), "verify"), parts_max},
                             out.reader, out.found);
  EXPECT_TRUE(summary) << summary.error().what;
  if (summary) out.summary = *summary;
  EXPECT_EQ(node.disk.files(), before);
  return out;
}

}  // namespace queen::qlog
