// The messages of logical replication: the streaming protocol, and in it version 1 of `pgoutput` with text
// values. See "Streaming Replication Protocol" and "Logical Replication Message Formats" in PostgreSQL's
// manual.
#pragma once

#include <cstdint>
#include <span>
#include <string_view>
#include <variant>
#include <vector>

#include "base/bytes.h"
#include "postgres/model/error.h"
#include "postgres/model/lsn.h"
#include "postgres/source/table.h"

namespace queen::postgres::pgoutput {

// Every transaction that commits before `position` has been sent.
struct Keepalive {
  Lsn position = 0;
  bool wants_reply = false;
};

struct Begin {
  Lsn commit = 0;                 // where the transaction's commit record starts
  std::int64_t committed_us = 0;  // since 1970; within the years 0 to 9999
  std::uint32_t xid = 0;
};

struct Commit {
  Lsn commit = 0;
  Lsn end = 0;  // where the commit record ends; above `commit`
};

// Precedes the first change of a table, and the first after its columns may have changed.
struct Relation {
  struct Attribute {
    std::string_view name;
    Oid type = 0;
    std::int32_t modifier = -1;
    bool is_identity = false;  // part of the replica identity; with REPLICA IDENTITY FULL, all are
  };
  Oid oid = 0;
  std::span<const Attribute> attributes;
};

// An inserted, updated or deleted row.
struct Change {
  enum class Kind : std::uint8_t { insert, update, remove };
  // What `before` has. With `key`, it has a cell for every column, and those outside the key are null.
  enum class Old : std::uint8_t { none, key, row };

  Kind kind = Kind::insert;
  Oid relation = 0;
  Old old = Old::none;           // never none for a delete
  std::span<const Cell> before;  // empty with Old::none
  std::span<const Cell> after;   // empty for a delete
};

struct Truncate {
  std::span<const Oid> relations;
  bool cascade = false, restart_identity = false;
};

// From pg_logical_emit_message(), which any role may call. Both strings can have any bytes.
struct Emitted {
  bool transactional = false;
  std::string_view prefix, content;
};

// The messages Origin and Type, which a source does not need.
struct Unused {};

using Message = std::variant<Keepalive, Begin, Commit, Relation, Change, Truncate, Emitted, Unused>;

// Keeps its buffers, so that it does not allocate for each message. Not thread-safe.
class Decoder {
 public:
  // Decodes one untrusted CopyData message. The result borrows from `data` and, until the next call, from the
  // decoder. Names and cells are valid UTF-8. Errors: protocol.
  ConnectorResult<Message> decode(BytesView data);

 private:
  std::vector<Relation::Attribute> attributes_;
  std::vector<Cell> before_, after_;
  std::vector<Oid> relations_;
};

// Returns a standby status update that lets the server discard the WAL before `confirmed`. With 0 it confirms
// nothing. With `wants_reply`, the server answers with a Keepalive.
Bytes status_update(Lsn confirmed, std::int64_t wall_us, bool wants_reply);

}  // namespace queen::postgres::pgoutput
