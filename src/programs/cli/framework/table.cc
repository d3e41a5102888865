#include "cli/framework/table.h"

#include <fmt/format.h>

#include <algorithm>

namespace queen::cli {
namespace {

constexpr std::size_t kJsonCellWidthMax = 60, kTextCellWidthMax = 200;

// The number of terminal columns, as fmt estimates it when it pads.
std::size_t display_width(const std::string& text) {
  const std::size_t padded = 2 * text.size();
  return padded - (fmt::formatted_size("{:<{}}", text, padded) - text.size());
}

std::string value_text(JsonView value, Unit unit = Unit::none) {
  if (value.kind() == JsonKind::number && unit == Unit::bytes) return human_bytes(value.number());
  if (value.kind() == JsonKind::number && unit == Unit::seconds) return human_duration(value.number());
  const std::string text = value.text();
  return text.empty() ? "-" : printable(text);
}

std::string cell_text(JsonView value, Unit unit) {
  const std::string text = value_text(value, unit);
  const std::size_t width_max = value.kind() == JsonKind::string ? kTextCellWidthMax : kJsonCellWidthMax;
  return display_width(text) <= width_max ? text : fmt::format("{:.{}}…", text, width_max - 1);
}

// Pads the cells to one width and appends each to its line.
void append_column(std::vector<std::string>& lines, const std::vector<std::string>& cells, bool numeric) {
  std::size_t width = 0;
  for (const std::string& cell : cells) width = std::max(width, display_width(cell));
  for (std::size_t i = 0; i < cells.size(); ++i)
    lines[i] += numeric ? fmt::format("{:>{}}  ", cells[i], width) : fmt::format("{:<{}}  ", cells[i], width);
}

void collect_fields(JsonView object, const std::string& prefix, std::vector<std::string>& names,
                    std::vector<std::string>& values) {
  for (const auto& [name, value] : object.fields()) {
    if (value.kind() == JsonKind::object && name != "data" && name != "payload" && name != "value") {
      collect_fields(value, prefix + name + ".", names, values);
      continue;
    }
    names.push_back(printable(prefix + name));
    values.push_back(value_text(value));
  }
}

}  // namespace

std::vector<std::string> table_lines(const std::vector<JsonView>& rows, const std::vector<Column>& columns) {
  std::vector<std::string> lines(rows.size() + 1);
  for (const Column& column : columns) {
    std::vector<std::string> cells = {std::string(column.title)};
    bool numeric = false;
    for (const JsonView row : rows) {
      JsonView value = row[column.path];
      if (value.is_null() && !column.otherwise.empty()) value = row[column.otherwise];
      numeric = numeric || value.kind() == JsonKind::number;
      cells.push_back(cell_text(value, column.unit));
    }
    append_column(lines, cells, numeric);
  }
  for (std::string& line : lines) line.erase(line.find_last_not_of(' ') + 1);
  return lines;
}

std::vector<std::string> field_lines(JsonView object) {
  std::vector<std::string> names, values;
  collect_fields(object, "", names, values);
  std::vector<std::string> lines(names.size());
  append_column(lines, names, false);
  for (std::size_t i = 0; i < lines.size(); ++i) lines[i] += values[i];
  return lines;
}

}  // namespace queen::cli
