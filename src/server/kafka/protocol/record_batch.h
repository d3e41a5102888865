// The record batch codec, in the terms of the handlers.
#pragma once

#include "kafka/protocol/errors.h"
#include "record_batch/batch.h"

namespace queen::kafka {

using record_batch::BatchProducer, record_batch::BatchSummary, record_batch::BatchWriter,
    record_batch::Compression, record_batch::RecordBatch, record_batch::read_batch,
    record_batch::read_records;

inline Failure failure_of(const record_batch::BatchError& error) {
  return {static_cast<Code>(error.code), error.message};
}

}  // namespace queen::kafka
