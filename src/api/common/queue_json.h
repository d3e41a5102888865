// Renders a queue's labels and options for the configure and queue listing routes.
#pragma once

#include "json/writer.h"
#include "store/schema/rows.h"

namespace queen::api {

// Writes `namespace` and `task`. An unset label is null.
void write_queue_labels(JsonWriter& out, const store::QueueRow& row);
void write_queue_options(JsonWriter& out, const store::QueueRow& row);

}  // namespace queen::api
