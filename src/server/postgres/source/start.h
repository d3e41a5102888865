// How a session of a source begins: from its document and its pointer to a running stream.
//
// The problem. PostgreSQL keeps a change only until the slot has passed it, and only if its table was
// published at the time. A source that made a missing slot again, or went on with one that has moved, would
// miss changes and never know.
//
// The rule. The pointer first claims the name of the slot. Then the publication is made, then the slot, and
// then the pointer gets its position. From then on the source never makes a slot. It stops, until an operator
// asks for a resync, if:
//
//   slot_lost          there is no slot
//   slot_invalidated   the server has removed WAL that the slot needs
//   slot_ahead         the slot is beyond the pointer: the broker was restored, or another has read the slot
//   system_changed     the server is not the one of the pointer; see also stream_position.h
//   publication        an outbox is not the one of the pointer, or has left the publication
//
// A restored broker whose slot shows no gap repairs its tables (table_list.cc).
//
// Why it is safe. A source confirms only what its pointer has, so its own slot is never beyond it. The slot
// is compared once the stream has started, when no other reader can move it any more. A later session
// may have moved it before that, so a gap is reported only if the pointer is still this session's.
#pragma once

#include "postgres/source/database.h"
#include "postgres/source/pointer_row.h"
#include "postgres/source/table_list.h"

namespace queen::postgres {

struct StartedStream {
  Pointer pointer;            // as it is stored; its tables are those of the document, in that order
  std::vector<Table> tables;  // in the same order
  std::vector<Fingerprint> fingerprints;
  Watch watch;
  Lsn slot_position = 0;
  Lsn end_of_wal = 0;      // shortly before the stream started
  bool has_marks = false;  // the stream has the messages of pg_logical_emit_message()
};

// `document` is that of a source. The arguments are borrowed until the task ends.
Task<ConnectorResult<StartedStream>> start_stream(Context& context, const Document& document,
                                                  SourceDatabase& database, PointerRow& row);

// Fails if the check finds a problem, and otherwise shows its advice in the status.
Task<ConnectorResult<Findings>> check_source_database(Context& context, SourceDatabase& database);

}  // namespace queen::postgres
