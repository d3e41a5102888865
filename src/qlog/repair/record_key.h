// The key of a decoded record.
#pragma once

#include "qlog/repair/hole.h"

namespace queen::qlog::detail {

inline RecordKey key_of(const Record& record) {
  if (record.is_part()) return {.seq = record.seq, .part = true};
  return {.seq = record.seq, .pid = record.pid, .base_offset = record.base_offset};
}

}  // namespace queen::qlog::detail
