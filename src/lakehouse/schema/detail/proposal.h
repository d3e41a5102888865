// Collects and names the columns for a schema. It visits a bounded number of fields, breadth first, because a
// small schema can have exponentially many paths.
#pragma once

#include <deque>
#include <functional>

#include "lake/columns.h"

namespace queen::schema {

// For decimals whose values each have their own scale.
inline constexpr int kProposedScale = 9;

// The calls describe the current place, which is at first the whole value.
class Proposal {
 public:
  // Says that the current place is a scalar.
  void column(lake::ColumnType type, int precision = 0, int scale = 0);
  // Says that the current place is an object with this field, for which `describe` is called later. `object`
  // identifies the type of the object, so that a recursive type is entered once.
  void field(const void* object, std::string_view name, std::function<void()> describe);
  lake::Columns finish();

 private:
  struct Place {
    std::string name;
    std::string pointer;
    std::vector<const void*> objects;  // around it
    std::function<void()> describe;
  };

  std::deque<Place> places_{1};
  std::size_t current_ = 0;
  lake::Columns columns_;
};

}  // namespace queen::schema
