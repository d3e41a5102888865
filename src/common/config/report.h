// Prints the settings that a Reader has recorded. Secrets appear only masked, and URLs as redact_urls()
// leaves them. The variables of the tests appear only if they are set.
#pragma once

#include "config/reader.h"

namespace queen::config {

struct Section {
  std::string_view heading;
  std::vector<Setting> settings;
};

// Groups the settings that `wanted` accepts, or all. Sections are in the order of their first declaration.
std::vector<Section> sections_of(const Reader& reader,
                                 const std::function<bool(const Setting&)>& wanted = {});

std::string as_markdown(const std::vector<Section>& sections);  // docs/reference/configuration.md
std::string as_help(const std::vector<Section>& sections);
// One `NAME=value` per line, followed by the source of the value unless it is the default.
std::string as_effective_values(const std::vector<Section>& sections);

// Returns the names and values of the settings in use.
std::vector<std::pair<std::string, std::string>> shareable_values(const Reader& reader);

}  // namespace queen::config
