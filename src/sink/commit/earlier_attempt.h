// The objects that an interrupted attempt at a window has left in the bucket, for its redo.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "sink/commit/stored_window.h"
#include "sink/format/object_builder.h"
#include "sink/window/window_engine.h"

namespace queen::sink {

// Lists the objects of the window that `action` redoes. If the bucket cannot be listed, checks the keys that
// the intent and the log imply.
Task<tl::expected<std::vector<std::string>, RunStop>> find_stored_keys(QueueContext& context, Lease& lease,
                                                                       const UploadAction& action,
                                                                       const ObjectSpec& spec, Align align);

// Adds the objects kept from an earlier attempt, and leaves in `lost` only the records that are in no object.
void add_earlier_attempt(Manifest& manifest, const UploadAction& action,
                         const std::map<std::string, StoredObject>& kept);

// The log only ever loses records of a closed window. So an object that lacks some of `plan` was written from
// a later state of the data directory. Returns null if there is none.
const StoredObject* find_shorter_object(const WindowPlan& plan,
                                        const std::map<std::string, StoredObject>& stored);

}  // namespace queen::sink
