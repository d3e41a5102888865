// Settings of sessions, operators and the login throttle.
#pragma once

#include <cstddef>
#include <cstdint>
#include <set>
#include <string>

#include "base/time_units.h"

namespace queen::config {
class Reader;
}

namespace queen::proxy {

struct ThrottleSettings {
  std::int64_t free_failures_per_address = 10, free_failures_per_account = 5;
  std::int64_t backoff_us_min = kSecondUs, backoff_us_max = 15 * kMinuteUs;
  std::int64_t window_us = 15 * kMinuteUs;  // failures are forgotten this long after the last backoff ended
  std::size_t tracked_max = 100'000;        // addresses and accounts, each
};

struct UserSettings {
  std::string jwt_secret, jwt_ed25519_pem;  // at most one is set; with neither, login is disabled
  std::string issuer = "queen-proxy";
  std::string audience;  // empty: not checked
  std::int64_t session_lifetime_us = kDayUs;
  std::string cookie_name = "queen_session";
  std::string cookie_domain;  // empty: the cookie belongs to one host
  std::string public_origin;  // such as `https://queen.example`; may be empty
  bool operator_enabled = false;
  std::set<std::string> operators;  // emails, in lower case
  ThrottleSettings throttle;
};

UserSettings read_user_settings(config::Reader& in);

}  // namespace queen::proxy
