// Chooses the columns of a window, and keeps the KV rows that hold them if they are a tree.
//
// Field ids must never stand for two fields, and a redo must write the same bytes, although it may have fewer
// records to infer from. Both follow from one rule: columns are chosen only by the owner of the queue, from
// those of the commit pointer, just before an intent, which then fixes them. An intent is always carried out
// before the next is made, so each revision grows out of the one before.
//
// A tree can have hundreds of kilobytes, too many to write twice for each window. Each revision therefore has
// a row of its own, and the intent and the pointer hold its number. The row is written in the batch of the
// first intent that names it, and deleted in the batch of the first pointer that no longer does:
//
//   intent 8: tree 1002      put tree-1002
//   pointer 8: tree 1002     delete tree-1001
//
// Used on the sink's executor. Transient errors are retried.
#pragma once

#include <functional>
#include <vector>

#include "sink_format/decoding/value_decoder.h"
#include "sink_format/window_plan.h"
#include "sink_runtime/context/sink_context.h"

namespace queen::sink {

using WindowColumns = JobResult<lake::Columns>;
using SchemaBytes = std::function<std::size_t()>;  // returns the size of the table's schemas

// Returns the columns that the operator's declarations make of those of `pointer`. If they cannot apply, the
// queue's status says why.
Task<WindowColumns> read_declared_columns(QueueContext& context, Lease& lease, const Committed& pointer,
                                          const SchemaBytes& schema_bytes);

// Returns `declared` with the changes that the window's schemas bring and, if they are automatic, with the
// columns that are announced for the queue and those that the window's records need. New ones wait while the
// table's schemas or the tenant's trees are too large.
Task<WindowColumns> infer_window_columns(QueueContext& context, Lease& lease, const WindowPlan& plan,
                                         const lake::Columns& declared, const ValueDecoder* decoder,
                                         const SchemaBytes& schema_bytes);

// Returns `columns` if none of them would lack a value of the window or of the table that a successor or a
// fill brings. `declared` are those before inference. Otherwise fails with RunStop::awaited_columns if the
// window can wait for the successors, and else marks those columns, so that the table hides their names.
Task<WindowColumns> keep_columns_whole(QueueContext& context, const Committed& pointer,
                                       const WindowPlan& plan, const lake::Columns& declared,
                                       lake::Columns columns, const ValueDecoder* decoder);

// While an erasure looks for columns without a value, tells it those for which the window has one.
Task<JobResult<void>> note_fields_with_values(QueueContext& context, const WindowPlan& plan,
                                              const lake::Columns& columns, const ValueDecoder* decoder);

// Returns the JSON of a tree, which is empty if its row is missing. If the row is sealed with a key that has
// been retired, the tree of `pointer`, if given, is read from its manifest. A row of that tree which is not
// sealed as it would be now is written again.
Task<JobResult<std::string>> read_tree_row(QueueContext& context, Lease& lease, int revision,
                                           const Committed* pointer = nullptr);
// Returns the value for the row of a tree, whose names are sealed if the queue is encrypted.
std::string tree_row_value(const QueueContext& context, std::string tree);

// These add the writes for the row of a tree, whose JSON is `tree`, to a batch.
void put_tree_row(const QueueContext& context, int revision, std::string tree,
                  std::vector<machine::KvOp>& ops);
void delete_tree_row(const QueueContext& context, int revision, std::string_view tree,
                     std::vector<machine::KvOp>& ops);

}  // namespace queen::sink
