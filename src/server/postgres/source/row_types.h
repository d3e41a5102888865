// Tells the lake which types the columns of a source's table have, which the JSON of its events cannot.
#pragma once

#include <span>
#include <string>
#include <string_view>

#include "machine/commands/kv.h"
#include "postgres/source/table.h"

namespace queen::postgres {

// Whether a `numeric` without a precision is announced as a decimal whose digits the lake chooses. Release
// 0.3 does not know that type, so it is a string until the cluster's upgrade is complete.
enum class OpenDecimals : bool { no, yes };

// For an array, it is the type of the elements.
std::string lake_type_of(const ValueType& type, OpenDecimals open_decimals);

// Returns the KV operation that announces the types of the events of `table`. A source commits it no later
// than the first event with these columns. `key` has the names of the key's columns.
machine::KvOp announce_types(std::string_view connector, const SourceTable& table,
                             std::span<const Column> columns, std::span<const std::string> key,
                             OpenDecimals open_decimals);
// Returns the KV operation that removes the announcement.
machine::KvOp withdraw_types(std::string_view connector, std::string_view queue, std::string_view table);

}  // namespace queen::postgres
