// The KV rows in which a source tells the lake when the events of a table add up to a state that the table
// has had (docs/formats/latest.md). They are in kConnectorsNamespace, which no client can write.
//
// Events alone do not say so. A copy has no first event, and a migration changes rows without any. The source
// learns of that only at its next *check*, so it vouches for the past:
//
//   checks     |     |     |   ALTER  x        |     |     |     |     |
//   events   ──copy──┼─────┼──────────────────copy───────┼─────┼─────┼──▶ log time
//                    └─────┘                             └───────────┘
//                     period                              open period
//
// A table's row changes only when a period begins or ends. The end of an open period is in one row for the
// whole source, which each check rewrites, in the same batch.
#pragma once

#include <boost/describe/class.hpp>
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "store/schema/view.h"

namespace queen::machine {

struct CheckedColumn {
  std::string name;
  std::string type;  // as in lake/announcement.h
  bool is_array = false;
  bool operator==(const CheckedColumn&) const = default;
};
BOOST_DESCRIBE_STRUCT(CheckedColumn, (), (name, type, is_array))

// For each log time T from `from` to `to`, the events from `copied_from` until before T give the whole table.
struct WholePeriod {
  std::int64_t from = 0, to = 0;  // `to` is 0 in the row while the period is open
  std::int64_t copied_from = 0;
  bool operator==(const WholePeriod&) const = default;
};
BOOST_DESCRIBE_STRUCT(WholePeriod, (), (from, to, copied_from))

struct CheckedTable {
  std::string connector, table;
  // A period ends when one of these five changes.
  std::uint32_t epoch = 0;
  std::uint64_t gen = 0;
  std::int64_t copied_from = 0;  // when the last copy of all rows began; 0 if there has been none
  std::int64_t differs_at = 0;   // when rows were last found to have changed without a repair
  std::vector<CheckedColumn> columns = {};

  // Older events have these columns, or else a copy of all rows follows them. In the row it is the time of
  // the last check that changed it, and later checks count too unless `is_in_doubt`.
  std::int64_t checked_before = 0;
  bool is_in_doubt = false;
  bool is_being_copied = false;
  std::vector<WholePeriod> periods = {};  // the last few with these columns, in order
  bool operator==(const CheckedTable&) const = default;
};
BOOST_DESCRIBE_STRUCT(CheckedTable, (),
                      (connector, table, epoch, gen, copied_from, differs_at, columns, checked_before,
                       is_in_doubt, is_being_copied, periods))

struct LastCheck {
  std::uint32_t epoch = 0;
  std::int64_t at = 0;  // the events that it has seen are older, and no other is
};
BOOST_DESCRIBE_STRUCT(LastCheck, (), (epoch, at))

inline constexpr std::string_view kCheckedPrefix = "checked:";
// `producer` is that of announced_types_key().
std::string checked_table_key(std::string_view queue, std::string_view producer);
std::string last_check_key(std::string_view connector);

// Returns `table` with `checked_before` and the end of its open period as of the `last` check of its source.
CheckedTable as_of(CheckedTable table, const LastCheck& last);
// Returns the tables that sources send to the queue, each as_of() its last check. Two stand for any more.
std::vector<CheckedTable> checked_tables(const store::View& view, std::string_view tenant,
                                         std::string_view queue);

}  // namespace queen::machine
