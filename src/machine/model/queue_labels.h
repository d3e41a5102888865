// The labels by which a pop can select queues.
#pragma once

#include <optional>
#include <string>
#include <string_view>

namespace queen::machine {

struct QueueLabels {
  std::optional<std::string> namespace_name = {}, task = {};
};

// Returns those of a queue that is created by its first use, as in `<namespace>.<task>.<anything>`.
inline QueueLabels labels_of_name(std::string_view queue) {
  const std::size_t dot = queue.find('.');
  QueueLabels labels{.namespace_name = std::string(queue.substr(0, dot))};
  if (dot == std::string_view::npos) return labels;

  const std::string_view rest = queue.substr(dot + 1);
  const std::string_view task = rest.substr(0, rest.find('.'));
  if (!task.empty()) labels.task = std::string(task);
  return labels;
}

}  // namespace queen::machine
