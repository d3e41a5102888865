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
//   publication        a table is not the one of the pointer, or has left the publication or the source
//
// Why it is safe. A source confirms only what its pointer has, so its own slot is never beyond it. The slot
// is compared once the stream has started, when no other reader can move it any more. A later session
// may have moved it before that, so a gap is reported only if the pointer is still this session's.
#pragma once

#include "postgres/source/database.h"
#include "postgres/source/pointer_row.h"

namespace queen::postgres {

struct StartedStream {
  Pointer pointer;            // as it is stored; its tables are those of the document, in that order
  std::vector<Table> tables;  // in the same order
  Lsn slot_position = 0;
  Lsn end_of_wal = 0;  // shortly before the stream started
};

// `document` is that of a source. The arguments are borrowed until the task ends.
Task<ConnectorResult<StartedStream>> start_stream(Context& context, const Document& document,
                                                  SourceDatabase& database, PointerRow& row);

// Fails if `now` is not the table that the pointer has followed, or has another key.
Done check_same_table(const FollowedTable& followed, const Table& now);
// Fails if rows with these columns would have keys that are spelled differently from the followed ones.
Done check_same_key(const FollowedTable& followed, std::span<const Column> columns,
                    std::span<const std::string> key);

// Gives each queue with a hashed layout its numbered partitions.
Task<Done> create_topics(Context& context, const SourceSettings& settings);

}  // namespace queen::postgres
