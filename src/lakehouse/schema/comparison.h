// Tells whether two schemas give values the same meaning.
#pragma once

#include "schema/document.h"

namespace queen::schema {

// Returns whether the documents turn values into the same JSON members. Formatting, comments, documentation
// and options that decoding ignores make no difference, and neither does the text of a JSON Schema. A
// document that does not compile is like no other. It compiles both unless they are equal, so stay off event
// loops.
bool decodes_alike(const Document& one, const Document& other);

}  // namespace queen::schema
