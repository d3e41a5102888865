// Says what can be done with a record, by the form in which it is stored.
//
// A message in a queue's log allows everything. Two other forms give up some of that, to serve Kafka clients
// cheaply. Code that met one of them unprepared would not fail: it would find no id or no record, and so
// duplicate or skip one. Whoever stores a record in such a form, or does one of these operations on records
// that may have it, therefore asks form_allows(). A new form or operation does not compile until it is
// decided here.
#pragma once

#include <cstdint>

namespace queen {

enum class RecordForm : std::uint8_t {
  message,       // a frame of an append (docs/formats/qlog.md)
  stored_batch,  // in a Kafka record batch that is stored as it arrived
  compacted,     // in the base of a partition, where offsets have gaps (docs/internals/compaction.md)
};

enum class RecordUse : std::uint8_t {
  // By readers.
  fetch,         // read it by its offset, as Kafka's consumer groups do
  lease,         // deliver it to a pop, a share group or a stream
  mirror,        // copy it to the lake
  search,        // find it by its content
  seek_by_time,  // move a cursor to it, given only a time
  // By the broker.
  deduplicate,  // recognize its transaction id in a later push
  cache,        // keep it in memory for pops, as it was written
  // By the configuration of a topic.
  split_by_key,    // store it in the partition of its key
  encrypt,         // store it encrypted
  recompress,      // send it in another compression than its producer's
  read_from_lake,  // read the offsets before the log's start from the lake
};

constexpr bool form_allows(RecordForm form, RecordUse use) {
  using enum RecordUse;
  switch (use) {
    case fetch:
      return true;

    // These need consecutive offsets, or the rows that the store has for each append.
    case lease:
    case mirror:
    case search:
    case seek_by_time:
    case read_from_lake:
      return form != RecordForm::compacted;

    // These need the frame or the hash of each record.
    case deduplicate:
    case cache:
    case encrypt:
    case recompress:
      return form != RecordForm::stored_batch;

    // A batch and a base hold the records of many keys.
    case split_by_key:
      return form == RecordForm::message;
  }
  return false;
}

}  // namespace queen
