// The limits within which a decoder describes its schema (Decoder::describe()).
#pragma once

#include <algorithm>
#include <vector>

#include "lake/writer_schema.h"
#include "schema/decoder.h"

namespace queen::schema {

class Description {
 public:
  Description(Form form, int depth_max) : form_(form), depth_max_(static_cast<std::size_t>(depth_max)) {}

  bool logical() const { return form_ == Form::logical; }
  // Counts a field or a branch of a union. Returns false if there is no room for it.
  bool take_part() { return ++parts_ <= lake::kSchemaElementsMax; }
  bool exceeded() const { return parts_ > lake::kSchemaElementsMax; }

  // Returns `describe()`, which describes a struct, a list or a map, or else JSON text if that would be too
  // deep or inside itself. `type` identifies it.
  template <class Describe>
  auto nested(const void* type, const Describe& describe) -> decltype(describe()) {
    if (around_.size() == depth_max_ || std::ranges::count(around_, type) > 0)
      return lake::schema_leaf(lake::ColumnType::json);
    around_.push_back(type);
    auto column = describe();
    around_.pop_back();
    return column;
  }

 private:
  const Form form_;
  const std::size_t depth_max_;
  std::size_t parts_ = 0;
  std::vector<const void*> around_;
};

}  // namespace queen::schema
