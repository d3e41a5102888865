// Parses the JSON document in which the control plane stores the settings of a tenant's sink.
#pragma once

#include <string>
#include <string_view>

#include "base/result.h"
#include "sink/config/settings.h"

namespace queen::sink {

struct TenantDocument {
  std::string_view tenant;
  std::string_view config;             // one JSON object
  std::string secret_key;              // stored separately from `config`
  std::string registry_password = {};  // likewise; unused if the document has no registryUser
};

// Parses fields like the environment variables: null and blank mean unset, strings are trimmed and enumerated
// values ignore case. Numbers may be integers or strings. Errors: invalid. The message names the field, and
// the variable if the setting is node-wide. It never contains the secret key or the access key.
Result<UnitSettings> read_tenant_document(TenantDocument document);

// Like read_tenant_document(), for a document without its secrets. The result has placeholders for them.
Result<UnitSettings> check_tenant_document(std::string_view tenant, std::string_view config);
// The part of these checks that refuses a misspelled secret field. Errors: invalid.
Status check_not_secret(std::string_view field);

}  // namespace queen::sink
