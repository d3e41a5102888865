// Extracts element text from S3 responses. Safe for untrusted input: it does not recurse, expand custom
// entities or read out of bounds.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace queen::s3 {

// Decodes `&quot; &amp; &lt; &gt; &apos;` and numeric references in one pass (`&amp;lt;` becomes `&lt;`).
// Unknown or invalid references are left unchanged.
std::string decode_references(std::string_view text);
// Escapes `&`, `<` and `>` for use as element text.
std::string encode_references(std::string_view text);

// Returns the decoded text of the first element called `name`, or nullopt if it is absent or unclosed. Allows
// attributes but not namespace prefixes. Use it on leaves: child elements are returned as text.
std::optional<std::string> element_text(std::string_view xml, std::string_view name);
// Returns the text of every such element, in document order.
std::vector<std::string> element_texts(std::string_view xml, std::string_view name);

}  // namespace queen::s3
