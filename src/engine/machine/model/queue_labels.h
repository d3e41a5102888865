// The labels by which a pop can select queues.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "machine/model/row_lookup.h"

namespace queen::machine {

struct QueueLabels {
  std::optional<std::string> namespace_name = {}, task = {};
};

// Returns the labels of a queue that is created by its first use. They come from its name, which is read as
// `<namespace>.<task>.<anything>`.
inline QueueLabels labels_of_name(std::string_view queue) {
  const std::size_t dot = queue.find('.');
  QueueLabels labels{.namespace_name = std::string(queue.substr(0, dot))};
  if (dot == std::string_view::npos) return labels;

  const std::string_view rest = queue.substr(dot + 1);
  const std::string_view task = rest.substr(0, rest.find('.'));
  if (!task.empty()) labels.task = std::string(task);
  return labels;
}

// Returns the `<task>` of a queue named `<namespace>.<task>...` if `priority` is above both the default and
// the queue's present priority. The caller must then check the client's access to that task. A pop can select
// the queues of all namespaces by task, highest priority first, so a client that is limited to `shop.*` could
// otherwise starve other namespaces' queues.
inline std::optional<std::string> task_affected_by_priority(const store::View& view, std::string_view tenant,
                                                            std::string_view queue, std::int64_t priority) {
  const store::QueueRow* row = detail::queue_row(view, tenant, queue);
  const bool rises = priority > 0 && (row == nullptr || priority > row->priority);
  return rises ? labels_of_name(queue).task : std::nullopt;
}

}  // namespace queen::machine
