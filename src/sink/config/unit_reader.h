// Reads the settings of one sink from any SettingSource.
#pragma once

#include "sink/config/setting_reader.h"
#include "sink/config/settings.h"

namespace queen::sink::detail {

// The result is valid only if reader.error() is empty afterwards.
UnitSettings read_unit(SettingReader& reader);

// Returns the host of an endpoint that read_unit() has accepted. An IPv6 address keeps its brackets.
std::string_view host_of(std::string_view endpoint);

}  // namespace queen::sink::detail
