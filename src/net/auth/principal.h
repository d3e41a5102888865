// What every guard finds out about the sender of a request.
#pragma once

#include "auth/grants.h"
#include "http/server.h"

namespace queen::auth {

// Thread-safe.
struct Principal : http::Principal {
  // Returns who it is in the audit log.
  virtual std::string actor() const { return "token:" + subject; }
  // Returns the subject under which its rules are stored. The view lasts as long as the principal.
  virtual std::string_view rule_subject() const { return subject; }
  // Returns `rights` as they are now, for a request that has waited, or why the credential is no longer
  // accepted. Does not block.
  virtual RequestResult<Rights> current_rights() const { return rights; }
  // Returns the sender that a rule subject of this one's tenant stands for, if its credential is stored, as
  // that of an API key is. Otherwise null.
  virtual std::shared_ptr<const Principal> find_other(std::string_view /*rule_subject*/) const {
    return nullptr;
  }

  Rights rights;  // the lists of the credential; request::AccessRules adds the rules and `subject`
  // The last time, on the wall clock, at which the credential is accepted.
  std::int64_t accepted_until_us = INT64_MAX;
};

}  // namespace queen::auth
