// Reads the settings of one sink from any SettingSource.
#pragma once

#include "sink/config/setting_reader.h"
#include "sink/config/settings.h"

namespace queen::sink::detail {

// The result is valid only if reader.error() is empty afterwards.
UnitSettings read_unit(SettingReader& reader);

}  // namespace queen::sink::detail
