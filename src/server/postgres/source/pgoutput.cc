#include "postgres/source/pgoutput.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/text.h"
#include "base/time_units.h"

namespace queen::postgres::pgoutput {
namespace {

// PostgreSQL counts time from the year 2000.
constexpr std::int64_t kYear2000Us = 10'957 * kDayUs;
constexpr std::int64_t kYear0Us = -719'528 * kDayUs, kYear10000Us = 2'932'897 * kDayUs;

constexpr std::size_t kAttributesMax = 1'600;  // PostgreSQL's limit for a table
// A name has at most 63 bytes in the database's encoding, and each can become four in UTF-8.
constexpr std::size_t kAttributeNameBytesMax = std::size_t{4} * 63;

char read_tag(ByteReader& reader) {
  return static_cast<char>(reader.be<std::uint8_t>());
}

// Reads a string that ends with a zero byte. If there is none, the reader fails.
std::string_view read_terminated(ByteReader& reader) {
  const std::string_view text = reader.take(reader.rest().find('\0'));
  reader.take(1);
  return text;
}

// Most cells are a few ASCII characters, for which this loop is faster than a call of is_utf8().
bool is_utf8_cell(std::string_view text) {
  constexpr std::size_t kShortBytes = 24;
  if (text.size() > kShortBytes) return is_utf8(text);

  unsigned char all_bits = 0;
  for (const char c : text) all_bits |= static_cast<unsigned char>(c);
  return all_bits < 0x80 || is_utf8(text);
}

std::span<const Cell> read_tuple(ByteReader& reader, std::vector<Cell>& cells) {
  const std::size_t count = reader.be<std::uint16_t>();
  if (count > kAttributesMax) reader.fail();
  cells.resize(reader.ok() ? count : 0);

  for (Cell& cell : cells) {
    const char tag = read_tag(reader);
    if (tag == 't') {
      cell = {.kind = Cell::Kind::text, .text = reader.take(reader.be<std::uint32_t>())};
      if (!is_utf8_cell(cell.text)) reader.fail();
    } else {
      cell = {.kind = tag == 'u' ? Cell::Kind::unchanged : Cell::Kind::null};
      if (tag != 'u' && tag != 'n') reader.fail();
    }
  }
  return cells;
}

Keepalive read_keepalive(ByteReader& reader) {
  const Lsn position = reader.be<std::uint64_t>();
  reader.take(sizeof(std::int64_t));  // the server's clock
  return {.position = position, .wants_reply = reader.boolean()};
}

Begin read_begin(ByteReader& reader) {
  const Lsn commit = reader.be<std::uint64_t>();
  const auto since_2000_us = static_cast<std::int64_t>(reader.be<std::uint64_t>());

  // A session that applies changes of another server may state any time. An error would stop the source at
  // that transaction for ever.
  const std::int64_t committed_us =
      std::clamp(since_2000_us, kYear0Us - kYear2000Us, kYear10000Us - 1 - kYear2000Us) + kYear2000Us;
  return {.commit = commit, .committed_us = committed_us, .xid = reader.be<std::uint32_t>()};
}

Commit read_commit(ByteReader& reader) {
  reader.take(1);  // flags, of which none is defined
  const Commit commit{.commit = reader.be<std::uint64_t>(), .end = reader.be<std::uint64_t>()};
  reader.take(sizeof(std::int64_t));  // the time, which Begin has too

  if (commit.end <= commit.commit) reader.fail();
  return commit;
}

Relation read_relation(ByteReader& reader, std::vector<Relation::Attribute>& attributes) {
  const Oid oid = reader.be<Oid>();
  read_terminated(reader);  // the schema
  read_terminated(reader);  // the table's name
  reader.take(1);           // the kind of replica identity

  const std::size_t count = reader.be<std::uint16_t>();
  if (count > kAttributesMax) reader.fail();
  attributes.resize(reader.ok() ? count : 0);

  for (Relation::Attribute& attribute : attributes) {
    attribute.is_identity = (reader.be<std::uint8_t>() & 1) != 0;
    attribute.name = read_terminated(reader);
    attribute.type = reader.be<Oid>();
    attribute.modifier = static_cast<std::int32_t>(reader.be<std::uint32_t>());
    if (attribute.name.size() > kAttributeNameBytesMax || !is_utf8(attribute.name)) reader.fail();
  }
  return {.oid = oid, .attributes = attributes};
}

Change read_change(ByteReader& reader, Change::Kind kind, std::vector<Cell>& before,
                   std::vector<Cell>& after) {
  Change change;
  change.kind = kind;
  change.relation = reader.be<Oid>();

  const bool has_key = reader.rest().starts_with('K'), has_row = reader.rest().starts_with('O');
  if (kind != Change::Kind::insert && (has_key || has_row)) {
    reader.take(1);
    change.old = has_key ? Change::Old::key : Change::Old::row;
    change.before = read_tuple(reader, before);
  }
  if (kind == Change::Kind::remove) {
    if (change.old == Change::Old::none) reader.fail();
    return change;
  }

  if (read_tag(reader) != 'N') reader.fail();
  change.after = read_tuple(reader, after);
  return change;
}

Truncate read_truncate(ByteReader& reader, std::vector<Oid>& relations) {
  const std::size_t count = reader.be<std::uint32_t>();
  const auto options = reader.be<std::uint8_t>();
  if (count != reader.left() / sizeof(Oid)) reader.fail();

  relations.resize(reader.ok() ? count : 0);
  for (Oid& relation : relations) relation = reader.be<Oid>();
  return {.relations = relations, .cascade = (options & 1) != 0, .restart_identity = (options & 2) != 0};
}

Emitted read_emitted(ByteReader& reader) {
  const bool transactional = (reader.be<std::uint8_t>() & 1) != 0;
  reader.take(sizeof(Lsn));
  const std::string_view prefix = read_terminated(reader);
  return {
      .transactional = transactional, .prefix = prefix, .content = reader.take(reader.be<std::uint32_t>())};
}

ConnectorError malformed_message(char tag, std::size_t bytes) {
  return {.code = Code::protocol,
          .message = fmt::format("the server has sent a replication message that is malformed or not UTF-8 "
                                 "(type {:#04x}, {} bytes); check that the connection leads to PostgreSQL",
                                 static_cast<unsigned char>(tag), bytes)};
}

}  // namespace

ConnectorResult<Message> Decoder::decode(BytesView data) {
  ByteReader reader(data);
  char tag = read_tag(reader);
  const auto whole = [&](const auto& message) -> ConnectorResult<Message> {
    if (!reader.done()) return malformed_message(tag, data.size());
    return Message(message);
  };

  if (tag == 'k') return whole(read_keepalive(reader));
  if (tag != 'w') return malformed_message(tag, data.size());

  // XLogData: two positions and the server's clock, and then one message of pgoutput.
  reader.take(2 * sizeof(Lsn) + sizeof(std::int64_t));
  tag = read_tag(reader);
  switch (tag) {
    case 'B':
      return whole(read_begin(reader));
    case 'C':
      return whole(read_commit(reader));
    case 'R':
      return whole(read_relation(reader, attributes_));
    case 'I':
      return whole(read_change(reader, Change::Kind::insert, before_, after_));
    case 'U':
      return whole(read_change(reader, Change::Kind::update, before_, after_));
    case 'D':
      return whole(read_change(reader, Change::Kind::remove, before_, after_));
    case 'T':
      return whole(read_truncate(reader, relations_));
    case 'M':
      return whole(read_emitted(reader));
    case 'O':
    case 'Y':
      return Message(Unused{});
    default:
      return malformed_message(tag, data.size());
  }
}

Bytes status_update(Lsn confirmed, std::int64_t wall_us, bool wants_reply) {
  Bytes message = "r";
  append_be(message, confirmed);  // written
  append_be(message, confirmed);  // flushed, which is the one that moves the slot
  append_be(message, confirmed);  // applied
  append_be(message, static_cast<std::uint64_t>(wall_us - kYear2000Us));
  message += wants_reply ? '\1' : '\0';
  return message;
}

}  // namespace queen::postgres::pgoutput
