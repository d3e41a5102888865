// Makes the documents of /api/v1/connectors from options and from files.
//
// Only the node validates a document and knows its defaults. A result may contain a password, so it must not
// be printed.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "cli/framework/invocation.h"
#include "cli/framework/json_view.h"

namespace queen::cli {

// From the options of `connector source`, `connector sink` and `connector http`.
Expected<std::string> source_from_options(const Invocation& in);
Expected<std::string> sink_from_options(const Invocation& in);
Expected<std::string> http_from_options(const Invocation& in);

// Returns the `endpoint` of a manifest, with what `secretsEnv` and `headersEnv` name. Errors: Exit::user.
Expected<std::string> endpoint_from_manifest(JsonView given);

// From a Connector manifest, or from a document as the API has it. Reads the password that
// `connection.passwordEnv` or `connection.passwordFile` names. Errors: Exit::user.
Expected<std::string> connector_from_manifest(JsonView manifest);
// The same for a file with one YAML or JSON document.
Expected<std::string> connector_from_file(const std::string& path);

// Both take a connector that a node has returned. After a restore none runs until it is stored again.
bool is_connector_restored(JsonView connector);
bool is_connector_enabled(JsonView connector);
// Whether it should run, has an outbox, and is not yet streaming.
bool may_await_outbox(JsonView connector);
// Returns `document` with `enabled` set.
std::string with_enabled(JsonView document, bool enabled);

// Returns `path: old -> new` for each setting that differs between two documents that a node has returned.
std::vector<std::string> connector_differences(JsonView stored, JsonView wanted);

// Errors: Exit::user (the name is empty, or is a URL, whose password would reach the logs of a proxy).
Expected<std::string> connector_path(std::string_view name);

}  // namespace queen::cli
