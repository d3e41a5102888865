// Collects and names the flat columns that are proposed to an operator. It visits a bounded number of fields,
// breadth first.
#pragma once

#include <deque>
#include <functional>

#include "lake/columns.h"

namespace queen::schema {

// The calls describe the current place, which is at first the whole value.
class Proposal {
 public:
  // Says that the current place is a scalar.
  void column(lake::ColumnType type, int precision = 0, int scale = 0);
  // Says that the current place is an object with this field, for which `describe` is called later.
  void field(std::string_view name, std::function<void()> describe);
  lake::Columns finish();

 private:
  struct Place {
    std::string name;
    std::string pointer;
    std::size_t depth = 0;
    std::function<void()> describe;
  };

  std::deque<Place> places_{1};
  std::size_t current_ = 0;
  lake::Columns columns_;
};

// Proposes a column for each scalar of `description` that is outside lists and maps.
lake::Columns propose_columns(const lake::Column& description);

}  // namespace queen::schema
