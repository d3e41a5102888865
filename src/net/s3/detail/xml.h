// Guards the SDK's XML parser against hostile responses.
#pragma once

#include <string>
#include <string_view>

namespace queen::s3 {

// The parser limits the depth of a document, but it allocates some 100 bytes per tag and takes quadratic time
// in the number of attributes. Returns false if `xml` has far more of either than any S3 response.
bool is_safe_to_parse(std::string_view xml);

// Returns the text of the root's first child called `name`, or an empty string if `xml` is invalid, is not
// safe to parse or has no such element.
std::string element_text(const std::string& xml, const char* name);

}  // namespace queen::s3
