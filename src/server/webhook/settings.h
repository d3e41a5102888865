// The settings of a node for HTTP delivery.
#pragma once

#include <string>
#include <vector>

namespace queen::config {
class Reader;
}

namespace queen::webhook {

struct Settings {
  std::vector<std::string> private_endpoints = {};  // see connector/model/host_patterns.h
  std::string ca_file = {};                         // empty = the authorities of the system
};

// Adds them to the section that the caller has begun.
Settings read_settings(config::Reader& in);

}  // namespace queen::webhook
