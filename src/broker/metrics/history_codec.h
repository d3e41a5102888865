// Encodes and decodes the metrics history files (docs/formats/metrics.md).
#pragma once

#include <cstdint>
#include <functional>

#include "base/bytes.h"
#include "broker/metrics/metrics.h"

namespace queen::broker {

inline constexpr std::size_t kHistoryHeaderBytes = 16;
inline constexpr std::size_t kHistoryRecordBytesMax = 4096;

Bytes history_file_header();
void append_history_row(Bytes& to, const NodeRow& row);
void append_history_row(Bytes& to, const QueueOpsRow& row);

// read_history() visits the rows of a file in order. It stops and returns false at a truncated or invalid
// header or record. Unknown counters are skipped, and counters that an older build did not write are 0.
struct HistoryVisitor {
  std::function<void(const NodeRow&)> node;
  std::function<void(QueueOpsRow)> queue;
};
bool read_history(BytesView bytes, const HistoryVisitor& visitor);

}  // namespace queen::broker
