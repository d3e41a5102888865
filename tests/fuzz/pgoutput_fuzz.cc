// Fuzzes the decoder of PostgreSQL's replication messages. The input is one message. What the decoder accepts
// must have the properties that its header promises, on which a source relies without checking them again.
#include <cstddef>
#include <cstdint>

#include "base/invariant.h"
#include "base/text.h"
#include "postgres/source/pgoutput.h"

namespace {

using namespace queen;
using namespace queen::postgres::pgoutput;

void check_message(const Begin& begin) {
  const std::string time = iso_micros(begin.committed_us);
  INVARIANT(parse_iso_micros_strict(time) == begin.committed_us, "{} is not a time", time);
}

void check_message(const Commit& commit) {
  INVARIANT(commit.end > commit.commit, "a commit record ends at {}, but starts at {}", commit.end,
            commit.commit);
}

void check_message(const Relation& relation) {
  for (const Relation::Attribute& attribute : relation.attributes)
    INVARIANT(is_utf8(attribute.name), "a name is not UTF-8");
}

void check_message(const Change& change) {
  const bool has_old = change.old != Change::Old::none;
  INVARIANT(has_old || change.before.empty(), "old cells without an old row");
  INVARIANT(change.kind != Change::Kind::insert || !has_old, "an insert with an old row");
  INVARIANT(change.kind != Change::Kind::remove || (has_old && change.after.empty()), "a malformed delete");

  for (const auto cells : {change.before, change.after})
    for (const postgres::Cell& cell : cells) INVARIANT(is_utf8(cell.text), "a cell is not UTF-8");
}

void check_message(const auto& /*without promises*/) {}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  // It is kept, so that a view of an earlier input, which has been freed, is noticed.
  static Decoder decoder;
  const auto message = decoder.decode({reinterpret_cast<const char*>(data), size});
  if (message) std::visit([](const auto& one) { check_message(one); }, *message);
  return 0;
}
