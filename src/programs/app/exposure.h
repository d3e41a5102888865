// What the settings of a node leave open to other machines.
//
// A node has up to four listeners, and each has settings of its own for authentication. It is easy to protect
// one and to believe that all are. The rule: a node may be open, but only if no setting says otherwise. So
// an open port is a warning, and an open port beside a protected one stops the start.
//
// A port on a loopback address is never open in this sense, because the host is trusted (SECURITY.md).
#pragma once

#include <string>
#include <vector>

#include "app/settings.h"

namespace queen::app {

// Returns a sentence for each port that other machines can use without a credential.
std::vector<std::string> open_ports(const NodeSettings& node);

// Fails `in` if a setting asks for protection and there is a way around it. That includes what the modules
// have reported with Reader::unsafe(). Call it once the settings of all listeners have been read.
void refuse_unsafe_settings(config::Reader& in, const NodeSettings& node);

}  // namespace queen::app
